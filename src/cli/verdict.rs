//! The words around a formation's [`Overall`] state, which opens `status` and which `health` prints.

use jiff::Timestamp;
use sitegate_api::{Impact, Overall, Status};
use sitegate_member::problems::impact::next_step;

/// The gist of the worst problem's cause, or else the counts of tickets and members.
pub(super) fn first_line(overall: &Overall, status: &Status) -> String {
    match &overall.why {
        Some(why) if overall.problems.is_empty() => format!("{why}; {}", counts(status)),
        Some(why) => why.clone(),
        None => counts(status),
    }
}

/// How many tickets run, and how many members are reachable.
pub(super) fn counts(status: &Status) -> String {
    let (count, state) =
        status.summary.running.map_or_else(|| (held(status), "held"), |running| (running, "running"));
    let tickets = counted(status.summary.tickets, "ticket");
    let members = counted(status.members.len(), "member");
    format!("{count} of {tickets} {state}, {} of {members} reachable", reachable(status))
}

/// What clients see, what is lost and what happens next. For an older member, only the last is known.
pub(super) fn impact(status: &Status, now: Timestamp) -> Impact {
    let problems = status.problems.as_deref().unwrap_or_default();
    status
        .impact
        .clone()
        .unwrap_or_else(|| Impact { next: next_step(&status.tickets, problems, now), ..Impact::default() })
}

/// How many tickets have a holder.
pub(super) fn held(status: &Status) -> usize {
    status.summary.held.values().sum()
}

/// How many members are reachable.
pub(super) fn reachable(status: &Status) -> usize {
    status.members.iter().filter(|member| member.reachable).count()
}

/// `1 ticket`, or `2 tickets`.
pub(super) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
