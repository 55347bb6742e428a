//! Fence agents of ClusterLabs (docs/fencing.md, "Fence agents").
//!
//! An agent is a program that reads options as `key=value` lines on stdin, one of them the `action`, and
//! answers with its exit code:
//! [FenceAgentAPI.md](https://github.com/ClusterLabs/fence-agents/blob/main/doc/FenceAgentAPI.md). [`off`] is
//! the fence level: it switches all plugs off at once, and succeeds only when `status` confirms that.
//! [`trial`] tests the agent without fencing. `check.rs` validates a configuration against the agents'
//! metadata.

use std::sync::Arc;

use sitegate_backend::drivers::agent::Agent;
use sitegate_backend::{
    Attempt, Backend, BackendError, BoxFuture, CheckContext, Findings, LevelSpans, Machine, Outcome,
};
use sitegate_fence_client::status::Found;

mod action;
mod check;
#[cfg(test)]
mod fixture;
mod here;
mod metadata;
pub mod off;
mod options;
pub mod trial;

pub(super) struct AgentBackend;

impl Backend for AgentBackend {
    type Settings = Agent;

    fn fence(&self, level: &Agent, attempt: Attempt, _machine: &mut dyn Machine) -> Outcome<String> {
        let agent = Arc::new(level.clone());
        let case = case(&attempt);
        let Attempt { within, programs, cancel, .. } = attempt;
        Box::pin(async move {
            off::switch_off(agent, case, within, programs, cancel).await.map_err(BackendError::other)
        })
    }

    fn test(&self, level: &Agent, attempt: Attempt) -> BoxFuture<Found> {
        let agent = Arc::new(level.clone());
        let case = case(&attempt);
        let Attempt { is_armed, within, programs, cancel, .. } = attempt;
        Box::pin(async move {
            let plugs = trial::try_out(agent, case, is_armed, within, programs, cancel).await;
            plugs.map_or_else(|error| Found::Failed { why: error.to_string() }, trial::worst)
        })
    }

    fn check(&self, levels: &[(&LevelSpans, &Agent)], context: CheckContext<'_>) -> Findings {
        check::check(levels, context.source)
    }
}

fn case(attempt: &Attempt) -> off::Case {
    let Attempt { resource, token, run, environment, .. } = attempt;
    off::Case { resource: resource.clone(), token: *token, run: *run, environment: environment.clone() }
}
