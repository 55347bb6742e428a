//! Files that hold passwords or keys.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, openat};
use rustix::process::geteuid;

/// The largest file, in bytes: some dozens of options, one of them a key or a certificate perhaps.
const FILE_BYTES_MAX: u64 = 64 * 1024;
/// Those of the mode's bits that let others than the owner at a file.
const OTHERS: u32 = 0o077;

/// Why a file with secrets is not used. Never quotes what is in it.
#[derive(Debug, thiserror::Error)]
pub(super) enum SecretFileError {
    /// It cannot be read.
    #[error("cannot read {}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// It is none.
    #[error("{} is not a regular file", .0.display())]
    NoFile(PathBuf),
    /// Somebody else may read or write it.
    #[error("{} is accessible to other users (mode {mode:04o}): run chmod 600 on it, and change the secrets in it", path.display())]
    Open {
        /// The file.
        path: PathBuf,
        /// Its mode.
        mode: u32,
    },
    /// It belongs to somebody else.
    #[error("{} belongs to user {uid}: it must belong to root or to the user that sitegate-fenced runs as, {own}", path.display())]
    Owner {
        /// The file.
        path: PathBuf,
        /// Whose it is.
        uid: u32,
        /// Who this is.
        own: u32,
    },
    /// It is too large.
    #[error("{} is larger than {FILE_BYTES_MAX} bytes: check that this is the right file", .0.display())]
    TooLarge(PathBuf),
}

/// Reads a file that only root or the daemon's user can read. May hang where the file system does.
pub(super) fn read(path: &Path) -> Result<String, SecretFileError> {
    let cannot = |source: io::Error| SecretFileError::Read { path: path.to_owned(), source };
    // A named pipe is not waited for.
    let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NONBLOCK | OFlags::NOCTTY;
    let file = File::from(openat(CWD, path, flags, Mode::empty()).map_err(|e| cannot(e.into()))?);
    let metadata = file.metadata().map_err(cannot)?;
    // What was opened is looked at, not what now bears the name.
    if !metadata.is_file() {
        return Err(SecretFileError::NoFile(path.to_owned()));
    }
    let (uid, own) = (metadata.uid(), geteuid().as_raw());
    if uid != 0 && uid != own {
        return Err(SecretFileError::Owner { path: path.to_owned(), uid, own });
    }
    let mode = metadata.mode() & 0o7777;
    if mode & OTHERS != 0 {
        return Err(SecretFileError::Open { path: path.to_owned(), mode });
    }
    let mut text = String::new();
    file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text).map_err(cannot)?;
    if text.len() as u64 > FILE_BYTES_MAX {
        return Err(SecretFileError::TooLarge(path.to_owned()));
    }
    Ok(text)
}
