//! Limits on each caller's requests and watches, so that no dashboard can keep an operator from an answer.

use std::num::NonZeroU32;
use std::time::Duration;

use axum::body::{Bytes, HttpBody, to_bytes};
use axum::response::{IntoResponse, Response};
use governor::clock::{Clock, MonotonicClock};
use governor::middleware::NoOpMiddleware;
use governor::state::keyed::HashMapStateStore;
use governor::{Quota, RateLimiter};

use super::error::ApiError;
use super::permits::{Permit, Permits};
use super::who::Who;

/// The sustained requests per second of one caller.
const RATE: NonZeroU32 = NonZeroU32::new(200).unwrap();
/// The burst of requests that an idle caller may make.
const BURST: NonZeroU32 = NonZeroU32::new(1000).unwrap();
/// How many callers are tracked. Each needs its own user or certificate.
const CALLERS_MAX: usize = 1000;
/// The most watches of one caller: 16, and one for `sitegate-replica`. Each uses one of the caller's connections.
const WATCHES_MAX: usize = 17;
/// How many of a caller's watches are reserved for it, whatever others do.
const WATCHES_RESERVED: usize = 2;

/// Replies longer than this count as large. The status of 10 000 tickets has 5 MiB.
const LARGE_BYTES: u64 = 256 * 1024;
/// How many large replies one caller may have unread.
const LARGE_REPLIES_MAX: usize = 4;

/// A reply that keeps its permit until the connection has sent the last byte.
struct Counted {
    bytes: Bytes,
    _permit: Permit,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

type Limiter = RateLimiter<Who, HashMapStateStore<Who>, MonotonicClock, NoOpMiddleware<std::time::Instant>>;

/// Counts requests of each caller, and watchers.
#[derive(Debug)]
pub struct Limits {
    requests: Limiter,
    watches: Permits,
    large_replies: Permits,
}

impl Default for Limits {
    fn default() -> Self {
        let quota = Quota::per_second(RATE).allow_burst(BURST);
        let requests = RateLimiter::new(quota, HashMapStateStore::default(), MonotonicClock);
        Self {
            requests,
            watches: Permits::new(WATCHES_RESERVED, WATCHES_MAX),
            large_replies: Permits::new(1, LARGE_REPLIES_MAX),
        }
    }
}

impl Limits {
    /// Counts a request of `who`.
    ///
    /// # Errors
    /// How long to wait, if there were too many.
    pub(super) fn count(&self, who: &Who) -> Result<(), Duration> {
        if self.requests.len() > CALLERS_MAX {
            self.requests.retain_recent();
        }
        self.requests.check_key(who).map_err(|not_until| not_until.wait_time_from(MonotonicClock.now()))
    }

    /// `response`, or a refusal if it is large and `who` has too many such replies unread. Scripts on the
    /// local socket expect to queue.
    pub(super) async fn bound(&self, who: &Who, response: Response) -> Response {
        if matches!(who, Who::Local { .. })
            || response.body().size_hint().exact().is_none_or(|size| size <= LARGE_BYTES)
        {
            return response;
        }
        let Some(permit) = self.large_replies.try_take(who) else {
            let why = "you have too many large replies that you have not read".to_owned();
            return ApiError::unavailable(why, "read them first, or ask for pages with `limit`")
                .into_response();
        };
        let (head, body) = response.into_parts();
        match to_bytes(body, usize::MAX).await {
            Ok(bytes) => {
                Response::from_parts(head, Bytes::from_owner(Counted { bytes, _permit: permit }).into())
            }
            Err(error) => ApiError::internal(error.to_string(), "").into_response(),
        }
    }

    /// A permit for another watch of `who`, if there is one.
    pub(super) fn watch(&self, who: &Who) -> Option<Permit> {
        self.watches.try_take(who)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_limit_of_one_caller_spares_the_others() {
        let limits = Limits::default();
        let dashboard = Who::Local { uid: 1000 };
        let operator = Who::Local { uid: 0 };
        let refused = (0..=2 * BURST.get()).find_map(|_| limits.count(&dashboard).err());
        assert!(refused.is_some_and(|wait| wait < Duration::from_secs(1)), "{refused:?}");
        assert_eq!(limits.count(&operator), Ok(()));
    }

    #[tokio::test]
    async fn unread_large_replies_are_bounded() {
        let limits = Limits::default();
        let who = Who::AttributeWriter { uid: 7 };
        let reply = |bytes| limits.bound(&who, vec![0_u8; bytes].into_response());
        let mut unread = Vec::new();
        for _ in 0..LARGE_REPLIES_MAX {
            unread.push(reply(1 << 20).await);
        }
        assert!(unread.iter().all(|response| response.status() == 200));
        assert_eq!((reply(1 << 20).await.status().as_u16(), reply(100).await.status().as_u16()), (503, 200));
        unread.pop();
        assert_eq!(reply(1 << 20).await.status(), 200);
    }
}
