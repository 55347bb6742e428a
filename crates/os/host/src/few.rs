//! Many names in one sentence.

use std::fmt::Display;

pub use sitegate_types::words::few;

/// Up to this many resources get a log line each for the same event at one moment. More share one line.
pub const ONE_BY_ONE_MAX: usize = 3;

/// The suffix of a log line that stands for `others` too: `; the same for 4 others: b, c, d and 1 more`.
pub fn same_for(others: &[impl Display]) -> String {
    format!("; the same for {} others: {}", others.len(), few(others.iter()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omitted_items_are_counted() {
        assert_eq!(few(["a"].iter()), "a");
        assert_eq!(few(["a", "b", "c"].iter()), "a, b, c");
        assert_eq!(few(["a", "b", "c", "d", "e"].iter()), "a, b, c and 2 more");
        assert_eq!(same_for(&["b", "c", "d", "e"]), "; the same for 4 others: b, c, d and 1 more");
    }
}
