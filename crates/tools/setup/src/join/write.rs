//! Replaces one of a host's files, and keeps its owner and mode.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::PathBuf;

use sitegate_host::diagnostic::Source;
use sitegate_host::durable::{self, DurableError};
use sitegate_host::modes::{PRIVATE_FILE, PUBLIC_DIRECTORY, PUBLIC_FILE, ensure_directory};

pub(crate) struct Write {
    pub(crate) path: PathBuf,
    pub(crate) text: String,
    /// The replaced text, if it is to be kept as `.old`.
    pub(crate) previous: Option<String>,
    pub(crate) is_private: bool,
}

impl Write {
    /// A write that replaces the text of `file` with `text`.
    pub(crate) fn over(file: &Source, text: String) -> Self {
        Self { path: file.file().to_owned(), text, previous: Some(file.text().to_owned()), is_private: false }
    }

    pub(crate) fn carry_out(&self) -> Result<(), DurableError> {
        let Self { path, text, previous, is_private } = self;
        if let Some(parent) = path.parent() {
            ensure_directory(parent, PUBLIC_DIRECTORY).map_err(DurableError::on("create", parent))?;
        }
        let before = fs::metadata(path).ok();
        // A group that the administrator has chosen keeps its access.
        let (usual, kept) = if *is_private { (PRIVATE_FILE, 0o770) } else { (PUBLIC_FILE, 0o777) };
        let mode = before.as_ref().map_or(usual, |before| before.mode() & kept);
        if let Some(previous) = previous {
            durable::write_with_mode(&path.with_added_extension("old"), previous.as_bytes(), mode)?;
        }
        durable::write_with_mode(path, text.as_bytes(), mode)?;
        before.map_or(Ok(()), |before| {
            chown(path, Some(before.uid()), Some(before.gid()))
                .map_err(DurableError::on("keep the owner of", path))
        })
    }

    /// Puts the previous text back.
    pub(super) fn undo(&self) -> Result<(), DurableError> {
        let Some(text) = self.previous.clone() else { return Ok(()) };
        Self { path: self.path.clone(), text, previous: None, is_private: self.is_private }.carry_out()
    }
}
