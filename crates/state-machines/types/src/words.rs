//! Formats lists and lengths of time for people.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::Display;

/// How many names [`few`] shows.
pub const NAMED_MAX: usize = 3;

/// The first of `names`, and how many more there are: `a, b, c and 7 more`.
pub fn few(mut names: impl Iterator<Item = impl Display>) -> String {
    let first: Vec<String> = names.by_ref().take(NAMED_MAX).map(|name| name.to_string()).collect();
    match names.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// A length of time for people: `0.3 s`, `12 s`, `5 min`, `3 h`.
#[must_use]
pub fn length(ms: u64) -> String {
    match ms {
        0..10_000 => format!("{}.{} s", ms / 1000, ms % 1000 / 100),
        10_000..120_000 => format!("{} s", ms / 1000),
        120_000..7_200_000 => format!("{} min", ms / 60_000),
        _ => format!("{} h", ms / 3_600_000),
    }
}
