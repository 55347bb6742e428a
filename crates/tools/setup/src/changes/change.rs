//! One change of a host, with all that its undo needs.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{fs, io};

use ring::digest::SHA256;
use serde::{Deserialize, Serialize};
use sitegate_host::durable;
use sitegate_host::modes::{PRIVATE_FILE, PUBLIC_DIRECTORY, PUBLIC_FILE, ensure_directory};

use super::host_file::{HostFile, plain};
use super::relocation::Relocation;
use super::{block, sshd};

/// A change is recorded before it is made, so its undo must also work if it never happened, or has been undone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Change {
    /// A directory was created.
    Directory(PathBuf),
    /// A whole file was written. The digest stands for the new contents, which may be secret.
    File { file: HostFile, before: Option<Vec<u8>>, digest: String },
    /// Lines of sitegate's block were changed. `last_byte` is that of the file before.
    Lines { file: HostFile, added: Vec<String>, removed: Vec<String>, existed: bool, last_byte: Option<u8> },
    /// The note of a hand-back was removed.
    Removed { file: HostFile, text: String },
    /// A link that enables or masks a unit was removed.
    Link { path: PathBuf, target: PathBuf },
    /// These units were stopped.
    Stopped(Vec<String>),
    /// A project of Compose was stopped.
    Containers(sitegate_fence::backends::compose::host::State),
    /// A folder of a project was moved into a replicated subvolume. A hand-back leaves it there.
    Relocated(Relocation),
    /// PostgreSQL was stopped. `settings` are the user's lines that the agent replaces.
    Postgres { unit: Option<String>, was_running: bool, was_primary: bool, settings: String },
    /// MariaDB was restarted read-only.
    Mariadb { unit: String, was_running: bool },
    /// The ticket's plan was put in force.
    Plan,
}

impl Change {
    pub(crate) fn path(&self) -> Option<&Path> {
        match self {
            Self::Directory(path) | Self::Link { path, .. } => Some(path),
            Self::File { file, .. } | Self::Lines { file, .. } | Self::Removed { file, .. } => {
                Some(&file.path)
            }
            _ => None,
        }
    }

    /// The last part of an undo: deletes a copy that the change has made, and then a directory that may have held it.
    pub(crate) fn discard(&self) -> io::Result<()> {
        match self {
            Self::Relocated(relocation) => relocation.discard(),
            Self::Directory(_) => self.undo_file(),
            _ => Ok(()),
        }
    }

    /// Undoes a change of the file system, and keeps whatever the user has changed since.
    pub(crate) fn undo_file(&self) -> io::Result<()> {
        match self {
            // A directory that is not empty stays.
            Self::Directory(path) => fs::remove_dir(path).or(Ok(())),
            Self::File { file, before, digest: ours }
                if file.read()?.is_some_and(|now| digest(&now) == *ours) =>
            {
                before.as_ref().map_or_else(|| file.remove(), |bytes| file.write(bytes, PRIVATE_FILE))
            }
            Self::Lines { file, added, removed, existed, last_byte } => {
                let Some(now) = file.read()? else { return Ok(()) };
                let mut lines = block::lines(&now);
                let place = lines.iter().position(|line| added.contains(line)).unwrap_or(lines.len());
                lines.retain(|line| !added.contains(line));
                let lacking = Vec::from_iter(removed.iter().filter(|line| !lines.contains(line)).cloned());
                lines.splice(place..place, lacking);
                if lines == block::lines(&now) {
                    return Ok(());
                }
                let mut text = block::shrunk(&now, lines);
                if now.starts_with(&text)
                    && last_byte.is_some_and(|last| last != b'\n' && text.ends_with(&[last, b'\n']))
                {
                    text.pop();
                }
                if text.is_empty() && !existed { file.remove() } else { file.write(&text, PRIVATE_FILE) }?;
                sshd::reload_for(&file.path)
            }
            Self::Removed { file, text } => file.write(text.as_bytes(), PUBLIC_FILE),
            Self::Link { path, target } if path.symlink_metadata().is_err() => link(path, target),
            _ => Ok(()),
        }
    }
}

/// Creates a symbolic link that survives a power cut.
pub(crate) fn link(path: &Path, target: &Path) -> io::Result<()> {
    ensure_directory(path.parent().unwrap_or(path), PUBLIC_DIRECTORY)?;
    symlink(target, path)?;
    durable::sync_parent(path).map_err(plain)
}

pub(crate) fn digest(bytes: &[u8]) -> String {
    let digits = ring::digest::digest(&SHA256, bytes);
    Vec::from_iter(digits.as_ref().iter().map(|byte| format!("{byte:02x}"))).concat()
}
