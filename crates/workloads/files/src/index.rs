//! The primary's list of its entries, which the standby fetches.
//!
//! The index has up to [`PARTS`] files, each named after a digest of its entries. So a change rewrites and transfers only its
//! own part, and a file that is torn or old is recognised. None is synced: a promotion starts afresh.

use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Component, Path, PathBuf};

use rustix::process::geteuid;
use serde::{Deserialize, Serialize};

use crate::error::{On, Result};
use crate::site::{PUBLIC, Site, children, remove, replace};
use crate::stamp::Stamp;
use crate::walk::Entry;

/// The names have the version of the format, so that other releases see no index.
pub(crate) const FOLDER: &str = "index-1";
pub(crate) const LISTING: &str = "listing-1";
pub(crate) const PARTS: usize = 256;

pub(crate) fn part_of(id: u64) -> usize {
    usize::from(id.to_le_bytes()[0])
}

/// The head of the index. It is one file, because rsync reads several at different times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Listing {
    /// The stamp of the walk that has found these entries.
    pub(crate) stamp: Stamp,
    /// The count of the last stamp whose walk has found a change.
    pub(crate) changed_at: u64,
    pub(crate) digest: u64,
    /// The patterns that the walk has left out.
    pub(crate) excludes: Vec<String>,
    /// The primary's `serial` after that walk.
    pub(crate) serial: Option<String>,
}

impl Listing {
    pub(crate) fn read(folder: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(folder.join(LISTING)).ok()?).ok()
    }

    pub(crate) fn write(&self, folder: &Path) -> Result<()> {
        let path = folder.join(LISTING);
        replace(&path, &serde_json::to_vec(self).on("write", &path)?, PUBLIC, |_| Ok(()))
    }
}

pub(crate) fn digest<'e>(entries: impl IntoIterator<Item = &'e Entry>) -> u64 {
    entries.into_iter().fold(0, |sum, it| sum.wrapping_add(it.key ^ it.inode))
}

/// A file of the index as an earlier walk has written it; `None` if it is damaged.
fn read_part(file: &Path) -> Option<Vec<Entry>> {
    let entries: Vec<Entry> = postcard::from_bytes(&fs::read(file).ok()?).ok()?;
    let is_inside = |it: &Entry| it.relative().components().all(|it| matches!(it, Component::Normal(_)));
    let is_named = file.to_string_lossy().ends_with(&format!("{:016x}", digest(&entries)));
    (is_named && entries.iter().all(is_inside)).then_some(entries)
}

/// The entries of the fetched `folder`, if they are those of `listing`. A damaged file is removed, and so fetched again.
pub(crate) fn read(folder: &Path, listing: &Listing) -> Result<Option<Vec<Entry>>> {
    let mut entries = Vec::new();
    for file in children(folder) {
        match read_part(&file) {
            Some(part) => entries.extend(part),
            None => remove(&file)?,
        }
    }
    Ok((digest(&entries) == listing.digest).then_some(entries))
}

/// The difference between a walk and the published index.
pub(crate) struct Update<'e> {
    folder: PathBuf,
    /// The files to write, each with its entries.
    new: Vec<(PathBuf, Vec<&'e Entry>)>,
    old: Vec<PathBuf>,
    /// Whether the index would show names that not every user may see.
    is_private: bool,
}

impl<'e> Update<'e> {
    pub(crate) fn of(site: &Site, entries: &'e [Entry]) -> Result<Self> {
        let folder = site.own.join(FOLDER);
        if folder.symlink_metadata().is_ok_and(|it| !it.is_dir() || it.uid() != geteuid().as_raw()) {
            remove(&folder)?;
        }
        let mut parts = vec![Vec::new(); PARTS];
        entries.iter().for_each(|it| parts[part_of(it.id())].push(it));
        let is_private = entries.iter().any(|it| it.local.is_private);
        let mut old = HashSet::<PathBuf>::from_iter(children(&folder));
        let named = |(number, part): (usize, Vec<&'e Entry>)| {
            let name = format!(
                "{number:02x}{}{:016x}",
                if is_private { '-' } else { '+' },
                digest(part.iter().copied())
            );
            (folder.join(name), part)
        };
        let new = parts
            .into_iter()
            .enumerate()
            .filter(|(_, it)| !it.is_empty())
            .map(named)
            .filter(|(file, _)| !old.remove(file));
        Ok(Self { new: new.collect(), old: old.into_iter().collect(), is_private, folder })
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.new.is_empty() && self.old.is_empty()
    }

    /// The entries that no earlier walk has published, and so synced.
    pub(crate) fn changed(&self) -> Vec<&'e Entry> {
        let known = HashSet::<u64>::from_iter(
            self.old.iter().filter_map(|it| read_part(it)).flatten().map(|it| it.key),
        );
        self.new.iter().flat_map(|(_, part)| part).copied().filter(|it| !known.contains(&it.key)).collect()
    }

    /// Writes the new files, and removes the old ones. The directory's `owner` can always read them, for its backups.
    pub(crate) fn apply(&self, site: &Site, owner: u32) -> Result<()> {
        let (readers, mode) = (site.readers()?, if self.is_private { 0o440 } else { 0o444 });
        fs::create_dir_all(&self.folder).on("create", &self.folder)?;
        self.old.iter().try_for_each(|it| remove(it))?;
        self.new.iter().try_for_each(|(path, part)| {
            let bytes = postcard::to_vec(part).map_err(std::io::Error::other).on("write", path)?;
            replace(path, &bytes, mode, |file| fchown(file, Some(owner), Some(readers)))
        })
    }
}
