//! Tracks the records that are on their way to the disk.

use std::collections::BTreeMap;
use std::time::Duration;

use sitegate_deadman::{Save, Saved};
use sitegate_fence_client::wire::Name;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::error;

#[derive(Debug)]
pub(crate) struct Records {
    /// For each resource, the sequence number of its last record that was handed to the store.
    handed_over: BTreeMap<Name, u64>,
    /// The sequence number up to which records have an outcome; the maximum while the store fails.
    settled: watch::Sender<u64>,
}

impl Records {
    pub(crate) fn new() -> Self {
        Self { handed_over: BTreeMap::new(), settled: watch::Sender::new(0) }
    }

    pub(crate) fn hand_over(&mut self, saves: &[Save]) {
        let settled = *self.settled.borrow();
        self.handed_over.retain(|_, seq| *seq > settled);
        self.handed_over.extend(saves.iter().map(|save| (save.resource().clone(), save.seq())));
    }

    pub(crate) fn saved(&self, saved: &[Saved]) {
        self.settled.send_if_modified(|settled| {
            let newest = saved.iter().map(Saved::seq).max();
            newest.map(|seq| *settled = seq).is_some()
        });
    }

    /// Records that the store has failed, so that nothing waits for it.
    pub(crate) fn failed(&self) {
        self.settled.send_replace(u64::MAX);
    }

    /// Waits until the records of `resource` have an outcome. The wait is limited, because the disk may be
    /// what has failed.
    pub(crate) fn recorded(
        &self,
        resource: &Name,
        within: Duration,
    ) -> impl Future<Output = ()> + Send + use<> {
        let newest = self.handed_over.get(resource).copied().unwrap_or_default();
        let mut settled = self.settled.subscribe();
        async move {
            // The sender is dropped only when the daemon ends.
            if timeout(within, settled.wait_for(|settled| *settled >= newest)).await.is_err() {
                error!(
                    "the disk hangs: the fence may not be recorded, so it may reboot the machine a second time"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_disk_that_hangs_is_not_waited_for_without_end() {
        let db = Name::new("db").unwrap();
        let mut records = Records::new();
        records.handed_over.insert(db.clone(), 1);
        records.recorded(&db, Duration::from_millis(1)).await;
        records.settled.send_replace(1);
        records.recorded(&db, Duration::MAX).await;
    }
}
