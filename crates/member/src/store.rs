//! What a member must not forget, on disk: one redb database with one entry for each [`Slot`](sitegate_protocol::Slot) of the protocol.
//!
//! `init` creates it, once; daemons only open it. `Missing` and `Corrupt` are different errors and neither is ever a
//! "first boot": a member that begins with nothing could vote twice. A failed commit is final.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use redb::{Builder, Database, StorageBackend, WriteTransaction};
use sitegate_host::durable::{DurableError, LockFile, sync_parent};
use sitegate_protocol::{Durable, Identity, Lsn, Record};

mod contents;
mod copy;
mod error;
mod layout;
mod owner;
mod proof;
mod records;
mod sum;
#[cfg(test)]
mod tests;

pub use error::{CommitError, CreateError, OpenError};
pub use layout::FORMAT_VERSION;
pub use owner::Owner;
pub use proof::{Proof, ProofError, withdraw_proof};

use contents::{NotRead, read_all};
use layout::{
    FILE, FILE_NEW, FORMAT_PLAIN, LOCK, META, META_FORMAT, META_LSN, META_OWNER, META_SUM, RECORDS, is_known,
};
use owner::OwnerRecord;
use records::{Tally, encode};
use sum::Sum;

/// How much of the database is kept in memory, in bytes: all of a small formation, and of ten thousand tickets what one
/// slice of a failover touches. redb's own default is 1 GiB.
const CACHE_BYTES: usize = 512 * 1024;

/// The store of one member, locked for this process.
#[derive(Debug)]
pub struct Store {
    database: Database,
    file: PathBuf,
    lsn: Lsn,
    tally: Tally,
    _lock: Option<LockFile>,
}

/// A store with what was in it.
#[derive(Debug)]
pub struct Loaded {
    /// For what comes.
    pub store: Store,
    /// What was there.
    pub durable: Durable,
    /// How many commits it has seen.
    pub lsn: Lsn,
}

/// Whether there is a store in `directory`.
pub(crate) fn is_there(directory: &Path) -> bool {
    directory.join(FILE).exists()
}

/// Creates the store of `owner` under `identity` in `directory`, which is made if need be.
///
/// # Errors
/// [`CreateError::Exists`] if there is one; then nothing is changed.
pub fn create(directory: &Path, owner: &Owner, identity: Identity) -> Result<(), CreateError> {
    fs::create_dir_all(directory).map_err(DurableError::on("create the directory", directory))?;
    let _lock = LockFile::acquire(&directory.join(LOCK))?;
    let (file, new) = (directory.join(FILE), directory.join(FILE_NEW));
    if file.exists() {
        return Err(CreateError::Exists(directory.to_path_buf()));
    }
    // Left over from an init that was cut short.
    if let Err(error) = fs::remove_file(&new)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        return Err(DurableError::on("remove", &new)(error).into());
    }
    let failed = |source| CreateError::Failed { file: new.clone(), source: Box::new(source) };
    let database = builder().create(&new).map_err(|error| failed(error.into()))?;
    write_first(&database, owner, identity).map_err(failed)?;
    drop(database);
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
    let lock = LockFile::acquire(&directory.join(LOCK))?;
    let database = match builder().set_check_integrity_on_open(true).open(&file) {
        Ok(database) => database,
        Err(error) => return Err(not_opened(file, error)),
    };
    load(database, file, owner, Some(lock))
}

/// Opens a store of `owner` that was carried here, beside the one in `directory`.
///
/// # Errors
/// [`OpenError`], also if a daemon works in `directory`. What was there stays.
pub(crate) fn receive(directory: &Path, owner: &Owner, bytes: &[u8]) -> Result<Loaded, OpenError> {
    let lock = LockFile::acquire(&directory.join(LOCK))?;
    let new = directory.join(FILE_NEW);
    let written = File::create(&new).and_then(|mut file| {
        file.write_all(bytes)?;
        file.sync_all()
    });
    written.map_err(|error| OpenError::Failed { file: new.clone(), source: Box::new(error.into()) })?;
    match builder().set_check_integrity_on_open(true).open(&new) {
        Ok(database) => load(database, new, owner, Some(lock)),
        Err(error) => Err(not_opened(new, error)),
    }
}

fn builder() -> Builder {
    let mut builder = Database::builder();
    builder.set_cache_size(CACHE_BYTES);
    builder
}

