//! The restricted ssh keys with which the sites copy from each other, and the preparation of copied files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::replica::{Options, PROGRAM};
use sitegate_host::modes::{PUBLIC_DIRECTORY, ensure_directory};
use sitegate_replica::recipe::levels;

use super::block::{self, Place};
use super::message::Stage;
use super::plan::{Plan, SECRET, output, read, require, write};

const AUTHORIZED_KEYS: &str = "/root/.ssh/authorized_keys";
const KNOWN_HOSTS: &str = "/root/.ssh/known_hosts";
const USUAL_KEY: &str = "/etc/sitegate/files.key";

pub(super) fn files(plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
    for (directory, (_, options)) in
        levels(fenced).into_iter().filter(|(_, (_, options))| options.recipe == "files")
    {
        require(&[("rsync", "rsync"), ("rrsync", "rsync"), ("python3", "python3")])?;
        if options.settings.get("user").is_some_and(|user| user != "root") {
            return Err(io::Error::other("only root's ssh is prepared: follow docs/files.md"));
        }
        if !directory.exists() {
            let path = directory.to_owned();
            plan.step(Stage::Configure, format!("create {}", path.display()), move || {
                ensure_directory(&path, PUBLIC_DIRECTORY)
            });
        }
        // The recipe prefers a directory's own key.
        let own = PathBuf::from(format!(
            "/etc/sitegate/files{}.key",
            directory.to_string_lossy().replace('/', "-")
        ));
        let is_listed = String::from_utf8_lossy(&read(AUTHORIZED_KEYS.as_ref())?)
            .contains(&restriction(directory, options));
        let usual =
            if !own.exists() && is_listed && Path::new(USUAL_KEY).exists() { USUAL_KEY.into() } else { own };
        admit(plan, (directory, options), &usual, "port")?;
    }
    Ok(())
}

/// The options of the key that can only copy `directory`.
fn restriction(directory: &Path, options: &Options) -> String {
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

/// Lets the other sites copy a level's directory, and this one theirs. `port_setting` is the recipe's for ssh.
pub(super) fn admit(
    plan: &mut Plan<'_>,
    (directory, options): (&Path, &Options),
    usual_key: &Path,
    port_setting: &str,
) -> io::Result<()> {
    require(&[("ssh", "openssh-client"), ("ssh-keygen", "openssh-client"), ("sshd", "openssh-server")])?;
    if output(Command::new("/usr/sbin/sshd").arg("-T"))
        .is_ok_and(|settings| settings.lines().any(|line| line == "permitrootlogin no"))
    {
        return Err(io::Error::other("sshd refuses root: set `PermitRootLogin forced-commands-only`"));
    }
    let scratch = tempfile::tempdir()?;
    let copy = scratch.path().join("key");
    let keygen = |options: &[&str]| output(Command::new("ssh-keygen").args(options).arg("-f").arg(&copy));
    let make = || {
        keygen(&["-q", "-t", "ed25519", "-N", "", "-C", "sitegate"]).and_then(|_| fs::read_to_string(&copy))
    };
    let file = options.settings.get("key-file").map_or(usual_key, Path::new);
    let key = plan.secret(&format!("the ssh key for {}", directory.display()), file, make)?;
    write(&copy, key.as_bytes(), SECRET)?;
    let public = without_comment(&keygen(&["-y", "-P", ""])?);
    let line = format!("{} {public}", restriction(directory, options));
    plan.edit(
        &format!("admit that key, only to read {}, in", directory.display()),
        AUTHORIZED_KEYS.as_ref(),
        SECRET,
        move |text| {
            let is_listed = String::from_utf8_lossy(text).lines().any(|it| it.starts_with(&line));
            if is_listed {
                text.to_vec()
            } else {
                block::with(text, &[block::lines(text), vec![line.clone()]].concat(), Place::Bottom)
            }
        },
    )?;

    let own_keys = fs::read_dir("/etc/ssh")?
        .flatten()
        .filter(|entry| entry.file_name().to_string_lossy().ends_with("_key.pub"));
    plan.reply.facts.host_keys = own_keys
        .flat_map(|entry| fs::read_to_string(entry.path()))
        .map(|key| without_comment(&key))
        .collect();
    let port = options.settings.get(port_setting).map_or("22", String::as_str);
    plan.note_port(port);
    let mut lines = BTreeSet::new();
    for site in plan.sites().iter().filter(|site| !plan.is_own(site)) {
        for host in
            site.hosts.iter().map(|host| if port == "22" { host.clone() } else { format!("[{host}]:{port}") })
        {
            lines.extend(site.facts.host_keys.iter().map(|key| format!("{host} {key}")));
        }
    }
    plan.edit("list the other site's host keys in", KNOWN_HOSTS.as_ref(), SECRET, move |text| {
        let host = |line: &str| line.split(' ').next().map(str::to_owned);
        let others =
            block::lines(text).into_iter().filter(|old| lines.iter().all(|new| host(new) != host(old)));
        block::with(text, &Vec::from_iter(BTreeSet::from_iter(others.chain(lines.clone()))), Place::Bottom)
    })
}

/// Takes the key for a level's directory out of sitegate's block.
pub(crate) fn shut_out(directory: &Path, options: &Options) -> io::Result<()> {
    let text = read(AUTHORIZED_KEYS.as_ref())?;
    let mut lines = block::lines(&text);
    let count = lines.len();
    lines.retain(|line| !line.starts_with(&restriction(directory, options)));
    if lines.len() == count {
        Ok(())
    } else {
        write(AUTHORIZED_KEYS.as_ref(), &block::with(&text, &lines, Place::Bottom), SECRET)
    }
}

fn without_comment(public_key: &str) -> String {
    Vec::from_iter(public_key.split_whitespace().take(2)).join(" ")
}
