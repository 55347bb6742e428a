//! What an incident is about, and the state of each such subject at one moment.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use sitegate_api::{Condition, Problem, ProblemId, Severity};
use sitegate_protocol::{StandingView, TicketName};

use crate::ledger::Level;
use crate::outlook::Outlook;
use crate::snapshot::Snapshot;
use crate::symptom::LISTED_MAX;

/// What an incident is about. Of several subjects, the first in this order gives the incident its id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Subject {
    /// A ticket with its followers.
    Group(String),
    /// The tickets that have no room in the list of problems.
    OtherTickets,
    /// A member.
    Member(String),
    /// What concerns all members, such as the quorum.
    Formation,
    /// A kind of problem that can last for weeks. It has an incident to itself, so that it keeps no other open.
    Chore(String),
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Group(head) => write!(f, "group:{head}"),
            Self::OtherTickets => f.write_str("tickets:other"),
            Self::Member(name) => write!(f, "member:{name}"),
            Self::Formation => f.write_str("members:all"),
            Self::Chore(kind) => write!(f, "problem:{kind}"),
        }
    }
}

/// The state of a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Healthy,
    Unknown,
    /// Not healthy, and without a problem so far.
    Unsettled,
    /// Its most urgent problem has this level, and this index in the list.
    Troubled(Level, usize),
}

/// The state of every subject.
#[derive(Debug)]
pub struct Findings<'p> {
    pub(crate) problems: &'p [Problem],
    /// The subjects that are not healthy.
    pub(crate) states: BTreeMap<Subject, State>,
    /// Whether every member reports, so that a chore that is not listed is done.
    pub(crate) is_complete: bool,
}

impl Findings<'_> {
    pub(crate) fn state(&self, subject: &Subject) -> State {
        let is_unknown = matches!(subject, Subject::Chore(_)) && !self.is_complete;
        self.states.get(subject).copied().unwrap_or(if is_unknown { State::Unknown } else { State::Healthy })
    }
}

impl Outlook {
    /// Whether this member's state is current enough to judge groups.
    pub(crate) fn is_informed(&self, snapshot: &Snapshot) -> bool {
        snapshot.view.standing == StandingView::Voting
            && self.prospects.has_quorum
            && self.prospects.knows_all_members()
    }

    /// The groups that are not healthy, by their first tickets. A member that may be out of date knows of no group.
    #[must_use]
    pub fn unhealthy_groups(&self, snapshot: &Snapshot) -> BTreeMap<TicketName, Condition> {
        let (facts, settings) = (self.facts(snapshot), &self.prospects.settings);
        let is_informed = self.is_informed(snapshot);
        let heads = settings.tickets.keys().filter(|name| settings.dependencies.leader(name).is_none());
        let judged = heads.filter_map(|head| {
            let condition = self.condition(&facts, head)?;
            Some((head, if is_informed { condition } else { Condition::Unknown }))
        });
        judged.filter(|(_, it)| *it != Condition::Healthy).map(|(head, it)| (head.clone(), it)).collect()
    }

    /// The findings from [`Self::unhealthy_groups`], and from the `problems` with the most urgent first.
    #[must_use]
    pub fn findings<'p>(
        &self,
        groups: &BTreeMap<TicketName, Condition>,
        problems: &'p [Problem],
    ) -> Findings<'p> {
        let (members, dependencies) = (&self.prospects.members, &self.prospects.settings.dependencies);
        let of_group =
            |it: &Condition| if *it == Condition::Unknown { State::Unknown } else { State::Unsettled };
        let mut states = BTreeMap::from_iter(
            groups.iter().map(|(head, condition)| (Subject::Group(head.to_string()), of_group(condition))),
        );
        if groups.keys().flat_map(|head| dependencies.with_followers(head)).nth(LISTED_MAX).is_some() {
            states.insert(Subject::OtherTickets, State::Unsettled);
        }
        let unheard = || members.iter().filter(|it| !it.reports || !it.is_reachable);
        states.extend(unheard().map(|it| (Subject::Member(it.name.clone()), State::Unknown)));
        for (index, problem) in problems.iter().enumerate().rev() {
            let level = if problem.severity == Severity::Warning { Level::Warning } else { Level::Critical };
            let ticket = problem.ticket.as_deref().and_then(|it| TicketName::new(it).ok());
            let head = ticket.as_ref().map(|it| dependencies.head(it));
            let subject = subject_of(problem, head.map(|it| (it, groups.contains_key(it))));
            // The problem counts to its member again once the group is healthy, so that member is not well yet.
            if let (Subject::Group(_), Level::Warning, Some(member)) = (&subject, level, &problem.member) {
                states.entry(Subject::Member(member.clone())).or_insert(State::Unsettled);
            }
            states.insert(subject, State::Troubled(level, index));
        }
        Findings { problems, states, is_complete: unheard().next().is_none() }
    }
}

/// `group` is the first ticket of the problem's group, and whether that group is unhealthy.
fn subject_of(problem: &Problem, group: Option<(&TicketName, bool)>) -> Subject {
    let Problem { id, severity, member, .. } = problem;
    let is_warning = *severity == Severity::Warning;
    let is_about_tickets = id.is_outage()
        || matches!(id, ProblemId::NoFailoverTarget | ProblemId::AutoPaused | ProblemId::HandedBack);
    match (group, member) {
        _ if is_warning && is_chore(id) => Subject::Chore(id.to_string()),
        (Some((_, false)), Some(member)) if is_warning => Subject::Member(member.clone()),
        (Some((head, _)), _) => Subject::Group(head.to_string()),
        (None, _) if is_about_tickets => Subject::OtherTickets,
        (None, Some(member)) => Subject::Member(member.clone()),
        (None, None) => Subject::Formation,
    }
}

const fn is_chore(id: &ProblemId) -> bool {
    matches!(
        id,
        ProblemId::CertificateExpiring
            | ProblemId::ClockDiffers
            | ProblemId::ConfigDiffers
            | ProblemId::ConfigUnused
            | ProblemId::CrashMayReset
            | ProblemId::DataKept
            | ProblemId::FenceTestFailed
            | ProblemId::FenceUnproven
            | ProblemId::MtuBlackHole
            | ProblemId::NearAutoPause
            | ProblemId::NotificationsFail
            | ProblemId::ObjectiveAtRisk
            | ProblemId::PlanOutdated
            | ProblemId::RegisterLimit
            | ProblemId::ReloadRefused
            | ProblemId::SharedKey
            | ProblemId::SitesDiffer
            | ProblemId::VersionDiffers
    )
}
