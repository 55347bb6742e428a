//! A store knows which file it belongs in, by the time at which that was created (statx(2), `stx_btime`). No tool that copies files keeps
//! that time; renaming does, and so does a block device that is replicated or moved.

use std::time::UNIX_EPOCH;

use redb::ReadableDatabase;

use super::layout::{META, META_FILE};
use super::{CommitError, Store};

impl Store {
    /// Whether it was last worked with in another file. False where the file system does not say when files were created.
    pub(crate) fn is_copy(&self) -> Result<bool, CommitError> {
        let known = self.known_file().map_err(|source| self.failed(source))?;
        Ok(known.zip(self.created()).is_some_and(|(known, created)| known != created))
    }

    /// From now on it belongs in the file that it is in.
    pub(crate) fn adopt_file(&self) -> Result<(), CommitError> {
        let Some(created) = self.created() else { return Ok(()) };
        let write = || -> Result<(), redb::Error> {
            if self.known_file()?.is_none_or(|known| known != created) {
                let transaction = self.database.begin_write()?;
                transaction.open_table(META)?.insert(META_FILE, created.as_slice())?;
                transaction.commit()?;
            }
            Ok(())
        };
        write().map_err(|source| self.failed(source))
    }

    fn created(&self) -> Option<[u8; 16]> {
        let created = self.file.metadata().ok()?.created().ok()?;
        Some(created.duration_since(UNIX_EPOCH).ok()?.as_nanos().to_le_bytes())
    }

    fn known_file(&self) -> Result<Option<Vec<u8>>, redb::Error> {
        let meta = self.database.begin_read()?.open_table(META)?;
        Ok(meta.get(META_FILE)?.map(|known| known.value().to_vec()))
    }
}
