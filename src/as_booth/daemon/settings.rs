//! `booth.toml`: how much of its configuration this host takes from booth's files.

use std::path::Path;

use serde::Deserialize;
use sitegate_host::diagnostic::{ConfigError, Period, Source};

const FILE: &str = "booth.toml";

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Settings {
    /// Whether the tickets are imported from booth.conf.
    #[serde(default)]
    pub(super) follow: bool,
    /// Whether a host without a sitegate configuration is set up from booth.conf and booth's shared key.
    #[serde(default)]
    pub(super) authfile_is_enough: bool,
    /// The longest that Pacemaker takes to stop the resources of a new ticket.
    #[serde(default = "stop_within")]
    pub(super) stop_within: Period,
}

const fn stop_within() -> Period {
    Period::from_secs(20)
}

impl Settings {
    /// The settings in `directory`. A named instance without the file uses the host's main one.
    pub(super) fn read(directory: &Path) -> Result<Option<Self>, ConfigError> {
        let mut files =
            [directory.join(FILE), sitegate_setup::environment::directory().join(FILE)].into_iter();
        let Some(file) = files.find(|file| file.exists()) else { return Ok(None) };
        Source::read(&file)?.parse().map(Some)
    }
}
