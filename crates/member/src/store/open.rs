//! Making a store, and opening one.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use redb::backends::{FileBackend, InMemoryBackend};
use redb::{Builder, Database, StorageBackend};
use sitegate_host::durable::{DurableError, sync_parent};
use sitegate_host::lock::{LockError, LockFile};
use sitegate_host::modes::{self, PRIVATE_DIRECTORY, PRIVATE_FILE};
use sitegate_protocol::Identity;

use super::commit::{Loaded, Store};
use super::contents::{NotRead, read_all};
use super::error::{CreateError, OpenError};
use super::file::{NotOpened, StoreFile};
use super::layout::{
    FILE, FILE_NEW, FORMAT_PLAIN, LOCK, META, META_FORMAT, META_LSN, META_OWNER, META_SUM, RECORDS, is_known,
};
use super::owner::{Owner, OwnerRecord};
use super::records::encode;
use super::sum::Sum;
use super::wal::Wal;

/// How much of the database is kept in memory, in bytes: all of a small formation, and of ten thousand tickets what one
/// slice of a failover touches. redb's own default is 1 GiB.
const CACHE_BYTES: usize = 512 * 1024;

/// Whether there is a store in `directory`.
pub(crate) fn is_there(directory: &Path) -> bool {
    directory.join(FILE).exists()
}

/// The identity in `directory`, if an intact store of `owner` is there. Reads a copy, because opening a store writes to it and a
/// daemon may be using it.
pub(crate) fn identity_in(directory: &Path, owner: &Owner) -> Option<Identity> {
    let (bytes, copy) = (fs::read(directory.join(FILE)).ok()?, InMemoryBackend::new());
    copy.set_len(bytes.len() as u64).and_then(|()| copy.write(0, &bytes)).ok()?;
    Some(Store::open_backend(copy, owner).ok()?.durable.own.identity)
}

/// Creates the store of `owner` under `identity` in `directory`, which is made if need be.
///
/// # Errors
/// [`CreateError::Exists`] if there is one; then nothing is changed.
pub fn create(directory: &Path, owner: &Owner, identity: Identity) -> Result<(), CreateError> {
    prepare(directory)?;
    let _lock = LockFile::acquire(&directory.join(LOCK))?;
    let (file, new) = (directory.join(FILE), directory.join(FILE_NEW));
    if file.exists() {
        return Err(CreateError::Exists(directory.to_path_buf()));
    }
    let failed = |source| CreateError::Failed { file: new.clone(), source: Box::new(source) };
    let opened = modes::create_file(&new, PRIVATE_FILE);
    let backend = FileBackend::new(opened.map_err(DurableError::on("create", &new))?);
    backend.map_err(Into::into).and_then(|backend| begin(backend, owner, identity)).map_err(failed)?;
    fs::rename(&new, &file).map_err(DurableError::on("rename", &new))?;
    sync_parent(&file)?;
    Ok(sync_parent(directory)?)
}

/// Opens the store of `owner` in `directory` and reads all of it.
///
/// # Errors
/// [`OpenError`]; nothing is changed.
pub fn open(directory: &Path, owner: &Owner) -> Result<Loaded, OpenError> {
    let file = directory.join(FILE);
    if !file.exists() {
        // A directory that cannot be looked into is not an empty one.
        return match fs::metadata(&file) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(OpenError::Failed { file, source: Box::new(redb::Error::Io(error)) })
            }
            _ => Err(OpenError::Missing(directory.to_path_buf())),
        };
    }
    prepare(directory).map_err(LockError::from)?;
    let lock = LockFile::acquire(&directory.join(LOCK))?;
    modes::correct(&file, PRIVATE_FILE);
    open_file(file, owner, lock)
}

/// Opens a store of `owner` that was carried here, beside the one in `directory`.
///
/// # Errors
/// [`OpenError`], also if a daemon works in `directory`. What was there stays.
pub(crate) fn receive(directory: &Path, owner: &Owner, bytes: &[u8]) -> Result<Loaded, OpenError> {
    let lock = LockFile::acquire(&directory.join(LOCK))?;
    let new = directory.join(FILE_NEW);
    let written = modes::create_file(&new, PRIVATE_FILE).and_then(|mut file| {
        file.write_all(bytes)?;
        file.sync_all()
    });
    written.map_err(|error| OpenError::Failed { file: new.clone(), source: Box::new(error.into()) })?;
    open_file(new, owner, lock)
}

fn prepare(directory: &Path) -> Result<(), DurableError> {
    modes::prepare_directory(directory, PRIVATE_DIRECTORY)
        .map_err(DurableError::on("create the directory", directory))
}

fn open_file(file: PathBuf, owner: &Owner, lock: LockFile) -> Result<Loaded, OpenError> {
    let opened = File::options().read(true).write(true).open(&file);
    match opened.map_err(NotOpened::from).and_then(|opened| open_database(FileBackend::new(opened)?)) {
        Ok(opened) => load(Some(lock), opened, file, owner),
        Err(error) => Err(not_opened(file, error)),
    }
}

