//! The attributes from which `status`, `health` and the dashboard show a server.
//!
//! Each write is a round of the whole formation and an entry in its journals, so only changes that matter are
//! written.

use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::time::Duration;

use sitegate_api::postgres::{Copied, LAG, READABLE, REPLAY_LAG, RESTART, ServerRole};
use sitegate_host::text::one_line;
use sitegate_protocol::UNREADY;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use crate::backlog::APPLY_WITHIN;
use crate::marks::Marks;
use crate::product::{Product, Surroundings};
use crate::replaced;
use crate::store::{PROBLEM_BYTES_MAX, fitted, value};

const REPORT_EVERY: Duration = Duration::from_millis(500);
/// How often the attributes are compared although nothing urgent has changed here.
const COMPARE_EVERY: Duration = Duration::from_secs(5);
/// How long a problem must last: every move and restart causes some for a moment.
const PROBLEM_GRACE: Duration = Duration::from_secs(8);
/// The least change of a lag that is reported, in bytes, and of a backlog, in milliseconds.
const LAG_STEP_MIN: u64 = 64 << 10;
const BACKLOG_STEP_MIN: u64 = 1000;
const RESTART_BYTES_MAX: usize = 100;
const KEPT_BYTES_MAX: usize = 80;
const GOODBYE_WITHIN: Duration = Duration::from_secs(2);

/// The result of one pass of an agent.
#[derive(Clone, Debug)]
pub struct Pass {
    /// The server's role.
    pub role: ServerRole,
    /// At a primary: the bytes that the standby lacks.
    pub lag: Option<u64>,
    /// At a primary: the bytes that the standby has received and not applied.
    pub replay_lag: Option<u64>,
    /// At a standby: how long it needs to apply what it has received.
    pub backlog: Duration,
    /// A problem that needs an operator if it lasts.
    pub problem: Option<String>,
    /// Whether the problem would keep the server from being promoted.
    pub is_unready: bool,
    /// The settings that wait for a restart.
    pub pending_restart: Option<String>,
    /// Whether the server is a standby that streams and answers queries.
    pub is_readable: bool,
    /// Whether the next pass should follow soon.
    pub is_busy: bool,
}

impl Pass {
    /// A pass that has found nothing but the role.
    #[must_use]
    pub fn new(role: ServerRole) -> Self {
        Self {
            role,
            lag: None,
            replay_lag: None,
            backlog: Duration::ZERO,
            problem: None,
            is_unready: false,
            pending_restart: None,
            is_readable: false,
            is_busy: false,
        }
    }

    /// Asks for the next pass soon.
    #[must_use]
    pub fn busy(self) -> Self {
        Self { is_busy: true, ..self }
    }

    /// Adds a problem.
    #[must_use]
    pub fn failing(self, why: &impl Display) -> Self {
        Self { problem: Some(why.to_string()), ..self }
    }

    /// Adds a problem that would keep the server from being promoted.
    #[must_use]
    pub fn unready(self, why: &impl Display) -> Self {
        Self { is_unready: true, ..self.failing(why) }
    }

    /// Adds a standby's backlog. In sync is not enough to take over in time.
    #[must_use]
    pub fn with_backlog(self, backlog: Duration) -> Self {
        let pass = Self { backlog, ..self };
        if backlog <= APPLY_WITHIN {
            return pass;
        }
        pass.unready(&format!(
            "the standby needs more than {} s to apply what it has received; look for a slow disk, or a query or a pause that holds it up",
            APPLY_WITHIN.as_secs()
        ))
    }
}

/// The result of an agent's regular test of its server.
#[derive(Clone, Debug, Default)]
pub struct Review {
    /// Why the server could not be promoted, or would not start again.
    pub unready: Option<String>,
    /// A problem that leaves the server ready.
    pub problem: Option<String>,
}

/// Collects the findings about one server, and writes them beside the passes.
#[derive(Debug, Default)]
pub struct Reporter {
    /// The last pass, and since when there has been a problem.
    last: RefCell<Option<(Pass, Instant)>>,
    review: RefCell<Review>,
    has_review_failed: Cell<bool>,
    copied: Cell<Option<Copied>>,
    /// The other site's agent waits for the report of a new primary.
    promoted: Notify,
}

