//! The restricted ssh keys with which the sites copy from each other.

use std::io::{BufRead, BufReader, Read};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use sitegate_backend::drivers::replica::{Options, PROGRAM};
use sitegate_host::modes::PRIVATE_FILE;
use sitegate_replica::recipe::command_line::PROBE;

use super::block;
use super::change::digest;
use super::host_file::HostFile;
use super::message::{Site, Stage};
use super::plan::Plan;
use super::programs::{output, require};
use super::record::Phase;

pub(super) const KNOWN_HOSTS: &str = "/root/.ssh/known_hosts";
const USUAL_KEY: &str = "/etc/sitegate/files.key";
const USUAL_PORT: u16 = 22;
const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// The settings of this host's sshd for a login as root.
pub(super) struct Sshd(String);

impl Sshd {
    /// `client` selects the `Match` blocks. If sshd does not tell, the defaults are tried.
    pub(super) fn ask(client: Option<&Site>) -> Self {
        let address = client
            .and_then(|site| site.facts.source_addresses.first())
            .map_or("0.0.0.0".to_owned(), ToString::to_string);
        let connection = format!("user=root,host={address},addr={address}");
        Self(output(Command::new("/usr/sbin/sshd").args(["-T", "-C", &connection])).unwrap_or_default())
    }

    fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix(' '))
    }

    pub(super) fn authorized_keys(&self) -> HostFile {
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

    fn host_keys(&self) -> Vec<String> {
        let usual = ["ed25519", "ecdsa", "rsa"].map(|kind| format!("/etc/ssh/ssh_host_{kind}_key"));
        let files =
            self.values("hostkey").chain(usual.iter().map(String::as_str).filter(|_| self.0.is_empty()));
        files.flat_map(|file| public_key(file.as_ref())).collect()
    }
}

/// The key of a level, and whether the recipe finds it without a setting.
pub(super) fn key_file(directory: &Path, options: &Options) -> (PathBuf, bool) {
    if let Some(file) = options.settings.get("key-file") {
        return (file.into(), true);
    }
    if options.recipe == "mariadb" {
        return ("/etc/sitegate/mariadb.key".into(), true);
    }
    let name = directory.to_string_lossy().replace('/', "-");
    // rsync and ssh would interpret these characters.
    if name.contains(['\'', '%', '$']) {
        return (format!("/etc/sitegate/files-{}.key", &digest(name.as_bytes())[..12]).into(), false);
    }
    // The recipe prefers a directory's own key.
    let own = PathBuf::from(format!("/etc/sitegate/files{name}.key"));
    let is_listed = || {
        Sshd::ask(None)
            .authorized_keys()
            .text()
            .is_ok_and(|text| text.contains(&restriction(directory, options)))
    };
    (if !own.exists() && Path::new(USUAL_KEY).exists() && is_listed() { USUAL_KEY.into() } else { own }, true)
}

/// The options of the key that can only copy `directory`.
pub(super) fn restriction(directory: &Path, options: &Options) -> String {
    let path = directory.to_string_lossy();
    let is_plain = path.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    let path = if is_plain {
        path.into_owned()
    } else {
        format!("'{}'", path.replace('\'', r"'\''").replace('"', "\\\""))
    };
    let program =
        if options.recipe == "files" { "rrsync -ro".to_owned() } else { format!("/usr/sbin/{PROGRAM} send") };
    format!("restrict,command=\"{program} {path}\"")
}

