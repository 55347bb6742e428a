//! Finds the commit that the sources are from.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// `git archive` replaces the placeholder in this file.
const EXPORTED: &str = "crates/tools/version/commit";
const DIGITS: usize = 12;

pub(crate) fn commit(root: &Path, given: Option<String>) -> Option<String> {
    let abbreviated = |text: String| {
        let hash = text.trim();
        let is_hash = !hash.is_empty() && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_hash.then(|| hash.chars().take(DIGITS).collect())
    };
    given
        .and_then(abbreviated)
        .or_else(|| fs::read_to_string(root.join(EXPORTED)).ok().and_then(abbreviated))
        .or_else(|| git(root, &["rev-parse", "--verify", "HEAD"]).and_then(abbreviated))
}

/// The files of which at least one changes or disappears when `HEAD` moves.
pub(crate) fn watched_files(root: &Path) -> Vec<PathBuf> {
    let path_of = |name: &str| git(root, &["rev-parse", "--git-path", name]).map(|path| root.join(path));
    let branch = git(root, &["symbolic-ref", "--quiet", "HEAD"]);
    // A branch has no file of its own while it is packed, but the log of HEAD still grows.
    let names = ["HEAD", "logs/HEAD", "reftable/tables.list"].into_iter().chain(branch.as_deref());
    let files = names.filter_map(path_of).chain([root.join(EXPORTED)]);
    files.filter(|file| file.is_file()).collect()
}

/// Names the repository, so that git does not find another one that the sources were unpacked in.
fn git(root: &Path, arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("--git-dir").arg(root.join(".git")).args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim_end().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit_in(root: &Path) -> String {
        let identity = ["-c", "user.name=test", "-c", "user.email=", "-c", "commit.gpgsign=false"];
        git(root, &[&identity[..], &["commit", "--allow-empty", "--no-verify", "-m", "test"]].concat())
            .unwrap();
        git(root, &["rev-parse", "HEAD"]).unwrap()[..DIGITS].to_owned()
    }

    fn repository() -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        assert!(Command::new("git").args(["init", "--quiet"]).arg(root.path()).status().unwrap().success());
        root
    }

    #[test]
    fn new_commit_changes_a_watched_file_even_with_a_packed_branch() {
        let root = repository();
        let root = root.path();
        commit_in(root);
        git(root, &["pack-refs", "--all"]).unwrap();
        let files = watched_files(root);
        let contents = || Vec::from_iter(files.iter().map(|file| fs::read(file).unwrap()));
        let before = contents();
        let second = commit_in(root);
        assert_ne!(contents(), before);
        assert_eq!(commit(root, None), Some(second));
    }

    #[test]
    fn sources_without_a_repository_do_not_take_the_commit_of_one_around_them() {
        let outer = repository();
        commit_in(outer.path());
        let root = outer.path().join("sitegate");
        fs::create_dir_all(root.join(EXPORTED).parent().unwrap()).unwrap();
        fs::write(root.join(EXPORTED), "a placeholder\n").unwrap();
        assert_eq!(commit(&root, None), None);

        fs::write(root.join(EXPORTED), "0123456789abcdef0123\n").unwrap();
        assert_eq!(commit(&root, Some(String::new())).unwrap(), "0123456789ab");
        assert_eq!(commit(&root, Some("3b42b4c".into())).unwrap(), "3b42b4c");
    }
}
