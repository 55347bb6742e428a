//! Attempts that run side by side, so that one that hangs does not hold up the others.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;

/// How many copies of one attempt [`hedged`] runs at a time.
const COPIES_MAX: usize = 4;

/// Starts `attempts` in order, each when one before it has failed or after `stagger` (RFC 8305, section 5).
/// The first success ends the others.
///
/// # Errors
/// The errors of all attempts, in their order.
pub async fn first_success<T: Send + 'static, E: Send + 'static>(
    stagger: Duration,
    attempts: Vec<impl Future<Output = Result<T, E>> + Send + 'static>,
) -> Result<T, Vec<E>> {
    let mut waiting = attempts.into_iter().enumerate();
    let mut running = JoinSet::new();
    let mut errors = BTreeMap::new();
    loop {
        if let Some((index, attempt)) = waiting.next() {
            running.spawn(async move { (index, attempt.await) });
        }
        let patience = if waiting.len() == 0 { Duration::MAX } else { stagger };
        match timeout(patience, running.join_next()).await {
            Ok(Some(Ok((_, Ok(success))))) => return Ok(success),
            Ok(Some(Ok((index, Err(error))))) => drop(errors.insert(index, error)),
            Ok(None) => return Err(errors.into_values().collect()),
            Ok(Some(Err(_))) | Err(_) => {}
        }
    }
}

/// Runs `attempt`, and another copy of it after each `again_after` until one has ended: before TCP has
/// measured a round trip, it repeats a lost packet only after a second or more.
///
/// # Errors
/// That of the last copy, if all fail.
pub async fn hedged<T: Send + 'static, E: Send + 'static, F>(
    again_after: Duration,
    attempt: impl Fn() -> F,
) -> Result<T, E>
where
    F: Future<Output = Result<T, E>> + Send + 'static,
{
    let mut attempts = JoinSet::new();
    let mut ended = loop {
        if attempts.len() < COPIES_MAX {
            attempts.spawn(attempt());
        }
        if let Ok(Some(Ok(ended))) = timeout(again_after, attempts.join_next()).await {
            break ended;
        }
    };
    while ended.is_err()
        && let Some(Ok(next)) = attempts.join_next().await
    {
        ended = next;
    }
    ended
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn an_attempt_that_hangs_is_overtaken() {
        let begun = Cell::new(0);
        let attempt = || {
            let number = begun.replace(begun.get() + 1);
            async move { if number == 2 { Ok::<_, ()>(number) } else { std::future::pending().await } }
        };
        assert_eq!(hedged(Duration::from_millis(1), attempt).await, Ok(2));
    }
}
