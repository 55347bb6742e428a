//! Limits the rate of a stream.

use std::io::{self, Read, Write};
use std::num::NonZeroU64;
use std::time::{Duration, Instant};

/// How many portions make one second.
const PORTIONS: u64 = 4;

/// Copies `input` to `output`, at `rate` bytes a second at most. A stall earns no burst.
pub(super) fn throttle(
    mut input: impl Read,
    mut output: impl Write,
    rate: NonZeroU64,
    mut sleep: impl FnMut(Duration),
) -> io::Result<()> {
    loop {
        let began = Instant::now();
        let bytes = io::copy(&mut input.by_ref().take(rate.get().div_ceil(PORTIONS)), &mut output)?;
        output.flush()?;
        if bytes == 0 {
            return Ok(());
        }
        sleep(Duration::from_micros(bytes.saturating_mul(1_000_000) / rate).saturating_sub(began.elapsed()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_arrives_whole_and_no_sooner_than_its_rate_allows() {
        let (input, mut output, mut slept, began) = ([7; 1030], Vec::new(), Duration::ZERO, Instant::now());
        throttle(&input[..], &mut output, NonZeroU64::new(100).unwrap(), |pause| slept += pause).unwrap();
        assert_eq!(output, input);
        assert!((slept..=slept + began.elapsed()).contains(&Duration::from_millis(10_300)), "{slept:?}");
    }
}
