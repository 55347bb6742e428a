//! What a member reports about itself to the others. Since version 4.
//!
//! A report takes the place of a packet on the bulk lane, and its length has the second highest bit set. It is sent on each new
//! connection and whenever it changes. It is only shown to people: the protocol never sees it.

use serde::{Deserialize, Serialize};
use sitegate_api::{Bar, ProblemId, ServiceState, Severity, Standing};
use sitegate_host::text::{one_line, shortened};
use sitegate_protocol::{MemberId, Refusal, TicketName};

use super::message::{WireError, encode};

/// The first version with reports.
pub const VERSION_REPORTS: u16 = 4;
/// The longest report, in bytes. With all its lists full, a report has about 25 kB of ASCII.
pub const REPORT_BYTES_MAX: usize = 128 * 1024;
/// The most problems in a report.
pub const REPORTED_MAX: usize = 32;
/// The longest text of a problem, in characters.
const TEXT_CHARS_MAX: usize = 500;
/// The most runs in [`Runs`].
const RUNS_MAX: usize = 64;
/// The longest id, severity or state, in bytes.
const WORD_BYTES_MAX: usize = 40;

const REPORT_BIT: u32 = 1 << 30;

/// The state of one member. Later versions may add fields at the end, which are ignored here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Changes whenever the member has been away, or has changed its configuration. It tells one outage from the next.
    pub presence: u64,
    /// The Unix time in ms at which the member's boot clock was zero.
    pub boot_began_ms: u64,
    /// Whether the member votes.
    pub standing: Standing,
    /// Whether its fence daemon answers.
    pub fence_up: bool,
    /// Why it has suspended renewals.
    pub bar: Option<Bar>,
    /// Whether it has handed its tickets over.
    pub departing: bool,
    /// For how many tickets its fencing fails.
    pub fence_failing: usize,
    /// Its links to the other members.
    pub links: Vec<ReportedLink>,
    /// A digest of the names and tokens of the tickets that it holds. `services` is about exactly those.
    pub holdings: u64,
    /// The services of the tickets that it holds.
    pub services: Runs<ServiceState>,
    /// Why it would refuse single tickets.
    pub refusals: Runs<Refusal>,
    /// The problems that only this member can see, the most urgent first.
    pub problems: Vec<ReportedProblem>,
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
    /// The last known [`Report::presence`] of an unreachable member, for members that have started since.
    pub presence: Option<u64>,
}

/// A problem, with members by number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedProblem {
    /// The kind of problem.
    pub id: ProblemId,
    /// How urgent it is.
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
    /// One sentence.
    pub text: String,
}

/// A value for each ticket, as runs of equal values in the order of the names. Ten thousand tickets that are alike take one entry.
/// Tickets beyond the last run that fits have no value.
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

impl Report {
    /// The message, with its length in front.
    #[must_use]
    pub fn message(&self) -> Vec<u8> {
        let bytes = encode(self);
        let length = u32::try_from(bytes.len()).expect("every list in a report is bounded");
        [(REPORT_BIT | length).to_be_bytes().as_slice(), &bytes].concat()
    }

    /// Reads a message without its length. Lists are cut to their bounds, and texts are made safe to print.
    ///
    /// # Errors
    /// [`WireError::Garbage`].
    pub fn decode(message: &[u8]) -> Result<Self, WireError> {
        let (mut report, _later) = postcard::take_from_bytes::<Self>(message)?;
        report.problems.truncate(REPORTED_MAX);
        report.links.truncate(u8::MAX.into());
        report.services.0.truncate(RUNS_MAX);
        report.refusals.0.truncate(RUNS_MAX);
        for problem in &mut report.problems {
            problem.text = printable_text(&problem.text);
        }
        if report.words().all(is_word) { Ok(report) } else { Err(postcard::Error::DeserializeBadEnum.into()) }
    }

    /// The values of its open enums. They end up in labels of metrics and in links.
    fn words(&self) -> impl Iterator<Item = &str> {
        let problems = self.problems.iter().flat_map(|it| [it.id.as_str(), it.severity.as_str()]);
        let services = self.services.0.iter().filter_map(|(_, state)| Some(state.as_ref()?.as_str()));
        problems.chain(services).chain([self.standing.as_str()]).chain(self.bar.as_ref().map(Bar::as_str))
    }

    /// The reporter's link to `member`.
    #[must_use]
    pub fn link(&self, member: MemberId) -> Option<&ReportedLink> {
        self.links.iter().find(|link| link.member == member)
    }
}

/// The text of a problem as one line of bounded length. Applying this twice changes nothing.
#[must_use]
pub fn printable_text(text: &str) -> String {
    shortened(&one_line(text), TEXT_CHARS_MAX).into_owned()
}

/// The bytes that follow, if `length` begins a report.
#[must_use]
pub fn report_length(length: usize) -> Option<usize> {
    let bit = REPORT_BIT as usize;
    length.checked_sub(bit).filter(|rest| *rest < bit)
}

fn is_word(word: &str) -> bool {
    word.len() <= WORD_BYTES_MAX
        && word.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::example;

    fn name(number: usize) -> TicketName {
        TicketName::new(&format!("{number:064}")).unwrap()
    }

    fn problem(id: &str, text: &str) -> ReportedProblem {
        ReportedProblem {
            id: id.into(),
            severity: Severity::Warning,
            ticket: Some(name(0)),
            member: None,
            started_ms: 1,
            occurrence: u64::MAX,
            is_summary: false,
            text: printable_text(text),
        }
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

    #[test]
    fn the_largest_report_fits_and_what_does_not_fit_has_no_value() {
        let mut report = example::report();
        for number in 0..10_000 {
            let state = if number % 2 == 0 { ServiceState::Starting } else { ServiceState::Running };
            report.services.push(&name(number), Some(state));
            report.refusals.push(&name(number), (number % 2 == 0).then_some(Refusal::Resting));
        }
        report.problems = vec![problem("service-down", &"\u{1f4a5}".repeat(9000)); REPORTED_MAX];
        let message = report.message();
        assert!(message.len() < REPORT_BYTES_MAX, "{}", message.len());
        let length = u32::from_be_bytes(message[..4].try_into().unwrap());
        assert_eq!(report_length(length as usize), Some(message.len() - 4));
        assert_eq!(Report::decode(&message[4..]).unwrap(), report);
        assert_eq!(report.services.get(&name(1)), Some(&ServiceState::Running));
        assert_eq!(report.services.get(&name(RUNS_MAX)), None);
    }

    #[test]
    fn texts_are_made_printable_and_odd_ids_are_refused() {
        let read =
            |problem| Report::decode(&encode(&Report { problems: vec![problem], ..example::report() }));
        let escape = ReportedProblem { text: "a\x1b[2J\nb".into(), ..problem("of-a-later-release", "") };
        assert!(!read(escape).unwrap().problems[0].text.contains(char::is_control));
        assert!(read(problem("a\"} 1", "")).is_err());
    }
}
