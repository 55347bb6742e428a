//! The slow part of a hand-over, done while the primary still serves: rounds of work until one is short. The
//! stop then has no more to do than that.

use std::time::Duration;

use sitegate_host::clock::length;
use tokio::time::{Instant, sleep};

use crate::error::Error;

/// A round that takes no longer than this leaves the clients a short pause.
pub const SHORT: Duration = Duration::from_secs(1);
/// After so many rounds in a row that have gained nothing, more would not either.
const VAIN_ROUNDS_MAX: usize = 3;
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// The lengths by which a round is judged.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// No further round is worth its time.
    pub short: Duration,
    /// The stop would still succeed, so this is enough once rounds no longer get shorter.
    pub tolerable: Duration,
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Done,
    Again,
    Diverges,
}

impl Limits {
    fn judge(self, rounds: &[Duration]) -> Verdict {
        let vain = rounds.windows(2).rev().take_while(|pair| pair[1] >= pair[0] * 3 / 4).count();
        match rounds.last() {
            Some(last) if *last <= self.short || (vain > 0 && *last <= self.tolerable) => Verdict::Done,
            _ if vain >= VAIN_ROUNDS_MAX => Verdict::Diverges,
            _ => Verdict::Again,
        }
    }

    /// Repeats `round` until it is short. Returns the result in words.
    pub async fn converge<E: From<Error>>(self, round: impl AsyncFn() -> Result<(), E>) -> Result<String, E> {
        let mut rounds = Vec::new();
        loop {
            let began = Instant::now();
            round().await?;
            rounds.push(began.elapsed());
            let last = length(u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX));
            match self.judge(&rounds) {
                Verdict::Done => return Ok(format!("caught up; round {} took {last}", rounds.len())),
                Verdict::Again => {}
                Verdict::Diverges => {
                    let why = format!("the writes are too fast: round {} still took {last}", rounds.len());
                    return Err(Error::Blocked(why).into());
                }
            }
        }
    }
}

/// Waits until `left` finds nothing left to do, or has not shrunk for `patience`.
pub async fn while_gaining<E>(
    patience: Duration,
    left: impl AsyncFn() -> Result<Option<u64>, E>,
) -> Result<(), E> {
    let mut least = u64::MAX;
    let mut gained_at = Instant::now();
    while gained_at.elapsed() < patience {
        match left().await? {
            None => break,
            Some(left) if left < least => (least, gained_at) = (left, Instant::now()),
            Some(_) => {}
        }
        sleep(ASK_AGAIN_AFTER).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_end_when_they_are_short_or_stop_shrinking() {
        let limits = Limits { short: Duration::from_secs(1), tolerable: Duration::from_secs(10) };
        for (seconds, expected) in [
            (&[1][..], Verdict::Done),
            (&[5], Verdict::Again),
            (&[60, 8], Verdict::Again),
            (&[60, 8, 7], Verdict::Done),
            (&[60, 20, 20, 21], Verdict::Again),
            (&[60, 20, 20, 21, 19], Verdict::Diverges),
        ] {
            let rounds = Vec::from_iter(seconds.iter().copied().map(Duration::from_secs));
            assert_eq!(limits.judge(&rounds), expected, "{seconds:?}");
        }
    }
}
