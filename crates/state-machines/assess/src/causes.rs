//! Which problem follows from which, so that people read one headline for one incident.
//!
//! A safety problem, such as a split brain or a failing fence, never counts as a consequence. When in doubt, a problem
//! is listed separately, because one that is wrongly folded into another could be overlooked.

use sitegate_api::ProblemId as Id;
use sitegate_protocol::{Ballot, MemberId, Registers, TicketName};

use crate::databases::has_own_fault;
use crate::facts::Facts;
use crate::report::ReportedProblem;
use crate::settle::{Obstacle, Outcome};

/// How much earlier than its cause a consequence may be noticed, in ms. This includes the difference between two
/// members' clocks.
const NOTICED_EARLIER_MS: u64 = 10_000;
/// How far apart the agents of one group may report the same fault, in ms.
const SAME_FAULT_WITHIN_MS: u64 = 60_000;

impl Facts<'_> {
    /// For each of `problems`, the index of its root cause. Among several causes, the first wins.
    #[must_use]
    pub fn causes(&self, problems: &[&ReportedProblem]) -> Vec<Option<usize>> {
        let direct =
            |effect: &ReportedProblem| problems.iter().position(|cause| self.explains(cause, effect));
        // A summary names no ticket, and goes with the listed problems of its kind.
        let example = |summary: &ReportedProblem| {
            problems.iter().rfind(|it| !it.is_summary && it.id == summary.id && it.member == summary.member)
        };
        let direct: Vec<Option<usize>> =
            problems.iter().map(|it| if it.is_summary { direct(example(it)?) } else { direct(it) }).collect();
        let root = |first: &Option<usize>| {
            let chain = std::iter::successors(*first, |index| direct[*index]);
            chain.take(problems.len()).last().filter(|index| direct[*index].is_none())
        };
        direct.iter().map(root).collect()
    }

    fn explains(&self, cause: &ReportedProblem, effect: &ReportedProblem) -> bool {
        if [cause, effect].iter().any(|it| matches!(it.id, Id::DataKept | Id::ObjectiveAtRisk)) {
            return false;
        }
        if self.is_same_fault(cause, effect) {
            return true;
        }
        // This member may be the one that is cut off.
        if cause.id == Id::QuorumLost && effect.id.is_absence() {
            return true;
        }
        if effect.started_ms.saturating_add(NOTICED_EARLIER_MS) < cause.started_ms {
            return false;
        }
        let is_dead = cause.id.is_absence() || cause.id == Id::DiskFails;
        let costs_vote = is_dead || cause.id == Id::MemberNotVoting;
        let is_own = cause.member.is_some() && cause.member == effect.member;
        match (&effect.id, &effect.ticket) {
            (Id::QuorumAtRisk | Id::MemberUnreachable, _) if cause.id == Id::LinkDown => {
                let mut cut_off = self.prospects.members.iter().filter(|it| it.is_relayed);
                cut_off.any(|it| effect.member.is_none_or(|member| member == it.id))
            }
            (Id::QuorumAtRisk, _) => costs_vote,
            (Id::MemberNotVoting, _) => is_own && cause.id == Id::DiskFails,
            (Id::CannotAcquire, None) => is_own && matches!(cause.id, Id::DiskFails | Id::FenceDaemonDown),
            (Id::RenewalsSuspended, _) => {
                is_own && matches!(cause.id, Id::DiskFails | Id::FenceDaemonDown | Id::QuorumLost)
            }
            (Id::PostgresDegraded | Id::ReplicaDegraded, Some(ticket)) => {
                (is_dead || cause.id == Id::SiteDeparted) && self.may_run(ticket, cause.member)
            }
            (Id::NoFailoverTarget, Some(ticket)) => {
                self.takes_target(cause, ticket)
                    || (costs_vote
                        && cause.member.is_some_and(|voter| self.failover_lacks_vote(ticket, voter)))
            }
            (Id::ServiceDown, Some(ticket)) => {
                (is_own && cause.id == Id::DiskFails) || (cause.id.is_outage() && self.needs(ticket, cause))
            }
            (Id::TicketNotRunning | Id::TakeoverUnconfirmed, Some(ticket)) => {
                let holder = MemberId::new(Ballot::of(self.ownership(ticket).token()).member());
                let stops_all = is_dead || matches!(cause.id, Id::FenceDaemonDown | Id::RenewalsSuspended);
                cause.id == Id::QuorumLost
                    || (stops_all && cause.member == holder)
                    || (cause.id.is_outage() && self.needs(ticket, cause))
            }
            _ => false,
        }
    }

    /// Whether two agents of one group have noticed one fault, and `cause` describes it better. A primary only sees that
    /// its standby falls behind, and the standby knows why.
    fn is_same_fault(&self, cause: &ReportedProblem, effect: &ReportedProblem) -> bool {
        let (Some(one), Some(other)) = (&cause.ticket, &effect.ticket) else { return false };
        let is_at_holder =
            |it: &ReportedProblem, ticket| it.member == self.ownership(ticket).held().map(|it| it.site);
        let is_own = is_at_holder(effect, other) && self.ticket(other).is_some_and(has_own_fault);
        cause.id.is_degradation()
            && (!is_own || is_at_holder(cause, one))
            && effect.id.is_degradation()
            && self.settings.dependencies.head(one) == self.settings.dependencies.head(other)
            && cause.started_ms.abs_diff(effect.started_ms) <= SAME_FAULT_WITHIN_MS
            && (is_at_holder(cause, one), one) < (is_at_holder(effect, other), other)
    }

    /// Whether `cause` keeps a site from taking `ticket` over.
    fn takes_target(&self, cause: &ReportedProblem, ticket: &TicketName) -> bool {
        let dependencies = &self.settings.dependencies;
        let is_of_group =
            cause.ticket.as_ref().is_none_or(|it| dependencies.head(it) == dependencies.head(ticket));
        let is_at_target = self.may_run(ticket, cause.member)
            && cause.member != self.ownership(ticket).held().map(|it| it.site);
        match cause.id {
            Id::QuorumLost => true,
            Id::PostgresDegraded | Id::ReplicaDegraded => is_of_group && !cause.is_summary,
            Id::NoFailoverTarget => self.needs(ticket, cause),
            Id::HolderUnreachable
            | Id::MemberUnreachable
            | Id::MemberNotVoting
            | Id::SiteDeparted
            | Id::DiskFails
            | Id::FenceDaemonDown
            | Id::WatchdogFails
            | Id::CannotAcquire
            | Id::StartFailed => is_at_target && is_of_group,
            _ => false,
        }
    }

    /// Whether a site would take `ticket` over, but has no quorum without `voter`. The holder does not count, since a
    /// failover never has its vote.
    fn failover_lacks_vote(&self, ticket: &TicketName, voter: MemberId) -> bool {
        let Some((holder, Outcome::Nowhere(obstacle))) = self.failover(ticket) else { return false };
        voter != holder
            && matches!(obstacle.root(), Obstacle::NoQuorum(_, missing) if missing.contains(&voter))
    }

    fn may_run(&self, ticket: &TicketName, site: Option<MemberId>) -> bool {
        site.is_some_and(|site| self.settings.is_site(site) && !self.settings.excludes(ticket, site))
    }

    /// Whether `ticket` depends on the ticket of `problem`.
    fn needs(&self, ticket: &TicketName, problem: &ReportedProblem) -> bool {
        let dependencies = &self.settings.dependencies;
        let mut needed = dependencies.needs(ticket).all().chain(dependencies.leaders(ticket));
        problem.ticket.as_ref().is_some_and(|other| needed.any(|it| it == other))
    }
}
