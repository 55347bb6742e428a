//! The preparation of systemd units.
//!
//! Links are removed one by one, because `systemctl enable` would not bring back all that `disable` removes.

use std::path::{Path, PathBuf};
use std::{fs, io};

use sitegate_backend::config::Config as FenceConfig;
use sitegate_fence::backends::systemd::drop_in::UNITS;
use sitegate_host::few::few;

use super::change::Change;
use super::plan::Plan;
use super::record::Phase;
use crate::systemctl::{UnitState, show, systemctl};
use crate::workload;

pub(super) fn plan(plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
    for unit in workload::unit::names(fenced) {
        let state = usable(plan, &unit)?;
        disable(plan, &unit, &state);
        plan.service().is_running |= state.is_active;
        if state.is_active && !plan.is_gated {
            let mut others = active(&unit, "RequiredBy,BoundBy,ConsistsOf")?;
            others.retain(|other| !other.ends_with(".target"));
            let more = if others.is_empty() {
                String::new()
            } else {
                format!(", and with it {}", few(others.iter()))
            };
            plan.step(Phase::Stop, format!("stop {unit}{more}"), move |host| {
                host.announce(Change::Stopped([vec![unit.clone()], others].concat()))?;
                systemctl(&["stop", "--", &unit]).map(drop)
            });
        }
    }
    Ok(())
}

/// The running units that have one of the `relations` to `unit`.
fn active(unit: &str, relations: &str) -> io::Result<Vec<String>> {
    let related = std::collections::BTreeSet::from_iter(show(unit, relations)?);
    Ok(related.into_iter().filter(|other| UnitState::of(other).is_ok_and(|it| it.is_active)).collect())
}

pub(crate) fn is_masked(unit: &str) -> bool {
    Path::new(UNITS).join(unit).read_link().is_ok_and(|target| target == Path::new("/dev/null"))
}

/// The state of a unit that must be able to start. A hand-back may have masked it.
pub(super) fn usable(plan: &mut Plan<'_>, unit: &str) -> io::Result<UnitState> {
    let state = UnitState::of(unit)?;
    if is_masked(unit) && !plan.is_gated {
        let mask = Path::new(UNITS).join(unit);
        plan.step(Phase::Disable, format!("unmask {unit}"), move |host| host.remove_link(&mask));
    } else if !state.is_loaded {
        plan.obstacle(format!("{unit} is missing or masked: install it"));
    }
    Ok(state)
}

/// Keeps `unit` from starting at boot.
pub(super) fn disable(plan: &mut Plan<'_>, unit: &str, state: &UnitState) {
    if !state.is_enabled {
        return;
    }
    let unit = unit.to_owned();
    plan.step(Phase::Disable, format!("disable {unit}"), move |host| {
        let text = systemctl(&["cat", "--", &unit])?;
        let also =
            text.lines().filter_map(|line| line.trim().strip_prefix("Also=")).flat_map(str::split_whitespace);
        let id = show(&unit, "Id")?.concat();
        // The plan may know the unit by an alias.
        let all = also.chain([id.as_str()]).flat_map(|name| links(Path::new(UNITS), name));
        all.filter(|link| *link != Path::new(UNITS).join(&unit)).try_for_each(|link| host.remove_link(&link))
    });
}

/// The links below `units` that enable `unit`. A link that only makes the unit's file known is none of them.
fn links(units: &Path, unit: &str) -> Vec<PathBuf> {
    let entries =
        |path: &Path| Vec::from_iter(fs::read_dir(path).into_iter().flatten().flatten().map(|it| it.path()));
    let all = entries(units)
        .into_iter()
        .flat_map(|path| if path.is_symlink() { vec![path] } else { entries(&path) });
    let enables =
        |path: &PathBuf| path.read_link().is_ok_and(|target| path.ends_with(unit) || target.ends_with(unit));
    all.filter(|path| enables(path) && *path != units.join(unit)).collect()
}

#[cfg(test)]
mod tests {
    use super::super::change::link;
    use super::*;

    #[test]
    fn disabling_keeps_the_link_to_a_unit_file_elsewhere() {
        let units = tempfile::tempdir().unwrap();
        let [own, alias, wanted, other] =
            ["app.service", "alias.service", "b.target.wants/app.service", "b.target.wants/my-app.service"]
                .map(|it| units.path().join(it));
        [&own, &alias, &wanted].iter().for_each(|path| link(path, "/opt/app.service".as_ref()).unwrap());
        link(&other, "/opt/my-app.service".as_ref()).unwrap();
        let mut found = links(units.path(), "app.service");
        found.sort();
        assert_eq!(found, [alias, wanted]);
    }
}
