//! The attributes from which `status`, `health` and the dashboard show a server.
//!
//! Each write is a round of the whole formation and an entry in its journals, so only changes that matter are
//! written.

use std::cell::RefCell;
use std::fmt::Display;
use std::time::Duration;

use sitegate_api::postgres::{
    LAG, MODE, Mode, Names, PORT, PROBLEM, READABLE, REPLAY_LAG, RESTART, ROLE, ServerRole,
};
use sitegate_host::text::one_line;
use sitegate_protocol::UNREADY;
use sitegate_replica::marks::{Marks, PROBLEM_BYTES_MAX, fitted, value};
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use super::{archive, kept};
use crate::error::Result;
use crate::peer::Peer;
use crate::server::Server;
use crate::state::Flag;

const REPORT_EVERY: Duration = Duration::from_millis(500);
/// How often the attributes are compared although nothing has changed here.
const COMPARE_EVERY: Duration = Duration::from_secs(5);
/// How long a problem must last: every move and restart causes some for a moment.
const PROBLEM_GRACE: Duration = Duration::from_secs(8);
/// The least change of the lag that is reported, in bytes.
const LAG_STEP_MIN: u64 = 64 << 10;
const RESTART_BYTES_MAX: usize = 100;

/// The result of one pass.
#[derive(Clone, Debug)]
pub(super) struct AgentPass {
    pub(super) role: ServerRole,
    pub(super) lag: Option<u64>,
    pub(super) replay_lag: Option<u64>,
    pub(super) problem: Option<String>,
    /// Whether the problem would keep the server from being promoted.
    pub(super) is_unready: bool,
    pub(super) pending_restart: Option<String>,
    /// Whether the server is a standby that streams and answers queries.
    pub(super) is_readable: bool,
    /// Whether the next pass should follow soon.
    pub(super) is_busy: bool,
}

impl AgentPass {
    pub(super) fn new(role: ServerRole) -> Self {
        Self {
            role,
            lag: None,
            replay_lag: None,
            problem: None,
            is_unready: false,
            pending_restart: None,
            is_readable: false,
            is_busy: false,
        }
    }

    pub(super) fn busy(self) -> Self {
        Self { is_busy: true, ..self }
    }

    pub(super) fn failing(self, why: &impl Display) -> Self {
        Self { problem: Some(why.to_string()), ..self }
    }

    pub(super) fn unready(self, why: &impl Display) -> Self {
        Self { is_unready: true, ..self.failing(why) }
    }
}

/// The result of one review.
#[derive(Clone, Debug, Default)]
pub(super) struct Review {
    /// Why the server could not be promoted, or would not start again.
    pub(super) unready: Option<String>,
    pub(super) problem: Option<String>,
}

pub(super) struct Reporter<'a> {
    server: &'a Server,
    marks: &'a Marks,
    /// The last finding, and since when there has been a problem.
    last: RefCell<Option<(AgentPass, Instant)>>,
    review: RefCell<Review>,
}

impl<'a> Reporter<'a> {
    pub(super) fn new(server: &'a Server, marks: &'a Marks) -> Self {
        Self { server, marks, last: RefCell::default(), review: RefCell::default() }
    }

    pub(super) fn reviewed(&self, review: Review) {
        self.review.replace(review);
    }

    /// Records a finding. A problem outlasts an attempt to remove it, so that one whose remedy keeps failing
    /// is reported.
    pub(super) fn set(&self, mut finding: AgentPass) {
        let before = self.last.take().filter(|(before, _)| before.problem.is_some());
        let known = before.as_ref().and_then(|(before, _)| before.problem.clone());
        if matches!(finding.role, ServerRole::Cloning | ServerRole::Rewinding) {
            finding.problem.clone_from(&known);
        }
        if let Some(problem) = finding.problem.as_ref().filter(|problem| known.as_ref() != Some(problem)) {
            info!("{}", one_line(problem));
        }
        self.last.replace(Some((finding, before.map_or_else(Instant::now, |(_, since)| since))));
    }

    pub(super) async fn run(&self) {
        let mut reported = None;
        loop {
            sleep(REPORT_EVERY).await;
            let Some((finding, since)) = self.last.borrow().clone() else { continue };
            let (problem, is_unready) = self.assess(&finding, since);
            let urgent = (finding.role.clone(), finding.is_readable, is_unready, problem.is_some());
            if reported
                .as_ref()
                .is_some_and(|(before, at): &(_, Instant)| *before == urgent && at.elapsed() < COMPARE_EVERY)
            {
                continue;
            }
            match self.publish(&finding, problem, is_unready).await {
                Ok(()) => reported = Some((urgent, Instant::now())),
                Err(error) => debug!("cannot report the server's state: {error}"),
            }
        }
    }

