//! Moves and syncs the files of a tree in which the application may put a link in place of any folder.

use std::fs::{self, File, Permissions};
use std::io::ErrorKind;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{AtFlags, CWD, Mode, OFlags, SeekFrom, openat, seek, statat};

use crate::error::{On, Result, fail};
use crate::site::{Site, children, is_folder, is_there, remove};
use crate::volumes;
use crate::walk::{Entry, Kind, below, has_vanished, open_folder};

/// With more changed files than this, one sync of the file system is cheaper.
const SYNCS_MAX: usize = 200;
/// How many paths fit on any command line.
const ARGUMENTS_MAX: usize = 256;

/// Opens the folder `relative` below `root`, through no link; `None` if it has vanished.
fn folder_at(root: &Path, relative: &Path) -> Result<Option<OwnedFd>> {
    let top = openat(CWD, root, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
    match top.and_then(|top| relative.iter().try_fold(top, open_folder)) {
        Err(error) if has_vanished(error) => Ok(None),
        opened => opened.map(Some).on("open", &root.join(relative)),
    }
}

/// The folder of `relative`, and its name there.
fn place<'p>(root: &Path, relative: &'p Path) -> Result<Option<(OwnedFd, &'p Path)>> {
    let name = relative.file_name().map_or(Path::new("."), Path::new);
    Ok(folder_at(root, relative.parent().unwrap_or(relative))?.map(|folder| (folder, name)))
}

/// The entry at `relative` below `root`, unless there is none.
pub(crate) fn entry_at(root: &Path, relative: &Path) -> Result<Option<Entry>> {
    let stat = place(root, relative)?
        .and_then(|(folder, name)| statat(folder, name, AtFlags::SYMLINK_NOFOLLOW).ok());
    Ok(stat.map(|stat| Entry::new(relative.as_os_str().as_encoded_bytes(), &stat)))
}

/// Makes these entries of the directory durable. A sync of the file system also waits for other programs' writes, so it is
/// only for many changes.
///
/// Either sync protects mapped pages again, so that the next write through `mmap` changes the file's ctime.
pub(crate) fn make_durable(site: &Site, entries: &[&Entry]) -> Result<()> {
    // A link or a socket is durable with its folder.
    let mut newest = Vec::from_iter(entries.iter().filter(|it| it.kind != Kind::Other));
    let is_one_by_one = newest.len() <= SYNCS_MAX;
    // The newest files are those in which a write may be under way.
    newest.sort_by_key(|it| std::cmp::Reverse(it.local.times.1));
    for entry in newest.into_iter().take(SYNCS_MAX) {
        let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        let opened = place(&site.data, entry.relative())?
            .map(|(folder, name)| openat(folder, name, flags, Mode::empty()));
        let file = match opened {
            Some(Ok(file)) => File::from(file),
            Some(Err(error)) if !has_vanished(error) => return volumes::sync(site),
            _ => continue,
        };
        // A write sets the ctime before it copies its data. This waits for the inode's lock, and so for that write.
        let _ = seek(&file, SeekFrom::Data(0));
        if is_one_by_one && file.sync_all().is_err() {
            return volumes::sync(site);
        }
    }
    if is_one_by_one { Ok(()) } else { volumes::sync(site) }
}

/// Creates the folders that lead to `relative` below `to`, with the owners and modes that they have below `from`.
pub(crate) fn mirror_folders(from: &Path, relative: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to).on("create", to)?;
    for folder in Vec::from_iter(relative.ancestors().skip(1))
        .into_iter()
        .rev()
        .skip(1)
        .filter(|it| !is_folder(&to.join(it)))
    {
        let (model, new) = (from.join(folder), to.join(folder));
        let found = model.symlink_metadata().on("read", &model)?;
        remove(&new)?;
        fs::create_dir(&new).on("create", &new)?;
        chown(&new, Some(found.uid()), Some(found.gid())).on("own", &new)?;
        fs::set_permissions(&new, Permissions::from_mode(found.mode())).on("protect", &new)?;
    }
    Ok(())
}

/// Moves the file `relative` from below `from` to below `to`, in place of what is there.
pub(crate) fn move_file(from: &Path, relative: &Path, to: &Path) -> Result<()> {
    mirror_folders(from, relative, to)?;
    let (source, target) = (from.join(relative), to.join(relative));
    remove(&target)?;
    match fs::rename(&source, &target) {
        Err(error) if error.kind() == ErrorKind::CrossesDevices => {
            mv(Command::new("mv").arg("-T").arg(source).arg(target))
        }
        moved => moved.on("move", &source),
    }
}

fn mv(command: &mut Command) -> Result<()> {
    let ended = command.output().on("run", Path::new("mv"))?;
    if ended.status.success() { Ok(()) } else { fail(String::from_utf8_lossy(&ended.stderr)) }
}

/// Moves everything from below `from` that `to` lacks.
pub(crate) fn merge(from: &Path, to: &Path) -> Result<()> {
    let mut pending = vec![PathBuf::new()];
    while let Some(relative) = pending.pop() {
        let Some(folder) = folder_at(to, &relative)? else { continue };
        let pinned = PathBuf::from(format!("/proc/{}/fd/{}", std::process::id(), folder.as_raw_fd()));
        let mut missing = Vec::new();
        for source in children(&from.join(&relative)) {
            let name = source.file_name().unwrap_or_default();
            if !is_there(&pinned.join(name)) {
                missing.push(source);
            } else if is_folder(&source) {
                pending.push(relative.join(name));
            }
        }
        // They may be on their way to another volume.
        let in_folder =
            |some: &[PathBuf]| mv(Command::new("mv").args(["-n", "-t", "."]).args(some).current_dir(&pinned));
        missing.chunks(ARGUMENTS_MAX).try_for_each(in_folder)?;
    }
    Ok(())
}

/// The paths of all but the folders below `root`.
pub(crate) fn files_below(root: &Path) -> Result<Vec<PathBuf>> {
    Ok(below(root)?.iter().filter(|it| it.kind != Kind::Folder).map(|it| it.relative().to_owned()).collect())
}

/// Removes the empty folders below `root`, and then `root` if it is empty.
pub(crate) fn prune(root: &Path) -> Result<()> {
    let folders = below(root)?
        .into_iter()
        .rev()
        .filter(|it| it.kind == Kind::Folder)
        .map(|it| root.join(it.relative()));
    folders.chain([root.to_owned()]).for_each(|folder| drop(fs::remove_dir(folder)));
    Ok(())
}
