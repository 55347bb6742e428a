//! The attributes from which `status`, `health` and the dashboard show a server. Only changes are written.

use std::cell::RefCell;
use std::fmt::Display;
use std::time::Duration;

use sitegate_api::postgres::{Mode, Names, RECIPE, ServerRole};
use sitegate_protocol::UNREADY;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use crate::error::Result;
use crate::marks::{Marks, PROBLEM_BYTES_MAX, fitted, value};
use crate::recipe::server::Server;

const COMPARE_EVERY: Duration = Duration::from_secs(1);
const CHECK_EVERY: Duration = Duration::from_secs(15);
/// How long a problem must last: every move and restart causes some for a moment.
const PROBLEM_GRACE: Duration = Duration::from_secs(8);
const NAME_BYTES_MAX: usize = 40;

/// The result of one pass.
#[derive(Clone, Debug)]
pub(super) struct RecipePass {
    role: ServerRole,
    problem: Option<String>,
    /// Whether the next pass should follow at once.
    pub(super) is_busy: bool,
}

impl RecipePass {
    pub(super) fn new(role: ServerRole, is_busy: bool) -> Self {
        Self { role, problem: None, is_busy }
    }

    pub(super) fn failing(role: ServerRole, why: &impl Display) -> Self {
        Self { role, problem: Some(why.to_string()), is_busy: false }
    }
}

#[derive(Default)]
pub(super) struct Reporter {
    /// The last report, and since when there has been a problem.
    last: RefCell<Option<(RecipePass, Instant)>>,
    /// Why the recipe's `check` fails.
    misconfigured: RefCell<Option<String>>,
    changed: Notify,
}

impl Reporter {
    /// Records a report. A problem outlasts an attempt to remove it, so that one whose remedy keeps failing
    /// is reported.
    pub(super) fn set(&self, mut report: RecipePass) {
        let before = self.last.take();
        if before.as_ref().is_none_or(|(before, _)| before.role != report.role) {
            self.changed.notify_one();
        }
        let before = before.filter(|(before, _)| before.problem.is_some());
        let known = before.as_ref().and_then(|(before, _)| before.problem.clone());
        if report.role == ServerRole::Cloning {
            report.problem.clone_from(&known);
        }
        if let Some(problem) = report.problem.as_ref().filter(|problem| known.as_ref() != Some(problem)) {
            info!("{problem}");
        }
        self.last.replace(Some((report, before.map_or_else(Instant::now, |(_, since)| since))));
    }

    pub(super) async fn run(&self, site: &str, server: &Server, marks: &Marks) {
        loop {
            let _ = timeout(COMPARE_EVERY, self.changed.notified()).await;
            if let Err(error) = self.publish(site, server, marks).await {
                debug!("cannot report the server's state: {error}");
            }
        }
    }

    /// Runs the recipe's `check` again and again.
    pub(super) async fn review(&self, server: &Server) {
        loop {
            self.misconfigured.replace(server.check(false).await.err().map(|error| error.to_string()));
            sleep(CHECK_EVERY).await;
        }
    }

    async fn publish(&self, site: &str, server: &Server, marks: &Marks) -> Result<()> {
        let Some((report, since)) = self.last.borrow().clone() else { return Ok(()) };
        let lasting =
            report.problem.filter(|_| since.elapsed() > PROBLEM_GRACE || report.role == ServerRole::Foreign);
        let is_unready =
            lasting.is_some() && matches!(report.role, ServerRole::Stopped | ServerRole::Foreign);
        let kept = || {
            let path = server.kept()?;
            Some(format!("{path} may have writes that the primary lacks; save what you need, and delete it"))
        };
        let problem = self.misconfigured.borrow().clone().or(lasting).or_else(kept);
        let names = &Names::RECIPE;
        let max_lag = server.options.max_lag;
        let wanted = [
            (RECIPE, Some(fitted(&server.recipe.name(), NAME_BYTES_MAX))),
            (names.mode, Some(max_lag.map_or(Mode::Sync, |_| Mode::Async).to_string())),
            (names.max_lag, max_lag.map(|limit| limit.as_millis().to_string())),
            (names.role, Some(report.role.to_string())),
            (names.problem, problem.map(|text| fitted(&text, PROBLEM_BYTES_MAX))),
            (UNREADY, is_unready.then(|| "yes".to_owned())),
        ];
        let view = marks.view().await?;
        for (name, wanted) in wanted {
            if value(&view.ticket, site, name) != wanted.as_deref() {
                marks.report(name, wanted.clone()).await?;
                wanted.iter().filter(|_| name == names.problem).for_each(|problem| warn!("{problem}"));
            }
        }
        Ok(())
    }
}