    /// The problem to show, and whether the site is not ready. A full disk comes first, because it causes
    /// most other problems.
    fn assess(&self, finding: &AgentPass, since: Instant) -> (Option<String>, bool) {
        let review = self.review.borrow().clone();
        let is_lasting = since.elapsed() > PROBLEM_GRACE || finding.role == ServerRole::Foreign;
        let found = finding.problem.clone().filter(|_| is_lasting);
        let grave = self.server.full_disk().or_else(|| self.maintenance());
        let is_unready = (grave.is_some() && finding.role != ServerRole::Primary)
            || (finding.is_unready && is_lasting)
            || review.unready.is_some();
        let problem =
            grave.or(found).or(review.unready).or_else(|| archive::gap(self.server)).or(review.problem);
        (problem.or_else(|| self.kept_directory()), is_unready)
    }

    fn maintenance(&self) -> Option<String> {
        let ticket = &self.server.instance.pair.ticket;
        self.server.state.has(Flag::Maintenance).then(|| {
            format!("in maintenance, so it is neither restarted nor promoted; end that with `sitegate postgres maintenance {ticket} off`")
        })
    }

    fn kept_directory(&self) -> Option<String> {
        let kept = kept::list(&kept::resolved(self.server.data_dir()));
        Some(format!(
            "{} may have commits that the primary lacks; save what you need, and delete it",
            kept.first()?.display()
        ))
    }

    async fn publish(&self, finding: &AgentPass, problem: Option<String>, is_unready: bool) -> Result<()> {
        let view = self.marks.view().await?;
        let instance = &self.server.instance;
        let stored = |name| value(&view.ticket, &instance.pair.site, name);
        let mode = match instance.max_lag {
            Some(_) => Mode::Async,
            None if instance.is_strict => Mode::Strict,
            None => Mode::Sync,
        };
        let mut wanted = vec![
            (READABLE, finding.is_readable.then(|| "yes".to_owned())),
            (ROLE, Some(finding.role.to_string())),
            (MODE, Some(mode.to_string())),
            (Names::POSTGRES.max_lag, instance.max_lag.map(|bytes| bytes.to_string())),
            (PROBLEM, problem.map(|text| fitted(&text, PROBLEM_BYTES_MAX))),
            (RESTART, finding.pending_restart.as_ref().map(|names| fitted(names, RESTART_BYTES_MAX))),
        ];
        Peer(self.server).learn_port(&view)?;
        let pid_file = self.server.read("postmaster.pid").unwrap_or_default();
        wanted.extend(pid_file.lines().nth(3).map(|port| (PORT, Some(port.trim().to_owned()))));
        for (name, lag) in [(LAG, finding.lag), (REPLAY_LAG, finding.replay_lag)] {
            if let Some(lag) =
                lag.filter(|lag| is_news(stored(name).and_then(|text| text.parse().ok()), *lag))
            {
                wanted.push((name, Some((lag - lag % LAG_STEP_MIN).to_string())));
            }
        }
        // This attribute comes last, because a member of an earlier release refuses it.
        wanted.push((UNREADY, is_unready.then(|| "yes".to_owned())));
        for (name, value) in wanted.into_iter().filter(|(name, value)| stored(name) != value.as_deref()) {
            self.marks.report(name, value.clone()).await?;
            if let Some(problem) = value.filter(|_| name == PROBLEM) {
                warn!("{problem}");
            }
        }
        Ok(())
    }
}

/// Reports to the other members that no agent looks after this server.
pub(super) async fn goodbye(marks: &Marks) -> Result<()> {
    marks.report(READABLE, None).await?;
    marks
        .report(PROBLEM, Some("the agent is stopped; run `systemctl start sitegate-postgres`".to_owned()))
        .await?;
    Ok(())
}

/// Whether `lag` differs from the stored one by a step, and by a quarter.
fn is_news(stored: Option<u64>, lag: u64) -> bool {
    stored.is_none_or(|stored| {
        stored.abs_diff(lag) >= LAG_STEP_MIN.max(stored / 4) || (stored > 0 && lag < LAG_STEP_MIN)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lag_that_has_changed_much_is_written() {
        assert!(is_news(None, 0) && is_news(Some(0), LAG_STEP_MIN) && is_news(Some(LAG_STEP_MIN), 10));
        assert!(!is_news(Some(0), 8192) && !is_news(Some(100 << 20), 110 << 20));
    }
}
