//! A copy of the configuration in force, in the runtime directory. With it, a restart keeps the deadlines of
//! armed resources even if `fenced.toml` is invalid.

use std::io;
use std::path::{Path, PathBuf, absolute};

use serde::{Deserialize, Serialize};
use sitegate_backend::config::{Config, DEFAULT_RUNTIME_DIR, parse};
use sitegate_backend::{Registry, leases};
use sitegate_host::causes::with_causes;
use sitegate_host::clock::boot_id;
use sitegate_host::diagnostic::{FILE_BYTES_MAX, Source};
use sitegate_host::durable::{self, DurableError};
use sitegate_host::input::read_at_most;
use sitegate_host::instance::default_path;
use sitegate_host::modes::PRIVATE_FILE;

use crate::definition::Definition;
use crate::journal;
use crate::watchdog::record::Record;

/// The copy in the runtime directory. Only its owner may read it: commands may hold passwords.
pub(crate) const FILE_NAME: &str = "accepted.toml";

/// Keeps `text` as the accepted file.
pub(crate) fn keep(runtime_dir: &Path, text: &str) -> Result<(), DurableError> {
    durable::replace_with_mode(&runtime_dir.join(FILE_NAME), text.as_bytes(), PRIVATE_FILE)
}

/// The configuration that was in force before the file `path` was edited, if a resource is armed or being
/// fenced.
#[must_use]
pub fn in_force(path: &Path, backends: &Registry) -> Option<Config> {
    if_needed(path, text_of_this_boot(path)?, backends)
}

/// Like [`in_force`], but also finds a configuration from before a reboot.
pub(crate) fn last_good(path: &Path, backends: &Registry) -> Option<Config> {
    if_needed(path, last_text(path)?, backends)
}

fn text_of_this_boot(path: &Path) -> Option<String> {
    String::from_utf8(durable::read(&runtime_dir(path).join(FILE_NAME)).ok()??).ok()
}

fn last_text(path: &Path) -> Option<String> {
    text_of_this_boot(path).or_else(|| Some(Definition::read(&LastUsed::read(path)?.state_dir?).ok()??.text))
}

fn if_needed(path: &Path, text: String, backends: &Registry) -> Option<Config> {
    // Parsed under the original file's name, because relative paths start at its directory.
    parse(&Source::new(path, text), backends).ok().filter(is_needed)
}

fn is_needed(config: &Config) -> bool {
    let armed = boot_id().is_ok_and(|boot| {
        leases::read(&config.runtime_dir.join(leases::FILE_NAME), &boot).is_ok_and(|l| !l.is_empty())
    });
    // A watchdog that is no longer petted would reset the machine.
    let watched = boot_id().is_ok_and(|boot| !Record::read(&config.runtime_dir, &boot).running.is_empty());
    // A resource that is being fenced has no lease any more. An unreadable journal is no reason not to fence.
    armed
        || watched
        || journal::load(&config.state_dir)
            .map_or(true, |l| l.records.values().any(|record| record.open.is_some()))
}

#[derive(Deserialize)]
struct Named {
    #[serde(rename = "runtime-dir")]
    runtime_dir: PathBuf,
}

/// The directories that the daemon of a file has used last. They are kept beside that file, the one place
/// that no edit can move.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct LastUsed {
    /// The configuration file's path. A copy of its directory belongs to another daemon.
    file: PathBuf,
    runtime_dir: PathBuf,
    /// Missing in files that 0.2.0 wrote.
    #[serde(default)]
    state_dir: Option<PathBuf>,
}

impl LastUsed {
    fn path(file: &Path) -> PathBuf {
        file.with_file_name(format!(".{}.last-used", file.file_name().unwrap_or_default().display()))
    }

    fn read(file: &Path) -> Option<Self> {
        let last: Self = serde_json::from_slice(&durable::read(&Self::path(file)).ok()??).ok()?;
        (last.file == absolute(file).ok()?).then_some(last)
    }
}

/// Notes that the daemon of the file `path` uses the directories of `config`.
pub(crate) fn note_directories(path: &Path, config: &Config) -> io::Result<()> {
    let runtime_dir = absolute(&config.runtime_dir)?;
    let state_dir = Some(absolute(&config.state_dir)?);
    let now = LastUsed { file: absolute(path)?, runtime_dir, state_dir };
    if LastUsed::read(path).as_ref() == Some(&now) {
        return Ok(());
    }
    durable::replace_with_mode(&LastUsed::path(path), &serde_json::to_vec(&now)?, PRIVATE_FILE)
        .map_err(|error| io::Error::other(with_causes(&error)))
}

/// The earlier configuration, if `config` names other directories than those that record the armed resources.
pub(crate) fn left_behind(config: &Config, path: &Path) -> Option<Config> {
    let places =
        |config: &Config| [&config.state_dir, &config.runtime_dir].map(|dir| dir.canonicalize().ok());
    // Parsing takes a while with many resources.
    let text = last_text(path).filter(|text| *text != config.text)?;
    if_needed(path, text, &config.backends).filter(|before| places(before) != places(config))
}

/// The runtime directory that was used last, or else the one that the file names. The file may be wrong, so
/// only that line counts.
pub(crate) fn runtime_dir(path: &Path) -> PathBuf {
    if let Some(last) = LastUsed::read(path).filter(|last| last.runtime_dir.join(FILE_NAME).exists()) {
        return last.runtime_dir;
    }
    let text = read_at_most(path, FILE_BYTES_MAX).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let named = text.lines().filter(|line| line.trim_start().starts_with("runtime-dir"));
    let named = named.filter_map(|line| Source::new(path, line).parse::<Named>().ok()).next();
    let base = path.parent().unwrap_or(Path::new(""));
    base.join(named.map_or_else(|| default_path(DEFAULT_RUNTIME_DIR, base), |named| named.runtime_dir))
}
