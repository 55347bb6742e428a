//! Reads files and directories that may vanish at any moment.

use std::io;
use std::path::{Path, PathBuf};

use crate::error::Error;

/// Turns the error for a missing file into `None`.
pub(crate) fn if_there<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    // A control group that is removed while one of its files is open answers ENODEV.
    const NO_DEVICE: i32 = 19;
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound || error.raw_os_error() == Some(NO_DEVICE) => {
            Ok(None)
        }
        result => result.map(Some),
    }
}

/// The names in `directory`; none if it is not there.
pub(crate) fn names_in(directory: &Path) -> Result<Vec<String>, Error> {
    let name = |entry: io::Result<std::fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
    let names = std::fs::read_dir(directory).and_then(|entries| entries.map(name).collect());
    Ok(if_there(names).map_err(Error::file("list", directory))?.unwrap_or_default())
}

/// The directories in `directory`; none if it is not there.
pub(crate) fn directories_in(directory: &Path) -> Result<Vec<PathBuf>, Error> {
    let entries = std::fs::read_dir(directory).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let entries = if_there(entries).map_err(Error::file("list", directory))?.unwrap_or_default();
    Ok(entries
        .iter()
        .filter(|entry| entry.file_type().is_ok_and(|it| it.is_dir()))
        .map(std::fs::DirEntry::path)
        .collect())
}
