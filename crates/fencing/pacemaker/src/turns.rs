//! Runs work in sequence, but lets the next item start if one hangs.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::timeout;

/// How long the next item waits. A call to Pacemaker usually takes 50 to 200 ms.
const PATIENCE: Duration = Duration::from_millis(500);

/// Lets work begin when the work before it has ended, or takes long, but only so many at once.
#[derive(Debug)]
pub(crate) struct Turns {
    room: Arc<Semaphore>,
}

impl Turns {
    pub(crate) fn new(at_once: usize) -> Self {
        Self { room: Arc::new(Semaphore::new(at_once)) }
    }

    /// Begins `work`, and returns when the next item may begin.
    pub(crate) async fn take(&self, work: impl Future<Output = ()> + Send + 'static) {
        // The semaphore is never closed.
        let place = Arc::clone(&self.room).acquire_owned().await;
        let ended = tokio::spawn(async move {
            work.await;
            drop(place);
        });
        let _ = timeout(PATIENCE, ended).await;
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::sync::mpsc::unbounded_channel;

    use super::*;

    #[tokio::test]
    async fn hung_calls_block_others_only_beyond_the_limit() {
        let turns = Turns::new(2);
        let (done, mut told) = unbounded_channel();
        turns.take(pending()).await;
        turns.take(async move { done.send(()).unwrap() }).await;
        assert_eq!(told.try_recv(), Ok(()));
        turns.take(pending()).await;
        assert!(timeout(Duration::from_millis(50), turns.take(async {})).await.is_err());
    }
}
