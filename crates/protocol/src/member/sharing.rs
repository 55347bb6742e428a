//! How tenures come to share the deadline of a cohort, how that moves, and how they leave.

use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_mutant::planted;

use super::cohort::{Cohort, Shown, Supporters};
use super::context::Context;
use super::peers::Peer;
use super::tenure::Tenure;
use crate::ids::{Ballot, CohortId, MemberId, TicketName};
use crate::invariant::Broken;
use crate::order::Tickets;
use crate::timer::Timer;
use sitegate_types::{Deadline, Now};

impl Context {
    /// Counts later deadlines for the cohorts whose acks allow it; gives those.
    pub(super) fn extend_cohorts(&mut self, now: Now) -> Vec<CohortId> {
        let later = |(id, cohort): (CohortId, &Cohort)| {
            let end = self.end_of(&cohort.supporters, &cohort.listed, cohort.expire)?;
            let countdown = &cohort.countdown;
            let in_time = !end.has_passed(now) && !countdown.deadline().has_passed(now);
            (end.boot > countdown.ordered().boot && in_time).then_some((id, end))
        };
        let due: Vec<(CohortId, Deadline)> = self.cohorts.iter().filter_map(later).collect();
        for (id, end) in &due {
            if let Some(cohort) = self.cohorts.get_mut(*id) {
                cohort.countdown.order(*end);
            }
        }
        due.into_iter().map(|(id, _)| id).collect()
    }

    /// Has a tenure share the deadline of those that the same acceptors support, once the fence daemon has taken the same one for
    /// all of them.
    pub(super) fn join_cohort(&mut self, ticket: &TicketName, tenure: &mut Tenure) {
        let is_steady = tenure.expire == tenure.terms.expire && tenure.countdown.is_settled();
        let supporters = self.supporters_of(ticket, tenure.ballot);
        if !is_steady
            || supporters.keys().filter(|id| self.settings.counts(**id)).count() < self.settings.majority()
        {
            return;
        }
        if let Some(id) = self.cohorts.join(ticket, tenure, &supporters) {
            self.timers.set_deadline(Timer::Cohort(id), tenure.countdown.deadline());
            tenure.joined(id);
        }
    }

    /// Who supports a tenure at `ballot`, as far as its mirror shows.
    fn supporters_of(&self, ticket: &TicketName, ballot: Ballot) -> Supporters {
        let shown = self.peers.iter().filter_map(|(id, peer)| {
            let mirror = peer.current_mirror()?;
            let since = mirror.since(ticket, ballot).or(planted!(CohortUnsupported).then_some(0))?;
            Some((id, Shown { nonce: mirror.nonce(), since }))
        });
        shown.collect()
    }

    /// A tenure counts for itself from now on. Whatever its cohort is ordered after this does not concern it.
    pub(super) fn leave_cohort(&mut self, ticket: &TicketName, tenure: &mut Tenure) {
        let Some(id) = tenure.cohort.take() else { return };
        if let Some(cohort) = self.cohorts.get(id) {
            tenure.countdown = cohort.countdown;
        }
        if self.cohorts.leave(id, ticket) {
            self.timers.cancel(&Timer::Cohort(id));
        }
    }

    /// The fence daemon has taken over a cohort's deadline.
    pub(super) fn cohort_extended(&mut self, id: CohortId, deadline: Deadline) {
        if let Some(cohort) = self.cohorts.get_mut(id) {
            cohort.countdown.acknowledge(deadline);
            self.timers.set_deadline(Timer::Cohort(id), deadline);
        }
    }

    /// A cohort's deadline may have passed: then each of its tenures is over.
    pub(super) fn on_cohort_timer(&mut self, now: Now, id: CohortId) {
        let Some(cohort) = self.cohorts.get(id) else { return };
        if cohort.countdown.deadline().has_passed(now) {
            self.drive_cohort(now, &Arc::clone(cohort.tickets()));
        }
    }

    /// Has tenures look for wider support whose cohort lacks that of somebody who answers. Tenures stop looking while the
    /// site is barred, so a lack is news again afterwards.
    pub(super) fn watch_cohorts(&mut self, now: Now, is_barred: bool) {
        let lacks = |cohort: &Cohort| {
            !is_barred
                && self.lacks_support(now, |id, mirror| {
                    cohort.supporters.get(&id).is_some_and(|shown| shown.nonce == mirror.nonce())
                })
        };
        let news = self.cohorts.iter().filter(|(_, cohort)| lacks(cohort) != cohort.lacks_support);
        for id in news.map(|(id, _)| id).collect::<Vec<_>>() {
            let Some(cohort) = self.cohorts.get_mut(id) else { continue };
            cohort.lacks_support = !cohort.lacks_support;
            if cohort.lacks_support {
                let tickets = Arc::clone(cohort.tickets());
                self.drive_cohort(now, &tickets);
            }
        }
    }

    fn drive_cohort(&mut self, now: Now, tickets: &Tickets) {
        for (ticket, _) in tickets.iter() {
            self.drive_soon(now, ticket);
        }
    }

    /// I7: whatever renews the cohort of a tenure has renewed the tenure, too.
    pub(super) fn check_cohort(&self, ticket: &TicketName, tenure: &Tenure) -> Result<(), Broken> {
        let Some(id) = tenure.cohort else { return Ok(()) };
        let fits = self.cohorts.get(id).is_some_and(|cohort| {
            let shown = |(id, shown): (&MemberId, &Shown)| {
                let mirror = self.peers.get(*id).and_then(Peer::current_mirror);
                let mirror = mirror.filter(|mirror| mirror.nonce() == shown.nonce);
                mirror
                    .is_none_or(|m| m.since(ticket, tenure.ballot).is_some_and(|since| since <= shown.since))
            };
            cohort.token_of(ticket) == Some(tenure.terms.token)
                && cohort.expire == tenure.expire
                && cohort.supporters.iter().all(shown)
        });
        if fits {
            return Ok(());
        }
        let what = alloc::format!("{ticket} is renewed by what renews {:?}", self.cohorts.get(id));
        Err(Broken { number: "I7", what })
    }
}
