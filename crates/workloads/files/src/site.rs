//! One site's directories and settings, and the recipe's small files there.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use rustix::process::{getegid, geteuid};
use sitegate_host::user::User;

use crate::error::{Error, On, Result, fail};
use crate::exclude::{Excludes, is_reserved};
use crate::stamp::Stamp;

/// The recipe's folder in the directory.
pub(crate) const OWN: &str = ".sitegate";
pub(crate) const IDENTIFIER: &str = ".sitegate-id";
pub(crate) const PUBLIC: u32 = sitegate_host::modes::PUBLIC_FILE;

pub(crate) struct Site {
    pub(crate) data: PathBuf,
    pub(crate) own: PathBuf,
    /// A reboot empties it.
    pub(crate) run: PathBuf,
    pub(crate) state: PathBuf,
    pub(crate) excludes: Excludes,
    variables: BTreeMap<String, String>,
}

impl Site {
    pub(crate) fn new(variables: BTreeMap<String, String>) -> Self {
        let path = |name: &str| PathBuf::from(variables.get(name).map_or("", String::as_str));
        Self {
            data: path("SITEGATE_DIRECTORY"),
            own: path("SITEGATE_DIRECTORY").join(OWN),
            run: path("SITEGATE_RUN"),
            state: path("SITEGATE_STATE"),
            excludes: Excludes::new(variables.get("RECIPE_EXCLUDE").map_or("", String::as_str)),
            variables,
        }
    }

    /// The value of a variable, unless it is unset or empty.
    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str).filter(|it| !it.is_empty())
    }

    /// Whether `recipe test` runs this. It has an rsync daemon in place of sshd.
    pub(crate) fn is_test(&self) -> bool {
        self.variable("RECIPE_TEST").is_some()
    }

    pub(crate) fn user(&self) -> &str {
        self.variable("RECIPE_USER").unwrap_or("root")
    }

    /// The group of the account with which the other site logs in.
    pub(crate) fn readers(&self) -> Result<u32> {
        match self.user() {
            "root" => Ok(getegid().as_raw()),
            user => User::find(user).map(|it| it.gid).map_err(|error| Error::Failed(error.to_string())),
        }
    }

    /// The key that is named after the directory.
    pub(crate) fn own_key(&self) -> PathBuf {
        format!("/etc/sitegate/files{}.key", self.data.to_string_lossy().replace('/', "-")).into()
    }

    pub(crate) fn key_file(&self) -> PathBuf {
        let found = || {
            Some(self.own_key()).filter(|it| it.exists()).unwrap_or_else(|| "/etc/sitegate/files.key".into())
        };
        self.variable("RECIPE_KEY_FILE").map_or_else(found, PathBuf::from)
    }

    pub(crate) fn is_primary(&self) -> bool {
        self.run.join("primary").exists()
    }

    pub(crate) fn set_primary(&self, is_primary: bool) -> Result<()> {
        set_flag(&self.run.join("primary"), is_primary)
    }

    pub(crate) fn role(&self) -> &'static str {
        match () {
            () if self.is_test() && !self.run.join("serves").exists() => "stopped",
            () if self.is_primary() => "primary",
            () => "standby",
        }
    }

    /// Exists if the last pass has run out of room, and then names its folder.
    pub(crate) fn full_file(&self) -> PathBuf {
        self.run.join("full")
    }

    pub(crate) fn is_full(&self) -> bool {
        self.full_file().exists()
    }

    /// The stamp in a file of the recipe's folder.
    pub(crate) fn stamp(&self, name: &str) -> Option<Stamp> {
        Stamp::parse(&read(&self.own.join(name))?)
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        is_there(&self.own.join(name))
    }

    /// Removes these files and folders from the recipe's folder.
    pub(crate) fn forget(&self, names: &[&str]) -> Result<()> {
        names.iter().try_for_each(|name| remove(&self.own.join(name)))
    }

    pub(crate) fn data_set(&self) -> Option<String> {
        read(&self.data.join(IDENTIFIER))
    }

    pub(crate) fn has_files(&self) -> Result<bool> {
        let mut entries = fs::read_dir(&self.data).on("read", &self.data)?.flatten();
        Ok(entries.any(|it| !is_reserved(it.file_name().as_bytes())))
    }

    /// Creates the recipe's folder, or repairs its owner and mode.
    ///
    /// At a standby, root works in folders below it that belong to the application, so only root and the other site may enter
    /// it. At the primary it is open for backups. Root then writes only into folders of its own.
    pub(crate) fn make_own(&self) -> Result<()> {
        let (own, me, group) = (&self.own, geteuid().as_raw(), self.readers()?);
        let closed = if self.user() == "root" { 0o700 } else { 0o750 };
        let mode = if self.is_primary() { 0o755 } else { closed };
        let found = own.symlink_metadata().ok();
        match &found {
            Some(it) if it.is_symlink() => return fail(format!("{} is a link; remove it", own.display())),
            Some(it) if (it.uid(), it.gid(), it.mode() & 0o7777) == (me, group, mode) => return Ok(()),
            Some(_) => {}
            None => fs::create_dir_all(own).on("create", own)?,
        }
        chown(own, Some(me), Some(group)).on("own", own)?;
        fs::set_permissions(own, Permissions::from_mode(mode)).on("protect", own)?;
        // The application's user may have restored it.
        if found.is_some_and(|it| it.uid() != me) {
            children(own).iter().filter(|it| it.is_symlink()).try_for_each(|it| remove(it))?;
        }
        Ok(())
    }
}

