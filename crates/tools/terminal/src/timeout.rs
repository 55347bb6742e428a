//! The value of `--timeout`.

use sitegate_host::diagnostic::{Period, Rejected};

/// A duration, or a number of seconds, as timeout(1) and monitoring plugins take it.
pub fn parse_timeout(text: &str) -> Result<Period, Rejected> {
    let is_number = !text.is_empty() && text.chars().all(|c| c.is_ascii_digit() || c == '.');
    if is_number { format!("{text}s").parse() } else { text.parse() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_number_is_seconds() {
        assert_eq!(["10", "10s"].map(|text| parse_timeout(text).unwrap()), [Period::from_secs(10); 2]);
        assert!(parse_timeout("ten").is_err());
    }
}
