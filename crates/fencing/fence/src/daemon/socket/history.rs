//! Recent events, for `history`, watching clients and the log.

use std::collections::VecDeque;
use std::mem::{discriminant, take};

use sitegate_fence_client::status::HistoryEntry;
use sitegate_fence_client::wire::{Name, Notice, Receipt, Token};
use sitegate_host::clock::unix_ms;
use sitegate_host::few::{ONE_BY_ONE_MAX, same_for};
use tracing::{error, info, warn};

/// How many events are remembered. Receipts survive a restart, the rest is in the log.
const EVENTS_MAX: usize = 1000;

#[derive(Clone, Debug)]
pub(crate) struct History {
    entries: VecDeque<HistoryEntry>,
    /// The events that have not been logged yet.
    unlogged: Vec<Notice>,
}

impl History {
    pub(crate) fn new(receipts: impl IntoIterator<Item = Receipt>) -> Self {
        let entry = |receipt: Receipt| HistoryEntry {
            unix_ms: receipt.proof.unix_ms,
            event: Notice::Receipt(receipt),
        };
        Self { entries: receipts.into_iter().map(entry).collect(), unlogged: Vec::new() }
    }

    /// Notes an event, also for the log.
    pub(crate) fn note(&mut self, notice: &Notice) {
        self.unlogged.push(notice.clone());
        self.entries.push_back(HistoryEntry { unix_ms: unix_ms(), event: notice.clone() });
        if self.entries.len() > EVENTS_MAX {
            self.entries.pop_front();
        }
    }

    /// Logs the pending events. The same event for many resources takes one line.
    pub(crate) fn log(&mut self) {
        for (notice, others) in lines(&take(&mut self.unlogged)) {
            log(notice, &others);
        }
    }

    /// The newest `limit` events of one resource or of all, oldest first.
    pub(crate) fn of(&self, resource: Option<&Name>, limit: Option<usize>) -> Vec<HistoryEntry> {
        let wanted = |entry: &&HistoryEntry| resource.is_none_or(|name| entry.event.resource() == name);
        let mut newest: Vec<HistoryEntry> =
            self.entries.iter().rev().filter(wanted).take(limit.unwrap_or(EVENTS_MAX)).cloned().collect();
        newest.reverse();
        newest
    }
}

/// Renewals happen all the time and are no news.
pub(crate) fn is_news(notice: &Notice) -> bool {
    !matches!(notice, Notice::Extended { .. })
}

/// Groups consecutive equal events. Yields the first of each group, with a note about the others.
fn lines(notices: &[Notice]) -> impl Iterator<Item = (&Notice, String)> {
    notices.chunk_by(is_same).flat_map(|same| {
        let stands_for_all = same.len() > ONE_BY_ONE_MAX;
        let shown = if stands_for_all { &same[..1] } else { same };
        shown.iter().map(move |notice| {
            let others: Vec<&Name> = same[1..].iter().map(Notice::resource).collect();
            (notice, if stands_for_all { same_for(&others) } else { String::new() })
        })
    })
}

/// Whether two events have the same log line, apart from ticket and token.
fn is_same(one: &Notice, other: &Notice) -> bool {
    match (one, other) {
        (Notice::Started { failed: one, .. }, Notice::Started { failed: other, .. })
        | (Notice::Stopped { failed: one, .. }, Notice::Stopped { failed: other, .. }) => one == other,
        (Notice::Fencing { reason: one, .. }, Notice::Fencing { reason: other, .. }) => one == other,
        (
            Notice::LevelFailed { level: one, why, .. },
            Notice::LevelFailed { level: other, why: other_why, .. },
        ) => (one, why) == (other, other_why),
        (
            Notice::FenceFailed { rounds: one, why, .. },
            Notice::FenceFailed { rounds: other, why: other_why, .. },
        ) => (one, why) == (other, other_why),
        (Notice::Receipt(one), Notice::Receipt(other)) => {
            (&one.reason, one.level, &one.proof.what) == (&other.reason, other.level, &other.proof.what)
        }
        _ => discriminant(one) == discriminant(other),
    }
}

fn log(notice: &Notice, others: &str) {
    let ticket = notice.resource();
    match notice {
        Notice::Extended { .. } => {}
        Notice::Armed { token: Token(token), .. } => info!(%ticket, token, "armed{others}"),
        Notice::Started { token: Token(token), failed: None, .. } => info!(%ticket, token, "started{others}"),
        Notice::Started { token: Token(token), failed: Some(why), .. } => {
            error!(%ticket, token, "start failed: {why}{others}");
        }
        Notice::Stopped { token: Token(token), failed: None, .. } => info!(%ticket, token, "stopped{others}"),
        Notice::Stopped { token: Token(token), failed: Some(why), .. } => {
            warn!(%ticket, token, "stop failed: {why}{others}");
        }
        Notice::Fencing { token: Token(token), reason, .. } => {
            warn!(%ticket, token, %reason, "fencing{others}");
        }
        Notice::LevelFailed { token: Token(token), level, why, .. } => {
            error!(%ticket, token, level, "a level of the fence plan failed: {why}{others}");
        }
        Notice::FenceFailed { token: Token(token), rounds, why, .. } => error!(
            %ticket, token, rounds,
            "FENCE FAILED: no level of the plan succeeded, so the resource may still be running; retrying. Last error: {why}{others}"
        ),
        Notice::Receipt(receipt) => {
            let token = receipt.token.0;
            let reason = &receipt.reason;
            let level = receipt.level;
            let proof = &receipt.proof.what;
            info!(%ticket, token, %reason, level, proof, "fenced: the resource no longer runs here{others}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn started(name: &str, failed: Option<&str>) -> Notice {
        Notice::Started {
            resource: Name::new(name).unwrap(),
            token: Token(1),
            failed: failed.map(Into::into),
        }
    }

    #[test]
    fn the_same_about_many_resources_is_one_line() {
        let mut notices = vec![started("a", None), started("b", None), started("c", None)];
        assert_eq!(lines(&notices).count(), 3);
        notices.push(started("d", None));
        let others = "; the same for 3 others: b, c, d".to_owned();
        assert_eq!(lines(&notices).collect::<Vec<_>>(), [(&notices[0], others)]);
    }

    #[test]
    fn each_cause_has_its_line_and_the_order_stays() {
        let stopped = Notice::Stopped { resource: Name::new("a").unwrap(), token: Token(1), failed: None };
        let why = |name| started(name, Some(name));
        let notices =
            [why("a"), why("b"), why("c"), why("d"), stopped, started("a", None), started("b", None)];
        assert!(lines(&notices).eq(notices.iter().map(|notice| (notice, String::new()))));
    }
}
