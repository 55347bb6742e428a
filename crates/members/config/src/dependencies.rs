//! `with` and `after` of a ticket in `formation.toml`: the tickets that it depends on.

use std::collections::BTreeMap;
use std::ops::Range;

use sitegate_host::diagnostic::{Diagnostic, Diagnostics, List, Source, Spanned, nearest};
use sitegate_protocol::{Cycle, Dependencies, Needs, TicketName};

use super::names::WrittenTicket;

/// The most tickets in one `after`. Each is visited whenever the ticket is.
const AFTER_MAX: usize = 16;
const LEADERS_MAX: usize = Dependencies::LEADERS_MAX;
/// The most tickets of a cycle that an error names.
const CYCLE_SHOWN_MAX: usize = 8;
/// The most unknown names for which a similar one is suggested. Each search goes through all tickets.
const SUGGESTIONS_MAX: usize = 20;

/// The keys of one table, as written.
#[derive(Clone, Copy)]
pub(super) struct WrittenNeeds<'f> {
    pub(super) with: Option<&'f Spanned<WrittenTicket>>,
    pub(super) after: Option<&'f List<WrittenTicket>>,
    pub(super) critical: Option<&'f Spanned<bool>>,
    pub(super) is_manual: bool,
}

impl<'f> WrittenNeeds<'f> {
    /// Each ticket that is named, with its key and its place.
    fn named(self) -> impl Iterator<Item = (&'static str, &'f TicketName, Range<usize>)> {
        let after = self.after.into_iter().flat_map(|list| list.get_ref()).take(AFTER_MAX);
        let all = self.with.map(|it| ("with", it)).into_iter().chain(after.map(|it| ("after", it)));
        all.map(|(key, written)| (key, &written.get_ref().0, written.span()))
    }

    fn needs(self) -> Needs {
        let after = self.named().filter(|(key, ..)| *key == "after");
        let mut after: Vec<TicketName> = after.map(|(_, name, _)| name.clone()).collect();
        after.sort_unstable();
        after.dedup();
        let is_critical = self.with.and(self.critical).is_some_and(|it| *it.get_ref());
        Needs { with: self.with.map(|leader| leader.get_ref().0.clone()), after, is_critical }
    }
}

/// The dependencies of `tickets`; `None` if they have a cycle.
pub(super) fn resolve(
    tickets: &BTreeMap<&TicketName, WrittenNeeds<'_>>,
    defaults: WrittenNeeds<'_>,
    source: &Source,
    diagnostics: &mut Diagnostics,
) -> Option<Dependencies> {
    if let Some((key, _, at)) = defaults.named().next() {
        let cause =
            format!("`{key}` cannot be a default, because the ticket that it names would depend on itself");
        diagnostics
            .add(Diagnostic::at(source, at, cause).hint(format!("write `{key}` in each ticket's own table")));
    }
    check_names(tickets, source, diagnostics);
    let leaders = tickets.values().filter(|written| written.with.is_none());
    for critical in leaders.filter_map(|written| written.critical.filter(|it| *it.get_ref())) {
        let hint = "remove `critical`: a ticket without a leader fails over by itself";
        let cause = "`critical` applies only to a ticket with `with`";
        diagnostics.add(Diagnostic::at(source, critical.span(), cause).hint(hint));
    }
    let needs = tickets.iter().map(|(name, written)| {
        (
            (*name).clone(),
            WrittenNeeds { critical: written.critical.or(defaults.critical), ..*written }.needs(),
        )
    });
    let dependencies =
        Dependencies::new(needs).map_err(|cycle| diagnostics.add(describe(&cycle, tickets, source))).ok()?;
    for (name, leader) in tickets.iter().filter_map(|(name, written)| Some((name, written.with?))) {
        if dependencies.leaders(name).nth(LEADERS_MAX).is_some() {
            let cause = format!("`{name}` follows a chain of more than {LEADERS_MAX} tickets through `with`");
            let hint = "name the first ticket of the chain in `with`, and order the starts with `after`";
            diagnostics.add(Diagnostic::at(source, leader.span(), cause).hint(hint));
            return None;
        }
    }
    Some(dependencies)
}

fn check_names(
    tickets: &BTreeMap<&TicketName, WrittenNeeds<'_>>,
    source: &Source,
    diagnostics: &mut Diagnostics,
) {
    let mut suggestions = 0..SUGGESTIONS_MAX;
    for (name, written) in tickets {
        if let Some(after) = written.after.filter(|after| after.get_ref().len() > AFTER_MAX) {
            let cause = format!("more than {AFTER_MAX} tickets in `after`");
            let hint = "leave out the tickets that the others already start after";
            diagnostics.add(Diagnostic::at(source, after.span(), cause).hint(hint));
        }
        for (key, needed, at) in written.named() {
            let (cause, hint) = match tickets.get(needed) {
                None => {
                    let known = tickets.keys().map(|known| known.as_str());
                    let near = suggestions.next().and_then(|_| nearest(needed.as_str(), known));
                    let add = || format!("add [ticket.{needed}], or remove it from `{key}`");
                    (
                        format!("no ticket is named `{needed}`"),
                        near.map_or_else(add, |it| format!("did you mean `{it}`?")),
                    )
                }
                Some(other) if other.is_manual || written.is_manual => (
                    format!(
                        "`{key}` does not apply to manual tickets, and `{}` is one",
                        if other.is_manual { needed } else { *name }
                    ),
                    "start both services under one ticket, or remove `manual`".to_owned(),
                ),
                Some(_) => continue,
            };
            diagnostics.add(Diagnostic::at(source, at, cause).hint(hint));
        }
    }
}

