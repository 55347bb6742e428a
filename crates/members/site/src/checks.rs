//! Health checks: while a ticket's resources run, a program tests them at intervals.

use sitegate_config::Check;
use sitegate_host::clock::boot_ns;
use sitegate_member::site::Lookout;
use sitegate_protocol::{TicketName, Token};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tracing::{debug, warn};

use super::hooks::{Launchers, Run};

/// The result of a health check that has failed too often.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Unhealthy {
    pub(super) ticket: TicketName,
    pub(super) token: Token,
    /// The output of the last failure.
    pub(super) why: String,
    /// When the check last passed, on the boot clock.
    pub(super) running_at_ns: u64,
}

/// A check that runs again and again; it ends when this is dropped, and kills what runs.
#[derive(Debug)]
pub(super) struct Checking {
    token: Token,
    check: Check,
    task: AbortHandle,
}

impl Checking {
    /// Whether this runs `check` under `token`.
    pub(super) fn is(&self, token: Token, check: &Check) -> bool {
        self.token == token && self.check == *check && !self.task.is_finished()
    }

    /// Repeats `run`, which is the hook of `check`. Reports once when it has failed too often in a row.
    pub(super) fn begin(
        run: Run,
        token: Token,
        check: Check,
        (launchers, lookout): (Launchers, Lookout),
        unhealthy: mpsc::Sender<Unhealthy>,
    ) -> Self {
        let Check { every, failures, .. } = check;
        let task = tokio::spawn(async move {
            // The resources have only just come up: they get a full period.
            let mut ticks = interval_at(Instant::now() + every, every);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let mut in_a_row = 0;
            let mut running_at_ns = boot_ns();
            loop {
                ticks.tick().await;
                let Some(why) = run.run(&launchers).await else {
                    in_a_row = 0;
                    running_at_ns = boot_ns();
                    debug!(ticket = %run.ticket, "the health check passed");
                    continue;
                };
                if lookout.is_unmanaged(&run.ticket) || lookout.is_in_maintenance(&run.ticket) {
                    in_a_row = 0;
                    continue;
                }
                in_a_row += 1;
                warn!(ticket = %run.ticket, in_a_row, of = failures, why, "the health check failed");
                if in_a_row == failures.get() {
                    // The receiver is dropped only when this process ends.
                    let _ = unhealthy
                        .send(Unhealthy { ticket: run.ticket.clone(), token, why, running_at_ns })
                        .await;
                    return;
                }
            }
        });
        Self { token, check, task: task.abort_handle() }
    }
}

impl Drop for Checking {
    fn drop(&mut self) {
        self.task.abort();
    }
}
