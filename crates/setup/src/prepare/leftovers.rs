//! Finds sitegate's changes by their names and marks. 0.4.0 kept no record, and a base backup brings the other site's
//! settings along.

use std::io;
use std::path::{Path, PathBuf};

use sitegate_backend::config::Config as FenceConfig;
use sitegate_host::modes::PRIVATE_FILE;
use sitegate_postgres::installation::Installation;
use sitegate_replica::recipe::levels;

use super::block;
use super::host_file::HostFile;
use super::ssh_access::{KNOWN_HOSTS, key_file, restriction};
use super::sshd::{self, Sshd};
use super::{mariadb, postgres};

/// Removes the settings, certificates and access rules for the servers of `fenced`.
pub(crate) fn remove_settings(fenced: &FenceConfig) -> io::Result<()> {
    for server in Installation::all(fenced)?.iter().filter(|it| it.config_file().exists()) {
        let beside = |name| postgres::file(server, server.config_file().with_file_name(name));
        remove_lines(&postgres::file(server, server.setting("hba_file")?), |_| true)?;
        for file in [beside(postgres::SETTINGS_FILE), postgres::file(server, server.config_file())] {
            remove_with_certificates(&file, &[beside(postgres::CERTIFICATE_FILE)])?;
        }
    }
    for (directory, (_, options)) in levels(fenced) {
        remove_lines(&Sshd::ask(None).authorized_keys(), |line| {
            line.starts_with(&restriction(directory, options))
        })?;
        if let Some((files, certificates)) = mariadb::layout().filter(|_| options.recipe == "mariadb") {
            let certificates = mariadb::tls::FILES.map(|name| HostFile::of_root(certificates.join(name)));
            files
                .into_iter()
                .try_for_each(|file| remove_with_certificates(&HostFile::of_root(file), &certificates))?;
        }
    }
    Ok(())
}

/// The files with which the servers of `fenced` reach the other site. Several tickets may share one.
pub(crate) fn credentials(fenced: &FenceConfig) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::from_iter(Installation::all(fenced)?.into_iter().map(|it| it.options.password_file));
    for (directory, (_, options)) in levels(fenced) {
        files.extend([KNOWN_HOSTS.into(), sshd::file().path, key_file(directory, options).0]);
        files.extend((options.recipe == "mariadb").then(|| mariadb::accounts::password_file(options).into()));
    }
    Ok(files)
}

/// Removes one of the [`credentials`], if it is in the configuration's `directory`.
pub(crate) fn remove_credential(path: &Path, directory: &Path) -> io::Result<()> {
    let file = HostFile::of_root(path);
    if path.parent() == Some(directory) { file.remove() } else { remove_lines(&file, |_| true).map(drop) }
}

fn remove_with_certificates(file: &HostFile, certificates: &[HostFile]) -> io::Result<()> {
    let has_named_them = remove_lines(file, |_| true)?.iter().any(|line| line.starts_with("ssl_cert"));
    certificates.iter().filter(|_| has_named_them).try_for_each(HostFile::remove)
}

/// Removes the `selected` lines of sitegate's block, and the file if nothing is left. Returns those lines.
fn remove_lines(file: &HostFile, selected: impl Fn(&String) -> bool) -> io::Result<Vec<String>> {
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
