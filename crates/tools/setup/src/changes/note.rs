//! A host's note that a ticket is handed back to it (docs/dev/internals.md, "Files on disk").

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use sitegate_config::{HANDED_BACK_DIRECTORY, handed_back_file};
use sitegate_host::durable;
use sitegate_host::modes::{PUBLIC_DIRECTORY, PUBLIC_FILE, ensure_directory};

use super::host_file::{HostFile, plain};

const HEAD: &str = "sitegate-handed-back-1";

/// The note's file has one name while the service is being started or stopped, and another at all other times.
pub(crate) struct Note {
    pub(crate) started: PathBuf,
    pending: PathBuf,
    /// Exists, whatever the note says, while a withheld plan keeps the service from starting.
    closed: PathBuf,
}

impl Note {
    pub(crate) fn of(directory: &Path, ticket: &str) -> Self {
        let started = handed_back_file(directory, ticket);
        Self { pending: started.with_extension("pending"), closed: started.with_extension("closed"), started }
    }

    /// The tickets that have one.
    pub(crate) fn tickets(directory: &Path) -> BTreeSet<String> {
        let files = fs::read_dir(directory.join(HANDED_BACK_DIRECTORY)).into_iter().flatten().flatten();
        let names = files.filter_map(|it| Some(it.path().file_stem()?.to_str()?.replace(':', "/")));
        names.filter(|name| Self::of(directory, name).port().is_some()).collect()
    }

    /// The port that the ticket's database had, or an empty text. `None` without a note.
    pub(crate) fn port(&self) -> Option<String> {
        let text = fs::read_to_string(&self.started).or_else(|_| fs::read_to_string(&self.pending)).ok()?;
        Some(text.lines().nth(1).unwrap_or_default().to_owned())
    }

    pub(crate) fn is_started(&self) -> bool {
        self.started.exists()
    }

    pub(crate) fn write(&self, port: &str) -> io::Result<()> {
        ensure_directory(&self.pending.with_file_name(""), PUBLIC_DIRECTORY)?;
        HostFile::of_root(&self.pending).write(format!("{HEAD}\n{port}\n").as_bytes(), PUBLIC_FILE)
    }

    pub(crate) fn set_started(&self, is_started: bool) -> io::Result<()> {
        let (from, to) =
            if is_started { (&self.pending, &self.started) } else { (&self.started, &self.pending) };
        if from.exists() {
            fs::rename(from, to).and_then(|()| durable::sync_parent(to).map_err(plain))
        } else {
            Ok(())
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.exists()
    }

    pub(crate) fn set_closed(&self, is_closed: bool) -> io::Result<()> {
        let file = HostFile::of_root(&self.closed);
        if !is_closed {
            return file.remove();
        }
        ensure_directory(&self.closed.with_file_name(""), PUBLIC_DIRECTORY)?;
        file.write(b"", PUBLIC_FILE)
    }

    pub(crate) fn remove(&self) -> io::Result<()> {
        [&self.started, &self.pending].into_iter().try_for_each(|path| HostFile::of_root(path).remove())
    }
}
