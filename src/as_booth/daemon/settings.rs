//! `booth.toml`: how far this host goes by booth's files.

use std::path::Path;

use serde::Deserialize;
use sitegate_host::diagnostic::{ConfigError, Period, Source};

const FILE: &str = "booth.toml";

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Settings {
    /// Whether what booth.conf says of tickets is taken over.
    #[serde(default)]
    pub(super) follow: bool,
    /// Whether a host that has no configuration of sitegate's is set up by booth.conf and the key of all members.
    #[serde(default)]
    pub(super) authfile_is_enough: bool,
    /// How long Pacemaker takes at most to stop what a new ticket gates.
    #[serde(default = "stop_within")]
    pub(super) stop_within: Period,
}

const fn stop_within() -> Period {
    Period::from_secs(20)
}

impl Settings {
    /// Those in `directory`. A named instance without the file uses the host's main one.
    pub(super) fn read(directory: &Path) -> Result<Option<Self>, ConfigError> {
        let mut files = [directory.join(FILE), crate::api::place::directory().join(FILE)].into_iter();
        let Some(file) = files.find(|file| file.exists()) else { return Ok(None) };
        Source::read(&file)?.parse().map(Some)
    }
}
