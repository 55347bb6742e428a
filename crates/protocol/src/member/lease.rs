//! The lease of a held ticket: its bases, and the deadline that they allow (docs/dev/protocol.md, "Deadlines").

use alloc::collections::BTreeMap;

use sitegate_mutant::planted;
use smallvec::SmallVec;

use super::cohort::Supporters;
use super::context::Context;
use super::countdown::Countdown;
use super::tenure::Tenure;
use super::ticket::Stage;
use crate::ids::{MemberId, TicketName};
use crate::mirror::Mirror;
use crate::quorum::kth_newest;
use sitegate_types::{Deadline, Now, Span};

impl Context {
    /// The countdown of a tenure: its cohort's, if it is in one.
    pub(super) fn countdown<'a>(&'a self, tenure: &'a Tenure) -> &'a Countdown {
        let cohort = tenure.cohort.and_then(|id| self.cohorts.get(id));
        cohort.map_or(&tenure.countdown, |cohort| &cohort.countdown)
    }

    /// The end of the lease as the bases have it: the majority-th newest, plus E(1−ρ).
    pub(super) fn lease_end(&self, ticket: &TicketName, tenure: &Tenure) -> Option<Deadline> {
        self.end_by(tenure, |mirror| mirror.base(ticket, tenure.ballot))
    }

    /// The same with `ack` in place of the bases that acks have made.
    fn end_by(&self, tenure: &Tenure, ack: impl Fn(&Mirror) -> Option<Now>) -> Option<Deadline> {
        let bases = self.voting_peers().filter_map(|(id, peer)| {
            let life = peer.life?;
            let vote = tenure.votes.as_ref().and_then(|votes| votes.by.get(&id));
            let vote = vote.filter(|vote| vote.nonce == life.nonce).map(|vote| vote.base);
            vote.max(peer.current_mirror().and_then(&ack))
        });
        self.end_after(bases, tenure.expire)
    }

    /// The end of a lease that these acceptors support, by their acks and listings.
    pub(super) fn end_of(
        &self,
        supporters: &Supporters,
        listed: &BTreeMap<MemberId, Now>,
        expire: Span,
    ) -> Option<Deadline> {
        let bases =
            supporters.iter().filter(|(id, _)| self.settings.counts(**id)).filter_map(|(id, shown)| {
                let mirror = self.peers.get(*id)?.current_mirror()?;
                let acked = mirror.base_since(shown.since);
                acked.max(listed.get(id).copied()).filter(|_| mirror.nonce() == shown.nonce)
            });
        self.end_after(bases, expire)
    }

    fn end_after(&self, bases: impl Iterator<Item = Now>, expire: Span) -> Option<Deadline> {
        let mut all: SmallVec<[Now; 8]> = bases.collect();
        let needed = self.settings.majority();
        let needed = if planted!(LeaseByFewer) { needed - 1 } else { needed };
        let base = kth_newest(&mut all, needed)?;
        if planted!(HolderIgnoresDrift) {
            return Some(Deadline::after(base, expire));
        }
        Some(Deadline::after(base, self.settings.timing.drift.at_most(expire)))
    }

    /// How long a member may answer without supporting a tenure before that is proposed anew.
    pub(super) fn support_within(&self) -> Span {
        let timing = self.settings.timing;
        timing.heartbeat.times(3).plus(timing.retry())
    }

    /// Whether a member answers and does not support what `supports` asks its mirror for.
    pub(super) fn lacks_support(&self, now: Now, supports: impl Fn(MemberId, &Mirror) -> bool) -> bool {
        self.peers.iter().any(|(id, peer)| {
            let answers = peer.answered.is_some_and(|at| now.boot.since(at.boot) < self.support_within());
            answers && peer.current_mirror().is_some_and(|m| m.is_confirmed() && !supports(id, m))
        })
    }

    /// The deadline to order for an armed tenure, if its bases allow a later one. A deadline is never taken back, since a deputy or a
    /// client may have missed that: after E has shrunk, the old deadline runs down.
    pub(super) fn next_deadline(&self, now: Now, ticket: &TicketName, tenure: &Tenure) -> Option<Deadline> {
        let shrunk = tenure.expire < tenure.terms.expire && planted!(DeadlineTakenBack);
        let ordered = tenure.countdown.ordered();
        // The two clocks drift apart: the old deadline may run out on one while it is still ahead on the other.
        let later = |target: Deadline| !target.no_later_than(ordered);
        // Most answers renew nothing: with many tickets this finds out without a look at what is supported.
        let at_best = self.end_by(tenure, Mirror::newest_base);
        if !shrunk && !at_best.is_some_and(later) {
            return None;
        }
        let target = self.lease_end(ticket, tenure)?;
        let target = if shrunk { target } else { target.later(ordered) };

        let in_time = !target.has_passed(now) && !tenure.countdown.deadline().has_passed(now);
        (target != ordered && in_time).then_some(target)
    }

    /// Until when a site that gives a ticket up keeps it. Once its fence plan runs the deadman has nothing left to do at
    /// a deadline: the lease itself counts, however long the plan takes.
    pub(super) fn leaving_until(&self, ticket: &TicketName, tenure: &Tenure, stage: Stage) -> Deadline {
        let armed = self.countdown(tenure).deadline();
        match stage {
            Stage::Stopping => armed,
            Stage::Fencing => self.lease_end(ticket, tenure).unwrap_or(armed),
        }
    }

    /// Whether the tenure may go on with this E. A shorter one has to cover every deadline that was ever given out. To be asked when
    /// the terms are proposed, not only when the round begins: the configuration may be another one by then.
    pub(super) fn may_propose(&self, ticket: &TicketName, tenure: &Tenure, expire: Span) -> bool {
        if expire >= tenure.terms.expire || planted!(ShrunkExpireUntold) {
            return true;
        }
        let ordered = self.countdown(tenure).ordered();
        let outstanding = tenure.outstanding.as_deref().filter(|_| !planted!(DeadlineTakenBack));
        let covers =
            |end: Deadline| ordered.no_later_than(end) && outstanding.is_none_or(|d| d.no_later_than(end));
        tenure.expire <= expire && self.lease_end(ticket, tenure).is_some_and(covers)
    }
}
