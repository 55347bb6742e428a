//! The parts of a cluster that lie outside its data directory: tablespaces, and a `pg_wal` that is a link.
//!
//! A directory that is kept must share none of them with the one in use, and a base backup needs them empty.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

const TABLESPACES: &str = "pg_tblspc";
/// The only entry of an empty file system.
pub(super) const LOST_AND_FOUND: &str = "lost+found";

/// The cluster's directories outside its data directory. They are recorded while a base backup is unfinished,
/// because the backup writes the links last.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Outside {
    pub(super) wal: Option<PathBuf>,
    /// The directories of this cluster in its tablespaces.
    pub(super) versions: Vec<PathBuf>,
    /// Tablespaces that were empty before the base backup began.
    pub(super) filled: Vec<PathBuf>,
}

impl Outside {
    /// Follows the links in `data_dir`.
    pub(super) fn of(data_dir: &Path) -> io::Result<Self> {
        let target = |link: &Path| link.is_symlink().then(|| fs::canonicalize(link).ok()).flatten();
        let prefix =
            format!("PG_{}_", fs::read_to_string(data_dir.join("PG_VERSION")).unwrap_or_default().trim());
        let mut versions = Vec::new();
        for location in entries(&data_dir.join(TABLESPACES))?.iter().filter_map(|link| target(link)) {
            let is_ours = |path: &PathBuf| {
                path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(&prefix))
            };
            versions.extend(entries(&location)?.into_iter().filter(is_ours));
        }
        Ok(Self { wal: target(&data_dir.join("pg_wal")), versions, filled: Vec::new() })
    }

    /// The paths to delete before a base backup.
    pub(super) fn contents(&self) -> io::Result<Vec<PathBuf>> {
        let mut all = self.versions.clone();
        for directory in self.wal.iter().chain(&self.filled) {
            all.extend(entries(directory)?);
        }
        Ok(all)
    }
}

/// The entries of a directory, apart from `lost+found`; none if it does not exist.
pub(super) fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let found: io::Result<Vec<PathBuf>> = match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        found => found?.map(|entry| Ok(entry?.path())).collect(),
    };
    Ok(found?.into_iter().filter(|path| !path.ends_with(LOST_AND_FOUND)).collect())
}

/// In a copy that has followed all links: makes the tablespaces links again, as recovery demands, but to
/// places within the copy.
pub(super) fn relink(copy: &Path) -> io::Result<()> {
    for tablespace in entries(&copy.join(TABLESPACES))? {
        let name = format!("tablespace-{}", tablespace.file_name().unwrap_or_default().display());
        fs::rename(&tablespace, copy.join(&name))?;
        symlink(Path::new("..").join(name), tablespace)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_clusters_part_of_a_tablespace_is_deleted() {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| root.path().canonicalize().unwrap().join(name);
        for name in [
            "data/pg_tblspc",
            "space/PG_15_202209061",
            "space/PG_14_202107181",
            "wal/archive_status",
            "wal/lost+found",
        ] {
            fs::create_dir_all(at(name)).unwrap();
        }
        fs::write(at("data/PG_VERSION"), "15\n").unwrap();
        symlink(at("space"), at("data/pg_tblspc/16384")).unwrap();
        symlink("../wal", at("data/pg_wal")).unwrap();
        let contents = Outside::of(&at("data")).unwrap().contents().unwrap();
        assert_eq!(contents, [at("space/PG_15_202209061"), at("wal/archive_status")]);
    }
}
