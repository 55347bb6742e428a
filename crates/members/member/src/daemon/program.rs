//! The differences between `sitegated` and `sitegate-arbitrator`.

use std::path::Path;

use axum::Router;
use sitegate_config::{Configuration, HostCheck, Role};
use sitegate_host::diagnostic::ConfigError;

use crate::site::SitePort;

/// The parts that are specific to one daemon.
#[derive(Clone, Copy, Debug)]
pub struct Program {
    /// The program's name.
    pub name: &'static str,
    /// The text that `--version` prints after the name.
    pub version: &'static str,
    /// The program's description in its help.
    pub what: &'static str,
    /// The role of the members that it is for.
    pub role: Role,
    /// Checks the configuration against the other files in its directory, and returns warnings.
    pub check: HostCheck,
    /// Why the daemon must not start on this host now. Asked before the store is opened.
    pub refusal: fn(&Path, &Configuration) -> Option<String>,
    /// Starts the work of a site, and returns the routes that only a site has. `None` on an arbitrator.
    pub attach: Option<fn(SitePort) -> Router>,
}

/// The host check of an arbitrator, which has no files beyond its two.
///
/// # Errors
/// None.
pub fn nothing_to_check(_: &Path, _: &Configuration) -> Result<Vec<String>, ConfigError> {
    Ok(Vec::new())
}
