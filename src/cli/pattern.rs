//! Ticket patterns, with the wildcards `*` and `?`.

use sitegate_config::parse_ticket;
use sitegate_host::diagnostic::Rejected;

/// Validates a pattern.
///
/// # Errors
/// No ticket name could match it.
pub(super) fn parse_pattern(text: &str) -> Result<String, Rejected> {
    parse_ticket(&text.replace(['*', '?'], "x"))?;
    Ok(text.to_owned())
}

/// Whether `text` contains a wildcard.
pub(super) fn is_pattern(text: &str) -> bool {
    text.contains(['*', '?'])
}
