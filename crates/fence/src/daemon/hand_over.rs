//! Gives the site time to hand its other tickets over before a failed stop resets the host.
//!
//! The failure of the level before the reset is held back, for no longer than that level's limit. To the deadman the level has merely
//! used its time, so the plan's worst case stays as it is.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use sitegate_backend::BoxFuture;
use sitegate_deadman::RunId;
use sitegate_fence_client::findings::Kind;
use sitegate_fence_client::wire::{Name, Notice};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::findings::Findings;

/// What the site gets to release a ticket after its receipt. If that is not enough, the ticket fails over when its lease has expired.
const RELEASE_TAKES: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct HandOver {
    /// The limits of the running levels whose failure resets the host.
    limits: HashMap<RunId, Instant>,
    /// The resources whose receipts a reset waits for.
    awaited: watch::Sender<BTreeSet<Name>>,
}

impl HandOver {
    /// The last level before a reset begins.
    pub(super) fn level_begins(&mut self, run: RunId, within: Duration) {
        self.limits.insert(run, Instant::now() + within);
    }

    /// A run for `resource` has ended, perhaps with a `failure`. Returns what to wait for before the deadman is told.
    pub(super) fn run_ends(
        &mut self,
        (resource, run): (&Name, RunId),
        failure: Option<&str>,
        in_use: impl FnOnce() -> BTreeSet<Name>,
        findings: &mut Findings,
    ) -> Option<BoxFuture<()>> {
        let until = self.limits.remove(&run).filter(|until| Instant::now() + RELEASE_TAKES < *until)?;
        let (why, is_first) = (failure?, self.awaited.receiver_count() == 0);
        self.awaited.send_modify(|awaited| {
            if is_first {
                *awaited = in_use();
            }
            awaited.remove(resource);
        });
        if is_first && self.awaited.borrow().is_empty() {
            return None;
        }
        findings.begin(Kind::ResetDue, Some(resource), None, why);
        let mut awaited = self.awaited.subscribe();
        Some(Box::pin(async move {
            let handed_over = async {
                // The sender goes only when the daemon ends.
                let _ = awaited.wait_for(BTreeSet::is_empty).await;
                sleep(RELEASE_TAKES).await;
            };
            let _ = timeout_at(until, handed_over).await;
        }))
    }

    pub(super) fn notice(&mut self, notice: &Notice, findings: &mut Findings) {
        if matches!(notice, Notice::Receipt(_) | Notice::FenceFailed { .. }) {
            self.awaited.send_if_modified(|awaited| awaited.remove(notice.resource()));
            findings.end(&[Kind::ResetDue], Some(notice.resource()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(3600);

    #[tokio::test]
    async fn a_reset_waits_for_the_other_tickets_but_never_beyond_the_limit_of_the_level() {
        let names = ["stuck", "web"].map(|name| Name::new(name).unwrap());
        for (in_use, has_failed, leaves, waits) in
            [(2, true, true, true), (2, true, false, true), (2, false, false, false), (1, true, false, false)]
        {
            let (mut hand_over, mut findings, began) =
                (HandOver::default(), Findings::default(), Instant::now());
            hand_over.level_begins(RunId(1), if waits && !leaves { 3 * RELEASE_TAKES } else { LONG });
            let failure = has_failed.then_some("it fails");
            let wait = hand_over.run_ends(
                (&names[0], RunId(1)),
                failure,
                || names[..in_use].iter().cloned().collect(),
                &mut findings,
            );
            assert_eq!((wait.is_some(), findings.all().len() == 1), (waits, waits));
            let Some(wait) = wait else { continue };
            hand_over.awaited.send_modify(|awaited| awaited.retain(|_| !leaves));
            timeout_at(began + LONG / 60, wait).await.expect("the wait ends");
            assert!(began.elapsed() >= RELEASE_TAKES * if leaves { 1 } else { 3 });
            let again = hand_over.run_ends(
                (&names[0], RunId(1)),
                failure,
                || names.iter().cloned().collect(),
                &mut findings,
            );
            assert!(again.is_none(), "a failure is held back once");
        }
    }
}