impl Reporter {
    /// Records a review, and returns whether it has failed. One failure may come from a restart, or from a file
    /// that is being written, so it counts only if the next review agrees.
    pub fn reviewed(&self, review: Review) -> bool {
        let had_failed = self.has_review_failed.replace(review.unready.is_some());
        self.review.replace(Review { unready: review.unready.filter(|_| had_failed), ..review });
        self.has_review_failed.get()
    }

    /// Records a pass. A problem outlasts an attempt to remove it, so that one whose remedy keeps failing is
    /// reported.
    pub fn set(&self, mut pass: Pass) {
        let before = self.last.take();
        if pass.role == ServerRole::Primary && before.as_ref().is_none_or(|(it, _)| it.role != pass.role) {
            self.promoted.notify_one();
        }
        let before = before.filter(|(before, _)| before.problem.is_some());
        let known = before.as_ref().and_then(|(before, _)| before.problem.clone());
        if matches!(pass.role, ServerRole::Cloning | ServerRole::Rewinding) {
            pass.problem.clone_from(&known);
        }
        if let Some(problem) = pass.problem.as_ref().filter(|problem| known.as_ref() != Some(problem)) {
            info!("{}", one_line(problem));
        }
        self.last.replace(Some((pass, before.map_or_else(Instant::now, |(_, since)| since))));
    }

    /// Keeps the attributes up to date, and never ends.
    pub async fn run(&self, product: &impl Product, marks: &Marks) {
        let anchors = product.anchors();
        tokio::join!(
            self.keep_publishing(product, marks),
            self.measure_copies(product),
            replaced::watch(&anchors, marks)
        );
    }

    async fn keep_publishing(&self, product: &impl Product, marks: &Marks) {
        let mut reported = None;
        loop {
            let _ = timeout(REPORT_EVERY, self.promoted.notified()).await;
            let Some((pass, since)) = self.last.borrow().clone() else { continue };
            let around = product.surroundings();
            let kept = around.kept.as_ref().map(|(path, _)| fitted(&path.to_string_lossy(), KEPT_BYTES_MAX));
            let mut pass = assess(pass, since.elapsed(), self.review.borrow().clone(), around);
            if marks.store.is_replaced.get() {
                let ticket = &marks.store.pair.ticket;
                pass.problem = Some(format!(
                    "its data was replaced, as by a restore, so nothing fails over; run `sitegate ticket adopt {ticket}`"
                ));
            }
            let urgent = (pass.role.clone(), pass.is_readable, pass.is_unready, pass.problem.is_some());
            if reported
                .as_ref()
                .is_some_and(|(before, at): &(_, Instant)| *before == urgent && at.elapsed() < COMPARE_EVERY)
            {
                continue;
            }
            match self.publish(pass, kept, product, marks).await {
                Ok(()) => reported = Some((urgent, Instant::now())),
                Err(error) => debug!("cannot report the server's state: {error}"),
            }
        }
    }

    async fn measure_copies(&self, product: &impl Product) {
        loop {
            sleep(COMPARE_EVERY).await;
            let is_cloning =
                self.last.borrow().as_ref().is_some_and(|(it, _)| it.role == ServerRole::Cloning);
            self.copied.set(if is_cloning { product.copied().await } else { None });
        }
    }