/// Lets the other sites copy a level's directory, and this one theirs.
pub(super) fn admit(plan: &mut Plan<'_>, directory: &Path, options: &Options) -> io::Result<()> {
    require(&[("ssh", "openssh-client"), ("ssh-keygen", "openssh-client"), ("sshd", "openssh-server")])?;
    plan.addresses();
    let sshd = Sshd::ask(plan.peers().next());
    if sshd.values("permitrootlogin").any(|value| value == "no") {
        plan.obstacle("sshd refuses root, whose key the other site needs to copy: set `PermitRootLogin forced-commands-only`");
    }
    plan.reply.facts.host_keys = sshd.host_keys();
    plan.reply.facts.ssh_ports =
        sshd.values("listenaddress").filter_map(|it| it.rsplit(':').next()?.parse().ok()).collect();

    let scratch = tempfile::tempdir()?;
    let copy = HostFile::of_root(scratch.path().join("key"));
    let make = || {
        output(
            Command::new("ssh-keygen")
                .args(["-q", "-t", "ed25519", "-N", "", "-C", "sitegate", "-f"])
                .arg(&copy.path),
        )?;
        fs::read_to_string(&copy.path)
    };
    let (file, is_found) = key_file(directory, options);
    if !is_found {
        plan.set_key("key-file", &file.display());
    }
    copy.write(
        plan.secret(&format!("the ssh key for {}", directory.display()), &file, make)?.as_bytes(),
        PRIVATE_FILE,
    )?;
    let line = format!("{} {}", restriction(directory, options), public_key(&copy.path)?);
    if !sshd.authorized_keys().text()?.lines().any(|it| it.starts_with(&line)) {
        let what = format!("admit that key as root, only to read {}, in", directory.display());
        plan.edit(Phase::Configure, &what, sshd.authorized_keys(), PRIVATE_FILE, move |old| {
            [old, vec![line.clone()]].concat()
        })?;
    }

    let setting = if options.recipe == "files" { "port" } else { "ssh-port" };
    for peer in plan.peers().filter(|peer| !peer.facts.host_keys.is_empty()) {
        let configured = options.settings.get(setting).and_then(|port| port.parse().ok());
        let port = configured.unwrap_or_else(|| if plan.is_gated { USUAL_PORT } else { find_port(peer) });
        plan.note_port(&port.to_string());
        if port != configured.unwrap_or(USUAL_PORT) {
            plan.set_key(setting, &port);
        }
        let hosts = peer
            .hosts
            .iter()
            .map(|host| if port == USUAL_PORT { host.clone() } else { format!("[{host}]:{port}") });
        let lines = Vec::from_iter(
            hosts.flat_map(|host| peer.facts.host_keys.iter().map(move |key| format!("{host} {key}"))),
        );
        let what = format!("list the host keys of {} in", peer.name);
        plan.edit(Phase::Configure, &what, HostFile::of_root(KNOWN_HOSTS), PRIVATE_FILE, move |old| {
            block::replacing(old, &lines)
        })?;
        if plan.request.stage == Stage::TryKeys
            && let Err(why) = try_key(&file, &peer.hosts[0], port, options)
        {
            plan.obstacle(format!(
                "cannot copy from {} ({why}): open its port {port} for this site, and let its sshd admit root with a key",
                peer.name
            ));
        }
    }
    Ok(())
}

/// The port of the peer's sshd. Behind NAT, the workstation and this site may need different ones.
fn find_port(peer: &Site) -> u16 {
    let mut ports = Vec::from_iter(peer.ssh_port.iter().chain(&peer.facts.ssh_ports).copied());
    ports.dedup();
    let greets = |address| -> io::Result<bool> {
        let stream = TcpStream::connect_timeout(&address, ANSWER_WITHIN)?;
        stream.set_read_timeout(Some(ANSWER_WITHIN))?;
        Ok(BufReader::new(stream.take(4)).lines().next().transpose()?.is_some_and(|line| line == "SSH-"))
    };
    let answers = |port: &&u16| {
        (peer.hosts[0].as_str(), **port)
            .to_socket_addrs()
            .into_iter()
            .flatten()
            .any(|it| greets(it).unwrap_or(false))
    };
    *ports.iter().filter(|_| ports.len() > 1).find(answers).or(ports.first()).unwrap_or(&USUAL_PORT)
}

/// Logs in as the recipe will, and runs the key's forced command without copying anything.
fn try_key(key: &Path, host: &str, port: u16, options: &Options) -> io::Result<String> {
    let words = format!(
        "-p {port} -o IdentitiesOnly=yes -o BatchMode=yes -o ConnectTimeout=8 -o ServerAliveInterval=3 -o ControlPath=none"
    );
    if options.recipe != "files" {
        return output(Command::new("ssh").arg("-i").arg(key).args(words.split(' ')).args([
            "-T",
            &format!("root@{host}"),
            PROBE,
        ]));
    }
    let source = if host.contains(':') { format!("root@[{host}]:/") } else { format!("root@{host}:/") };
    let shell = format!("ssh -i '{}' {words}", key.display());
    output(Command::new("rsync").args([
        "--timeout=20",
        "--list-only",
        "--exclude=*",
        "--rsh",
        &shell,
        &source,
    ]))
}

fn public_key(private: &Path) -> io::Result<String> {
    let derive = |_| output(Command::new("ssh-keygen").args(["-y", "-P", "", "-f"]).arg(private));
    let line = fs::read_to_string(private.with_added_extension("pub")).or_else(derive)?;
    Ok(Vec::from_iter(line.split_whitespace().take(2)).join(" "))
}
