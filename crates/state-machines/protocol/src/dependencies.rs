//! Which tickets depend on which: `with` and `after` of the configuration
//! (docs/dev/protocol.md, "Dependencies").

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use sitegate_types::Table;

use crate::ids::TicketName;

/// The dependencies of a formation's tickets, in both directions. They have no cycle.
///
/// A ticket with `with` is a *follower*, and the ticket that it names is its *leader*.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Dependencies {
    of: Table<TicketName, Links>,
}

/// One ticket's dependencies on other tickets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Needs {
    /// The ticket's leader. The ticket is held only at the leader's site, starts after it, and stops before
    /// it.
    pub with: Option<TicketName>,
    /// The ticket starts only once these tickets have started, at any site.
    pub after: Vec<TicketName>,
    /// Whether this follower moves its group if it stays down.
    pub is_critical: bool,
}

/// Tickets of which each depends on the next, and the last on the first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cycle(pub Vec<TicketName>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Links {
    needs: Needs,
    followers: Vec<TicketName>,
    /// The critical tickets among the followers, their followers, and so on.
    critical: Vec<TicketName>,
    /// The tickets that name this one in `with` or `after`.
    dependents: Vec<TicketName>,
    depth: usize,
}

impl Needs {
    /// The tickets named in `with` and `after`.
    pub fn all(&self) -> impl Iterator<Item = &TicketName> {
        self.with.iter().chain(&self.after)
    }

    /// Whether the ticket has no dependencies.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.with.is_none() && self.after.is_empty()
    }
}

impl Dependencies {
    /// The longest chain of leaders through `with`. Each renewal checks all their leases.
    pub const LEADERS_MAX: usize = 8;

    /// Builds the graph, in time proportional to the number of dependencies.
    ///
    /// # Errors
    /// One of the cycles, if there are any.
    pub fn new(tickets: impl IntoIterator<Item = (TicketName, Needs)>) -> Result<Self, Cycle> {
        let mut of: Table<TicketName, Links> = Table::new();
        for (ticket, needs) in tickets.into_iter().filter(|(_, needs)| !needs.is_empty()) {
            for needed in needs.all() {
                of.or_default(needed.clone()).dependents.push(ticket.clone());
            }
            if let Some(leader) = &needs.with {
                of.or_default(leader.clone()).followers.push(ticket.clone());
            }
            of.or_default(ticket).needs = needs;
        }
        let mut dependencies = Self { of };
        dependencies.measure_depths()?;
        let critical = dependencies.of.iter().filter(|(_, links)| links.needs.is_critical);
        for ticket in Vec::from_iter(critical.map(|(ticket, _)| ticket.clone())) {
            // The configuration refuses a longer chain, whose lists would grow with the square of its length.
            for leader in Vec::from_iter(dependencies.leaders(&ticket).take(Self::LEADERS_MAX).cloned()) {
                dependencies.of.or_default(leader).critical.push(ticket.clone());
            }
        }
        Ok(dependencies)
    }

    /// Kahn's algorithm: a ticket is processed after all of its dependencies. The remaining tickets are in a
    /// cycle, or depend on one.
    fn measure_depths(&mut self) -> Result<(), Cycle> {
        let mut open: Table<TicketName, usize> =
            self.of.unordered().map(|(ticket, links)| (ticket.clone(), links.needs.all().count())).collect();
        let mut ready: Vec<TicketName> =
            open.unordered().filter(|(_, needs)| **needs == 0).map(|(ticket, _)| ticket.clone()).collect();
        while let Some(ticket) = ready.pop() {
            open.remove(&ticket);
            let depth = self.needs(&ticket).all().map(|needed| self.depth(needed) + 1).max();
            for dependent in self.dependents(&ticket) {
                let needs = open.or_default(dependent.clone());
                *needs -= 1;
                if *needs == 0 {
                    ready.push(dependent.clone());
                }
            }
            self.of.or_default(ticket).depth = depth.unwrap_or(0);
        }
        let mut path = Vec::new();
        let mut places = Table::new();
        let mut next = open.keys().next();
        while let Some(ticket) = next {
            if let Some(place) = places.insert(ticket, path.len()) {
                return Err(Cycle(path.split_off(place)));
            }
            path.push(ticket.clone());
            next = self.needs(ticket).all().find(|needed| open.contains_key(needed));
        }
        Ok(())
    }

