//! Which tickets the observer looks at after an event of a site. Each deadline of each ticket is judged by itself, also where a cohort shares
//! it; but of thousands the member is asked only what may have changed.

use sitegate_protocol::{Deadline, LeaseView, Step, Table, Tickets};

use super::Checks;
use crate::plan::KINDS_MAX;
use crate::world::World;

/// The deadlines that a step orders and takes back in the same breath, by ticket.
struct Superseded(Table<usize, Vec<Deadline>>);

impl World {
    /// Site `i` has handled an event.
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

    /// Nothing of these has changed but the deadlines that they share: the member is asked for those of the first.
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

    /// The tickets of which something that is checked after an event of site `i` may have changed. What is checked are its
    /// leases and rights, by what its process says of them, its clocks, and what else was seen. Of tickets that the
    /// process has not touched it says what it said before, unless they are fenced to be given up. What was seen
    /// changes on its own only in ways that cannot make wrong what was right: time passes, answers justify later deadlines,
    /// operators vouch for more; a right that begins elsewhere is compared with all others there.
    ///
    /// Gives them in order, and beside them the large cohorts whose deadlines have moved.
    fn tickets_to_look_at(&mut self, i: usize) -> (Vec<usize>, Vec<Tickets>) {
        let Some(process) = &self.nodes[i].process else { return Default::default() };
        let (member, generation) = (process.member(), self.nodes[i].generation);
        let (seen, places) = (&mut self.checks.seen[i], &self.checks.places);
        if std::mem::take(&mut seen.clocks_changed) || seen.process != generation {
            seen.process = generation;
            return ((0..places.len()).collect(), Vec::new());
        }
        let mut tickets: Vec<usize> = member.touched().filter_map(|ticket| places.of(ticket)).collect();
        if places.len() <= KINDS_MAX {
            tickets.extend(&seen.fencing);
        } else if !member.newest_bases().eq(seen.bases.iter().copied()) {
            // An answer that is not the newest has the site look at them itself.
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
        let (mut newest, mut superseded) = (Table::new(), Self(Table::new()));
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
