//! The steps that a site still needs, and the helpers that plan them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io;
use std::net::{IpAddr, ToSocketAddrs, UdpSocket};
use std::path::{Path, PathBuf};

use sitegate_config::{DIRECTORY_DEFAULT, FENCED_FILE};
use sitegate_host::modes::{PRIVATE_FILE, PUBLIC_FILE};

use super::block::{self, Place};
use super::host_file::HostFile;
use super::message::{
    self, Contents, Data, FirstGrant, Occasion, Product, Reply, Request, Service, Site, Template,
};
use super::moves::Moves;
use super::record::{Phase, Recorder};

type Work = Box<dyn FnOnce(&mut Recorder<'_>) -> io::Result<()>>;

pub(crate) struct Step {
    pub(crate) ticket: String,
    pub(crate) phase: Phase,
    /// The step's effect, worded to follow "will"; empty for sitegate's own state.
    pub(crate) text: String,
    pub(crate) work: Work,
}

/// The steps of one site, while they are worked out.
pub(crate) struct Plan<'r> {
    pub(crate) request: &'r Request,
    /// The ticket that is being planned.
    pub(crate) ticket: String,
    /// Whether the ticket's plan is in force here already. No step stops its service then.
    pub(crate) is_gated: bool,
    pub(crate) moves: Moves,
    /// The directories that any ticket replicates, or is going to.
    pub(crate) replicated: BTreeSet<PathBuf>,
    /// The replicated subvolume of each ticket that has one.
    pub(crate) subvolumes: BTreeMap<String, PathBuf>,
    pub(crate) reply: Reply,
    pub(crate) steps: Vec<Step>,
}