fn not_opened(file: PathBuf, error: redb::DatabaseError) -> OpenError {
    use redb::{DatabaseError, StorageError};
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

fn write_first(database: &Database, owner: &Owner, identity: Identity) -> Result<(), redb::Error> {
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
    Ok(transaction.commit()?)
}

fn load(
    database: Database,
    file: PathBuf,
    owner: &Owner,
    lock: Option<LockFile>,
) -> Result<Loaded, OpenError> {
    let contents = match read_all(&database) {
        Ok(contents) => contents,
        Err(NotRead::Damaged(why)) => return Err(OpenError::Corrupt { file, why }),
        Err(NotRead::Failed(source)) => return Err(OpenError::Failed { file, source: Box::new(source) }),
    };
    if !is_known(contents.format) {
        return Err(OpenError::OtherFormat { file, found: contents.format });
    }
    let (durable, lsn, tally) = match contents.rest {
        Ok(rest) => rest,
        Err(why) => return Err(OpenError::Corrupt { file, why }),
    };
    if contents.owner.as_ref() != Some(owner) {
        let found = contents.owner.unwrap_or_else(|| Owner::new("?", "?"));
        return Err(OpenError::NotOurs { file, found, expected: owner.clone() });
    }
    Ok(Loaded { store: Store { database, file, lsn, tally, _lock: lock }, durable, lsn })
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
        let database = builder().create_with_backend(backend).map_err(|error| failed(error.into()))?;
        write_first(&database, owner, identity).map_err(failed)?;
        load(database, file, owner, None)
    }

    /// Opens the store of `owner` that lies in `backend`, as [`open`] does with a file: for tests that broke it.
    ///
    /// # Errors
    /// As [`open`]; never [`OpenError::Missing`] and never [`OpenError::Locked`].
    pub fn open_backend(backend: impl StorageBackend, owner: &Owner) -> Result<Loaded, OpenError> {
        let file = PathBuf::from("(backend)");
        match backend.len() {
            // redb would begin a new database, where with a file it finds that it is none.
            Ok(0) => return Err(OpenError::Corrupt { file, why: "it is empty".into() }),
            Ok(_) => {}
            Err(error) => {
                return Err(OpenError::Failed { file, source: Box::new(redb::Error::Io(error)) });
            }
        }
        match builder().set_check_integrity_on_open(true).create_with_backend(backend) {
            Ok(database) => load(database, file, owner, None),
            Err(error) => Err(not_opened(file, error)),
        }
    }

    /// Closes it, and gives the file. Nobody else can write to it before that is read.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub(crate) fn into_bytes(self) -> Result<Vec<u8>, DurableError> {
        let Self { database, file, _lock, .. } = self;
        drop(database);
        fs::read(&file).map_err(DurableError::on("read", &file))
    }

    /// Puts what was [received](receive) in the place of the store that was there. No daemon starts before the lock is given back.
    ///
    /// # Errors
    /// If a step fails; then it may be either one.
    pub(crate) fn take_place(self) -> Result<Option<LockFile>, DurableError> {
        let Self { database, file: new, _lock: lock, .. } = self;
        drop(database);
        let file = new.with_file_name(FILE);
        fs::rename(&new, &file).map_err(DurableError::on("rename", &new))?;
        sync_parent(&file)?;
        Ok(lock)
    }

    fn failed(&self, source: redb::Error) -> CommitError {
        CommitError::Store { file: self.file.clone(), source: Box::new(source) }
    }

    /// Whether there is something for [`Store::tidy`] to do.
    #[must_use]
    pub const fn has_backlog(&self) -> bool {
        self.tally.backlog > 0
    }

    /// Does some of the work that large commits have put off. What the store holds stays the same, and so does its count of commits.
    ///
    /// # Errors
    /// As of a commit, and as final.
    pub fn tidy(&mut self) -> Result<(), CommitError> {
        self.transact(self.lsn, Tally::work_off).map_err(|source| self.failed(source))
    }

    /// Makes `change` durable, with `lsn` as the count of commits.
    fn transact(
        &mut self,
        lsn: Lsn,
        change: impl FnOnce(&mut Tally, &WriteTransaction) -> Result<(), redb::Error>,
    ) -> Result<(), redb::Error> {
        let mut tally = self.tally;
        let transaction = self.database.begin_write()?;
        change(&mut tally, &transaction)?;
        {
            let (before, lsn) = (self.lsn.0.to_le_bytes(), lsn.0.to_le_bytes());
            tally.sum.remove((META_LSN.as_bytes(), &before));
            tally.sum.add((META_LSN.as_bytes(), &lsn));
            let mut meta = transaction.open_table(META)?;
            meta.insert(META_LSN, lsn.as_slice())?;
            let format = if tally.backlog > 0 { FORMAT_VERSION } else { FORMAT_PLAIN };
            meta.insert(META_FORMAT, format.to_le_bytes().as_slice())?;
            meta.insert(META_SUM, tally.sum.to_bytes().as_slice())?;
        }
        transaction.commit()?;
        (self.tally, self.lsn) = (tally, lsn);
        Ok(())
    }
}

impl sitegate_protocol::Store for Store {
    type Error = CommitError;

    fn commit<'r>(&mut self, records: impl Iterator<Item = &'r Record>) -> Result<Lsn, CommitError> {
        let lsn = Lsn(self.lsn.0 + 1);
        let records: Vec<&Record> = records.collect();
        self.transact(lsn, |tally, transaction| tally.write(transaction, lsn, &records))
            .map_err(|source| self.failed(source))?;
        Ok(lsn)
    }
}
