//! The members and the configuration: all that decides where a ticket runs, apart from the ticket itself.

use std::sync::Arc;

use sitegate_api::{ProblemId, Standby};
use sitegate_mutant::planted;
use sitegate_protocol::{
    Date, MemberId, Settings, SiteState, StandbyMode, Tenancy, TicketName, TicketRefusal,
};

use crate::quorum::{Quorum, Voter};
use crate::report::{Readiness, Runs, STILL_FENCING};
use crate::seen::Seen;

/// The members and the configuration. They change seldom.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prospects {
    /// The configuration in force.
    pub settings: Arc<Settings>,
    pub(crate) members: Vec<Participant>,
    /// Whether this member reaches a quorum.
    pub(crate) has_quorum: bool,
    /// The time at which the ages of attributes are judged. It advances whenever one of them gets too old.
    pub today: Date,
}

/// One member's role in failovers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Participant {
    pub(crate) id: MemberId,
    pub(crate) name: String,
    pub(crate) is_reachable: bool,
    /// Whether the member is unreachable from here, but reaches a quorum of other members.
    pub(crate) is_relayed: bool,
    /// Whether the member cannot renew its leases.
    pub(crate) is_silent: bool,
    /// Whether the member has an unknown identity, as after a reinstallation.
    pub(crate) is_quarantined: bool,
    /// Whether the member is back, but its report is not believed yet.
    pub(crate) is_settling: bool,
    /// Whether the member's vote is available.
    pub(crate) votes: bool,
    /// Whether the member's report is current.
    pub(crate) reports: bool,
    /// How many more votes the member can get than a quorum needs; `None` without a quorum.
    spare_votes: Option<usize>,
    /// The voters whose votes it cannot get.
    pub(crate) missing_votes: Vec<MemberId>,
    /// The members from which it reports that it receives nothing.
    pub(crate) unheard: Vec<MemberId>,
    pub(crate) standby: StandbyMode,
    /// The member's state, as far as it applies to every ticket.
    pub(crate) state: SiteState,
    refusals: Runs<TicketRefusal>,
    readiness: Readiness,
    /// The tickets that its problems `start-failed` name.
    failed_starts: Vec<TicketName>,
    /// The text of its problem `roll-incomplete`, which names the silent nodes.
    pub(crate) roll_problem: Option<String>,
}