    /// Whether no ticket depends on another.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.of.is_empty()
    }

    /// Whether `ticket` depends on another, or another on it.
    #[must_use]
    pub fn involves(&self, ticket: &TicketName) -> bool {
        self.of.contains_key(ticket)
    }

    /// The dependencies of `ticket`.
    #[must_use]
    pub fn needs(&self, ticket: &TicketName) -> &Needs {
        const NONE: &Needs = &Needs { with: None, after: Vec::new(), is_critical: false };
        self.of.get(ticket).map_or(NONE, |links| &links.needs)
    }

    /// The ticket that `ticket` is held with.
    #[must_use]
    pub fn leader(&self, ticket: &TicketName) -> Option<&TicketName> {
        self.needs(ticket).with.as_ref()
    }

    /// The leader of `ticket`, that one's leader, and so on. The last one decides where all of them are held.
    pub fn leaders(&self, ticket: &TicketName) -> impl Iterator<Item = &TicketName> + use<'_> {
        core::iter::successors(self.leader(ticket), |leader| self.leader(leader))
    }

    /// The ticket that decides where the group of `ticket` is held: the last of its leaders, or else itself.
    #[must_use]
    pub fn head<'d>(&'d self, ticket: &'d TicketName) -> &'d TicketName {
        self.leaders(ticket).last().unwrap_or(ticket)
    }

    /// The critical tickets that follow `ticket`, directly or not.
    #[must_use]
    pub fn critical_followers(&self, ticket: &TicketName) -> &[TicketName] {
        self.of.get(ticket).map_or(&[], |links| &links.critical)
    }

    /// The tickets that name `ticket` in `with`.
    #[must_use]
    pub fn followers(&self, ticket: &TicketName) -> &[TicketName] {
        self.of.get(ticket).map_or(&[], |links| &links.followers)
    }

    /// `ticket`, its followers, their followers, and so on: all that stop when it does.
    pub fn with_followers<'d>(&'d self, ticket: &'d TicketName) -> impl Iterator<Item = &'d TicketName> {
        let mut first = Some(ticket);
        let mut open = Vec::new();
        core::iter::from_fn(move || {
            let next = first.take().or_else(|| open.pop())?;
            open.extend(self.followers(next).iter().rev());
            Some(next)
        })
    }

    /// The tickets that name `ticket` in `with` or `after`.
    #[must_use]
    pub fn dependents(&self, ticket: &TicketName) -> &[TicketName] {
        self.of.get(ticket).map_or(&[], |links| &links.dependents)
    }

    /// The tickets that start only after one of `tickets`, directly or not.
    pub(crate) fn all_dependents(&self, tickets: &[TicketName]) -> BTreeSet<&TicketName> {
        let mut found = BTreeSet::new();
        let mut open = Vec::from_iter(tickets.iter().flat_map(|it| self.dependents(it)));
        while let Some(ticket) = open.pop() {
            if found.insert(ticket) {
                open.extend(self.dependents(ticket));
            }
        }
        found
    }

    /// The length of the longest chain of tickets that must start before `ticket`.
    #[must_use]
    pub fn depth(&self, ticket: &TicketName) -> usize {
        self.of.get(ticket).map_or(0, |links| links.depth)
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    fn name(text: &str) -> TicketName {
        TicketName::new(text).unwrap()
    }

    fn needs(ticket: &str, with: Option<&str>, after: &[&str]) -> (TicketName, Needs) {
        let after = after.iter().map(|it| name(it)).collect();
        (name(ticket), Needs { with: with.map(name), after, is_critical: false })
    }

    #[test]
    fn a_ticket_is_deeper_than_all_that_it_needs() {
        let tickets = [
            needs("app", Some("db"), &["db"]),
            needs("vip", Some("app"), &[]),
            needs("web", None, &["db", "vip"]),
        ];
        let all = Dependencies::new(tickets).unwrap();
        assert_eq!(["db", "app", "vip", "web", "other"].map(|it| all.depth(&name(it))), [0, 1, 2, 3, 0]);
        assert!(all.leaders(&name("vip")).eq(&[name("app"), name("db")]));
        assert_eq!(all.followers(&name("db")), [name("app")]);
    }

    #[test]
    fn cycle_is_named_without_its_dependents() {
        let tickets = [needs("a", None, &["b"]), needs("b", Some("c"), &["ok"]), needs("c", None, &["b"])];
        assert_eq!(Dependencies::new(tickets), Err(Cycle([name("b"), name("c")].into())));
        assert_eq!(Dependencies::new([needs("a", Some("a"), &[])]), Err(Cycle([name("a")].into())));
    }

    #[test]
    fn a_long_chain_needs_no_deep_stack() {
        let chain = |last: usize| {
            (0..10_000).map(move |n| needs(&format!("t{n}"), None, &[&format!("t{}", (n + 1) % last)]))
        };
        assert_eq!(Dependencies::new(chain(10_001)).unwrap().depth(&name("t0")), 10_000);
        assert_eq!(Dependencies::new(chain(10_000)).unwrap_err().0.len(), 10_000);
    }
}
