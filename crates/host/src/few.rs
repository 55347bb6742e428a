//! Many names in one sentence.

use std::fmt::Display;

pub use sitegate_types::words::few;

/// So many resources have a line each in a log if the same happens to them at one moment; more of them share one.
pub const ONE_BY_ONE_MAX: usize = 3;

/// What a line about one says of all others that it stands for: `; the same for 4 others: b, c, d and 1 more`.
pub fn same_for(others: &[impl Display]) -> String {
    format!("; the same for {} others: {}", others.len(), few(others.iter()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_named_is_counted() {
        assert_eq!(few(["a"].iter()), "a");
        assert_eq!(few(["a", "b", "c"].iter()), "a, b, c");
        assert_eq!(few(["a", "b", "c", "d", "e"].iter()), "a, b, c and 2 more");
        assert_eq!(same_for(&["b", "c", "d", "e"]), "; the same for 4 others: b, c, d and 1 more");
    }
}
