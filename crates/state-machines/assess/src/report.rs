//! A member's report about itself to the others. The protocol never sees it.

use serde::{Deserialize, Serialize};
use sitegate_api::{Bar, ProblemId, ServiceState, Severity, Standing};
use sitegate_protocol::{MemberId, NoReceipt, TicketName, TicketRefusal};

use crate::ledger::Ledger;

/// The most problems in a report.
pub const REPORTED_MAX: usize = 32;
/// In [`PeerReport::refusals`]: the site is fencing a lease that has ended, and answers nothing about the
/// ticket until it is done. Older releases decode this value, and ignore it.
pub(crate) const STILL_FENCING: TicketRefusal = TicketRefusal::NotVoting;
/// The most runs in [`Runs`].
const RUNS_MAX: usize = 64;
/// The longest id, severity or state, in bytes.
const WORD_BYTES_MAX: usize = 40;

/// The state of one member. Later versions may add fields at the end, which are ignored here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerReport {
    /// Changes whenever the member has been away, or has changed its configuration. It distinguishes one
    /// outage from the next.
    pub presence: u64,
    /// The Unix time in ms at which the member's boot clock was zero.
    pub boot_began_ms: u64,
    /// Whether the member votes.
    pub standing: Standing,
    /// Whether the member's fence daemon answers.
    pub fence_up: bool,
    /// Why the member has suspended renewals.
    pub suspension: Option<Bar>,
    /// Whether the member has handed its tickets over.
    pub departing: bool,
    /// The number of tickets whose fencing fails at the member.
    pub fence_failing: usize,
    /// The member's links to the other members.
    pub links: Vec<ReportedLink>,
    /// A digest of the names and tokens of the tickets that the member holds, which `services` describes.
    pub holdings: u64,
    /// The services of the tickets that it holds.
    pub services: Runs<ServiceState>,
    /// Why the member would decline individual tickets.
    pub refusals: Runs<TicketRefusal>,
    /// The problems that only this member can see, the most urgent first.
    pub problems: Vec<ReportedProblem>,
    /// Since version 6 of the wire, which sends it after the other fields.
    #[serde(skip)]
    pub readiness: Readiness,
    /// The pages that the member knows of. Since version 8 of the wire, which sends them last.
    #[serde(skip)]
    pub ledger: Ledger,
}

/// A member's tests of itself. The default has no findings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readiness {
    /// Whether a commit hangs or has failed.
    pub cannot_commit: bool,
    /// The members whose votes it refuses, because it does not know their identities.
    pub quarantined: Vec<MemberId>,
    /// The tickets that it could not start.
    pub unready: Runs<()>,
    /// The tickets for which the site's fence plans would give no valid receipt.
    pub plan_faults: Runs<NoReceipt>,
    /// The tickets whose failed stop has reset its host.
    pub resets: Runs<()>,
}

/// A member's link to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedLink {
    /// The other member.
    pub member: MemberId,
    /// Whether that member is reachable.
    pub reachable: bool,
    /// The round trip in microseconds, updated only when it changes much.
    pub round_trip_us: Option<u32>,
    /// The last known [`PeerReport::presence`] of an unreachable member, for members that have started since.
    pub presence: Option<u64>,
}

/// A problem, with members by number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedProblem {
    /// The kind of problem.
    pub id: ProblemId,
    /// The problem's severity.
    pub severity: Severity,
    /// The ticket, if it is about one.
    pub ticket: Option<TicketName>,
    /// The member, if it is about one.
    pub member: Option<MemberId>,
    /// The Unix time in ms at which it began.
    pub started_ms: u64,
    /// Identifies this occurrence.
    pub occurrence: u64,
    /// Whether it stands for several problems that did not get an entry each.
    pub is_summary: bool,
    /// The problem, in one sentence.
    pub text: String,
    /// See [`Symptom::handover_after_ms`](crate::Symptom::handover_after_ms). Since version 6 of the wire,
    /// which sends it after the readiness.
    #[serde(skip)]
    pub handover_after_ms: Option<u64>,
}

/// A value for each ticket, as runs of equal values in the order of the names. Ten thousand tickets that are
/// alike take one entry. Tickets beyond the last run that fits have no value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Runs<T>(Vec<(TicketName, Option<T>)>);

impl<T> Default for Runs<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: PartialEq> Runs<T> {
    /// Adds a ticket whose name sorts after all that were added.
    pub fn push(&mut self, ticket: &TicketName, value: Option<T>) {
        let last = self.0.last().and_then(|(_, value)| value.as_ref());
        if last != value.as_ref() && self.0.len() < RUNS_MAX {
            let has_room = self.0.len() + 1 < RUNS_MAX;
            self.0.push((ticket.clone(), value.filter(|_| has_room)));
        }
    }

    /// The value of `ticket`, which is only meaningful if the ticket was added.
    #[must_use]
    pub fn get(&self, ticket: &TicketName) -> Option<&T> {
        let run = self.0.partition_point(|(first, _)| first <= ticket).checked_sub(1)?;
        self.0[run].1.as_ref()
    }
}

impl PeerReport {
    /// A report from another member, with its lists cut to their bounds. `None` if an id or a state in it is
    /// not a plain word.
    #[must_use]
    pub fn bounded(mut self) -> Option<Self> {
        self.problems.truncate(REPORTED_MAX);
        self.links.truncate(u8::MAX.into());
        self.services.0.truncate(RUNS_MAX);
        self.refusals.0.truncate(RUNS_MAX);
        self.readiness.quarantined.truncate(u8::MAX.into());
        self.readiness.unready.0.truncate(RUNS_MAX);
        self.readiness.plan_faults.0.truncate(RUNS_MAX);
        self.readiness.resets.0.truncate(RUNS_MAX);
        self.ledger.merge(&Ledger::default());
        let is_plain = self.words().all(is_word);
        is_plain.then_some(self)
    }

    /// The values of the report's open enums, which end up in metric labels and in links.
    fn words(&self) -> impl Iterator<Item = &str> {
        let problems = self.problems.iter().flat_map(|it| [it.id.as_str(), it.severity.as_str()]);
        let services = self.services.0.iter().filter_map(|(_, state)| Some(state.as_ref()?.as_str()));
        problems
            .chain(services)
            .chain([self.standing.as_str()])
            .chain(self.suspension.as_ref().map(Bar::as_str))
    }

    /// The reporter's link to `member`.
    #[must_use]
    pub fn link(&self, member: MemberId) -> Option<&ReportedLink> {
        self.links.iter().find(|link| link.member == member)
    }
}

fn is_word(word: &str) -> bool {
    word.len() <= WORD_BYTES_MAX
        && word.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(number: usize) -> TicketName {
        TicketName::new(&format!("{number:064}")).unwrap()
    }

    #[test]
    fn tickets_that_are_alike_take_one_run() {
        let mut runs = Runs::default();
        (0..10_000).for_each(|number| runs.push(&name(number), Some(number == 70)));
        assert_eq!(runs.0.len(), 3);
        assert_eq!(
            [69, 70, 9999].map(|number| runs.get(&name(number)).copied()),
            [false, true, false].map(Some)
        );
    }
}
