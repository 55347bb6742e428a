//! One server under one ticket, as the configuration describes it.
//!
//! The agent reads the configuration, and leaves the result in `/run` for the hooks.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sitegate_api::postgres::Names;
use sitegate_backend::Driver;
use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::postgres::{Options, Postgres};
use sitegate_config::Configuration;
use sitegate_fence_client::wire::Name;
use sitegate_host::input::read_at_most;
use sitegate_host::text::is_control;
use sitegate_replica::marks::Marks;
use sitegate_replica::pair::Pair;

use crate::error::{Error, Result};
use crate::layout::Layout;
use crate::owner::Owner;
use crate::state::State;

const FILE: &str = "instance.json";
const PASSWORD_BYTES_MAX: u64 = 1024;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Instance {
    #[serde(flatten)]
    pub(crate) pair: Pair,
    pub(crate) layout: Layout,
    pub(crate) owner: String,
    /// This server's port, and the other one's until that has reported its own.
    pub(crate) port: u16,
    pub(crate) password_file: PathBuf,
    // This field and the next are documented in `Options`. An agent of an earlier release writes only those
    // without a default.
    pub(crate) max_lag: Option<u64>,
    #[serde(default)]
    pub(crate) is_strict: bool,
    pub(crate) standby_timeout: Duration,
    pub(crate) discard_diverged: bool,
    #[serde(default)]
    pub(crate) clone_command: Vec<String>,
    #[serde(default)]
    pub(crate) max_rate: Option<u64>,
    pub(crate) connection: String,
}

impl Instance {
    /// The instance for a level; `None` if the ticket is not in the formation yet, or this site may never
    /// hold it.
    pub(crate) async fn new(
        member: &Configuration,
        ticket: &Name,
        data_dir: &Path,
        options: &Options,
    ) -> Result<Option<Self>> {
        let Some(pair) = Pair::of(member, ticket)? else { return Ok(None) };
        let owner = Owner::find(&options.owner)?;
        let layout = Layout::find(data_dir, options, &owner)?;
        // Before the first base backup, a postgresql.conf in the data directory does not exist.
        let port = layout.setting(&owner, "port").await.ok().and_then(|port| port.parse().ok());
        Ok(Some(Self {
            pair,
            layout,
            owner: options.owner.clone(),
            port: port.unwrap_or(5432),
            password_file: options.password_file.clone(),
            max_lag: options.max_lag,
            is_strict: options.is_strict,
            standby_timeout: options.standby_timeout,
            discard_diverged: options.discard_diverged,
            clone_command: options.clone_command.clone(),
            max_rate: options.max_rate,
            connection: options.connection.clone(),
        }))
    }

    pub(crate) fn marks(&self) -> Marks {
        let state = State::of(&self.layout.data_dir);
        Marks::new(&self.pair, &Names::POSTGRES, &state.runtime_file(""), &state.durable_file(""))
    }

    pub(crate) fn publish(&self, state: &State) -> Result<()> {
        state.write(FILE, self)
    }

    pub(crate) fn published(state: &State) -> Result<Self> {
        state.read(FILE)?.ok_or_else(|| {
            Error::Blocked(
                "the agent has not started this database; see `systemctl status sitegate-postgres`"
                    .to_owned(),
            )
        })
    }
}

/// The `postgres` levels of fenced.toml by their data directories, each with its ticket.
pub(crate) fn levels(fenced: &FenceConfig) -> BTreeMap<&Path, (&Name, &Options)> {
    let mut found = BTreeMap::new();
    for (ticket, resource) in &fenced.resources {
        for Postgres { data_dir, options } in resource.drivers().filter_map(Driver::settings) {
            if let Some(options) = options {
                found.entry(&**data_dir).or_insert((ticket, options));
            }
        }
    }
    found
}

/// The password of the replication role.
pub(crate) fn read_password(file: &Path) -> Result<String> {
    let blocked = |why: &str| Error::Blocked(format!("{} {why}", file.display()));
    if !file.exists() {
        return Err(blocked("is missing: write the same password into it at both sites, with mode 600"));
    }
    if file.metadata().map_err(Error::file("read", file))?.mode() & 0o077 != 0 {
        return Err(blocked("can be read by other users: give it mode 600"));
    }
    let bytes = read_at_most(file, PASSWORD_BYTES_MAX).map_err(Error::file("read", file))?;
    let text = String::from_utf8(bytes).unwrap_or_default();
    let password = text.trim_start_matches('\u{feff}').trim();
    if password.is_empty() || password.contains(is_control) {
        return Err(blocked("must hold one line with the password"));
    }
    Ok(password.to_owned())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_password_is_one_private_line() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("password");
        let read = |text: &str, mode| {
            fs::write(&file, text).unwrap();
            fs::set_permissions(&file, fs::Permissions::from_mode(mode)).unwrap();
            read_password(&file).map_err(|error| error.to_string())
        };
        assert_eq!(read("\u{feff}a:b\\c\r\n", 0o600).unwrap(), "a:b\\c");
        assert!(read("hunter2\n", 0o640).unwrap_err().contains("mode 600"));
        for wrong in ["\n", "hunter2\nhunter3\n"] {
            let error = read(wrong, 0o600).unwrap_err();
            assert!(error.contains("one line") && !error.contains("hunter"), "{error}");
        }
    }
}
