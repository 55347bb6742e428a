//! Times of day in events: milliseconds since 1970 inside, RFC 3339 in the API.

use jiff::Timestamp;
use sitegate_host::clock::length;

/// Milliseconds since 1970 of an RFC 3339 time; 0 for an earlier time.
#[must_use]
pub fn parse(text: &str) -> Option<u64> {
    text.parse::<Timestamp>().ok().map(|at| at.as_millisecond().try_into().unwrap_or(0))
}

/// The time in RFC 3339. These texts sort like the times.
#[must_use]
pub fn format(unix_ms: u64) -> String {
    format!("{:.3}", timestamp(unix_ms))
}

/// The time as the text of an event gives it: `21:30:41 UTC`.
#[must_use]
pub fn in_text(unix_ms: u64) -> String {
    timestamp(unix_ms).strftime("%H:%M:%S UTC").to_string()
}

/// A downtime: to a tenth of a second for up to ten minutes.
#[must_use]
pub fn downtime(ms: u64) -> String {
    let tenths = ms.div_ceil(100).max(1);
    if ms < 600_000 { format!("{}.{} s", tenths / 10, tenths % 10) } else { length(ms) }
}

fn timestamp(unix_ms: u64) -> Timestamp {
    i64::try_from(unix_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or(Timestamp::MAX)
}

/// A [`downtime`] that may be only a part of the whole.
#[must_use]
pub fn at_least(ms: u64, is_part: bool) -> String {
    format!("{}{}", if is_part { "at least " } else { "" }, downtime(ms))
}
