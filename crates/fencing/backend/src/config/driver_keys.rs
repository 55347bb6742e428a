//! Finds the back end of a hook or level, and lets it read its keys.

use sitegate_host::diagnostic::nearest;

use crate::config::plan::Level;
use crate::config::resource::Hook;
use crate::{Entry, Keys, Reach, Registry, Reported, Table};

/// The keys that every level has.
const LEVEL_KEYS: [&str; 2] = ["driver", "within"];

/// A level. Its `driver` selects the back end.
pub(crate) fn level(table: &Table, keys: &mut Keys<'_>, backends: &Registry) -> Result<Level, Reported> {
    let descriptors = || backends.entries().map(Entry::descriptor);
    let all_keys = descriptors().flat_map(|backend| backend.level_keys).copied();
    let are_known = known_keys(table, keys, &LEVEL_KEYS.into_iter().chain(all_keys).collect::<Vec<_>>());
    let within = keys.get("within");
    let name = keys.require::<String>("driver")?;
    let Some(backend) = backends.get(name.get_ref()) else {
        let names: Vec<&str> = descriptors()
            .filter(|backend| backend.reach != Reach::Announcement)
            .map(|backend| backend.name)
            .collect();
        let at = name.span();
        let name = name.get_ref();
        return Err(keys.problem(at, format!("unknown value `{name}`"), suggestion(name, &names)));
    };
    // A misspelt key may be one that the back end would report as missing.
    are_known?;
    let own = backend.descriptor().level_keys;
    for key in table.keys().map(|key| key.get_ref().as_str()).filter(|key| !own.contains(key)) {
        if let Some(owner) = descriptors().find(|other| other.level_keys.contains(&key)) {
            keys.problem(
                keys.span(key),
                format!("`{key}` belongs to driver \"{}\"", owner.name),
                "remove it",
            );
        }
    }
    let within = within?.map(|within| keys.limit(&within));
    let (driver, within) = backend.level(keys, within)?;
    Ok(Level { driver, within })
}

/// A hook. One of its keys selects the back end.
pub(crate) fn hook(table: &Table, keys: &mut Keys<'_>, backends: &Registry) -> Result<Hook, Reported> {
    let syntaxes: Vec<_> =
        backends.entries().filter_map(|backend| Some((backend, backend.descriptor().hook?))).collect();
    let mut selected =
        syntaxes.iter().filter(|(_, syntax)| table.keys().any(|key| key.get_ref() == syntax.key)).peekable();
    let mut known: Vec<&str> = syntaxes.iter().map(|(_, syntax)| syntax.key).chain(["within"]).collect();
    // Without a back end, the missing key is the problem to report, not the keys that go with it.
    let owners: Vec<_> =
        if selected.peek().is_some() { selected.clone().collect() } else { syntaxes.iter().collect() };
    known.extend(owners.iter().flat_map(|(backend, _)| backend.descriptor().hook_keys));
    known_keys(table, keys, &known)?;
    let default = selected.peek().and_then(|(backend, _)| backend.descriptor().start_within);
    let within = match default.filter(|_| keys.verb() == crate::Verb::Start) {
        Some(default) => keys.get("within").map(|within| within.map_or(default, |it| keys.limit(&it))),
        None => keys.require("within").map(|within| keys.limit(&within)),
    };
    match (selected.next(), selected.next()) {
        (Some((backend, _)), None) => Ok(Hook { driver: backend.hook(keys)?, within: within? }),
        (first, _) => {
            let names = syntaxes.iter().map(|(_, syntax)| format!("`{}`", syntax.key));
            let examples = syntaxes
                .iter()
                .map(|(_, syntax)| format!("{{ {} = {}, within = \"…\" }}", syntax.key, syntax.example));
            let cause = format!(
                "the hook has {} of {}",
                if first.is_some() { "more than one" } else { "none" },
                listed(names)
            );
            Err(keys.problem(keys.span("within"), cause, format!("write one of {}", listed(examples))))
        }
    }
}

/// Reports every key that is not `known`.
fn known_keys(table: &Table, keys: &mut Keys<'_>, known: &[&str]) -> Result<(), Reported> {
    let mut result = Ok(());
    for key in table.keys().filter(|key| !known.contains(&key.get_ref().as_str())) {
        let at = key.span();
        let key = key.get_ref();
        result =
            Err(keys.problem(at, format!("unknown key `{}`", key.escape_debug()), suggestion(key, known)));
    }
    result
}

fn suggestion(word: &str, known: &[&str]) -> String {
    match nearest(word, known.iter().copied()) {
        Some(meant) => format!("did you mean `{meant}`?"),
        None => format!("expected one of: {}", known.join(", ")),
    }
}

/// Joins items as in "a, b and c".
fn listed(items: impl Iterator<Item = String>) -> String {
    match items.collect::<Vec<_>>().split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        one => one.map(|(last, _)| last.clone()).unwrap_or_default(),
    }
}
