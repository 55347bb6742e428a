//! What differs between the daemons that share all the rest.

use std::path::Path;

use axum::Router;
use sitegate_config::{Configuration, HostCheck, Role};
use sitegate_host::diagnostic::ConfigError;

use crate::site::SitePort;

/// What makes a daemon the one it is.
#[derive(Clone, Copy, Debug)]
pub struct Program {
    /// Its name.
    pub name: &'static str,
    /// What `--version` prints after the name.
    pub version: &'static str,
    /// What it is, for its usage.
    pub what: &'static str,
    /// The role of the members that it is for.
    pub role: Role,
    /// Checks what else its configuration, from this directory, has to agree with; gives what an operator should know.
    pub check: HostCheck,
    /// Begins to do the work of a site; gives the routes that only a site has. None on an arbitrator.
    pub attach: Option<fn(SitePort) -> Router>,
}

/// What an arbitrator checks beyond its two files: nothing.
///
/// # Errors
/// None.
pub fn nothing_to_check(_: &Path, _: &Configuration) -> Result<Vec<String>, ConfigError> {
    Ok(Vec::new())
}
