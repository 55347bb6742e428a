//! This host's ssh server.

use std::path::Path;
use std::process::Command;
use std::{fs, io};

use super::host_file::HostFile;
use super::message::Site;
use super::programs::output;
use crate::systemctl::systemctl;

const PROGRAM: &str = "/usr/sbin/sshd";
const MAIN_FILE: &str = "/etc/ssh/sshd_config";
const OWN_FILE: &str = "/etc/ssh/sshd_config.d/zz-sitegate.conf";

/// The settings of this host's sshd for a login as root.
pub(crate) struct Sshd(String);

impl Sshd {
    /// `client` selects the `Match` blocks. If sshd does not tell, the defaults are tried.
    pub(crate) fn ask(client: Option<&Site>) -> Self {
        let address = client
            .and_then(|site| site.facts.source_addresses.first())
            .map_or("0.0.0.0".to_owned(), ToString::to_string);
        let connection = format!("user=root,host={address},addr={address}");
        Self(output(Command::new(PROGRAM).args(["-T", "-C", &connection])).unwrap_or_default())
    }

    /// Since OpenSSH 10.4, the names have capitals.
    pub(crate) fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let settings = self.0.lines().filter_map(|line| line.split_once(' '));
        settings.filter(move |(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    pub(crate) fn authorized_keys(&self) -> HostFile {
        // A file that all users share would admit the key for each of them.
        let is_roots = |it: &&str| *it != "none" && (!it.starts_with('/') || it.contains('%'));
        let pattern = self
            .values("authorizedkeysfile")
            .flat_map(str::split_whitespace)
            .find(is_roots)
            .unwrap_or(".ssh/authorized_keys");
        HostFile::of_root(
            Path::new("/root").join(pattern.replace("%h", "/root").replace("%u", "root").replace("%U", "0")),
        )
    }

    /// When in doubt this returns false, and the trial of the key decides.
    pub(crate) fn refuses_root(&self) -> bool {
        let lacks_root = |name| {
            let users = Vec::from_iter(
                self.values(name).flat_map(str::split_whitespace).filter_map(|it| it.split('@').next()),
            );
            !users.is_empty() && users.iter().all(|it| *it != "root" && !it.contains(['*', '?']))
        };
        self.values("permitrootlogin").any(|it| it == "no")
            || lacks_root("allowusers")
            || lacks_root("allowgroups")
    }

    pub(crate) fn host_keys(&self) -> Vec<String> {
        let usual = ["ed25519", "ecdsa", "rsa"].map(|kind| format!("/etc/ssh/ssh_host_{kind}_key"));
        let is_unknown = self.values("hostkey").next().is_none();
        let files = self.values("hostkey").chain(usual.iter().map(String::as_str).filter(|_| is_unknown));
        files.flat_map(|file| public_key(file.as_ref())).collect()
    }
}

/// The file for the [`exception`]. SUSE's main file is in /usr, and includes the directory.
pub(crate) fn file() -> HostFile {
    let includes = |line: &str| !line.trim_start().starts_with('#') && line.contains("sshd_config.d/*");
    let has_directory = fs::read_to_string(MAIN_FILE).map_or(true, |text| text.lines().any(includes));
    HostFile::of_root(if has_directory { OWN_FILE } else { MAIN_FILE })
}

/// The lines that admit root from `addresses`, but to no shell.
pub(crate) fn exception(addresses: &str) -> Vec<String> {
    let head = format!("Match User root Address {addresses}");
    [&*head, "PermitRootLogin forced-commands-only", "AllowUsers root", "AllowGroups root", "Match all"]
        .map(str::to_owned)
        .into()
}

/// Reloads sshd if `changed` is one of its files. It would exit over a mistake in them, so they are checked first.
pub(crate) fn reload_for(changed: &Path) -> io::Result<()> {
    if changed != MAIN_FILE && changed != OWN_FILE {
        return Ok(());
    }
    output(Command::new(PROGRAM).arg("-t"))?;
    // A pattern may match no unit.
    systemctl(&["try-reload-or-restart", "ss[h].service", "ssh[d].service"]).map(drop)
}

pub(crate) fn public_key(private: &Path) -> io::Result<String> {
    let derive = |_| output(Command::new("ssh-keygen").args(["-y", "-P", "", "-f"]).arg(private));
    let line = fs::read_to_string(private.with_added_extension("pub")).or_else(derive)?;
    Ok(Vec::from_iter(line.split_whitespace().take(2)).join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_read_with_and_without_capitals() {
        for printed in [
            "permitrootlogin no\nhostkey /k\nhostkeyagent none",
            "PermitRootLogin no\nHostKey /k\nHostKeyAgent none",
        ] {
            let sshd = Sshd(printed.to_owned());
            assert!(sshd.refuses_root());
            assert_eq!(Vec::from_iter(sshd.values("hostkey")), ["/k"]);
        }
    }
}
