//! The diverged data directories that are kept beside the one in use.

use std::fs;
use std::path::{Path, PathBuf};

use crate::error::{Error, Result};

/// The suffix of the directory that is kept only while its replacement is cloned.
pub(crate) const STALE_SUFFIX: &str = ".stale";
const DIVERGED_SUFFIX: &str = ".diverged-";
/// The most diverged directories that are kept. More would fill the disk unnoticed.
const KEPT_MAX: usize = 3;

/// The target of a data directory that is a link, even while that target does not exist.
pub(crate) fn resolved(data_dir: &Path) -> PathBuf {
    let dangling = |_| fs::read_link(data_dir).map(|target| data_dir.with_file_name("").join(target));
    fs::canonicalize(data_dir).or_else(dangling).unwrap_or_else(|_| data_dir.to_owned())
}

pub(crate) fn sibling(directory: &Path, suffix: &str) -> PathBuf {
    let mut path = directory.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}

/// The kept directories, oldest first.
pub(crate) fn list(directory: &Path) -> Vec<PathBuf> {
    let prefix = sibling(directory, DIVERGED_SUFFIX);
    let entries =
        directory.parent().and_then(|parent| fs::read_dir(parent).ok()).into_iter().flatten().flatten();
    let is_kept = |path: &PathBuf| {
        path.as_os_str().as_encoded_bytes().starts_with(prefix.as_os_str().as_encoded_bytes())
    };
    let mut kept: Vec<PathBuf> = entries.map(|entry| entry.path()).filter(is_kept).collect();
    kept.sort();
    kept
}

/// The path for the next kept directory.
pub(crate) fn new_path(directory: &Path) -> Result<PathBuf> {
    if list(directory).len() >= KEPT_MAX {
        let pattern = sibling(directory, DIVERGED_SUFFIX);
        return Err(Error::Blocked(format!(
            "the standby waits until you delete one of {}*",
            pattern.display()
        )));
    }
    Ok(sibling(directory, &format!("{DIVERGED_SUFFIX}{}", jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ"))))
}

/// The path for a cluster without tables. It may have roles or settings, but is worth no warning.
pub(crate) fn unused_path(directory: &Path) -> PathBuf {
    let mut paths = (1..=u32::MAX).map(|number| sibling(directory, &format!(".unused-{number}")));
    paths.find(|path| !path.exists()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kept_directories_are_limited() {
        let parent = tempfile::tempdir().unwrap();
        let main = parent.path().join("main");
        for name in ["main", "main.stale", "main2.diverged-1", "main.diverged-2", "main.diverged-1"] {
            fs::create_dir(parent.path().join(name)).unwrap();
        }
        assert_eq!(list(&main), [".diverged-1", ".diverged-2"].map(|suffix| sibling(&main, suffix)));
        fs::create_dir(new_path(&main).unwrap()).unwrap();
        assert!(new_path(&main).unwrap_err().to_string().contains("main.diverged-*"));
    }
}
