//! The restricted ssh keys with which the sites copy from each other.

use std::io::{BufRead, BufReader, Read};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use sitegate_backend::drivers::replica::{Options, PROGRAM};
use sitegate_host::modes::{PRIVATE_FILE, PUBLIC_FILE};
use sitegate_replica::recipe::command_line::PROBE;

use super::block::{self, Place};
use super::change::digest;
use super::host_file::HostFile;
use super::leftovers;
use super::message::{Site, Stage};
use super::plan::Plan;
use super::programs::{output, require};
use super::record::Phase;
use super::sshd::{self, Sshd, public_key};

const KNOWN_HOSTS: &str = "/root/.ssh/known_hosts";
const USUAL_PORT: u16 = 22;
const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// How a recipe's standby logs in at the primary.
pub(crate) struct Access {
    pub(crate) key: Key,
    /// The recipe's setting for the port of sshd.
    pub(crate) port_setting: &'static str,
    /// Whether the key runs `rrsync`, and not the recipe's verb `send`.
    pub(crate) is_rsync: bool,
}

/// Where a recipe looks for its key.
pub(crate) enum Key {
    Fixed(&'static str),
    /// In a file that is named after the recipe and the directory, or else in this one.
    OfDirectory {
        fallback: Option<&'static str>,
    },
}

impl Access {
    /// The files with which a level reaches the other site.
    pub(crate) fn credentials(&self, directory: &Path, options: &Options) -> Vec<PathBuf> {
        vec![KNOWN_HOSTS.into(), sshd::file().path, key_file(self, directory, options).0]
    }

