//! booth's length limits, and its messages for them.

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The longest configuration name that booth accepts, in bytes.
pub(super) const CONF_NAME_MAX: usize = 4079;
pub(super) const PATH_MAX: usize = 4095;
/// The longest name of a site or a ticket that booth accepts, in bytes.
pub(super) const NAME_MAX: usize = 63;

pub(super) fn check_length(value: &str, what: &str, most: usize) -> Result<(), Failure> {
    if value.len() < most {
        return Ok(());
    }
    Err(Failure::new(Exit::Usage, format!("'{value}' exceeds maximum {what} length of {most}")))
}
