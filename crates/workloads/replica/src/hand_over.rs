//! The planned stop of a primary, which loses nothing.
//!
//! A standby that commits do not wait for is only nearly in sync: good enough if the primary has failed, but
//! not for a move. So it loses its `yes` before the stop, and gets it back once it has the last write. A hook
//! that ends in between leaves it at `no`, and the ticket comes back.
//!
//! After a failure, the ticket must not come back. The stop then tries the same hand-over, but takes no `yes` away.

use std::time::Duration;

use sitegate_api::postgres::InSync;
use tokio::time::{Instant, sleep};

use crate::error::Error;
use crate::marks::Marks;
use crate::product::Product;
use crate::store::Store;

const ASK_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// The stop of a primary that works.
#[derive(Clone, Copy, Debug)]
pub struct PlannedStop {
    /// The token of the lease.
    pub token: u64,
    /// Whether commits wait for the standby. If they do not, the caller holds the lock.
    pub is_synchronous: bool,
    /// Whether the standby follows, so that it is worth waiting for.
    pub is_followed: bool,
    /// The result of [`is_failing_over`](crate::failure::is_failing_over).
    pub is_failover: bool,
    /// How long to try to store `no`.
    pub quorum_within: Duration,
}

impl PlannedStop {
    /// Runs `demote`, after which the server acknowledges no write. Returns the state of the other site, in words.
    pub async fn run<P: Product>(
        self,
        product: &P,
        marks: &Marks<impl Store>,
        demote: impl Future<Output = Result<(), P::Error>>,
    ) -> Result<String, P::Error> {
        let peer = &marks.peer;
        let is_exact = self.is_synchronous && product.terms().max_lag.is_none();
        let is_within_promise = self.is_failover && product.terms().max_lag.is_some();
        let is_marked_truly = is_exact || is_within_promise || self.disqualify(marks).await.is_ok();
        demote.await?;
        // If the local view is wrong, the other site refuses to start, which is safe.
        if is_exact
            && product.is_replicated()
            && marks.store.known().await.is_ok_and(|it| it.peer == Some(InSync::Yes))
        {
            return Ok(format!("{peer} has every commit"));
        }
        let Err(why) = self.qualify(product, marks).await else {
            return Ok(format!("{peer} has the last write"));
        };
        if !is_marked_truly && let Err(error) = self.disqualify(marks).await {
            return Ok(format!("{peer} may lack commits, and is still marked as in sync: {error}"));
        }
        Ok(format!("{peer} has not confirmed the last write: {why}"))
    }

    async fn disqualify(self, marks: &Marks<impl Store>) -> Result<(), Error> {
        let until = Instant::now() + self.quorum_within;
        while !marks.is_proven_no(self.token) {
            match marks.disqualify_peer(self.token, None).await {
                Ok(_) => break,
                Err(error) if Instant::now() >= until || matches!(error, Error::Refused { .. }) => {
                    return Err(error);
                }
                Err(_) => sleep(ASK_AGAIN_AFTER).await,
            }
        }
        Ok(())
    }

    /// Marks the other site as in sync once it has the last write.
    async fn qualify<P: Product>(self, product: &P, marks: &Marks<impl Store>) -> Result<(), P::Error> {
        if !self.is_followed {
            return Err(Error::Blocked("it does not follow".to_owned()).into());
        }
        let last = product.last_position().await?;
        let until = Instant::now() + product.terms().hand_over_within;
        let has_last_write = async || await_position(product, last, Some(until), ASK_AGAIN_AFTER).await;
        tokio::join!(product.announce_last(last), marks.qualify_peer(self.token, has_last_write)).1?;
        product.set_replicated(true)
    }
}

/// Waits for a standby for as long as it answers, at most `until` then. It is asked again after each `pause`.
pub(crate) async fn await_position(
    product: &impl Product,
    position: u64,
    until: Option<Instant>,
    pause: Duration,
) -> Result<(), Error> {
    let terms = product.terms();
    let mut answered_at = Instant::now();
    loop {
        let why = match product.has_received(position).await {
            Ok(true) => return Ok(()),
            Ok(false) => {
                answered_at = Instant::now();
                "it has not caught up in time".to_owned()
            }
            Err(error) => error.to_string(),
        };
        if until.is_some_and(|until| Instant::now() >= until)
            || answered_at.elapsed() >= terms.standby_timeout
        {
            return Err(Error::Blocked(why));
        }
        sleep(pause).await;
    }
}