    /// Stops admitting the other site to `directory`.
    pub(crate) fn revoke(&self, directory: &Path) -> io::Result<()> {
        let head = restriction(self, directory);
        leftovers::remove_lines(&Sshd::ask(None).authorized_keys(), |line| line.starts_with(&head)).map(drop)
    }
}

/// The key of a level, and whether the recipe finds it without a setting.
fn key_file(access: &Access, directory: &Path, options: &Options) -> (PathBuf, bool) {
    if let Some(file) = options.settings.get("key-file") {
        return (file.into(), true);
    }
    let fallback = match access.key {
        Key::Fixed(file) => return (file.into(), true),
        Key::OfDirectory { fallback } => fallback.map(PathBuf::from),
    };
    let recipe = &options.recipe;
    let name = directory.to_string_lossy().replace('/', "-");
    // rsync and ssh would interpret these characters.
    if name.contains(['\'', '%', '$']) {
        return (format!("/etc/sitegate/{recipe}-{}.key", &digest(name.as_bytes())[..12]).into(), false);
    }
    // The recipe prefers a directory's own key.
    let own = PathBuf::from(format!("/etc/sitegate/{recipe}{name}.key"));
    let is_listed = || {
        Sshd::ask(None)
            .authorized_keys()
            .text()
            .is_ok_and(|text| text.contains(&restriction(access, directory)))
    };
    (fallback.filter(|it| !own.exists() && it.exists() && is_listed()).unwrap_or(own), true)
}

/// The options of the key that can only copy `directory`.
fn restriction(access: &Access, directory: &Path) -> String {
    let path = directory.to_string_lossy();
    let is_plain = path.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    let path = if is_plain {
        path.into_owned()
    } else {
        format!("'{}'", path.replace('\'', r"'\''").replace('"', "\\\""))
    };
    let program = if access.is_rsync { "rrsync -ro".to_owned() } else { format!("/usr/sbin/{PROGRAM} send") };
    format!("restrict,command=\"{program} {path}\"")
}

/// Lets the other sites copy a level's directory, and this one theirs.
pub(crate) fn admit(
    plan: &mut Plan<'_>,
    access: &Access,
    directory: &Path,
    options: &Options,
) -> io::Result<()> {
    require(&[("ssh", "openssh-client"), ("ssh-keygen", "openssh-client"), ("sshd", "openssh-server")])?;
    let sshd = Sshd::ask(plan.peers().next());
    admit_root(plan, &sshd)?;
    plan.reply.facts.host_keys = sshd.host_keys();
    if plan.reply.facts.host_keys.is_empty() {
        plan.obstacle(
            "sshd has no host key that the other site could verify: run `ssh-keygen -A`, and check `sshd -T`",
        );
    }
    plan.reply.facts.ssh_ports =
        sshd.values("listenaddress").filter_map(|it| it.rsplit(':').next()?.parse().ok()).collect();

    let scratch = tempfile::tempdir()?;
    let copy = HostFile::of_root(scratch.path().join("key"));
    let make = || {
        output(
            Command::new("ssh-keygen")
                // RHEL refuses Ed25519 in FIPS mode.
                .args(["-q", "-t", "ecdsa", "-N", "", "-C", "sitegate", "-f"])
                .arg(&copy.path),
        )?;
        fs::read_to_string(&copy.path)
    };
    let (file, is_found) = key_file(access, directory, options);
    if !is_found {
        plan.set_key("key-file", &file.display());
    }
    let head = restriction(access, directory);
    let listed = block::lines(sshd.authorized_keys().text()?.as_bytes());
    let is_renewed = plan.renews(&file, || listed.iter().any(|it| it.starts_with(&head)));
    copy.write(
        plan.secret(&format!("the ssh key for {}", directory.display()), &file, is_renewed, make)?.as_bytes(),
        PRIVATE_FILE,
    )?;
    let key = public_key(&copy.path)?;
    let line = format!("{head} {key}");
    if !sshd.authorized_keys().text()?.lines().any(|it| it.starts_with(&line)) {
        let what = format!("admit that key as root, only to read {}, in", directory.display());
        plan.edit(Phase::Configure, &what, sshd.authorized_keys(), PRIVATE_FILE, move |mut old| {
            // The directory has had another key, or the key another directory.
            old.retain(|it| !it.starts_with(&head) && !it.ends_with(&key));
            [old, vec![line.clone()]].concat()
        })?;
    }

    let setting = access.port_setting;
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
        // A running agent has been trying the key before it was admitted, and OpenSSH 9.8 bans such a client for a while.
        // Nothing of that ticket stops here, and the agent reports a key that does not work.
        if plan.request.stage == Stage::TryKeys
            && !plan.is_gated
            && let Err(why) = try_key(&file, &peer.hosts[0], port, access)
        {
            plan.obstacle(format!(
                "cannot copy from {} ({why}): open its port {port} for this site, and let its sshd admit root with a key",
                peer.name
            ));
        }
    }
    Ok(())
}

/// Makes an exception for the sites' keys if sshd refuses root, and keeps its addresses up to date.
fn admit_root(plan: &mut Plan<'_>, sshd: &Sshd) -> io::Result<()> {
    let addresses = Vec::from_iter(plan.addresses().iter().map(ToString::to_string)).join(",");
    let (file, lines) = (sshd::file(), sshd::exception(&addresses));
    let present = block::lines(file.text()?.as_bytes());
    let text = format!(
        "let sshd admit root from {addresses}, only for a key's fixed command, in {}",
        file.path.display()
    );
    if present != lines
        && (sshd.refuses_root() || !present.is_empty())
        && plan.steps.iter().all(|it| it.text != text)
    {
        plan.step(Phase::Configure, text, move |host| {
            host.edit_block(&file, Place::Bottom, PUBLIC_FILE, |_| lines.clone())?;
            sshd::reload_for(&file.path)
        });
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
fn try_key(key: &Path, host: &str, port: u16, access: &Access) -> io::Result<String> {
    let words = format!(
        "-p {port} -o IdentitiesOnly=yes -o BatchMode=yes -o ConnectTimeout=5 -o ConnectionAttempts=2 -o ServerAliveInterval=3 -o ControlPath=none"
    );
    if !access.is_rsync {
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
