//! Events: what happened in the formation, as people want to read it.
//!
//! The *story* is derived from the journals on request. Each member condenses its own journal into an
//! [`Account`] with a [`Reader`], and the member that was asked merges the accounts in a [`Merger`]. *Live*
//! events come from the snapshots and the list of problems, and are kept in [`Events`]. Both use the same ids
//! and sentences.

use std::collections::BTreeMap;
use std::sync::Arc;

use sitegate_api::{Event, Problem};
use sitegate_host::clock::unix_ms;
use tokio::sync::{Mutex, Notify, watch};

mod account;
mod alarms;
mod consequences;
mod downtime;
mod failovers;
mod fold;
mod holders;
mod incident;
mod log;
mod merge;
pub(crate) mod problems;
mod reader;
#[cfg(test)]
mod tests;
pub mod time;
mod transfer;

pub use account::Account;
pub(crate) use alarms::{alarm, inherit, page_id};
pub(crate) use failovers::Failovers;
pub(crate) use fold::{example, fold, retell};
pub(crate) use holders::{Change, Holders};
pub use log::EVENTS_MAX;
pub(crate) use log::{Cursor, Log, Next, Saved};
pub use merge::{Merger, Selection};
pub use reader::Reader;

/// The live events of this member, and what their readers share.
#[derive(Debug, Default)]
pub struct Events {
    /// `None` until the events of earlier processes are loaded.
    log: watch::Sender<Option<Log>>,
    /// Held while a story of many tickets is merged, which bounds the memory for stories.
    pub(crate) merging: Mutex<()>,
    /// Held while the journal is read for many tickets.
    pub(crate) reading_many: Arc<Mutex<()>>,
    /// Held while the journal is read for one ticket.
    pub(crate) reading_one: Arc<Mutex<()>>,
    /// A lock that is held during a test of the notifications.
    pub(crate) testing: Mutex<()>,
    /// Why deliveries fail, for the command and for the webhook.
    pub(crate) failures: std::sync::Mutex<[Option<String>; 2]>,
    /// By ticket: when its last passed drill began, in seconds since 1970.
    pub(crate) passed_drills: watch::Sender<BTreeMap<String, u64>>,
    /// The id of the page about the current outage.
    pub(crate) outage: watch::Sender<Option<String>>,
    /// Wakes the senders of notifications after a reload, or after a receiver has passed a test.
    pub(crate) retry: Notify,
}

impl Events {
    pub(crate) fn open(&self, log: Log) {
        self.log.send_replace(Some(log));
    }

    /// Appends `events` for streams and notifications.
    pub fn publish(&self, events: Vec<Event>) {
        if !events.is_empty() {
            self.log.send_modify(|log| {
                let log = log.get_or_insert_default();
                events.into_iter().for_each(|event| log.push(event));
            });
        }
    }

    /// Takes the current problems, and returns the events of those that began or ended. The caller publishes
    /// them.
    pub(crate) fn set_problems(&self, current: &[Problem]) -> Vec<Event> {
        let mut events = Vec::new();
        self.log.send_if_modified(|log| {
            if let Some(log) = log {
                events = problems::changes(&log.open, current, &time::format(unix_ms()));
                log.open = current.to_vec();
            }
            false
        });
        events
    }

    /// The starting point for a reader at `cursor`, or for a new one, and whether it has missed events.
    pub(crate) async fn resume(&self, cursor: Option<Cursor>) -> (Cursor, bool) {
        self.wait_for(|log| match cursor.map(|cursor| (cursor, log.after(cursor))) {
            None => Some((log.end(), false)),
            Some((_, Some(Next::Missed(oldest, _)))) => Some((oldest, true)),
            Some((cursor, _)) => Some((cursor, false)),
        })
        .await
    }

    /// Waits for the event after `cursor`.
    pub(crate) async fn after(&self, cursor: Cursor) -> Next {
        self.wait_for(|log| log.after(cursor)).await
    }

    /// Saves the events now and after each change, until the daemon ends.
    pub(crate) async fn keep_saved(&self, saved: &Saved) {
        let mut changes = self.log.subscribe();
        loop {
            let log = changes.borrow_and_update().clone();
            saved.save(log).await;
            let _ = changes.changed().await;
        }
    }

    async fn wait_for<T>(&self, found: impl Fn(&Log) -> Option<T>) -> T {
        let mut changes = self.log.subscribe();
        loop {
            if let Some(found) = changes.borrow_and_update().as_ref().and_then(&found) {
                return found;
            }
            // The sender lives as long as `self`.
            let _ = changes.changed().await;
        }
    }
}