fn open_database(backend: impl StorageBackend) -> Result<(Database, StoreFile), NotOpened> {
    let whole = StoreFile::open(backend)?;
    Ok((builder().set_check_integrity_on_open(true).create_with_backend(whole.clone())?, whole))
}

fn builder() -> Builder {
    let mut builder = Database::builder();
    builder.set_cache_size(CACHE_BYTES);
    builder
}

fn not_opened(file: PathBuf, error: NotOpened) -> OpenError {
    use redb::{DatabaseError, StorageError};
    let error = match error {
        NotOpened::OtherFormat(found) => return OpenError::OtherFormat { file, found },
        NotOpened::Database(error) => error,
    };
    match error {
        DatabaseError::Storage(StorageError::Corrupted(why)) => OpenError::Corrupt { file, why },
        // redb says so of a file that does not begin as its own do, or ends too early; the last is a place beyond the end of memory.
        DatabaseError::Storage(StorageError::Io(error))
            if matches!(
                error.kind(),
                std::io::ErrorKind::InvalidData
                    | std::io::ErrorKind::UnexpectedEof
                    | std::io::ErrorKind::InvalidInput
            ) =>
        {
            OpenError::Corrupt { file, why: error.to_string() }
        }
        DatabaseError::RepairAborted => OpenError::Corrupt { file, why: "it cannot be repaired".into() },
        // All of ours have been of one version: a bit of the header is another.
        DatabaseError::UpgradeRequired(version) => OpenError::Corrupt {
            file,
            why: format!("its header says file format {version}, which sitegate has never written"),
        },
        error => OpenError::Failed { file, source: Box::new(error.into()) },
    }
}

/// Makes an empty store in an empty `backend`.
fn begin(
    backend: impl StorageBackend,
    owner: &Owner,
    identity: Identity,
) -> Result<(Database, StoreFile), redb::Error> {
    let whole = StoreFile::create(backend)?;
    let database = builder().create_with_backend(whole.clone())?;
    let transaction = database.begin_write()?;
    {
        let mut meta = transaction.open_table(META)?;
        let owner = encode(&OwnerRecord::new(owner, identity));
        let lsn = 0_u64.to_le_bytes();
        let mut sum = Sum::default();
        sum.add((META_OWNER.as_bytes(), &owner));
        sum.add((META_LSN.as_bytes(), &lsn));
        meta.insert(META_FORMAT, FORMAT_PLAIN.to_le_bytes().as_slice())?;
        meta.insert(META_OWNER, owner.as_slice())?;
        meta.insert(META_LSN, lsn.as_slice())?;
        meta.insert(META_SUM, sum.to_bytes().as_slice())?;
        transaction.open_table(RECORDS)?;
    }
    transaction.commit()?;
    Ok((database, whole))
}

/// `lock` comes first so that it is given back last: closing a database writes to it.
fn load(
    lock: Option<LockFile>,
    (database, whole): (Database, StoreFile),
    file: PathBuf,
    owner: &Owner,
) -> Result<Loaded, OpenError> {
    let not_read = |error| match error {
        NotRead::Damaged(why) => OpenError::Corrupt { file: file.clone(), why },
        NotRead::Failed(source) => OpenError::Failed { file: file.clone(), source: Box::new(source) },
    };
    let contents = read_all(&database).map_err(not_read)?;
    if !is_known(contents.format) {
        return Err(OpenError::OtherFormat { file, found: contents.format });
    }
    let (mut durable, tally) = match contents.rest {
        Ok(rest) => rest,
        Err(why) => return Err(OpenError::Corrupt { file, why }),
    };
    if contents.owner.as_ref() != Some(owner) {
        let found = contents.owner.unwrap_or_else(|| Owner::new("?", "?"));
        return Err(OpenError::NotOurs { file, found, expected: owner.clone() });
    }
    let (wal, lsn) = Wal::read(whole, tally.lsn, tally.sum).map_err(|error| not_read(error.into()))?;
    wal.records().iter().for_each(|record| durable.apply(record));
    Ok(Loaded {
        store: Store { database, file, lsn, tally, wal, has_failed: false, _lock: lock },
        durable,
        lsn,
    })
}

impl Store {
    /// A store in any backend, made anew: for tests that break it.
    ///
    /// # Errors
    /// Those of the backend.
    pub fn in_backend(
        backend: impl StorageBackend,
        owner: &Owner,
        identity: Identity,
    ) -> Result<Loaded, OpenError> {
        let file = PathBuf::from("(backend)");
        let failed = |source| OpenError::Failed { file: file.clone(), source: Box::new(source) };
        load(None, begin(backend, owner, identity).map_err(failed)?, file, owner)
    }

    /// Opens the store of `owner` that lies in `backend`, as [`open`] does with a file: for tests that broke it.
    ///
    /// # Errors
    /// As [`open`]; never [`OpenError::Missing`] and never [`OpenError::Locked`].
    pub fn open_backend(backend: impl StorageBackend, owner: &Owner) -> Result<Loaded, OpenError> {
        let file = PathBuf::from("(backend)");
        match open_database(backend) {
            Ok(opened) => load(None, opened, file, owner),
            Err(error) => Err(not_opened(file, error)),
        }
    }
}