impl Prospects {
    /// The prospects with these `members`, which include the one that assesses.
    #[must_use]
    pub fn new(settings: Arc<Settings>, members: &[Seen<'_>], today: Date) -> Self {
        let majority = settings.majority();
        Self {
            settings,
            members: members.iter().map(|member| Participant::of(member, members, majority)).collect(),
            has_quorum: Quorum::count(majority, members.iter().map(Seen::voter)).spare().is_some(),
            today,
        }
    }

    /// Whether `member` answers, and reports that it cannot commit.
    #[must_use]
    pub fn cannot_commit(&self, member: MemberId) -> bool {
        self.member(member).is_some_and(|it| it.state.cannot_commit)
    }

    /// Whether the holder waits for its disk while its deadline approaches. It still answers, but neither renews
    /// the lease nor notices its end.
    pub(crate) fn is_stalled(&self, tenancy: &Tenancy) -> bool {
        tenancy.has_deadline && self.cannot_commit(tenancy.site)
    }

    /// Whether `member` is reachable. One that does not vote sends no heartbeats, so its connections count.
    #[must_use]
    pub fn is_reachable(&self, member: MemberId) -> bool {
        self.member(member).is_some_and(|it| it.is_reachable)
    }

    /// Whether each member has either reported, or been silent for long enough to count as absent.
    #[must_use]
    pub fn knows_all_members(&self) -> bool {
        self.members.iter().all(|it| it.reports || it.is_silent || it.is_relayed)
    }

    pub(crate) fn member(&self, id: MemberId) -> Option<&Participant> {
        self.members.iter().find(|member| member.id == id)
    }

    pub(crate) fn name(&self, id: MemberId) -> &str {
        self.member(id).map_or("a removed member", |member| &member.name)
    }
}

impl Participant {
    /// The part of `member`, one of `all`.
    fn of(member: &Seen<'_>, all: &[Seen<'_>], majority: usize) -> Self {
        let relays = |absent: &Seen<'_>| {
            let is_reached =
                |other: &Seen<'_>| other.id == absent.id || other.reaches(absent.id) == Some(true);
            let voters = all.iter().map(|other| Voter {
                is_reachable: is_reached(other),
                standing: None,
                status: other.status,
            });
            absent.is_absent() && Quorum::count(majority, voters).spare().is_some()
        };
        let is_relayed = relays(member);
        let report = member.report.as_deref();
        let is_offered = |other: &Seen<'_>| {
            let is_stuck = other.readiness().is_some_and(|it| it.cannot_commit);
            let is_refused = member.reaches(other.id) == Some(false)
                || member.quarantines(other.id)
                || other.quarantines(member.id);
            (other.is_reachable || relays(other)) && !is_stuck && !is_refused
        };
        let quorum = Quorum::count(
            majority,
            all.iter().map(|other| Voter { is_reachable: is_offered(other), ..other.voter() }),
        );
        let problem = |ids: &[ProblemId]| {
            let mut problems = report.into_iter().flat_map(|report| &report.problems);
            problems.find(|it| ids.contains(&it.id) && it.ticket.is_none() && !it.is_summary)
        };
        let reports = |ids: &[ProblemId]| problem(ids).is_some();
        let readiness = member.readiness().cloned().unwrap_or_default();
        Self {
            id: member.id,
            name: member.name().to_owned(),
            is_reachable: member.is_reachable,
            is_relayed,
            is_silent: (member.is_absent() && !is_relayed)
                || report.is_some_and(|it| it.suspension.is_some()),
            votes: member.is_voter() && member.voter().lack().is_none(),
            reports: report.is_some(),
            is_quarantined: member.status.quarantined,
            is_settling: report.is_none() && member.readiness().is_some(),
            spare_votes: quorum.spare(),
            missing_votes: quorum.missing.iter().filter_map(|(it, _)| MemberId::new(it.id)).collect(),
            unheard: all.iter().map(|it| it.id).filter(|id| member.reaches(*id) == Some(false)).collect(),
            standby: match member.status.standby {
                Some(Standby::Keep) => StandbyMode::Keep,
                Some(Standby::Vacate) => StandbyMode::Vacate,
                _ => StandbyMode::Online,
            },
            state: SiteState {
                is_unreachable: !member.is_reachable && !is_relayed,
                lacks_vote: !member.votes(),
                cannot_commit: readiness.cannot_commit,
                has_departed: report.is_some_and(|it| it.departing),
                lacks_fence: report.is_some_and(|it| !it.fence_up) || reports(&[ProblemId::FenceDaemonDown]),
                is_unready: reports(&[ProblemId::CannotAcquire, ProblemId::WatchdogFails]),
                ..SiteState::default()
            },
            refusals: report.map(|report| report.refusals.clone()).unwrap_or_default(),
            readiness,
            failed_starts: (report.into_iter().flat_map(|report| &report.problems))
                .filter(|it| it.id == ProblemId::StartFailed)
                .filter_map(|it| it.ticket.clone())
                .collect(),
            roll_problem: problem(&[ProblemId::RollIncomplete]).map(|it| it.text.clone()),
        }
    }

    /// The member's state for one ticket.
    pub(crate) fn state_for(&self, ticket: &TicketName) -> SiteState {
        let refusal = self.refusals.get(ticket);
        let plan_fault = self.readiness.plan_faults.get(ticket).copied();
        SiteState {
            has_stuck_fence: refusal == Some(&STILL_FENCING) && plan_fault.is_some(),
            lacks_plan: refusal == Some(&TicketRefusal::NotConfigured),
            fails_check: refusal == Some(&TicketRefusal::CheckFailed),
            is_unready: self.state.is_unready || self.readiness.unready.get(ticket).is_some(),
            was_reset: self.readiness.resets.get(ticket).is_some(),
            has_failed_start: self.failed_starts.contains(ticket),
            plan_fault,
            ..self.state
        }
    }

    /// Whether the member rests after a failure of `ticket`.
    pub(crate) fn rests(&self, ticket: &TicketName) -> bool {
        self.refusals.get(ticket) == Some(&TicketRefusal::Resting)
    }

    /// Says that the member is fencing a former lease of `ticket`, if it is.
    pub(crate) fn why_fencing(&self, ticket: &TicketName) -> Option<String> {
        (!self.state.is_unreachable && self.refusals.get(ticket) == Some(&STILL_FENCING))
            .then(|| format!("{} is still fencing {ticket}", self.name))
    }

    /// Whether the member has a quorum, also without the vote of `lost`.
    pub(crate) fn has_quorum(&self, lost: Option<MemberId>) -> bool {
        let is_counted = lost.is_some_and(|voter| !self.missing_votes.contains(&voter));
        self.spare_votes >= Some((is_counted && !planted!(ForecastCountsLostVote)).into())
    }
}
