//! Selects the tickets that the observer checks after an event of a site. Each ticket's deadline is judged
//! separately, even in a cohort. With thousands of tickets, the member is asked only for those that may have
//! changed.

use sitegate_protocol::{Deadline, LeaseView, Step, Table, Tickets};

use super::Checks;
use crate::plan::KINDS_MAX;
use crate::world::World;

/// The deadlines that one step orders and then replaces, by ticket.
struct Superseded(Table<usize, Vec<Deadline>>);

impl World {
    /// Checks the tickets after site `i` has handled an event.
    pub(super) fn look_at_tickets(&mut self, i: usize, step: &Step) {
        let (tickets, cohorts) = self.tickets_to_look_at(i);
        let superseded = Superseded::by(step, &mut self.checks);
        for &t in &tickets {
            self.look_at(i, t, &superseded);
        }
        for cohort in cohorts {
            let places = self.checks.places.of_all(&cohort);
            let rest = places.iter().flatten().filter(|t| tickets.binary_search(t).is_err());
            self.look_at_cohort(i, rest.copied(), &superseded);
        }
        self.checks.seen[i].members = self.members_at(i);
    }

    fn look_at(&mut self, i: usize, t: usize, superseded: &Superseded) {
        let lease = self.lease(i, t);
        let seen = &mut self.checks.seen[i];
        seen.leases[t] = lease;
        if lease.is_some_and(|lease| lease.fencing_until.is_some()) {
            seen.fencing.insert(t);
        } else {
            seen.fencing.remove(&t);
        }
        if let Some(lease) = lease {
            self.check_lease(i, t, &lease, superseded.of(t));
            self.check_hold(i, t, &lease);
        }
    }

    /// Checks a cohort of which only the shared deadlines have changed. The member is asked only for those of
    /// its first ticket.
    fn look_at_cohort(
        &mut self,
        i: usize,
        mut tickets: impl Iterator<Item = usize>,
        superseded: &Superseded,
    ) {
        let Some(first) = tickets.next() else { return };
        self.look_at(i, first, superseded);
        let (Some(shared), Some((_, deadline))) = (self.lease(i, first), self.holds(i, first)) else {
            return tickets.for_each(|t| self.look_at(i, t, superseded));
        };
        let end = self.nodes[i].clocks.when_passed(deadline);
        for t in tickets {
            let known = self.checks.seen[i].leases[t].as_mut().expect("whoever joins a cohort is looked at");
            let is_new = std::mem::replace(&mut known.ordered, shared.ordered) != shared.ordered;
            let lease = *known;
            debug_assert_eq!(
                (self.lease(i, t), self.holds(i, t)),
                (Some(lease), Some((lease.token, deadline)))
            );
            debug_assert_eq!(
                self.nodes[i]
                    .process
                    .as_ref()
                    .map(|process| process.member().check_ticket(self.checks.places.name(t))),
                Some(Ok(()))
            );
            if is_new || !superseded.of(t).is_empty() {
                self.check_lease(i, t, &lease, superseded.of(t));
            }
            self.check_acknowledged(i, t, lease.token, deadline);
            self.check_held(i, t, lease.token, deadline, end);
        }
    }

    /// The tickets to check after an event of site `i`, in order, and the large cohorts whose deadlines have
    /// moved.
    ///
    /// The checks depend on the process's view of its leases, on its clocks, and on the observer's other
    /// records. The view of a ticket that the process has not touched is unchanged, unless it is being fenced
    /// for a release. The other records change only in ways that cannot turn a passed check into a failure:
    /// time passes, answers justify later deadlines, and operators attest more. A lease that begins elsewhere
    /// is compared with all others there.
    fn tickets_to_look_at(&mut self, i: usize) -> (Vec<usize>, Vec<Tickets>) {
        let Some(process) = &self.nodes[i].process else { return Default::default() };
        let member = process.member();
        let generation = self.nodes[i].generation;
        let seen = &mut self.checks.seen[i];
        let places = &self.checks.places;
        if std::mem::take(&mut seen.clocks_changed) || seen.process != generation {
            seen.process = generation;
            return ((0..places.len()).collect(), Vec::new());
        }
        let mut tickets: Vec<usize> = member.touched().filter_map(|ticket| places.of(ticket)).collect();
        if places.len() <= KINDS_MAX {
            tickets.extend(&seen.fencing);
        } else if !member.newest_bases().eq(seen.bases.iter().copied()) {
            // An answer that is not the newest makes the site visit those tickets itself.
            seen.bases = member.newest_bases().collect();
            tickets.extend(&seen.fencing);
        }
        let mut large = Vec::new();
        for cohort in member.moved_cohorts() {
            if cohort.len() <= KINDS_MAX {
                tickets.extend(cohort.iter().filter_map(|(ticket, _)| places.of(ticket)));
            } else {
                large.push(Tickets::clone(cohort));
            }
        }
        tickets.sort_unstable();
        tickets.dedup();
        (tickets, large)
    }

    fn lease(&self, i: usize, t: usize) -> Option<LeaseView> {
        self.nodes[i].process.as_ref()?.member().lease(self.checks.places.name(t))
    }
}

impl Superseded {
    fn by(step: &Step, checks: &mut Checks) -> Self {
        let mut newest = Table::new();
        let mut superseded = Self(Table::new());
        if step.extensions().count() < 2 {
            return superseded;
        }
        for extension in step.extensions().flatten() {
            for &t in checks.places.of_all(&extension.tickets).iter().flatten() {
                if let Some(before) = newest.insert(t, extension.deadline) {
                    superseded.0.or_default(t).push(before);
                }
            }
        }
        superseded
    }

    fn of(&self, ticket: usize) -> &[Deadline] {
        self.0.get(&ticket).map_or(&[], Vec::as_slice)
    }
}
