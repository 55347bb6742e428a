//! A file of the host that a set-up command changes.

use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};
use sitegate_host::causes::with_causes;
use sitegate_host::durable::{self, DurableError};
use sitegate_host::modes::PUBLIC_FILE;
use sitegate_host::user::User;
use sitegate_postgres::installation::as_user;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HostFile {
    pub(crate) path: PathBuf,
    /// The user of the server that reads the file.
    user: Option<String>,
}

impl HostFile {
    pub(crate) fn of_root(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), user: None }
    }

    pub(crate) fn of(user: &str, path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), user: Some(user.to_owned()) }
    }

    /// The contents; `None` if the file is missing.
    pub(crate) fn read(&self) -> io::Result<Option<Vec<u8>>> {
        self.access(|path| durable::read(path).map_err(plain))
    }

    /// The contents as text; empty if the file is missing.
    pub(crate) fn text(&self) -> io::Result<String> {
        Ok(String::from_utf8_lossy(&self.read()?.unwrap_or_default()).into_owned())
    }

    /// Replaces the file, behind any link, and keeps its owner and mode. A new file gets `mode`.
    pub(crate) fn write(&self, bytes: &[u8], mode: u32) -> io::Result<()> {
        let reader = self
            .user
            .as_deref()
            .filter(|_| mode != PUBLIC_FILE)
            .map(User::find)
            .transpose()
            .map_err(io::Error::other)?;
        self.access(|path| {
            let path = fs::canonicalize(path).unwrap_or_else(|_| path.into());
            let before = path.metadata().ok();
            durable::write_with_mode(&path, bytes, before.as_ref().map_or(mode, |it| it.mode() & 0o777))
                .map_err(plain)?;
            match before.map(|it| (it.uid(), it.gid())).or(reader.map(|it| (it.uid, it.gid))) {
                Some((uid, gid)) if path.metadata()?.uid() == 0 => lchown(&path, Some(uid), Some(gid)),
                _ => Ok(()),
            }
        })
    }

    pub(crate) fn remove(&self) -> io::Result<()> {
        self.access(|path| match fs::remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed
                .map_err(DurableError::on("remove", path))
                .and_then(|()| durable::sync_parent(path))
                .map_err(plain),
        })
    }

    /// Runs `work` with the rights of the server's user, if that user could put a link in the place of the file.
    fn access<T: Send>(&self, work: impl FnOnce(&Path) -> io::Result<T> + Send) -> io::Result<T> {
        let is_roots = self.path.parent().and_then(|it| it.metadata().ok()).is_none_or(|it| it.uid() == 0);
        match &self.user {
            Some(user) if !is_roots => as_user(user, || work(&self.path)),
            _ => work(&self.path),
        }
    }
}

/// An error whose text has its causes.
pub(crate) fn plain(error: impl std::error::Error + 'static) -> io::Error {
    io::Error::other(with_causes(&error))
}
