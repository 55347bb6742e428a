//! Health checks: while a ticket's resources run, a program tests them at intervals.

use std::time::Duration;

use sitegate_config::Check;
use sitegate_host::clock::boot_ns;
use sitegate_member::site::Lookout;
use sitegate_protocol::{TicketName, Token};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};
use tracing::{debug, warn};

use super::hooks::{Launchers, Run};

/// The shortest and the longest pause between the checks of a service that is starting.
const STARTING_PAUSE: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(1));

/// What a health check has found under a token.
pub(super) type Checked = (TicketName, Token, Outcome);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The check has passed for the first time since the start.
    Serves,
    /// The check has failed too often, with this output. If it has ever passed: when it last did, and when it first failed,
    /// on the boot clock.
    Fails(String, Option<(u64, u64)>),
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

    /// Repeats `run`, which is the hook of `check`. Reports once when it has failed too often in a row. A service that is
    /// starting may fail it until `serves_by`.
    pub(super) fn begin(
        run: Run,
        token: Token,
        (check, serves_by): (Check, Option<Instant>),
        (launchers, lookout): (Launchers, Lookout),
        checked: mpsc::Sender<Checked>,
    ) -> Self {
        let Check { every, failures, .. } = check;
        let task = tokio::spawn(async move {
            // The receiver is dropped only when this process ends.
            let report = async |outcome| drop(checked.send((run.ticket.clone(), token, outcome)).await);
            let is_excused = || lookout.is_unmanaged(&run.ticket) || lookout.is_in_maintenance(&run.ticket);
            if let Some(serves_by) = serves_by {
                let began = Instant::now();
                while let Some(why) = run.run(&launchers).await.filter(|_| !is_excused()) {
                    if Instant::now() >= serves_by {
                        return report(Outcome::Fails(why, None)).await;
                    }
                    debug!(ticket = %run.ticket, why, "the service does not serve yet");
                    sleep((began.elapsed() / 10).clamp(STARTING_PAUSE.0, STARTING_PAUSE.1).min(every)).await;
                }
                report(Outcome::Serves).await;
            }
            let mut ticks = interval_at(Instant::now() + every, every);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let mut in_a_row = 0;
            let (mut running_at_ns, mut failed_at_ns) = (boot_ns(), 0);
            loop {
                ticks.tick().await;
                let Some(why) = run.run(&launchers).await else {
                    in_a_row = 0;
                    running_at_ns = boot_ns();
                    debug!(ticket = %run.ticket, "the health check passed");
                    continue;
                };
                if is_excused() {
                    in_a_row = 0;
                    continue;
                }
                if in_a_row == 0 {
                    failed_at_ns = boot_ns();
                }
                in_a_row += 1;
                warn!(ticket = %run.ticket, in_a_row, of = failures, why, "the health check failed");
                if in_a_row == failures.get() {
                    return report(Outcome::Fails(why, Some((running_at_ns, failed_at_ns)))).await;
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
