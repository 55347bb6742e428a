//! How far the configuration lags behind what the protocol has reported. The loop reports; the reloader reads
//! texts and writes files.

use std::sync::Arc;

use sitegate_config::Committed;
use sitegate_protocol::Note;
use tokio::sync::watch;

/// The changes of configuration that the protocol has reported in this process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reported {
    /// How many reports there have been.
    pub(crate) count: u64,
    /// The newest membership and text among them.
    pub(crate) committed: Committed,
}

/// The reports that the configuration in force already reflects.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Followed {
    /// The count of reports.
    count: u64,
    version: u64,
}

/// Connects the loop, the reloader, and the requests that wait for a change to take effect.
#[derive(Debug)]
pub struct Following {
    reported: watch::Sender<Reported>,
    followed: watch::Sender<Followed>,
}

impl Following {
    /// For a process that starts with this `version` of the configuration.
    pub(crate) fn new(version: u64) -> Self {
        Self {
            reported: watch::Sender::default(),
            followed: watch::Sender::new(Followed { count: 0, version }),
        }
    }

    /// Whether every membership and text that the protocol has reported is in force.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.followed.borrow().count >= self.reported.borrow().count
    }

    /// The version of the configuration that is in force: commands are judged by it, and the status shows its
    /// tickets.
    pub(crate) fn version(&self) -> u64 {
        self.followed.borrow().version
    }

    /// Changes whenever a membership or text has come into force.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Followed> {
        self.followed.subscribe()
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
        let followed = self.followed.borrow().count;
        drop(self.reported.subscribe().wait_for(|reported| reported.count > followed).await);
        self.reported.borrow().clone()
    }

    /// `reported` is in force now, as far as this member can use it, which has led to `version`.
    pub(crate) fn followed(&self, reported: &Reported, version: u64) {
        self.followed.send_replace(Followed { count: reported.count, version });
    }
}
