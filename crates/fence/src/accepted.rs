//! The configuration that is in force, kept in the runtime directory: with a wrong `fenced.toml`, a restart must not lose the
//! deadlines of what is armed.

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

use crate::journal;
use crate::watchdog::record::Record;

/// The copy in the runtime directory. Only its owner may read it: commands may hold passwords.
pub(crate) const FILE_NAME: &str = "accepted.toml";

/// Keeps `text` as the accepted file.
pub(crate) fn keep(runtime_dir: &Path, text: &str) -> Result<(), DurableError> {
    durable::replace_with_mode(&runtime_dir.join(FILE_NAME), text.as_bytes(), PRIVATE_FILE)
}

/// What was in force before the file `path` was edited, if something is armed or being fenced.
#[must_use]
pub fn in_force(path: &Path, backends: &Registry) -> Option<Config> {
    let text = durable::read(&runtime_dir(path).join(FILE_NAME)).ok()??;
    // Under the name of the file itself, whose directory relative paths are taken from.
    let config = parse(&Source::new(path, String::from_utf8(text).ok()?), backends).ok()?;
    is_needed(&config).then_some(config)
}

fn is_needed(config: &Config) -> bool {
    let armed = boot_id().is_ok_and(|boot| {
        leases::read(&config.runtime_dir.join(leases::FILE_NAME), &boot).is_ok_and(|l| !l.is_empty())
    });
    // A watchdog that nobody pets would reset the machine.
    let watched = boot_id().is_ok_and(|boot| !Record::read(&config.runtime_dir, &boot).running.is_empty());
    // What is being fenced has no lease any more. A journal that cannot be read is no reason not to fence.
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

/// The runtime directory that the daemon of a file has used last. It is kept beside that file, the one place that no edit can move.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct LastUsed {
    /// A copy of the directory that the file is in belongs to another daemon.
    file: PathBuf,
    runtime_dir: PathBuf,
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

/// Notes that the daemon of the file `path` uses `runtime_dir`.
pub(crate) fn note_runtime_dir(path: &Path, runtime_dir: &Path) -> io::Result<()> {
    let now = LastUsed { file: absolute(path)?, runtime_dir: absolute(runtime_dir)? };
    if LastUsed::read(path).as_ref() == Some(&now) {
        return Ok(());
    }
    durable::replace_with_mode(&LastUsed::path(path), &serde_json::to_vec(&now)?, PRIVATE_FILE)
        .map_err(|error| io::Error::other(with_causes(&error)))
}

/// What was in force before, if `config` would leave behind the directories that tell what is armed or being fenced.
pub(crate) fn left_behind(config: &Config, path: &Path) -> Option<Config> {
    let places =
        |config: &Config| [&config.state_dir, &config.runtime_dir].map(|dir| dir.canonicalize().ok());
    let text = durable::read(&runtime_dir(path).join(FILE_NAME)).ok()??;
    // Parsing takes a while with many resources.
    (text != config.text.as_bytes())
        .then(|| in_force(path, &config.backends))?
        .filter(|before| places(before) != places(config))
}

/// The runtime directory that was used last, or else the one that the file names. The file may be wrong, so only that line counts.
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