/// The text of a small file, unless it is missing or empty.
pub(crate) fn read(path: &Path) -> Option<String> {
    fs::read_to_string(path).ok().map(|it| it.trim_end().to_owned()).filter(|it| !it.is_empty())
}

pub(crate) fn is_there(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

pub(crate) fn is_folder(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|it| it.is_dir())
}

/// The entries of a folder in the order of their names; none if it cannot be read.
pub(crate) fn children(folder: &Path) -> Vec<PathBuf> {
    let mut all = Vec::from_iter(fs::read_dir(folder).into_iter().flatten().flatten().map(|it| it.path()));
    all.sort();
    all
}

/// Removes a file or a whole folder, if there is one.
pub(crate) fn remove(path: &Path) -> Result<()> {
    match if is_folder(path) { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.on("remove", path),
    }
}

pub(crate) fn set_flag(path: &Path, is_set: bool) -> Result<()> {
    if is_set { File::create(path).map(drop).on("create", path) } else { remove(path) }
}

/// Replaces a file, all or nothing, also on a full disk. `finish` runs before the file gets its name.
pub(crate) fn replace(
    path: &Path,
    bytes: &[u8],
    mode: u32,
    finish: impl FnOnce(&File) -> io::Result<()>,
) -> Result<()> {
    let new = path.with_added_extension("new");
    // An earlier verb may have left it, or somebody a link in its place.
    let _ = fs::remove_file(&new);
    let written = File::options()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(&new)
        .and_then(|mut file| file.write_all(bytes).and_then(|()| finish(&file)));
    written
        .and_then(|()| fs::rename(&new, path))
        .inspect_err(|_| drop(fs::remove_file(&new)))
        .on("write", path)
}

pub(crate) fn put(path: &Path, text: &(impl ToString + ?Sized)) -> Result<()> {
    replace(path, (text.to_string() + "\n").as_bytes(), PUBLIC, |_| Ok(()))
}

/// Like [`put`], and durable.
pub(crate) fn store(path: &Path, text: &(impl ToString + ?Sized)) -> Result<()> {
    replace(path, (text.to_string() + "\n").as_bytes(), PUBLIC, File::sync_data)?;
    path.parent().map_or(Ok(()), sync)
}

pub(crate) fn sync(path: &Path) -> Result<()> {
    File::open(path).and_then(|it| it.sync_all()).on("sync", path)
}
