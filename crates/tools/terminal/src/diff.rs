//! The difference between two versions of a file.

use std::time::Duration;

use similar::TextDiff;

use crate::style::Style;

/// The time limit for diffing. After it, the diff is still correct but may not be minimal.
const SEARCH_MAX: Duration = Duration::from_millis(500);

/// The unified diff of two texts, each with its name; empty if they are equal.
pub fn unified((old_name, old): (&str, &str), (new_name, new): (&str, &str)) -> String {
    let diff = TextDiff::configure().timeout(SEARCH_MAX).diff_lines(old, new);
    diff.unified_diff().header(old_name, new_name).to_string()
}

/// Shows added lines in green and removed lines in red.
pub fn coloured(diff: &str, style: Style) -> String {
    let line = |line: &str| match line.as_bytes().first() {
        Some(b'+') => style.good(line) + "\n",
        Some(b'-') => style.bad(line) + "\n",
        _ => format!("{line}\n"),
    };
    diff.lines().map(line).collect()
}
