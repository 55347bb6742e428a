//! Takes a service from its own unit, and gives it back. Databases have such units too.
//!
//! Links are removed one by one, because `systemctl enable` would not bring back all that `disable` removes.

use std::path::{Path, PathBuf};
use std::{fs, io};

use sitegate_fence::backends::systemd::drop_in::UNITS;
use sitegate_host::errln;

use crate::changes::plan::Plan;
use crate::changes::record::Phase;
use crate::systemctl::{UnitState, show, start_unit, systemctl};

pub(crate) fn is_masked(unit: &str) -> bool {
    Path::new(UNITS).join(unit).read_link().is_ok_and(|target| target == Path::new("/dev/null"))
}

/// The state of a unit that must be able to start. A hand-back may have masked it.
pub(crate) fn usable(plan: &mut Plan<'_>, unit: &str) -> io::Result<UnitState> {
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
pub(crate) fn disable(plan: &mut Plan<'_>, unit: &str, state: &UnitState) {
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

pub(crate) fn unmask(unit: &str) -> io::Result<()> {
    if is_masked(unit) { systemctl(&["unmask", "--", unit]).map(drop) } else { Ok(()) }
}

/// Makes `unit` start now and at boot if this site `is_holder`, and otherwise never.
pub(crate) fn hand_back(unit: &str, is_holder: bool) -> io::Result<()> {
    if is_holder {
        unmask(unit)?;
        systemctl(&["enable", "--", unit])?;
        // Without an [Install] section, nothing would start it at boot.
        if show(unit, "UnitFileState,WantedBy,RequiredBy,TriggeredBy")? == ["static"] {
            systemctl(&["add-wants", "multi-user.target", "--", unit])?;
        }
        start_unit("start", unit)?;
        errln!("enabled and started {unit}");
    } else if systemctl(&["mask", "--", unit]).is_ok() {
        errln!("masked {unit}");
    } else {
        errln!("warning: {unit} is disabled, but cannot be masked: delete its file in /etc/systemd/system");
    }
    Ok(())
}

/// Keeps a server's own unit, which no plan names, from starting, and stops it.
pub(crate) fn shut_off(unit: &str) -> io::Result<()> {
    let disable = || systemctl(&["disable", "--", unit]).and_then(|_| hand_back(unit, false));
    systemctl(&["stop", "--", unit]).and(if is_masked(unit) { Ok(()) } else { disable() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::changes::change::link;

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
