//! Finds sitegate's changes by their marks. 0.4.0 kept no record, and a base backup brings the other site's settings
//! along.

use std::io;
use std::path::Path;

use sitegate_host::modes::PRIVATE_FILE;

use super::block;
use super::host_file::HostFile;

/// Removes a password or a key, if it is in the configuration's `directory`.
pub(crate) fn remove_credential(path: &Path, directory: &Path) -> io::Result<()> {
    let file = HostFile::of_root(path);
    if path.parent() == Some(directory) { file.remove() } else { remove_lines(&file, |_| true).map(drop) }
}

/// Removes sitegate's lines from `file`, and the `certificates` if those lines name them.
pub(crate) fn remove_with_certificates(file: &HostFile, certificates: &[HostFile]) -> io::Result<()> {
    let has_named_them = remove_lines(file, |_| true)?.iter().any(|line| line.starts_with("ssl_cert"));
    certificates.iter().filter(|_| has_named_them).try_for_each(HostFile::remove)
}

/// Removes the `selected` lines of sitegate's block, and the file if nothing is left. Returns those lines.
pub(crate) fn remove_lines(file: &HostFile, selected: impl Fn(&String) -> bool) -> io::Result<Vec<String>> {
    let text = file.read()?.unwrap_or_default();
    let (removed, kept): (Vec<_>, Vec<_>) = block::lines(&text).into_iter().partition(selected);
    let rest = block::shrunk(&text, kept);
    match (removed.is_empty(), rest.is_empty()) {
        (true, _) => Ok(()),
        (false, true) => file.remove(),
        (false, false) => file.write(&rest, PRIVATE_FILE),
    }
    .map(|()| removed)
}
