//! The errors of a store, each with who has to fix it.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use sitegate_host::durable::DurableError;
use sitegate_host::lock::LockError;

use super::commit_proof::CommitProofError;
use super::layout::FORMAT_VERSION;
use super::owner::Owner;

/// Why a store cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// There is no store. The administrator has to run `init`.
    #[error("there is no store in {}", .0.display())]
    Missing(PathBuf),
    /// The store is damaged, by a fault of the host or by another program.
    #[error("the store {} is corrupt: {why}", file.display())]
    Corrupt {
        /// The file.
        file: PathBuf,
        /// The damage.
        why: String,
    },
    /// The store has a format that this version cannot open.
    #[error("the store {} has format {found}, but this version reads formats up to {FORMAT_VERSION}", file.display())]
    OtherFormat {
        /// The file.
        file: PathBuf,
        /// The store's format.
        found: u32,
    },
    /// The store belongs to another member: a mistake in the set-up.
    #[error("the store {} belongs to {found}, but this is {expected}", file.display())]
    NotOurs {
        /// The file.
        file: PathBuf,
        /// The store's owner.
        found: Owner,
        /// The member that tried to open it.
        expected: Owner,
    },
    /// Another process has the store open.
    #[error(transparent)]
    Locked(#[from] LockError),
    /// A store of format 2 or 3 could not be rewritten, by a fault of the host.
    #[error("cannot migrate the store {} from an earlier format; no data was lost", file.display())]
    Migration {
        /// The file.
        file: PathBuf,
        /// The cause.
        source: Box<redb::Error>,
    },
    /// An I/O error of the host.
    #[error("cannot open the store {}", file.display())]
    Failed {
        /// The file.
        file: PathBuf,
        /// The cause.
        source: Box<redb::Error>,
    },
}

impl OpenError {
    /// Adds the file's name to an I/O error: `map_err(OpenError::failed(file))`.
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

    /// The advice for the operator.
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

/// Distinguishes a damaged file from a failing host.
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
    /// A store exists already, and is left unchanged.
    #[error("{} already has a store: this member is already initialized", .0.display())]
    Exists(PathBuf),
    /// Another process has the directory locked.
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
        /// The cause.
        source: Box<redb::Error>,
    },
}

/// A commit that failed. It may or may not be on the disk, so the process must send nothing that depends on
/// it.
#[derive(Debug, thiserror::Error)]
pub enum CommitError {
    /// The database failed to commit.
    #[error("cannot commit to the store {}", file.display())]
    Store {
        /// The file.
        file: PathBuf,
        /// The cause.
        source: Box<redb::Error>,
    },
    /// The proof in the runtime directory could not be written.
    #[error(transparent)]
    Proof(#[from] CommitProofError),
}
