//! The move of one folder to another file system: a copy while it is in use, a short second one, and a link in its place.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::UNIX_EPOCH;

use serde::{Deserialize, Serialize};
use sitegate_backend::drivers::replica::{COPIES, SUBVOLUME};
use sitegate_fence::backends::compose::relocated::{name_for_original, rearm, replace_by_link};
use sitegate_host::modes::{PRIVATE_DIRECTORY, ensure_directory};

use super::programs::output;

/// The exit codes of rsync for files that have shrunk or vanished meanwhile. The second copy accepts neither.
const CHANGED_MEANWHILE: [i32; 2] = [23, 24];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Relocation {
    pub(crate) path: PathBuf,
    pub(crate) target: PathBuf,
    /// The path under which the original folder is kept.
    pub(crate) original: PathBuf,
    /// False at a standby, which gets the target with a snapshot.
    pub(crate) is_copied: bool,
}

impl Relocation {
    pub(crate) fn new(path: PathBuf, target: PathBuf) -> Self {
        Self { original: name_for_original(&path), path, target, is_copied: true }
    }

    /// The path of the incomplete copy, which keeps anything from starting on it. No volume can have this name.
    pub(crate) fn part(&self) -> PathBuf {
        self.target.with_added_extension("part~")
    }

    pub(crate) fn is_linked(&self) -> bool {
        self.path.read_link().is_ok_and(|it| it == self.target)
    }

    /// Whether the project would write to the copy.
    pub(crate) fn is_in_use(&self) -> bool {
        self.is_copied && self.is_linked()
    }

    /// Copies the folder while it is in use.
    pub(crate) fn begin(&self) -> io::Result<()> {
        ensure_directory(&self.part(), PRIVATE_DIRECTORY)?;
        // A write to a mapped page changes the file's times only if the page is clean.
        sync(&self.path)?;
        let done = rsync(&self.path, &self.part()).arg("--delete").stdin(Stdio::null()).output()?;
        if !done.status.success() && done.status.code().is_none_or(|code| !CHANGED_MEANWHILE.contains(&code))
        {
            return Err(io::Error::other(String::from_utf8_lossy(&done.stderr).trim()));
        }
        sync(&self.part())
    }

    /// Completes the copy, and puts it in the folder's place. Nothing may write to the folder any more.
    pub(crate) fn finish(&self) -> io::Result<()> {
        if self.is_copied {
            let began =
                self.part().metadata()?.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
            mirror(&self.path, &self.part(), began.unwrap_or_default().as_secs().cast_signed())?;
            fs::rename(self.part(), &self.target)?;
            sync(&self.target)?;
        }
        replace_by_link(&self.path, &self.original, &self.target)
    }

    /// Where this host has what the project has written to the copy. Its site may have become the standby meanwhile, and
    /// then has an older copy in the target's place. That counts only if the project `has_served`.
    fn newest(&self, has_served: bool) -> Option<PathBuf> {
        let is_link =
            |it: &&Path| it.ends_with(SUBVOLUME) && it.is_symlink() && it.with_file_name(COPIES).exists();
        let Some(link) = self.target.ancestors().find(is_link) else { return Some(self.target.clone()) };
        let own = link.with_file_name(COPIES).with_file_name("").read_dir().into_iter().flatten().flatten();
        let kept = own.filter(|it| it.file_name().as_encoded_bytes().starts_with(b"diverged-"));
        let inside = kept.filter_map(|it| Some(it.path().join(self.target.strip_prefix(link).ok()?)));
        has_served.then(|| inside.filter(|it| it.exists()).max().unwrap_or_else(|| self.target.clone()))
    }

    /// Brings the folder back, with all that clients have written to the copy. It can be repeated.
    pub(crate) fn undo(&self, has_served: bool) -> io::Result<()> {
        if let Some(newest) = self.newest(has_served).filter(|_| self.is_in_use()) {
            let copied = mirror(&newest, &self.original, self.path.symlink_metadata()?.mtime());
            copied.and_then(|()| sync(&self.original)).map_err(|error| {
                io::Error::other(format!(
                    "{} stays a link to {}: {error}",
                    self.path.display(),
                    self.target.display()
                ))
            })?;
        }
        if self.is_linked() {
            fs::remove_file(&self.path)?;
        }
        if self.path.symlink_metadata().is_err() && self.original.symlink_metadata().is_ok() {
            rearm(&self.original)?;
            fs::rename(&self.original, &self.path)?;
            sync(self.path.parent().unwrap_or(&self.path))?;
        }
        if self.is_copied && self.target.exists() && !self.path.is_symlink() && self.path.exists() {
            unless_read_only(fs::rename(&self.target, self.part()))?;
        }
        Ok(())
    }

    /// Deletes the copy after [`undo`](Self::undo). The project need not wait for that.
    pub(crate) fn discard(&self) -> io::Result<()> {
        if self.is_copied && self.part().exists() {
            unless_read_only(fs::remove_dir_all(self.part()))
        } else {
            Ok(())
        }
    }
}

/// Files in a standby's read-only copy are left alone.
fn unless_read_only(result: io::Result<()>) -> io::Result<()> {
    result
        .or_else(|error| if error.kind() == io::ErrorKind::ReadOnlyFilesystem { Ok(()) } else { Err(error) })
}

/// Makes `to` equal to `from`. A file that has changed since that Unix time is copied even if its size and date are the same.
fn mirror(from: &Path, to: &Path, since_s: i64) -> io::Result<()> {
    let list = tempfile::NamedTempFile::new()?;
    let since = format!("@{}", since_s - 1);
    output(
        Command::new("find")
            .current_dir(from)
            .args(["-type", "f", "-newerct", &since, "-fprint0"])
            .arg(list.path()),
    )?;
    output(rsync(from, to).args(["--ignore-times", "--force", "--from0", "--files-from"]).arg(list.path()))?;
    output(rsync(from, to).arg("--delete")).map(drop)
}

fn rsync(from: &Path, to: &Path) -> Command {
    let mut command = Command::new("rsync");
    command.args([
        "--archive",
        "--hard-links",
        "--acls",
        "--xattrs",
        "--sparse",
        "--numeric-ids",
        "--modify-window=-1",
    ]);
    command.args([from.join(""), to.join("")]);
    command
}

fn sync(path: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(File::open(path)?)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_undo_never_takes_a_standbys_older_copy_for_the_data() {
        let top = tempfile::tempdir().unwrap();
        let at = |path: &str| top.path().join(path);
        for folder in [COPIES, ".sitegate/diverged-1/app", ".sitegate/diverged-2/app", ".sitegate/diverged-3"]
        {
            fs::create_dir_all(at(folder)).unwrap();
        }
        let relocation = Relocation::new(at("app"), at(SUBVOLUME).join("app"));
        assert_eq!(relocation.newest(false), Some(at(SUBVOLUME).join("app")));
        std::os::unix::fs::symlink(COPIES, at(SUBVOLUME)).unwrap();
        assert_eq!(
            [false, true].map(|it| relocation.newest(it)),
            [None, Some(at(".sitegate/diverged-2/app"))]
        );
    }
}
