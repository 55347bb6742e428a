//! Names of tickets in which `*` and `?` may stand for any characters.

use sitegate_config::parse_ticket;
use sitegate_host::diagnostic::Rejected;

/// Checks one.
///
/// # Errors
/// It could be no ticket's.
pub(super) fn parse_pattern(text: &str) -> Result<String, Rejected> {
    parse_ticket(&text.replace(['*', '?'], "x"))?;
    Ok(text.to_owned())
}

/// Whether it may stand for several tickets.
pub(super) fn is_pattern(text: &str) -> bool {
    text.contains(['*', '?'])
}
