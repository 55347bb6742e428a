//! The drop-ins that keep gated units from starting without their ticket (docs/fencing.md, "systemd units").
//!
//! A failed condition is no error to systemd, so the scripts of a package that restart the unit at a standby
//! succeed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use sitegate_backend::config::{Config, Resource};
use sitegate_backend::drivers::systemd::{Systemd, UnitName, kind};
use sitegate_fence_client::wire::Name;

use super::check::{Member, members};
use super::shutdown::HANDOVER;
use super::ticket;

/// The directory of the administrator's units.
pub const UNITS: &str = "/etc/systemd/system";
/// The first line of a drop-in. No file without it is changed or removed, here or by `packaging/services`.
const HEADER: &str =
    "# Written by `sitegate fence drop-ins`: this unit starts only while the site holds its ticket.\n";

/// The drop-ins below `units` that differ from what `config` needs: each with its text, or `None` if it has
/// to go. `suffix` is empty, or `@` and the name of the instance.
#[must_use]
pub fn changes(units: &Path, suffix: &str, config: &Config) -> BTreeMap<PathBuf, Option<String>> {
    let roots = roots(config);
    decide(units, suffix, &roots, &members(&roots))
}

/// The units that the tickets of `config` start, with the members that nothing else needs.
#[must_use]
pub fn gated_units(config: &Config) -> BTreeSet<String> {
    let roots = roots(config);
    let own = members(&roots).into_values().flatten().filter(|it| !it.is_shared).map(|it| it.name);
    own.chain(roots.iter().map(|(_, unit)| unit.as_str().to_owned())).collect()
}

/// Each ticket with each unit that it starts.
fn roots(config: &Config) -> Vec<(&Name, &UnitName)> {
    config
        .resources
        .iter()
        .flat_map(|(name, resource)| started(resource).map(move |unit| (name, unit)))
        .collect()
}

/// Like [`changes`], for the units that each ticket starts and their `members`.
fn decide(
    units: &Path,
    suffix: &str,
    roots: &[(&Name, &UnitName)],
    members: &BTreeMap<&UnitName, Vec<Member>>,
) -> BTreeMap<PathBuf, Option<String>> {
    let file_name = format!("sitegate{suffix}.conf");
    let present = paths(units).map(|directory| directory.join(&file_name));
    let mut changes: BTreeMap<_, _> =
        present.filter(|file| read_own(file).is_some()).map(|file| (file, None)).collect();
    let mut tickets: BTreeMap<&str, BTreeSet<&Name>> = BTreeMap::new();
    for (name, root) in roots {
        for member in members.get(root).into_iter().flatten().filter(|member| !member.is_shared) {
            tickets.entry(&member.name).or_default().insert(name);
        }
    }
    // A unit that a ticket names goes with that ticket, even if it is another's member.
    for (_, root) in roots {
        tickets.remove(root.as_str());
    }
    for (name, root) in roots {
        tickets.entry(root.as_str()).or_default().insert(name);
    }
    // If systemd has not listed a ticket's members, they keep their drop-ins.
    let unlisted = BTreeSet::from_iter(
        roots.iter().filter(|(_, root)| !members.contains_key(root)).map(|(name, _)| condition(name)),
    );
    let is_wanted = |file: &Path| {
        file.parent().and_then(|it| it.file_stem()?.to_str()).is_some_and(|unit| tickets.contains_key(unit))
    };
    changes.retain(|file, _| {
        is_wanted(file) || condition_in(file).is_none_or(|found| !unlisted.contains(&found))
    });
    // systemd could only require all of several tickets, or weaken the unit's own conditions.
    for (unit, tickets) in
        tickets.into_iter().filter(|(unit, tickets)| tickets.len() == 1 && takes_condition(unit))
    {
        let file = units.join(format!("{unit}.d")).join(&file_name);
        let wanted = tickets.first().map(|it| text(it, suffix));
        let is_foreign = file.exists() && !changes.contains_key(&file);
        if is_foreign || read_own(&file) == wanted {
            changes.remove(&file);
        } else {
            changes.insert(file, wanted);
        }
    }
    changes
}

/// Why systemd would skip the start of `resource`: one of its units has the drop-in of another ticket.
pub(crate) fn why_skipped(units: &Path, name: &Name, resource: &Resource) -> Option<String> {
    let mut files = started(resource).flat_map(|unit| paths(&units.join(format!("{unit}.d"))));
    let stale = files.find(|file| condition_in(file).is_some_and(|found| found != condition(name)))?;
    Some(format!("{} is for another ticket; run `sitegate fence drop-ins`", stale.display()))
}

/// The units that the `start` hooks of `resource` name.
fn started(resource: &Resource) -> impl Iterator<Item = &UnitName> {
    let starts = resource.start.iter().flat_map(|start| start.parts());
    starts.filter_map(|step| Some(&step.driver.settings::<Systemd>()?.unit))
}

