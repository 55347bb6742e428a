//! The state that the passes of the primary and of the standby share.

use sitegate_api::postgres::{InSync, KEPT_ADVICE, Names, ServerRole};
use tokio::sync::Notify;

use crate::error::Result;
use crate::marks::Marks;
use crate::recipe::server::{Instance, QUICK, Server};
use crate::report::{Reporter, Review};
use crate::store::{REPLY_BYTES_MAX, View, fitted, value};

/// The inputs of a pass.
pub(super) struct Context {
    pub(super) instance: Instance,
    pub(super) server: Server,
    pub(super) marks: Marks,
    pub(super) reporter: Reporter,
    /// Wakes the task that carries out `sitegate replica restore`.
    pub(super) restore_wanted: Notify,
}

impl Context {
    pub(super) fn peer_role(&self, view: &View) -> Option<ServerRole> {
        value(&view.ticket, &self.instance.pair.peer, Names::RECIPE.role).map(ServerRole::from)
    }

    /// Whether the standby's `mark` is `yes`, and the other site has no problem but kept data.
    pub(super) fn is_calm(&self, view: &View, mark: Option<&InSync>) -> bool {
        let problem = value(&view.ticket, &self.instance.pair.peer, Names::RECIPE.problem);
        mark == Some(&InSync::Yes) && problem.is_none_or(|it| it.ends_with(KEPT_ADVICE))
    }

    /// Runs `check` and `upkeep`, and returns whether the check has failed.
    pub(super) async fn review(&self) -> bool {
        let unready = self.server.check(false).await.err().map(|error| error.to_string());
        let problem = self.server.recipe.optional("upkeep", QUICK).await;
        let problem = problem.unwrap_or_else(|error| Some(error.to_string())).filter(|it| !it.is_empty());
        self.reporter.reviewed(Review { unready, problem })
    }

    /// Stores the reply to an operator's request.
    pub(super) async fn reply(&self, request: &str, result: Result<()>) -> Result<()> {
        let reply = result.map_or_else(|error| format!("{request}: {error}"), |()| request.to_owned());
        self.marks.report(Names::RECIPE.reply, Some(fitted(&reply, REPLY_BYTES_MAX))).await
    }
}
