//! Reads the metadata of a whole directory. No link is followed.

use std::ffi::{CStr, OsStr};
use std::hash::Hasher;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Instant;

use rustix::fs::{AtFlags, CWD, FileType, Mode, OFlags, RawDir, Stat, fstat, openat, statat};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;
use sitegate_host::clock::unix_ms;

use crate::error::{On, Result};
use crate::exclude::Excludes;

const NAMES_BYTES: usize = 16 << 10;
/// The coarsest times that a file system keeps, in seconds.
const TICK_MAX_S: i64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Kind {
    Folder,
    File,
    Other,
}

/// A path and its inode. The index has the fields up to `inode`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// Relative to the directory, and empty for the directory itself.
    pub(crate) path: Vec<u8>,
    pub(crate) kind: Kind,
    /// A hash of the path, and of the inode's number, size and ctime.
    pub(crate) key: u64,
    /// 0 for anything but a file.
    pub(crate) size: u64,
    /// The mtime in seconds.
    pub(crate) modified: i64,
    /// The same for all hard links to one inode, and 0 if there is only one.
    pub(crate) inode: u64,
    #[serde(skip)]
    pub(crate) local: Local,
}

/// What only the site that has walked knows of an entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Local {
    pub(crate) owner: (u32, u32),
    /// The mtime and the ctime, in microseconds.
    pub(crate) times: (i64, i64),
    /// Whether it is a folder that not every user may list.
    pub(crate) is_private: bool,
    /// Whether it is a folder with an excluded path somewhere below it.
    pub(crate) holds_excluded: bool,
}

/// A hash that is the same in every build, because both sites compare it.
pub(crate) fn hash(bytes: &[u8], numbers: &[u64]) -> u64 {
    let mut hasher = SipHasher13::new();
    hasher.write(bytes);
    numbers.iter().for_each(|it| hasher.write(&it.to_le_bytes()));
    hasher.finish()
}

impl Entry {
    #[allow(clippy::useless_conversion, reason = "the types of `Stat` differ between architectures")]
    pub(crate) fn new(path: &[u8], stat: &Stat) -> Self {
        let kind = match FileType::from_raw_mode(stat.st_mode) {
            FileType::Directory => Kind::Folder,
            FileType::RegularFile => Kind::File,
            _ => Kind::Other,
        };
        let (size, changed, nanoseconds) =
            (stat.st_size.cast_unsigned(), i64::from(stat.st_ctime), u64::from(stat.st_ctime_nsec));
        // With whole seconds, a second change may leave the time as it is. So such a key is new each time, until it is old.
        let is_racy = nanoseconds == 0
            && (unix_ms() / 1000).cast_signed().abs_diff(changed) <= TICK_MAX_S.cast_unsigned();
        let micros = |seconds: i64, ns: u64| {
            seconds.saturating_mul(1_000_000).saturating_add((ns / 1000).cast_signed())
        };
        let has_links = kind != Kind::Folder && stat.st_nlink > 1;
        Self {
            path: path.to_vec(),
            kind,
            key: hash(
                path,
                &[stat.st_ino, size, changed.cast_unsigned(), if is_racy { unix_ms() } else { nanoseconds }],
            ),
            size: if kind == Kind::File { size } else { 0 },
            modified: stat.st_mtime.into(),
            inode: if has_links { hash(&[], &[stat.st_dev, stat.st_ino]) | 1 } else { 0 },
            local: Local {
                owner: (stat.st_uid, stat.st_gid),
                times: (
                    micros(stat.st_mtime.into(), stat.st_mtime_nsec.into()),
                    micros(changed, nanoseconds),
                ),
                is_private: kind == Kind::Folder && stat.st_mode & 0o005 != 0o005,
                holds_excluded: false,
            },
        }
    }

    /// Stands for the path in the ledger, and selects its part of the index.
    pub(crate) fn id(&self) -> u64 {
        hash(&self.path, &[])
    }

    pub(crate) fn relative(&self) -> &Path {
        Path::new(OsStr::from_bytes(&self.path))
    }
}

/// The entries of a directory. A folder comes before what is in it.
pub(crate) struct Walk {
    pub(crate) entries: Vec<Entry>,
    /// False if the time was over.
    pub(crate) is_complete: bool,
}

