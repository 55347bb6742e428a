//! What can go wrong with a store, and who has to fix it.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use sitegate_host::durable::DurableError;
use sitegate_host::lock::LockError;

use super::commit_proof::CommitProofError;
use super::layout::FORMAT_VERSION;
use super::owner::Owner;

/// Why there is no store to work with.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Nobody has made one; the administrator's turn.
    #[error("there is no store in {}", .0.display())]
    Missing(PathBuf),
    /// It cannot be read; the machine's fault, or of another program that wrote into it.
    #[error("the store {} is corrupt: {why}", file.display())]
    Corrupt {
        /// The file.
        file: PathBuf,
        /// What is wrong with it.
        why: String,
    },
    /// Another version of sitegate has written it.
    #[error("the store {} has format {found}, but this version reads formats up to {FORMAT_VERSION}", file.display())]
    OtherFormat {
        /// The file.
        file: PathBuf,
        /// Its format.
        found: u32,
    },
    /// It is another member's; the administrator's fault.
    #[error("the store {} belongs to {found}, but this is {expected}", file.display())]
    NotOurs {
        /// The file.
        file: PathBuf,
        /// Whose it is.
        found: Owner,
        /// Who asks.
        expected: Owner,
    },
    /// Another process works with it.
    #[error(transparent)]
    Locked(#[from] LockError),
    /// A store of format 2 or 3 could not be rewritten; the machine's fault.
    #[error("cannot migrate the store {} from an earlier format; no data was lost", file.display())]
    Migration {
        /// The file.
        file: PathBuf,
        /// Why.
        source: Box<redb::Error>,
    },
    /// The machine does not let us.
    #[error("cannot open the store {}", file.display())]
    Failed {
        /// The file.
        file: PathBuf,
        /// Why.
        source: Box<redb::Error>,
    },
}

impl OpenError {
    /// Names the file to an error of the machine: `map_err(OpenError::failed(file))`.
    pub(super) fn failed<E: Into<redb::Error>>(file: &Path) -> impl FnOnce(E) -> Self {
        move |source| Self::Failed { file: file.into(), source: Box::new(source.into()) }
    }

    /// Attributes a failure of the machine to a migration.
    pub(super) fn in_migration(self) -> Self {
        match self {
            Self::Failed { file, source } => Self::Migration { file, source },
            other => other,
        }
    }

    /// What to do about it.
    #[must_use]
    pub fn advice(&self) -> &'static str {
        match self {
            Self::Missing(_) => {
                "run `sitegate init` on a new site or `sitegate-arbitrator init` on a new arbitrator; if this member \
                 had a store before, its votes are lost: read \"Lost disks\" in docs/operations.md first"
            }
            Self::Corrupt { .. } => {
                "do not restore an old copy; move the state directory away, run `init` and then `sitegate member readmit` \
                 from another member"
            }
            Self::OtherFormat { .. } => "run the version of sitegate that wrote it, or a newer one",
            Self::NotOurs { .. } => {
                "check `name` and `state-dir` in member.toml, and `formation` in formation.toml"
            }
            Self::Locked(LockError::Held { .. }) => "only one daemon can use a state directory",
            Self::Migration { .. } => {
                "make sure that the state directory is writable and has room for two more copies of the store, then restart"
            }
            Self::Locked(LockError::Failed(_)) | Self::Failed { .. } => {
                "the state directory must exist and be writable by the daemon's user"
            }
        }
    }
}

/// An [`OpenError`] from code that does not know the file's name.
#[derive(Debug)]
pub(super) enum ReadError {
    Corrupt(String),
    OtherFormat(u32),
    Failed(Box<redb::Error>),
}

impl ReadError {
    pub(super) fn truncated() -> Self {
        Self::Corrupt("the file is truncated".into())
    }

    pub(super) fn in_file(self, file: &Path) -> OpenError {
        let file = file.to_path_buf();
        match self {
            Self::Corrupt(why) => OpenError::Corrupt { file, why },
            Self::OtherFormat(found) => OpenError::OtherFormat { file, found },
            Self::Failed(source) => OpenError::Failed { file, source },
        }
    }
}

/// Tells a damaged file from a failing machine.
impl<E: Into<redb::Error>> From<E> for ReadError {
    fn from(error: E) -> Self {
        use redb::Error;
        match error.into() {
            Error::Corrupted(why) => Self::Corrupt(why),
            // In this order: a wrong magic number, a truncated file, and an offset that no file can have.
            Error::Io(error)
                if matches!(
                    error.kind(),
                    ErrorKind::InvalidData | ErrorKind::UnexpectedEof | ErrorKind::InvalidInput
                ) =>
            {
                Self::Corrupt(error.to_string())
            }
            error @ (Error::TableDoesNotExist(_) | Error::TableTypeMismatch { .. }) => {
                Self::Corrupt(error.to_string())
            }
            Error::RepairAborted => Self::Corrupt("the file cannot be repaired".into()),
            Error::UpgradeRequired(version) => Self::Corrupt(format!(
                "its header names redb's file format {version}, which sitegate has never written"
            )),
            error => Self::Failed(Box::new(error)),
        }
    }
}

/// Why no store was created.
#[derive(Debug, thiserror::Error)]
pub enum CreateError {
    /// There is one, and it stays.
    #[error("{} already has a store: this member is already initialized", .0.display())]
    Exists(PathBuf),
    /// Another process works there.
    #[error(transparent)]
    Locked(#[from] LockError),
    /// A step on files failed.
    #[error(transparent)]
    File(#[from] DurableError),
    /// The database could not be written.
    #[error("cannot write the store {}", file.display())]
    Failed {
        /// The file.
        file: PathBuf,
        /// Why.
        source: Box<redb::Error>,
    },
}

/// A commit that failed. It is unknown whether it is on the disk; the process must end without another word.
#[derive(Debug, thiserror::Error)]
pub enum CommitError {
    /// The database did not take it.
    #[error("cannot commit to the store {}", file.display())]
    Store {
        /// The file.
        file: PathBuf,
        /// Why.
        source: Box<redb::Error>,
    },
    /// The proof in the runtime directory could not be written.
    #[error(transparent)]
    Proof(#[from] CommitProofError),
}
