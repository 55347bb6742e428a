//! A client at each site, which writes whenever its server accepts writes, and knows nothing of the ticket.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use sitegate_replica::recipe::Recipe;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The pause after a write, and after one that was refused.
const PAUSES: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(100)];
const WRITE_WITHIN: Duration = Duration::from_secs(2);

/// A write that a server has acknowledged.
#[derive(Clone, Copy, Debug)]
pub(super) struct Write {
    pub(super) id: u64,
    pub(super) site: usize,
    pub(super) sent: Instant,
    pub(super) acknowledged: Instant,
}

/// The clients' tasks, which stop when this is dropped.
#[derive(Default)]
pub(super) struct Clients {
    writes: Arc<Mutex<Vec<Write>>>,
    tasks: JoinSet<()>,
}

impl Clients {
    /// Starts the client of site number `site`, which is 0 or 1.
    pub(super) fn start(&mut self, site: usize, recipe: Recipe) {
        let writes = Arc::clone(&self.writes);
        self.tasks.spawn(async move {
            for id in (site as u64 + 1..).step_by(2) {
                let sent = Instant::now();
                let written = recipe.run("test-write", &[&id.to_string()], WRITE_WITHIN).await;
                if written.is_ok() {
                    let write = Write { id, site, sent, acknowledged: Instant::now() };
                    writes.lock().unwrap_or_else(PoisonError::into_inner).push(write);
                }
                sleep(PAUSES[usize::from(written.is_err())]).await;
            }
        });
    }

    /// The writes in the order of their acknowledgements.
    pub(super) fn writes(&self) -> Vec<Write> {
        self.writes.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The site that has acknowledged the last write, if that was sent after `since`.
    pub(super) fn writer(&self, since: Instant) -> Option<usize> {
        self.writes().last().filter(|write| write.sent > since).map(|write| write.site)
    }
}

/// The longest time between two acknowledgements.
pub(super) fn longest_pause(writes: &[Write]) -> Duration {
    writes.windows(2).map(|pair| pair[1].acknowledged - pair[0].acknowledged).max().unwrap_or_default()
}

/// Whether a site has acknowledged writes both before and after one of the other site. No story moves the
/// primary twice.
pub(super) fn has_two_primaries(writes: &[Write]) -> bool {
    writes.windows(2).filter(|pair| pair[0].site != pair[1].site).count() > 1
}

/// The writes whose ids are not among the lines of `listing`.
pub(super) fn missing(writes: &[Write], listing: &str) -> Vec<Write> {
    let stored: BTreeSet<u64> = listing.lines().filter_map(|line| line.trim().parse().ok()).collect();
    writes.iter().filter(|write| !stored.contains(&write.id)).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_writes_pauses_and_a_second_primary_are_found() {
        let began = Instant::now();
        let write = |(id, site, seconds)| {
            let at = began + Duration::from_secs(seconds);
            Write { id, site, sent: at, acknowledged: at }
        };
        let writes = [(1, 0, 0), (3, 0, 1), (2, 1, 8), (5, 0, 9)].map(write);
        assert_eq!(Vec::from_iter(missing(&writes, "1\n 2\nother\n5").iter().map(|it| it.id)), [3]);
        assert_eq!(longest_pause(&writes), Duration::from_secs(7));
        assert_eq!([&writes[..3], &writes].map(has_two_primaries), [false, true]);
    }
}