impl<'r> Plan<'r> {
    pub(crate) fn step(
        &mut self,
        phase: Phase,
        text: String,
        work: impl FnOnce(&mut Recorder<'_>) -> io::Result<()> + 'static,
    ) {
        self.steps.push(Step { ticket: self.ticket.clone(), phase, text, work: Box::new(work) });
    }

    /// The reply, with the list of changes.
    pub(crate) fn listed(mut self) -> Reply {
        for step in self.steps.iter().filter(|it| it.phase == Phase::Disable) {
            self.reply.facts.services.entry(step.ticket.clone()).or_default().is_enabled = true;
        }
        let keys = self.reply.keys.iter().flat_map(|(ticket, keys)| {
            keys.iter()
                .map(move |(name, value)| format!("set {name} = {value:?} for {ticket} in {FENCED_FILE}"))
        });
        let moves = self
            .moves
            .0
            .iter()
            .map(|(ticket, it)| format!("change the directory of {ticket} to {}", it.to.display()));
        let texts = |phase| self.steps.iter().filter(move |it| it.phase == phase).map(|it| it.text.clone());
        let steps = keys
            .chain(moves)
            .chain(self.reply.steps.iter().cloned())
            .chain(Phase::ALL.into_iter().flat_map(texts).filter(|text| !text.is_empty()))
            .collect();
        Reply { steps, ..self.reply }
    }

    pub(crate) fn create_directory(&mut self, path: PathBuf, mode: u32) {
        self.step(Phase::Configure, format!("create {}", path.display()), move |host| {
            host.create_directory(&path, mode)
        });
    }

    /// Gives `file` these contents, unless it has them. `what` precedes the path in the list.
    pub(crate) fn write(
        &mut self,
        phase: Phase,
        what: &str,
        file: HostFile,
        text: String,
        mode: u32,
    ) -> io::Result<()> {
        if file.text()? != text {
            self.step(phase, format!("{what} {}", file.path.display()), move |host| {
                host.write(&file, text.as_bytes(), mode)
            });
        }
        Ok(())
    }

    /// Like [`write`](Self::write), for the lines of sitegate's block at the end of `file`.
    pub(crate) fn edit(
        &mut self,
        phase: Phase,
        what: &str,
        file: HostFile,
        mode: u32,
        edit: impl Fn(Vec<String>) -> Vec<String> + 'static,
    ) -> io::Result<()> {
        let before = block::lines(file.text()?.as_bytes());
        if edit(before.clone()) != before {
            self.step(phase, format!("{what} {}", file.path.display()), move |host| {
                host.edit_block(&file, Place::Bottom, mode, edit)
            });
        }
        Ok(())
    }

    /// Adds the `settings` that a server lacks to `file`, below the heading of their `group`.
    pub(crate) fn set(&mut self, phase: Phase, file: HostFile, group: Option<&str>, settings: Vec<String>) {
        if !settings.is_empty() {
            let text = format!("set {} in {}", settings.join(", "), file.path.display());
            let lines = Vec::from_iter(group.map(str::to_owned).into_iter().chain(settings));
            self.step(phase, text, move |host| {
                host.edit_block(&file, Place::Bottom, PUBLIC_FILE, |old| block::replacing(old, &lines))
            });
        }
    }

    /// Adds a key to the ticket's level in fenced.toml.
    pub(crate) fn set_key(&mut self, name: &str, value: &impl ToString) {
        if !self.is_gated {
            self.reply
                .keys
                .entry(self.ticket.clone())
                .or_default()
                .insert(name.to_owned(), value.to_string());
        }
    }

    /// Names something that the user has to do first, with its cure.
    pub(crate) fn obstacle(&mut self, text: impl Display) {
        self.reply.obstacles.push(format!("ticket {}: {text}", self.ticket));
    }

    /// Adds a note about a side effect of the changes.
    pub(crate) fn note(&mut self, text: impl Into<String>) {
        if !self.is_gated {
            self.reply.notes.insert(text.into());
        }
    }

    pub(crate) fn service(&mut self) -> &mut Service {
        self.reply.facts.services.entry(self.ticket.clone()).or_default()
    }

    /// Reports the ticket's data at this site, compares it with the other sites', and marks it with the agent's `flag`.
    pub(crate) fn found(&mut self, own: &Data, flag: PathBuf, mode: u32) {
        self.service().data = Some(own.clone());
        if self.is_gated {
            return;
        }
        let Request { site: here, sources, adopts, .. } = self.request;
        let others =
            Vec::from_iter(message::data(&self.ticket, self.sites()).filter(|(site, _)| site != here));
        let source = sources.get(&self.ticket);
        let is_source = source.is_some_and(|it| it.site == *here);
        let directory = &own.directory;
        for (site, other) in others.iter().filter(|_| !is_source) {
            if let Some((ours, theirs)) =
                own.version.as_ref().zip(other.version.as_ref()).filter(|(a, b)| a != b)
            {
                let text = format!(
                    "the server has version {ours} at {here}, and {theirs} at {site}: a standby needs its primary's version"
                );
                if own.product == Product::Postgres || *adopts {
                    self.obstacle(text);
                } else {
                    self.note(text);
                }
            }
        }
        match own.contents {
            Contents::Missing if is_source && own.product != Product::Files && *adopts => {
                self.obstacle(format!("{directory} holds no database: check the path"));
            }
            Contents::Missing
                if !others.is_empty() && others.iter().all(|(_, it)| it.contents == Contents::Missing) =>
            {
                self.note(format!(
                    "{directory} exists at neither site, so it has nothing to protect: check the path"
                ));
            }
            _ => {}
        }
        // Restored data has the identity of the data that it has replaced.
        let keeps_following = own.product == Product::Postgres
            && !self.request.is_again()
            && own.follows.is_some()
            && others.iter().all(|(_, other)| other.identity == own.follows);
        // On a host that only joins again, the agent's own state takes precedence.
        let is_known = source.is_none() && flag.parent().is_some_and(Path::exists);
        if keeps_following || is_known || own.contents == Contents::Missing {
            return;
        }
        let is_replaced = !is_source && source.is_none_or(|it| it.grant != FirstGrant::Decides);
        let text = match own.product {
            _ if !is_replaced || own.contents == Contents::Empty => String::new(),
            Product::Files => {
                format!("replace the files in {directory} by a copy, and keep those that differ aside")
            }
            _ => format!("replace the data in {directory} by a copy, and keep it aside"),
        };
        self.step(Phase::Stop, text, move |host| host.write(&HostFile::of_root(flag), b"", mode));
    }

    /// The secret that all sites share under `name`. This site has it in `file`, or gets it there. `make` makes one
    /// if no site has it, or if it `is_renewed`.
    pub(crate) fn secret(
        &mut self,
        name: &str,
        file: &Path,
        is_renewed: bool,
        make: impl FnOnce() -> io::Result<String>,
    ) -> io::Result<String> {
        let file = HostFile::of_root(file);
        let own = Some(file.text()?).filter(|text| !text.is_empty() && !is_renewed);
        let secret = self.shared(name, own.clone(), make)?;
        if own.is_none() {
            self.write(Phase::Configure, &format!("write {name} to"), file, secret.clone(), PRIVATE_FILE)?;
        }
        Ok(secret)
    }

    /// Whether the secret in `file` is renewed to lock a replaced host out. One elsewhere may have other uses.
    pub(crate) fn renews(&mut self, file: &Path, is_possible: impl FnOnce() -> bool) -> bool {
        if self.request.occasion != Occasion::NewHost {
            return false;
        }
        let renews = file.starts_with(DIRECTORY_DEFAULT) && (!self.is_gated || is_possible());
        self.reply.notes.extend((!renews).then(|| {
            format!("the old host knows the secret in {}: change it, or wipe that host", file.display())
        }));
        renews
    }

    /// Like [`secret`](Self::secret), for one that the caller reads and writes.
    pub(crate) fn shared(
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

    /// The source and its configuration, if `--adopt` makes this site's empty database the standby.
    pub(crate) fn template(&self) -> Option<(&'r str, &'r Template)> {
        let Request { site: here, sources, adopts, .. } = self.request;
        let service =
            |name: &String| self.sites().iter().find(|it| it.name == *name)?.facts.services.get(&self.ticket);
        let is_fresh = service(here)?.data.as_ref()?.contents <= Contents::Empty;
        let source = &sources
            .get(&self.ticket)
            .filter(|it| {
                *adopts && !self.request.is_again() && is_fresh && !self.is_gated && it.site != *here
            })?
            .site;
        Some((source, &service(source)?.template))
    }

    pub(crate) fn sites(&self) -> &'r [Site] {
        &self.request.sites
    }

    /// The other sites.
    pub(crate) fn peers(&self) -> impl Iterator<Item = &'r Site> + use<'r> {
        let request = self.request;
        request.sites.iter().filter(|site| site.name != request.site)
    }

    pub(crate) fn note_port(&mut self, port: &str) {
        self.note(format!("the firewall has to let the sites reach each other's TCP port {port}"));
    }

    /// The addresses from which any site may connect: those of its names, and those that it sends from.
    pub(crate) fn addresses(&mut self) -> BTreeSet<IpAddr> {
        let resolve = |site: &Site| {
            Vec::from_iter(site.hosts.iter().flat_map(|host| (host.as_str(), 1).to_socket_addrs()).flatten())
        };
        for peer in self.peers().flat_map(resolve) {
            // Connecting a UDP socket sends no packet.
            let socket = UdpSocket::bind(if peer.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" });
            let source = socket.and_then(|socket| socket.connect(peer).and_then(|()| socket.local_addr()));
            self.reply.facts.source_addresses.extend(source.map(|it| it.ip()));
        }
        let named = self.sites().iter().flat_map(resolve).map(|address| address.ip());
        let sources = self.sites().iter().flat_map(|site| site.facts.source_addresses.iter().copied());
        named.chain(sources).filter(|address| !address.is_loopback()).collect()
    }
}
