//! A formation's state in one word and one line, as `status`, `health` and the dashboard show it.

use serde::Serialize;

use crate::cause::Cause;
use crate::problem::{Problem, ProblemId, Severity};
use crate::status::Status;

/// The states of a monitoring plugin. Their numbers are its exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Urgency {
    /// All is well.
    Ok = 0,
    /// A problem is a warning, or a ticket is not healthy and has no problem yet.
    Warning = 1,
    /// A problem is critical.
    Critical = 2,
    /// The member gives no usable answer.
    Unknown = 3,
}

impl Urgency {
    /// The word that a monitoring plugin prints.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Ok => "OK",
            Self::Warning => "WARNING",
            Self::Critical => "CRITICAL",
            Self::Unknown => "UNKNOWN",
        }
    }

    /// An unknown severity of a newer release counts as critical, so that it does not go unnoticed.
    #[must_use]
    pub fn of(severity: &Severity) -> Self {
        if *severity == Severity::Warning { Self::Warning } else { Self::Critical }
    }
}

/// The state of a formation, as one member sees it.
#[derive(Debug, Serialize)]
pub struct Overall {
    /// The state.
    pub state: Urgency,
    /// The gist of the worst problem's cause, or else why the state is not OK.
    pub why: Option<String>,
    /// The problems, the most urgent first.
    #[serde(skip)]
    pub problems: Vec<Problem>,
}

impl Overall {
    /// Sums `status` up.
    #[must_use]
    pub fn of(status: &Status) -> Self {
        let Some(mut problems) = status.problems.clone() else {
            let why = Some(format!("{} runs a release that is too old to list its problems", status.member));
            return Self { state: Urgency::Unknown, why, problems: Vec::new() };
        };
        // These explain why no site could take over, so they come before that consequence.
        let causes = [ProblemId::PostgresDegraded, ProblemId::ReplicaDegraded, ProblemId::CannotAcquire];
        problems.sort_by_key(|it| (Urgency::of(&it.severity) != Urgency::Critical, !causes.contains(&it.id)));
        let unsettled = &status.summary.unsettled;
        let without_problems = if unsettled.is_some() { Urgency::Warning } else { Urgency::Ok };
        Self {
            state: problems.first().map_or(without_problems, |it| Urgency::of(&it.severity)),
            why: Cause::all(&problems).first().map(|it| it.problem.headline()).or_else(|| unsettled.clone()),
            problems,
        }
    }

    /// How many of the problems are of this `urgency`.
    #[must_use]
    pub fn count(&self, urgency: Urgency) -> usize {
        self.problems.iter().filter(|it| Urgency::of(&it.severity) == urgency).count()
    }

    /// The problems by cause, the most urgent first.
    #[must_use]
    pub fn causes(&self) -> Vec<Cause<'_>> {
        Cause::all(&self.problems)
    }
}
