//! The differences between two configurations of a member, key by key.

use std::collections::BTreeSet;

use sitegate_host::keys::LOG;
use sitegate_host::reload::{Changes, period};

use super::formation::Formation;
use super::keys::{CHECKS, FORMATION, LOCAL, MEMBER, TICKET};
use super::local::Local;
use super::member::Member;
use super::terms::Terms;

/// Records the differences of `formation.toml`.
pub fn compare_formations(changes: &mut Changes, old: &Formation, new: &Formation) {
    changes.compare(["", "", "formation"], &old.name, &new.name, ToString::to_string);
    FORMATION.compare(changes, "", old, new);
    for member in &new.members {
        let absent = Member { addresses: Vec::new(), ..member.clone() };
        MEMBER.compare(changes, member.name.as_str(), old.member(&member.name).unwrap_or(&absent), member);
    }
    let summary = |terms: &Terms| {
        format!("expire {}, acquire-after {}", period(&terms.expire), period(&terms.acquire_after))
    };
    for name in old.tickets.keys().chain(new.tickets.keys()).collect::<BTreeSet<_>>() {
        match (old.tickets.get(name), new.tickets.get(name)) {
            (Some(old), Some(new)) => TICKET.compare(changes, name.as_str(), old, new),
            (old, new) => changes.add(
                ["ticket", name.as_str(), ""],
                old.map(|t| summary(t)),
                new.map(|t| summary(t)),
                None,
            ),
        }
    }
}

/// Records the differences of the hooks in `member.toml`.
pub fn compare_hooks(changes: &mut Changes, old: &Local, new: &Local) {
    for name in old.tickets.keys().chain(new.tickets.keys()).collect::<BTreeSet<_>>() {
        CHECKS.compare(
            changes,
            name.as_str(),
            &old.tickets.get(name).cloned(),
            &new.tickets.get(name).cloned(),
        );
    }
}

/// The keys of `member.toml` that differ, and that a reload cannot change.
#[must_use]
pub fn needing_restart(old: &Local, new: &Local) -> Vec<&'static str> {
    [LOCAL.needing_restart(old, new), LOG.needing_restart(&old.log, &new.log)].concat()
}
