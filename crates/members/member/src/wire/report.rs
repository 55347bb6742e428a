//! A member's [`PeerReport`] on the wire. Since version 4.
//!
//! A report takes the place of a packet on the bulk lane, and its length has the second highest bit set. It
//! is sent on each new connection and whenever it changes.

use sitegate_assess::PeerReport;
use sitegate_host::text::{one_line, shortened};

use super::message::{WireError, encode};

/// The first version with reports.
pub const VERSION_REPORTS: u16 = 4;
/// The longest report, in bytes. With all its lists full, a report has about 25 kB of ASCII.
pub const REPORT_BYTES_MAX: usize = 128 * 1024;
/// The longest text of a problem, in characters.
const TEXT_CHARS_MAX: usize = 500;

const REPORT_BIT: u32 = 1 << 30;

/// The message with `report`, with its length in front.
#[must_use]
pub fn report_message(report: &PeerReport) -> Vec<u8> {
    let handovers: Vec<Option<u64>> = report.problems.iter().map(|it| it.handover_after_ms).collect();
    let bytes = encode(&(report, &report.readiness, handovers, &report.ledger));
    let length = u32::try_from(bytes.len()).expect("every list in a report is bounded");
    [(REPORT_BIT | length).to_be_bytes().as_slice(), &bytes].concat()
}

/// Reads a message without its length. Lists are cut to their bounds, and texts are made safe to print.
///
/// # Errors
/// [`WireError::Garbage`] and [`WireError::BadName`].
pub fn decode_report(message: &[u8]) -> Result<PeerReport, WireError> {
    let (mut report, later) = postcard::take_from_bytes::<PeerReport>(message)?;
    // Before version 6, a report ends here.
    let ((readiness, handovers), later): ((_, Vec<Option<u64>>), _) =
        postcard::take_from_bytes(later).unwrap_or_default();
    report.readiness = readiness;
    // Before version 8, it ends here.
    report.ledger = postcard::from_bytes(later).unwrap_or_default();
    report.problems.iter_mut().zip(handovers).for_each(|(problem, after)| problem.handover_after_ms = after);
    let mut report = report.bounded().ok_or(WireError::BadName)?;
    for problem in &mut report.problems {
        problem.text = printable_text(&problem.text);
    }
    Ok(report)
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

#[cfg(test)]
mod tests {
    use sitegate_api::{ServiceState, Severity};
    use sitegate_assess::{REPORTED_MAX, ReportedProblem};
    use sitegate_protocol::{TicketName, TicketRefusal};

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
            handover_after_ms: Some(u64::MAX),
        }
    }

    #[test]
    fn largest_report_fits_and_omits_the_remaining_tickets() {
        let mut report = example::report();
        for number in 0..10_000 {
            let state = if number % 2 == 0 { ServiceState::Starting } else { ServiceState::Running };
            report.services.push(&name(number), Some(state));
            report.refusals.push(&name(number), (number % 2 == 0).then_some(TicketRefusal::Resting));
        }
        report.problems = vec![problem("service-down", &"\u{1f4a5}".repeat(9000)); REPORTED_MAX];
        let message = report_message(&report);
        assert!(message.len() < REPORT_BYTES_MAX, "{}", message.len());
        let length = u32::from_be_bytes(message[..4].try_into().unwrap());
        assert_eq!(report_length(length as usize), Some(message.len() - 4));
        assert_eq!(decode_report(&message[4..]).unwrap(), report);
        assert_eq!(report.services.get(&name(1)), Some(&ServiceState::Running));
        assert_eq!(report.services.get(&name(64)), None);
    }

    #[test]
    fn texts_are_made_printable_and_odd_ids_are_refused() {
        let read =
            |problem| decode_report(&encode(&PeerReport { problems: vec![problem], ..example::report() }));
        let escape = ReportedProblem { text: "a\x1b[2J\nb".into(), ..problem("of-a-later-release", "") };
        assert!(!read(escape).unwrap().problems[0].text.contains(char::is_control));
        assert!(read(problem("a\"} 1", "")).is_err());
    }
}
