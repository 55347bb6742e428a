//! The diverged data that a recipe has kept: beside the directory, or in its `.sitegate`, which is on the same
//! volume.

use std::fs;
use std::path::{Path, PathBuf};

use sitegate_api::postgres::KEPT_ADVICE;

use crate::product::kept_problem;

/// The folder of a kept directory with the files that the verb `restore` brings back.
const MISSING: &str = "missing";
/// The file in which a recipe may describe a kept directory, as in "3 files".
const NOTE: &str = ".sitegate-note";
const NOTE_BYTES_MAX: u64 = 40;

/// The argument of the verb `keep`.
pub(super) fn new_path(directory: &Path) -> String {
    format!("{}.diverged-{}", directory.display(), jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ"))
}

/// The complete copies that no operator has deleted, oldest first in each place.
pub(super) fn list(directory: &Path) -> Vec<PathBuf> {
    let with_prefix = |prefix: String| {
        let parent = Path::new(&prefix).parent().map(fs::read_dir);
        let paths = parent.into_iter().flatten().flatten().flatten().map(|entry| entry.path());
        paths.filter(move |path| {
            path.to_string_lossy().starts_with(&prefix) && path.extension().is_none_or(|it| it != "part")
        })
    };
    let prefixes = [".diverged-", "/.sitegate/diverged-"].map(|end| format!("{}{end}", directory.display()));
    let mut found = Vec::from_iter(prefixes.into_iter().flat_map(with_prefix));
    found.sort();
    found
}

/// The problem about a kept copy of the data of `ticket`.
pub(super) fn problem(path: &Path, ticket: impl FnOnce() -> String) -> String {
    let place = describe(path);
    if !path.join(MISSING).is_dir() {
        return kept_problem(&place);
    }
    let ticket = ticket();
    format!(
        "{place} has files that the primary lacks; run `sitegate replica restore {ticket}`, save what else {KEPT_ADVICE}"
    )
}

/// A kept copy's path, with the recipe's note.
fn describe(path: &Path) -> String {
    let file = path.join(NOTE);
    let is_note = file.symlink_metadata().is_ok_and(|it| it.is_file() && it.len() <= NOTE_BYTES_MAX);
    let note = is_note.then(|| fs::read_to_string(&file).ok()).flatten();
    format!("{}{}", path.display(), note.map(|note| format!(" ({})", note.trim())).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_is_offered_only_for_missing_files() {
        let kept = tempfile::tempdir().unwrap();
        let offers =
            || problem(kept.path(), || "uploads".to_owned()).contains("`sitegate replica restore uploads`");
        assert!(!offers());
        fs::create_dir(kept.path().join(MISSING)).unwrap();
        assert!(offers());
    }

    #[test]
    fn kept_data_is_found_beside_and_inside_the_directory() {
        let root = tempfile::tempdir().unwrap();
        let names = [
            "app/.sitegate/diverged-1",
            "app.diverged-2.sql",
            "app.diverged-3.part",
            "apps.diverged-4",
            "app/diverged-5",
        ];
        names.iter().for_each(|name| fs::create_dir_all(root.path().join(name)).unwrap());
        fs::write(root.path().join(names[0]).join(NOTE), "3 files\n").unwrap();
        let found = Vec::from_iter(list(&root.path().join("app")).iter().map(|path| describe(path)));
        let root = root.path().display();
        assert_eq!(found, [format!("{root}/{} (3 files)", names[0]), format!("{root}/{}", names[1])]);
    }
}