/// Whether a condition keeps `unit` from running. A target starts its members even if it is skipped.
fn takes_condition(unit: &str) -> bool {
    matches!(kind(unit), "service" | "socket" | "timer" | "path")
}

/// The drop-in of `name`. Without the order, a shutdown would stop the unit beside the hand-over, while it still has
/// clients. Only the default instance's stop can overtake that order.
fn text(name: &Name, suffix: &str) -> String {
    let order = if suffix.is_empty() { format!("Before={HANDOVER}\n") } else { String::new() };
    format!("{HEADER}[Unit]\n{order}{}\n", condition(name))
}

fn condition(name: &Name) -> String {
    format!("ConditionPathExists={}", ticket::file(Path::new(ticket::DIRECTORY), name).display())
}

/// The last line of a drop-in, which is its condition in every release.
fn condition_in(file: &Path) -> Option<String> {
    read_own(file)?.lines().last().map(str::to_owned)
}

fn read_own(file: &Path) -> Option<String> {
    fs::read_to_string(file).ok().filter(|text| text.starts_with(HEADER))
}

fn paths(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

#[cfg(test)]
mod tests {
    use sitegate_host::diagnostic::Source;

    use super::*;

    fn config(tickets: &[(&str, &str)]) -> Config {
        let table = |(ticket, unit): &(&str, &str)| {
            format!(
                "[resource.\"{ticket}\"]\nstart = {{ unit = \"{unit}\", within = \"1s\" }}\nfence = [{{ driver = \"reboot\" }}]\n"
            )
        };
        let text = tickets.iter().map(table).collect::<String>()
            + "[resource.shadow]\nfence = []\nunfenced = true\n";
        sitegate_backend::config::parse(
            &Source::new("fenced.toml", text),
            &sitegate_backend::drivers::registry(),
        )
        .unwrap()
    }

    #[test]
    fn member_gets_a_drop_in_unless_others_need_it() {
        let dir = tempfile::tempdir().unwrap();
        let [db, web] = ["db", "web"].map(|name| Name::new(name).unwrap());
        let [db_unit, web_unit] = ["db.service", "web.service"].map(|name| UnitName::new(name).unwrap());
        let roots = [(&db, &db_unit), (&web, &web_unit)];
        let listed = |names: &[&str]| {
            Vec::from_iter(
                names
                    .iter()
                    .map(|name| Member { name: (*name).to_owned(), is_shared: *name == "shared.service" }),
            )
        };
        let members = BTreeMap::from([
            (
                &db_unit,
                listed(&["db@main.service", "web.service", "both.service", "shared.service", "data.mount"]),
            ),
            (&web_unit, listed(&["db.service", "both.service"])),
        ]);
        let file = |unit: &str| dir.path().join(format!("{unit}.service.d/sitegate.conf"));
        let wanted = decide(dir.path(), "", &roots, &members);
        assert_eq!(
            wanted,
            [("db", &db), ("db@main", &db), ("web", &web)]
                .map(|(unit, ticket)| (file(unit), Some(text(ticket, ""))))
                .into()
        );

        for (file, text) in wanted {
            fs::create_dir(file.parent().unwrap()).unwrap();
            fs::write(file, text.unwrap()).unwrap();
        }
        assert!(decide(dir.path(), "", &roots, &BTreeMap::new()).is_empty(), "systemd does not answer");
    }

    #[test]
    fn a_drop_in_follows_its_ticket_and_other_files_are_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let units = dir.path();
        let file = dir.path().join("web.service.d/sitegate.conf");
        let first = config(&[
            ("a/web", "web.service"),
            ("b", "b.target"),
            ("c", "two.service"),
            ("d", "two.service"),
        ]);
        let wanted = changes(units, "", &first);
        assert_eq!(Vec::from_iter(wanted.keys()), [&file]);
        let text = wanted[&file].clone().unwrap();
        assert!(text.ends_with("ConditionPathExists=/run/sitegate/tickets/a:web.env\n"), "{text}");
        fs::create_dir(file.parent().unwrap()).unwrap();
        fs::write(&file, text).unwrap();
        assert!(changes(units, "", &first).is_empty());

        let older = fs::read_to_string(&file).unwrap().replace("Before=sitegate-handover.service\n", "");
        fs::write(&file, older).unwrap();
        assert_eq!(changes(units, "", &first), wanted);

        let renamed = config(&[("shop", "web.service")]);
        let skipped =
            |config: &Config| config.resources.iter().find_map(|(name, it)| why_skipped(units, name, it));
        assert!(skipped(&first).is_none() && skipped(&renamed).is_some());
        assert!(changes(units, "", &renamed)[&file].as_ref().unwrap().contains("shop.env"));
        assert_eq!(changes(units, "", &config(&[]))[&file], None);
        assert!(changes(units, "@other", &config(&[])).is_empty());

        fs::write(&file, "[Service]\nNice=1\n").unwrap();
        assert!(changes(units, "", &renamed).is_empty() && changes(units, "", &config(&[])).is_empty());
    }
}
