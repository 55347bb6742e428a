//! Files that hold passwords or keys.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, openat};
use rustix::process::geteuid;

/// The largest file, in bytes: some dozens of options, one of them a key or a certificate perhaps.
const FILE_BYTES_MAX: u64 = 64 * 1024;
/// The mode bits that give access to users other than the owner.
const OTHERS: u32 = 0o077;

/// Why a file with secrets is not used. The error never quotes the file.
#[derive(Debug, thiserror::Error)]
pub(super) enum SecretFileError {
    /// The file cannot be read.
    #[error("cannot read {}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The path is not a regular file.
    #[error("{} is not a regular file", .0.display())]
    NoFile(PathBuf),
    /// Other users may read or write the file.
    #[error("{} is accessible to other users (mode {mode:04o}): run chmod 600 on it, and change the secrets in it", path.display())]
    Open {
        /// The file.
        path: PathBuf,
        /// The file's mode.
        mode: u32,
    },
    /// Another user owns the file.
    #[error("{} belongs to user {uid}: it must belong to root or to the user that sitegate-fenced runs as, {own}", path.display())]
    Owner {
        /// The file.
        path: PathBuf,
        /// The file's owner.
        uid: u32,
        /// The daemon's user.
        own: u32,
    },
    /// The file is too large.
    #[error("{} is larger than {FILE_BYTES_MAX} bytes: check that this is the right file", .0.display())]
    TooLarge(PathBuf),
}

/// Reads a file that only root or the daemon's user can read. May hang where the file system does.
pub(super) fn read(path: &Path) -> Result<String, SecretFileError> {
    let cannot = |source: io::Error| SecretFileError::Read { path: path.to_owned(), source };
    // `NONBLOCK` keeps the open from hanging on a named pipe.
    let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NONBLOCK | OFlags::NOCTTY;
    let file = File::from(openat(CWD, path, flags, Mode::empty()).map_err(|e| cannot(e.into()))?);
    let metadata = file.metadata().map_err(cannot)?;
    // The check is on the opened file, since the path may name another by now.
    if !metadata.is_file() {
        return Err(SecretFileError::NoFile(path.to_owned()));
    }
    let uid = metadata.uid();
    let own = geteuid().as_raw();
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
