//! How far the configuration lags behind what the protocol has reported. The loop reports; the reloader reads texts and writes files.

use std::sync::Arc;

use sitegate_protocol::Note;
use tokio::sync::watch;

use crate::config::Committed;

/// What the protocol has reported in this process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reported {
    /// How many reports there have been.
    pub(crate) count: u64,
    /// The newest membership and text among them.
    pub(crate) committed: Committed,
}

/// Connects the loop, the reloader, and whoever waits for a change to take effect.
#[derive(Debug, Default)]
pub struct Following {
    reported: watch::Sender<Reported>,
    /// The count of reports that the configuration reflects.
    followed: watch::Sender<u64>,
}

impl Following {
    /// Returns once the configuration reflects every membership and text that the protocol has reported so far.
    pub async fn caught_up(&self) {
        let count = self.reported.borrow().count;
        drop(self.followed.subscribe().wait_for(|followed| *followed >= count).await);
    }

    /// Takes note of a new membership or text. Other notes are ignored.
    pub(crate) fn report(&self, note: &Note) {
        self.reported.send_if_modified(|reported| {
            match note {
                Note::Membership(membership) => reported.committed.membership = Some(Arc::clone(membership)),
                Note::Configured(revision) => reported.committed.revision = Some(Arc::clone(revision)),
                _ => return false,
            }
            reported.count += 1;
            true
        });
    }

    /// Waits for a report that has not been followed yet. Safe to cancel.
    pub(crate) async fn next(&self) -> Reported {
        let followed = *self.followed.borrow();
        drop(self.reported.subscribe().wait_for(|reported| reported.count > followed).await);
        self.reported.borrow().clone()
    }

    /// The configuration reflects `reported` now, as far as it can.
    pub(crate) fn followed(&self, reported: &Reported) {
        self.followed.send_replace(reported.count);
    }
}
