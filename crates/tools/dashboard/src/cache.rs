//! Shares a member's replies among all tabs, and limits the requests that the member gets.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::{OnceCell, Semaphore};
use tokio::time::{Instant, sleep_until};

/// The most concurrent requests of one cache.
const REQUESTS_MAX: usize = 2;
/// The shortest time between two requests of one cache: at most 25 per second.
const SPACING: Duration = Duration::from_millis(40);

type Entry<V> = Arc<OnceCell<(Instant, V)>>;

/// Replies by request. It holds those that are pending, at most one per connection of a browser, and those
/// that are still fresh.
pub(crate) struct Cache<K, V> {
    fresh_for: Duration,
    entries: Mutex<HashMap<K, Entry<V>>>,
    running: Semaphore,
    next_request: tokio::sync::Mutex<Instant>,
}

impl<K: Eq + Hash, V: Clone> Cache<K, V> {
    pub(crate) fn new(fresh_for: Duration) -> Self {
        Self {
            fresh_for,
            entries: Mutex::default(),
            running: Semaphore::new(REQUESTS_MAX),
            next_request: Instant::now().into(),
        }
    }

    /// The reply and its age. `request` runs only if no fresh or pending reply exists for `key`.
    pub(crate) async fn get(&self, key: K, request: impl Future<Output = V>) -> (Duration, V) {
        let entry = self.entry(key);
        let fetch = || async {
            let _running = self.running.acquire().await;
            let mut next_request = self.next_request.lock().await;
            sleep_until(*next_request).await;
            *next_request = Instant::now() + SPACING;
            drop(next_request);
            let reply = request.await;
            (Instant::now(), reply)
        };
        let (received, reply) = entry.get_or_init(fetch).await;
        (received.elapsed(), reply.clone())
    }

    fn entry(&self, key: K) -> Entry<V> {
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        entries.retain(|_, entry| match entry.get() {
            Some((received, _)) => received.elapsed() < self.fresh_for,
            None => Arc::strong_count(entry) > 1,
        });
        Arc::clone(entries.entry(key).or_default())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::future::join_all;

    use super::*;

    #[tokio::test]
    async fn many_tabs_share_a_request_and_few_requests_run_at_a_time() {
        let cache = Cache::new(Duration::from_secs(3600));
        let sent = Cell::new(0);
        let running = Cell::new(0);
        let running_max = Cell::new(0);
        let request = async |key| {
            sent.set(sent.get() + 1);
            running.set(running.get() + 1);
            running_max.set(running.get().max(running_max.get()));
            tokio::time::sleep(3 * SPACING).await;
            running.set(running.get() - 1);
            key
        };
        let replies = join_all((0..20).map(|tab| cache.get(tab % 4, request(tab % 4)))).await;
        assert!(replies.iter().enumerate().all(|(tab, (_, reply))| *reply == tab % 4));
        assert_eq!(sent.get(), 4);
        assert!(running_max.get() <= REQUESTS_MAX);
    }

    #[tokio::test]
    async fn an_old_reply_is_fetched_again() {
        let cache = Cache::new(Duration::ZERO);
        assert_eq!(cache.get((), async { 1 }).await.1, 1);
        assert_eq!(cache.get((), async { 2 }).await.1, 2);
    }
}
