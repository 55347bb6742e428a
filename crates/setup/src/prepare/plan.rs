//! The steps that a site still lacks, and the means to work them out.

use std::collections::BTreeSet;
use std::net::{IpAddr, ToSocketAddrs, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{fs, io};

use ring::rand::{SecureRandom, SystemRandom};
use sitegate_host::causes::with_causes;
use sitegate_host::durable;
use sitegate_host::modes::{PRIVATE_DIRECTORY, ensure_directory};

use super::message::{Reply, Request, Site, Stage};
use crate::systemctl::systemctl;

/// The mode of a file with a secret.
pub(super) const SECRET: u32 = 0o600;

pub(super) struct Step {
    pub(super) stage: Stage,
    /// What it does, after "will".
    pub(super) text: String,
    pub(super) work: Box<dyn FnOnce() -> io::Result<()>>,
}

/// The steps of one site, while they are worked out.
pub(super) struct Plan<'r> {
    pub(super) request: &'r Request,
    /// Whether sitegate runs the resource at hand already. Nothing of it is stopped then.
    pub(super) is_in_use: bool,
    /// The resources whose present settings do not count, because they leave with the data that is moved aside.
    pub(super) replaced: BTreeSet<String>,
    pub(super) reply: Reply,
    pub(super) steps: Vec<Step>,
}

impl<'r> Plan<'r> {
    pub(super) fn step(
        &mut self,
        stage: Stage,
        text: String,
        work: impl FnOnce() -> io::Result<()> + 'static,
    ) {
        self.steps.push(Step { stage, text, work: Box::new(work) });
    }

    pub(super) fn systemctl(&mut self, stage: Stage, verb: &'static str, unit: &str) {
        let unit = unit.to_owned();
        self.step(stage, format!("{verb} {unit}"), move || systemctl(&[verb, "--", &unit]).map(drop));
    }

    /// Changes a file of root's as `edit` says, unless it is so already. `what` precedes the path in the list.
    pub(super) fn edit(
        &mut self,
        what: &str,
        file: &Path,
        mode: u32,
        edit: impl Fn(&[u8]) -> Vec<u8> + 'static,
    ) -> io::Result<()> {
        let before = read(file)?;
        if edit(&before) != before {
            let file = file.to_owned();
            // An earlier step may change the file too.
            self.step(Stage::Configure, format!("{what} {}", file.display()), move || {
                write(&file, &edit(&read(&file)?), mode)
            });
        }
        Ok(())
    }

    /// The secret that all sites share under `name`. This site has it in `file`, or gets it there. `make` makes one
    /// if no site has it.
    pub(super) fn secret(
        &mut self,
        name: &str,
        file: &Path,
        make: impl FnOnce() -> io::Result<String>,
    ) -> io::Result<String> {
        let own = Some(String::from_utf8_lossy(&read(file)?).into_owned()).filter(|text| !text.is_empty());
        let secret = self.shared(name, own.clone(), make)?;
        if own.is_none() {
            let text = secret.clone();
            self.edit(&format!("write {name} to"), file, SECRET, move |_| text.clone().into_bytes())?;
        }
        Ok(secret)
    }

    /// Like [`secret`](Self::secret), for one that the caller reads and writes.
    pub(super) fn shared(
        &mut self,
        name: &str,
        own: Option<String>,
        make: impl FnOnce() -> io::Result<String>,
    ) -> io::Result<String> {
        match (self.request.secrets.get(name), own) {
            (Some(agreed), Some(own)) if agreed.trim() != own.trim() => Err(io::Error::other(format!(
                "the sites differ in {name}: delete the one that is not in use"
            ))),
            (Some(agreed), _) => Ok(agreed.clone()),
            (None, Some(own)) => Ok(self.reply.present.entry(name.to_owned()).or_insert(own).clone()),
            (None, None) => Ok(self.reply.offered.entry(name.to_owned()).or_insert(make()?).clone()),
        }
    }

    pub(super) fn sites(&self) -> &'r [Site] {
        &self.request.sites
    }

    pub(super) fn is_own(&self, site: &Site) -> bool {
        site.name == self.request.site
    }

    pub(super) fn note_port(&mut self, port: &str) {
        self.reply
            .notes
            .insert(format!("the firewall has to let the sites reach each other's TCP port {port}"));
    }

    /// The addresses from which any site may connect: those of its names, and those that it sends from.
    pub(super) fn addresses(&mut self) -> BTreeSet<IpAddr> {
        let resolve = |site: &Site| {
            Vec::from_iter(site.hosts.iter().flat_map(|host| (host.as_str(), 1).to_socket_addrs()).flatten())
        };
        for peer in self.sites().iter().filter(|site| site.name != self.request.site).flat_map(resolve) {
            // This sends nothing.
            let socket = UdpSocket::bind(if peer.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" });
            let source = socket.and_then(|socket| socket.connect(peer).and_then(|()| socket.local_addr()));
            self.reply.facts.source_addresses.extend(source.map(|it| it.ip()));
        }
        let named = self.sites().iter().flat_map(resolve).map(|address| address.ip());
        let sources = self.sites().iter().flat_map(|site| site.facts.source_addresses.iter().copied());
        named.chain(sources).filter(|address| !address.is_loopback()).collect()
    }
}

/// The contents of `file`; empty if it is missing.
pub(crate) fn read(file: &Path) -> io::Result<Vec<u8>> {
    Ok(durable::read(file).map_err(|error| io::Error::other(with_causes(&error)))?.unwrap_or_default())
}

/// Replaces `file`, or creates it with `mode`.
pub(crate) fn write(file: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    ensure_directory(file.parent().unwrap_or(file), PRIVATE_DIRECTORY)?;
    let written = fs::canonicalize(file)
        .map_or_else(|_| durable::write_with_mode(file, bytes, mode), |real| durable::rewrite(&real, bytes));
    written.map_err(|error| io::Error::other(with_causes(&error)))
}

pub(super) fn password() -> io::Result<String> {
    let mut bytes = [0; 16];
    SystemRandom::new().fill(&mut bytes).map_err(|_| io::Error::other("the system has no random numbers"))?;
    Ok(format!("{:032x}\n", u128::from_be_bytes(bytes)))
}

/// Fails unless all `programs` are installed. Each has the name of its package on Debian.
pub(super) fn require(programs: &[(&str, &str)]) -> io::Result<()> {
    let directories = ["/usr/bin", "/usr/sbin", "/usr/local/bin", "/bin"].map(PathBuf::from);
    let missing =
        programs.iter().filter(|(program, _)| !directories.iter().any(|it| it.join(program).exists()));
    let missing =
        Vec::from_iter(missing.map(|(program, package)| format!("{program} (on Debian: {package})")));
    if missing.is_empty() { Ok(()) } else { Err(io::Error::other(format!("install {}", missing.join(", ")))) }
}

/// The output of a program that has to succeed.
pub(super) fn output(command: &mut Command) -> io::Result<String> {
    let output = command.stdin(Stdio::null()).output()?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!(
            "{} failed: {}",
            command.get_program().to_string_lossy(),
            why.trim()
        )));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