    async fn publish<P: Product>(
        &self,
        pass: Pass,
        kept: Option<String>,
        product: &P,
        marks: &Marks,
    ) -> Result<(), P::Error> {
        let view = marks.view().await?;
        let names = marks.names;
        let terms = product.terms();
        let stored = |name| value(&view.ticket, &marks.site, name);
        let rounded = |name, amount, step| rounded(stored(name).and_then(|it| it.parse().ok()), amount, step);
        let backlog_ms = u64::try_from(pass.backlog.as_millis()).unwrap_or(u64::MAX);
        let backlog_ms = Some(rounded(names.backlog, backlog_ms, BACKLOG_STEP_MIN)).filter(|ms| *ms > 0);
        let mut wanted =
            Vec::from_iter(product.attributes(&view)?.into_iter().map(|(name, it)| (name, Some(it))));
        wanted.extend([
            (READABLE, pass.is_readable.then(|| "yes".to_owned())),
            (names.mode, Some(terms.mode().to_string())),
            (names.max_lag, terms.max_lag.map(|limit| limit.to_string())),
            (names.role, Some(pass.role.to_string())),
            (names.kept, kept),
            (names.problem, pass.problem.map(|text| fitted(&text, PROBLEM_BYTES_MAX))),
            (RESTART, pass.pending_restart.map(|names| fitted(&names, RESTART_BYTES_MAX))),
            (names.backlog, backlog_ms.map(|ms| ms.to_string())),
            (names.copied, self.copied.get().filter(|_| pass.role == ServerRole::Cloning).map(Copied::value)),
        ]);
        for (name, lag) in [(LAG, pass.lag), (REPLAY_LAG, pass.replay_lag)] {
            wanted.extend(lag.map(|lag| (name, Some(rounded(name, lag, LAG_STEP_MIN).to_string()))));
        }
        // This attribute comes last, because a member of an earlier release refuses it.
        wanted.push((UNREADY, pass.is_unready.then(|| "yes".to_owned())));
        for (name, value) in wanted.into_iter().filter(|(name, value)| stored(name) != value.as_deref()) {
            marks.report(name, value.clone()).await?;
            if let Some(problem) = value.filter(|_| name == names.problem) {
                warn!("{problem}");
            }
        }
        Ok(())
    }
}

/// Reports to the other members that no agent looks after this server.
pub async fn goodbye(marks: &Marks) {
    let problem = format!("the agent is stopped; run `systemctl start {}`", marks.names.agent);
    let reports = async {
        marks.report(READABLE, None).await?;
        marks.report(marks.names.problem, Some(problem)).await
    };
    // The agent must be able to stop without a quorum.
    let _ = timeout(GOODBYE_WITHIN, reports).await;
}

/// Chooses the one problem to report. `lasted` is the age of the pass's own problem.
fn assess(pass: Pass, lasted: Duration, review: Review, around: Surroundings) -> Pass {
    let is_lasting = lasted > PROBLEM_GRACE || pass.role == ServerRole::Foreign;
    let is_unready = (around.grave.is_some() && pass.role != ServerRole::Primary)
        || (pass.is_unready && is_lasting)
        || review.unready.is_some();
    let found = pass.problem.filter(|_| is_lasting);
    let kept = around.kept.map(|(_, problem)| problem);
    let problem = around.grave.or(review.unready).or(found).or(around.lasting).or(review.problem).or(kept);
    Pass { problem, is_unready, ..pass }
}

/// The amount to report: the `stored` one, until `amount` differs from it by a step and by a quarter.
fn rounded(stored: Option<u64>, amount: u64, step: u64) -> u64 {
    let is_close = |stored: &u64| stored.abs_diff(amount) < step.max(stored / 4) && amount >= step;
    stored.filter(is_close).unwrap_or(amount - amount % step)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_amount_that_has_changed_much_is_written() {
        let cases =
            [(None, 0), (Some(0), 10), (Some(10), 9), (Some(0), 9), (Some(1000), 1100), (Some(1000), 1255)];
        assert_eq!(cases.map(|(stored, amount)| rounded(stored, amount, 10)), [0, 10, 0, 0, 1000, 1250]);
    }

    #[test]
    fn a_long_backlog_that_lasts_makes_the_site_unready() {
        let is_unready = |backlog, lasted| {
            let pass = Pass::new(ServerRole::Standby).with_backlog(Duration::from_secs(backlog));
            assess(pass, Duration::from_secs(lasted), Review::default(), Surroundings::default()).is_unready
        };
        assert_eq!([is_unready(10, 60), is_unready(61, 1), is_unready(61, 60)], [false, false, true]);
    }
}
