//! Changes to the workstation's files that a command makes before it knows that it may go ahead.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use sitegate_host::{durable, errln};

use crate::pki::SetupDirectory;

/// How deep the files that commands write lie below an entry of the directory, as in `hosts/NAME/nodes/fenced.toml`.
const DEPTH_MAX: u32 = 3;

/// Undoes its changes when it is dropped. Call [`keep`](Self::keep) before the first change that relies on them.
///
/// A file that somebody else has edited since is left alone.
#[derive(Debug, Default)]
pub struct Tentative(RefCell<Vec<Change>>);

#[derive(Debug)]
struct Change {
    path: PathBuf,
    before: Option<Entry>,
    after: Option<Entry>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Entry {
    Directory,
    File { bytes: Vec<u8>, mode: u32 },
    Unreadable,
}

impl Tentative {
    /// Runs `work`, and records how it has changed the files of sitegate in `directory`.
    pub fn change<T>(&self, directory: &SetupDirectory, work: impl FnOnce() -> T) -> T {
        let read = || {
            let mut tree =
                BTreeMap::from_iter(Entry::at(directory.path()).map(|it| (directory.path().to_owned(), it)));
            directory.own_entries().for_each(|path| walk(&path, DEPTH_MAX, &mut tree));
            tree
        };
        let (before, result, after) = (read(), work(), read());
        for path in BTreeSet::from_iter(before.keys().chain(after.keys())) {
            let (before, after) = (before.get(path).cloned(), after.get(path).cloned());
            self.0.borrow_mut().extend((before != after).then(|| Change {
                path: path.clone(),
                before,
                after,
            }));
        }
        result
    }

    /// Makes the changes so far final.
    pub fn keep(&self) {
        self.0.take();
    }
}

impl Drop for Tentative {
    fn drop(&mut self) {
        // A directory sorts before its contents, so it is removed after them.
        for Change { path, before, after } in self.0.take().into_iter().rev() {
            if Entry::at(&path) != after {
                continue;
            }
            match (&before, after) {
                (Some(Entry::File { bytes, mode }), _) => match durable::write_with_mode(&path, bytes, *mode)
                {
                    Ok(()) if is_hidden(&path) => {}
                    Ok(()) => errln!("note: {} is as it was before this command", path.display()),
                    Err(error) => errln!("warning: {error}"),
                },
                // Anything that stays is only out of date, and a directory may have the user's files by now.
                (None, Some(Entry::Directory)) => drop(fs::remove_dir(&path)),
                (None, _) => drop(fs::remove_file(&path)),
                (Some(_), _) => {}
            }
        }
    }
}

impl Entry {
    fn at(path: &Path) -> Option<Self> {
        let found = path.metadata().ok()?;
        let file = |bytes| Self::File { bytes, mode: found.permissions().mode() & 0o7777 };
        Some(if found.is_dir() { Self::Directory } else { fs::read(path).map_or(Self::Unreadable, file) })
    }
}

fn walk(path: &Path, depth: u32, tree: &mut BTreeMap<PathBuf, Entry>) {
    tree.extend(Entry::at(path).map(|entry| (path.to_owned(), entry)));
    for entry in fs::read_dir(path).into_iter().filter(|_| depth > 0).flatten().flatten() {
        walk(&entry.path(), depth - 1, tree);
    }
}

/// Whether the file is sitegate's bookkeeping, whose changes are not reported either.
fn is_hidden(path: &Path) -> bool {
    path.iter().rev().take(2).any(|name| name.len() > 1 && name.as_encoded_bytes().starts_with(b"."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_undone_unless_they_are_kept_or_edited_since() {
        let parent = tempfile::tempdir().unwrap();
        let path = |name: &str| parent.path().join("acme").join(name);
        let directory = SetupDirectory::new(&path(""));
        let write = |names: &[&str], text: &str| {
            fs::create_dir_all(path("hosts/paris")).unwrap();
            names.iter().for_each(|name| fs::write(path(name), text).unwrap());
        };
        let [fenced, member, bundle] = ["hosts/paris/fenced.toml", "hosts/paris/member.toml", "paris.bundle"];
        Tentative::default().change(&directory, || write(&[fenced, bundle], "refused"));
        assert!(!path("").exists());

        let tentative = Tentative::default();
        tentative.change(&directory, || write(&[fenced, member], "kept"));
        tentative.keep();
        tentative.change(&directory, || write(&[fenced, member, bundle], "first"));
        tentative.change(&directory, || write(&[fenced], "second"));
        write(&[member], "edited");
        drop(tentative);
        let texts = [fenced, member, bundle].map(|name| fs::read_to_string(path(name)).unwrap_or_default());
        assert_eq!(texts, ["kept", "edited", ""]);
    }
}