/// Walks `root` until the time `until`, without the `excludes`.
pub(crate) fn walk(root: &Path, excludes: Option<&Excludes>, until: Option<Instant>) -> Result<Walk> {
    let folder = openat(CWD, root, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty()).on("open", root)?;
    let found = Walk { entries: vec![Entry::new(&[], &fstat(&folder).on("read", root)?)], is_complete: true };
    let mut walker = Walker { root, excludes, until, path: Vec::new(), found };
    walker.read(folder.as_fd())?;
    Ok(walker.found)
}

/// All entries below `root`; none if it does not exist.
pub(crate) fn below(root: &Path) -> Result<Vec<Entry>> {
    if root.is_dir() { Ok(walk(root, None, None)?.entries.split_off(1)) } else { Ok(Vec::new()) }
}

pub(crate) fn open_folder(parent: impl AsFd, name: impl rustix::path::Arg) -> rustix::io::Result<OwnedFd> {
    openat(parent, name, OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
}

/// Whether an error only means that the path has changed since it was listed.
pub(crate) const fn has_vanished(error: Errno) -> bool {
    matches!(error, Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::STALE)
}

struct Walker<'w> {
    root: &'w Path,
    excludes: Option<&'w Excludes>,
    until: Option<Instant>,
    path: Vec<u8>,
    found: Walk,
}

impl Walker<'_> {
    /// Adds what is in `folder`, and returns whether any of that is excluded.
    fn read(&mut self, folder: BorrowedFd<'_>) -> Result<bool> {
        let (length, mut holds_excluded) = (self.path.len(), false);
        let mut buffer = vec![MaybeUninit::uninit(); NAMES_BYTES];
        let mut names = RawDir::new(folder, &mut buffer);
        while let Some(next) = names.next() {
            self.found.is_complete &= self.until.is_none_or(|until| Instant::now() < until);
            self.path.truncate(length);
            let Some(name) = self.unless_vanished(next)?.filter(|_| self.found.is_complete) else { break };
            if ![c".", c".."].contains(&name.file_name()) {
                self.path.extend((length > 0).then_some(b'/').iter().chain(name.file_name().to_bytes()));
                holds_excluded |= self.add(folder, name.file_name())?;
            }
        }
        Ok(holds_excluded)
    }

    fn add(&mut self, folder: BorrowedFd<'_>, name: &CStr) -> Result<bool> {
        let Some(stat) = self.unless_vanished(statat(folder, name, AtFlags::SYMLINK_NOFOLLOW))? else {
            return Ok(false);
        };
        let entry = Entry::new(&self.path, &stat);
        let (is_folder, index) = (entry.kind == Kind::Folder, self.found.entries.len());
        if self.excludes.is_some_and(|it| it.has(&self.path, is_folder)) {
            return Ok(true);
        }
        self.found.entries.push(entry);
        if is_folder && let Some(inner) = self.unless_vanished(open_folder(folder, name))? {
            self.found.entries[index].local.holds_excluded = self.read(inner.as_fd())?;
        }
        Ok(self.found.entries[index].local.holds_excluded)
    }

    fn unless_vanished<T>(&self, result: rustix::io::Result<T>) -> Result<Option<T>> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(error) if has_vanished(error) => Ok(None),
            Err(error) => Err(error).on("read", &self.root.join(OsStr::from_bytes(&self.path))),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use super::*;

    #[test]
    fn a_walk_follows_no_link_and_sees_an_edit_of_the_same_size_and_date() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        fs::create_dir_all(path("a/cache")).unwrap();
        fs::write(path("a/f"), "one").unwrap();
        fs::hard_link(path("a/f"), path("g")).unwrap();
        std::os::unix::fs::symlink("a", path("link")).unwrap();
        let entries = || {
            let mut all = walk(root.path(), Some(&Excludes::new("cache")), None).unwrap().entries;
            all.sort_by(|one, other| one.path.cmp(&other.path));
            all
        };
        let before = entries();
        assert_eq!(
            Vec::from_iter(before.iter().map(|it| it.relative().to_str().unwrap())),
            ["", "a", "a/f", "g", "link"]
        );
        assert!(before[1].local.holds_excluded && before[2].inode == before[3].inode && before[2].inode != 0);
        // The clock of ctime ticks every few milliseconds.
        while entries()[2].local.times.1 == before[2].local.times.1 {
            let date = path("g").metadata().unwrap().modified().unwrap();
            fs::write(path("g"), "two").unwrap();
            File::open(path("g")).unwrap().set_modified(date).unwrap();
        }
        assert_ne!(entries()[2].key, before[2].key);
        assert!(!walk(root.path(), None, Some(Instant::now())).unwrap().is_complete);
    }
}