fn describe(
    Cycle(cycle): &Cycle,
    tickets: &BTreeMap<&TicketName, WrittenNeeds<'_>>,
    source: &Source,
) -> Diagnostic {
    let edges = cycle.iter().zip(cycle.iter().cycle().skip(1)).take(CYCLE_SHOWN_MAX);
    let (steps, places): (Vec<String>, Vec<Range<usize>>) = edges
        .filter_map(|(name, next)| {
            let (key, _, at) = tickets.get(name)?.named().find(|(_, needed, _)| *needed == next)?;
            Some((format!("{name} {key} {next}"), at))
        })
        .unzip();
    let more = match cycle.len() - steps.len() {
        0 => String::new(),
        more => format!(", and {more} more"),
    };
    let cause = format!(
        "the dependencies form a cycle, so none of these tickets could start: {}{more}",
        steps.join(", ")
    );
    let at = places.into_iter().next().unwrap_or_default();
    Diagnostic::at(source, at, cause).hint("remove one of these dependencies")
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use super::*;
    use crate::{Formation, FormationDigest};

    fn parse(tickets: &str) -> Result<Formation, String> {
        let member = |id, name| {
            format!("[[member]]\nid = {id}\nname = \"{name}\"\nrole = \"site\"\naddress = \"192.0.2.{id}\"\n")
        };
        let db = "[ticket.db]\nexpire = \"20s\"\nacquire-after = \"9s\"\ntakeover = \"confirmed\"\n";
        let text = format!("formation = \"acme\"\n{}{}{db}{tickets}", member(1, "paris"), member(2, "lyon"));
        Formation::parse(&Source::new("formation.toml", text)).map_err(|error| error.to_string())
    }

    #[test]
    fn a_follower_has_the_lease_of_its_first_leader() {
        let formation =
            parse("[ticket.a]\nwith = \"b\"\n[ticket.b]\nwith = \"db\"\nexpire = \"20s\"\n").unwrap();
        let [a, db] = ["a", "db"].map(|name| &formation.tickets[&TicketName::new(name).unwrap()]);
        assert_eq!((a.expire, a.acquire_after, a.takeover), (db.expire, db.acquire_after, db.takeover));
    }

    #[test]
    fn members_notice_other_dependencies_but_not_another_order_of_names() {
        let digest = |keys: &str| {
            let others = "[ticket-defaults]\nacquire-after = \"9s\"\n[ticket.b]\n";
            FormationDigest::of(&parse(&format!("{others}[ticket.a]\n{keys}\n")).unwrap())
        };
        assert_eq!(digest("after = [\"b\", \"db\"]"), digest("after = [\"db\", \"b\", \"db\"]"));
        assert_eq!(digest(""), digest("after = []"));
        assert_ne!(digest(""), digest("after = \"b\""));
        assert_ne!(digest(""), digest("with = \"b\""));
        assert_eq!(digest("with = \"b\""), digest("with = \"b\"\ncritical = false"));
        assert_ne!(digest("with = \"b\""), digest("with = \"b\"\ncritical = true"));
    }

    #[test]
    fn a_long_chain_of_critical_followers_takes_little_memory() {
        let name = |n: usize| TicketName::new(&format!("t{n}")).unwrap();
        let follower =
            |n| (name(n), Needs { with: Some(name(n - 1)), is_critical: true, ..Needs::default() });
        let dependencies = Dependencies::new((1..1000).map(follower)).unwrap();
        assert_eq!(dependencies.critical_followers(&name(0)).len(), LEADERS_MAX);
    }

    #[test]
    fn invalid_dependency_is_rejected_with_its_cause() {
        let chain = |key: &str, length: usize, last: &str| {
            let mut text = "[ticket-defaults]\nacquire-after = \"9s\"\n".to_owned();
            (1..length).for_each(|n| writeln!(text, "[ticket.t{n}]\n{key} = \"t{}\"", n + 1).unwrap());
            text + &format!("[ticket.t{length}]\n{key} = \"{last}\"\n")
        };
        assert!(parse(&chain("with", LEADERS_MAX, "db")).is_ok());
        for (tickets, expected) in [
            ("[ticket.a]\nwith = \"a\"\n", "could start: a with a"),
            ("after = \"a\"\n[ticket.a]\nwith = \"db\"\n", "could start: a with db, db after a"),
            (&chain("after", 100, "t1"), "t8 after t9, and 92 more"),
            (&chain("with", LEADERS_MAX + 1, "db"), "more than 8 tickets through `with`"),
            ("[ticket.a]\nwith = \"dbb\"\n", "did you mean `db`?"),
            ("[ticket.a]\nwith = \"db\"\nexpire = \"30s\"\n", "`expire` of `a` differs from that of `db`"),
            ("[ticket.a]\nwith = \"db\"\nfailback = true\n", "`failback` of `a` differs"),
            ("[ticket.a]\nwith = \"db\"\nmanual = true\n", "and `a` is one"),
            ("after = \"a\"\n[ticket.a]\nmanual = true\n", "and `a` is one"),
            ("never = \"lyon\"\n[ticket.a]\nwith = \"db\"\nnever = \"paris\"\n", "no site could hold both"),
            ("critical = true\n", "`critical` applies only to a ticket with `with`"),
            ("[ticket-defaults]\nafter = \"db\"\n", "`after` cannot be a default"),
            (&format!("after = {:?}\n", ["a"; AFTER_MAX + 1]), "more than 16 tickets in `after`"),
        ] {
            let error = parse(tickets).unwrap_err();
            assert!(error.contains(expected), "{expected} is not in:\n{error}");
        }
    }
}
