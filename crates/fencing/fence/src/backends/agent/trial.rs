//! Tests an agent level as far as that is possible without fencing.

use std::sync::Arc;
use std::time::Duration;

use sitegate_backend::drivers::agent::Agent;
use sitegate_backend::program::{Exited, Role, Runner};
use sitegate_fence_client::status::Found;
use tokio::sync::oneshot;

use super::action::Action;
use super::off::{AgentError, AgentRuns, Case, all_plugs};

/// Runs the agent's `status` once for each plug, in parallel, and switches nothing. Only "on" shows that the
/// agent reaches the plug, and "off" is wrong while the ticket is `armed` here. Takes at most `within`, plus
/// the time of a kill. No process is left running then, nor after `cancel` is sent or dropped. Like
/// [`switch_off`](super::off::switch_off), the future must be awaited to its end.
///
/// # Errors
/// If the agent could not be run, for instance because the options file cannot be used.
pub async fn try_out(
    agent: Arc<Agent>,
    case: Case,
    armed: bool,
    within: Duration,
    programs: Arc<dyn Runner>,
    cancel: oneshot::Receiver<()>,
) -> Result<Vec<Found>, AgentError> {
    let runs = AgentRuns::new(agent, case, within, programs, Role::trial);
    all_plugs(runs, cancel, |runs, plug| async move { Ok(ask(&runs, plug.as_deref(), armed).await) }).await
}

async fn ask(runs: &AgentRuns, plug: Option<&str>, armed: bool) -> Found {
    let shown = runs.shown(plug);
    match runs.run(Action::Status, plug, runs.left()).await {
        Ok(Exited { code: Action::IS_ON, .. }) => {
            Found::Ready { what: format!("{shown}: status reports on") }
        }
        Ok(exited @ Exited { code: Action::IS_OFF, .. }) if armed => Found::Failed {
            why: format!(
                "{shown}: status reports off although this site holds the ticket: check the plug's name and the agent's \
                 options ({exited})"
            ),
        },
        Ok(exited @ Exited { code: Action::IS_OFF, .. }) => Found::Untested {
            what: format!(
                "{shown}: WARNING: status reports off, as agents also do for bad options or an unknown plug: test again while \
                 it is on ({exited})"
            ),
        },
        Ok(exited) => Found::Failed { why: format!("{shown}: status {exited}") },
        Err(why) => Found::Failed { why: format!("{shown}: status {why}") },
    }
}

/// The result for a level is the worst among its plugs.
pub(crate) fn worst(plugs: Vec<Found>) -> Found {
    let mut ready = Vec::new();
    let mut untested = Vec::new();
    let mut failed = Vec::new();
    for found in plugs {
        match found {
            Found::Ready { what } => ready.push(what),
            Found::Untested { what } => untested.push(what),
            Found::Failed { why } => failed.push(why),
        }
    }
    if !failed.is_empty() {
        Found::Failed { why: failed.join("; ") }
    } else if !untested.is_empty() {
        Found::Untested { what: [untested, ready].concat().join("; ") }
    } else {
        Found::Ready { what: ready.join("; ") }
    }
}
