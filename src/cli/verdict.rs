//! The overall verdict, which opens `status` and which `health` prints.

use jiff::Timestamp;
use serde::Serialize;
use sitegate_api::{Cause, FenceDaemon, Impact, Problem, ProblemId, Severity, Status, Vote};
use sitegate_member::problems::impact::next_step;

/// The states of a monitoring plugin. Their numbers are its exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    Ok = 0,
    Warning = 1,
    Critical = 2,
    Unknown = 3,
}

impl State {
    pub(super) const fn word(self) -> &'static str {
        match self {
            Self::Ok => "OK",
            Self::Warning => "WARNING",
            Self::Critical => "CRITICAL",
            Self::Unknown => "UNKNOWN",
        }
    }

    /// The state for a severity. An unknown severity of a newer release counts as critical, so that it does
    /// not go unnoticed.
    pub(super) fn of(severity: &Severity) -> Self {
        if *severity == Severity::Warning { Self::Warning } else { Self::Critical }
    }
}

/// The state of a formation, as one member sees it.
#[derive(Debug)]
pub(super) struct FormationHealth {
    pub(super) state: State,
    /// The problems, most urgent first.
    pub(super) problems: Vec<Problem>,
    /// How many of the problems are critical.
    pub(super) critical: usize,
}

impl FormationHealth {
    pub(super) fn of(status: &Status) -> Self {
        let mut problems = status.problems.clone().unwrap_or_else(|| infer_problems(status));
        // These explain why no site could take over, so they come before that consequence.
        let causes = [ProblemId::PostgresDegraded, ProblemId::ReplicaDegraded, ProblemId::CannotAcquire];
        problems.sort_by_key(|problem| {
            (State::of(&problem.severity) != State::Critical, !causes.contains(&problem.id))
        });
        let without_problems = if status.summary.unsettled.is_some() { State::Warning } else { State::Ok };
        let critical =
            problems.iter().filter(|problem| State::of(&problem.severity) == State::Critical).count();
        Self {
            state: problems.first().map_or(without_problems, |it| State::of(&it.severity)),
            problems,
            critical,
        }
    }

    pub(super) const fn warnings(&self) -> usize {
        self.problems.len() - self.critical
    }

    /// The problems by cause, most urgent first.
    pub(super) fn causes(&self) -> Vec<Cause<'_>> {
        Cause::all(&self.problems)
    }

    /// The gist of the worst problem's cause, or else the counts of tickets and members.
    pub(super) fn headline(&self, status: &Status) -> String {
        let unsettled = status.summary.unsettled.as_ref().map(|why| format!("{why}; ")).unwrap_or_default();
        self.causes().first().map_or_else(|| unsettled + &counts(status), |it| it.problem.headline())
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

/// Infers problems from the other fields, for a member that lists none. They have no start time and no
/// runbook.
fn infer_problems(status: &Status) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut add = |id: ProblemId, severity: Severity, member: Option<&String>, text: String| {
        let (started_at, runbook, occurrence) = Default::default();
        problems.push(Problem {
            id,
            severity,
            ticket: None,
            member: member.cloned(),
            started_at,
            text,
            runbook,
            occurrence,
            handover_at: None,
            caused_by: None,
        });
    };
    let me = &status.member;
    let voters = || status.members.iter().filter(|member| member.membership == Vote::Voter);
    if voters().filter(|voter| voter.reachable && !voter.quarantined).count() <= voters().count() / 2 {
        add(ProblemId::QuorumLost, Severity::Critical, Some(me), format!("{me} has lost quorum"));
    }
    for name in status.members.iter().filter(|member| !member.reachable).map(|member| &member.name) {
        match status.summary.held.get(name) {
            Some(count) => {
                let text = format!("{name} is unreachable, and holds {}", counted(*count, "ticket"));
                add(ProblemId::HolderUnreachable, Severity::Critical, Some(name), text);
            }
            None => add(
                ProblemId::MemberUnreachable,
                Severity::Warning,
                Some(name),
                format!("{name} is unreachable"),
            ),
        }
    }
    if status.summary.unserved > 0 {
        let text = format!("not running anywhere: {}", counted(status.summary.unserved, "granted ticket"));
        add(ProblemId::TicketNotRunning, Severity::Critical, None, text);
    }
    let own = if status.summary.held.contains_key(me) { Severity::Critical } else { Severity::Warning };
    if status.fence == FenceDaemon::Down {
        let text =
            format!("sitegate-fenced does not answer at {me}, so the site acquires and renews no tickets");
        add(ProblemId::FenceDaemonDown, own, Some(me), text);
    } else if let Some(suspension) = &status.bar {
        add(
            ProblemId::RenewalsSuspended,
            own,
            Some(me),
            format!("{me} has suspended renewals ({suspension})"),
        );
    }
    if !status.config_differs.is_empty()
        && !status.warnings.iter().any(|text| text.contains("formation.toml"))
    {
        let text = format!("formation.toml differs on {}", status.config_differs.join(", "));
        add(ProblemId::ConfigDiffers, Severity::Warning, None, text);
    }
    for text in &status.warnings {
        // Older releases mark their urgent warnings only by these words.
        let is_urgent =
            ["FENCING FAILS", "GRANTED TWICE", "MAY RUN HERE"].iter().any(|words| text.contains(words));
        add(
            "warning".into(),
            if is_urgent { Severity::Critical } else { Severity::Warning },
            None,
            text.clone(),
        );
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_member_gets_a_verdict_from_its_other_fields() {
        let verdict = |change: fn(&mut Status)| {
            let mut status: Status = serde_json::from_str(include_str!("status/answer.json")).unwrap();
            status.problems = None;
            status.members[1].reachable = true;
            status.members[1].quarantined = false;
            change(&mut status);
            let verdict = FormationHealth::of(&status);
            (
                verdict.state,
                verdict.problems.first().map_or_else(|| counts(&status), |first| first.text.clone()),
            )
        };
        assert_eq!(verdict(|_| {}), (State::Ok, "1 of 2 tickets held, 3 of 3 members reachable".into()));
        assert_eq!(
            verdict(|status| status.members[1].reachable = false),
            (State::Warning, "lyon is unreachable".into())
        );
        assert_eq!(
            verdict(|status| status.members[0].reachable = false),
            (State::Critical, "paris is unreachable, and holds 1 ticket".into())
        );
        assert_eq!(verdict(|status| status.warnings.push("the clock drifts".into())).0, State::Warning);
        assert_eq!(verdict(|status| status.warnings.push("FENCING FAILS: db".into())).0, State::Critical);
        assert_eq!(verdict(|status| status.summary.unserved = 1).0, State::Critical);
        assert_eq!(verdict(|status| status.fence = FenceDaemon::Down).0, State::Critical);
        let alone =
            |status: &mut Status| status.members[1..].iter_mut().for_each(|member| member.reachable = false);
        assert_eq!(verdict(alone), (State::Critical, "paris has lost quorum".into()));
    }
}
