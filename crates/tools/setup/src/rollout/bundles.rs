//! Installs bundles with `sitegate join` on their hosts.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::Deserialize;
use sitegate_config::Member;

use super::follow::{difference, record};
use super::installed::Installed;
use super::probe::{self, Peer};
use super::survey::Survey;
use crate::bundle::Bundle;
use crate::pki::SetupDirectory;
use crate::risk::{Risk, RiskArgs};
use crate::ssh::Host;
use crate::ssh::away::Away;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The change that a bundle is meant to make on its host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Set the host up, and start its daemons.
    Join,
    /// Only for a dry run: like `Join`, on a host whose services are prepared afterwards.
    Unprepared,
    /// Like `Join`, but a new site's plans are withheld.
    Withheld,
    /// Like `Withheld`, on the node that creates the identity of its site.
    FirstNode,
    /// Like `Withheld`, on any other node.
    FurtherNode,
    /// Like `Join`, on a node of a site that runs.
    AddedNode,
    /// Also replace the host's configuration files.
    Overwrite,
    /// Only replace the host's certificate.
    Renew,
    /// Only install the revocation list, and put it into effect.
    Revoke,
}

/// The part of the output of `join --dry-run --json` that matters here.
#[derive(Debug, Deserialize)]
pub struct Preview {
    changed: bool,
    written: Vec<PathBuf>,
    #[serde(default)]
    initialized: bool,
    #[serde(default)]
    kept: Vec<PathBuf>,
    /// The risks of the resources that are new to the host.
    #[serde(default)]
    pub reset_risks: Vec<Risk>,
}

impl Host {
    /// Returns the changes that `bundle` would make on the host.
    ///
    /// # Errors
    /// `join` would refuse.
    pub fn try_bundle(&self, bundle: &[u8], purpose: Purpose) -> Result<Preview, Failure> {
        let preview: Preview = self.read(&self.run(self.words(purpose)[0], bundle)?)?;
        self.tell(if preview.changed { "ready" } else { "has these files already" });
        Ok(preview)
    }

    /// Succeeds once the bundle is in force, or is installed where no daemon runs.
    ///
    /// # Errors
    /// `join` fails.
    pub fn install_bundle(&self, bundle: &[u8], purpose: Purpose) -> Result<(), Failure> {
        let output = self.run(self.words(purpose)[1], bundle)?;
        self.tell(&output.messages);
        self.tell(output.out.lines().last().unwrap_or_default());
        Ok(())
    }

    /// The `join` command lines for the dry run and the real run. A host that answers at the member's address
    /// is the right one, also behind NAT. A member gets only one store. The caller settles the risks that the dry run
    /// reports, for all hosts at once.
    const fn words(&self, purpose: Purpose) -> [&'static str; 2] {
        macro_rules! join {
            ($options:literal) => {
                [
                    concat!(
                        "join - --any-host --accept-reset --accept-split-brain --dry-run --json ",
                        $options
                    ),
                    concat!("join - --any-host --accept-reset --accept-split-brain ", $options),
                ]
            };
        }
        match (purpose, self.is_further) {
            (Purpose::Join, false) => join!("--no-wait"),
            (Purpose::Withheld, false) => join!("--no-wait --withhold"),
            (Purpose::Withheld, true) => join!("--files-only --withhold"),
            (Purpose::FirstNode, _) => join!("--no-wait --withhold --first-node"),
            (Purpose::FurtherNode, _) => join!("--no-wait --withhold --node"),
            (Purpose::AddedNode, _) => join!("--timeout 1m --node"),
            (Purpose::Unprepared, _) => join!("--no-start"),
            (Purpose::Overwrite, false) => join!("--no-wait --overwrite"),
            (Purpose::Overwrite, true) => join!("--files-only --overwrite"),
            (Purpose::Join | Purpose::Renew, _) => join!("--files-only"),
            (Purpose::Revoke, _) => join!("--files-only --use-crl"),
        }
    }
}

/// Bundles that have passed a dry run on their hosts.
pub(crate) struct Rehearsal {
    pub(crate) hosts: Vec<Host>,
    purpose: Purpose,
    pub(crate) is_changed: bool,
    /// Whether the hosts are those of all members.
    is_whole: bool,
    /// For each host that has no configuration yet, the files that it will get.
    fresh: Vec<Vec<PathBuf>>,
    /// The hosts that are nodes of a cluster, by their destination, each with whether it has a store.
    nodes: BTreeMap<String, bool>,
}

impl Rehearsal {
    /// Tries the bundles in `directory` on the hosts of `survey`, shows what they would replace, and changes
    /// nothing.
    ///
    /// # Errors
    /// A host is not ready, or a new resource has a risk that is not `accepted`.
    pub(crate) fn new(
        mut survey: Survey,
        directory: &SetupDirectory,
        purpose: Purpose,
        accepted: RiskArgs,
    ) -> Result<Self, Failure> {
        let mut reached = std::mem::take(&mut survey.reached);
        let mut is_changed = false;
        let mut risks = Vec::new();
        let mut fresh = Vec::new();
        let mut nodes = BTreeMap::new();
        reached.on_each(|host| {
            let bundle = read(directory, host)?;
            let is_node = purpose == Purpose::Withheld && directory.is_shared(&host.member);
            let preview = host.try_bundle(&bundle, if is_node { Purpose::FurtherNode } else { purpose })?;
            nodes.extend(is_node.then(|| (host.destination().to_owned(), !preview.initialized)));
            if purpose == Purpose::Overwrite {
                show_replaced(host, survey.installed(host), &bundle, &preview);
            }
            is_changed |= preview.changed;
            risks.extend(preview.reset_risks);
            let gets = |name| preview.written.iter().any(|path| path.ends_with(name));
            let is_fresh = preview.kept.is_empty() && gets(sitegate_config::MEMBER_FILE) && gets("ca.pem");
            fresh.extend(is_fresh.then_some(preview.written));
            Ok(())
        });
        let peers = peers(&survey.members, &reached.hosts);
        let is_whole = peers.len() == survey.members.len();
        let probing = reached
            .hosts
            .iter()
            .filter(|_| matches!(purpose, Purpose::Join | Purpose::Withheld | Purpose::Unprepared));
        let unreached =
            probing.filter_map(|host| Some((host.member.clone(), probe::check(host, &peers).err()?)));
        reached.failures.extend(unreached);
        // Any node may become the active one.
        let of_node = |host| {
            let Member { name, addresses, .. } =
                survey.members.iter().find(|it| it.name == *Host::member(host))?;
            let own = addresses.iter().find(|it| host.is_at(it))?;
            Some(Peer { name, addresses: std::slice::from_ref(own), host })
        };
        let each = Vec::from_iter(
            reached.hosts.iter().filter(|it| nodes.contains_key(it.destination())).filter_map(of_node),
        );
        let probing = reached.hosts.iter().filter(|_| !each.is_empty() && reached.failures.is_empty());
        let unreached = Vec::from_iter(
            probing.filter_map(|host| Some((host.member.clone(), probe::check_all(host, &each).err()?))),
        );
        reached.failures.extend(unreached);
        let hosts = reached.ready()?;
        accepted.settle(risks)?;
        Ok(Self { hosts, purpose, is_changed, is_whole, fresh, nodes })
    }

    /// # Errors
    /// A host fails. The later ones are left alone.
    pub(crate) fn install(&self, directory: &SetupDirectory) -> Result<(), Failure> {
        let install = |host: &Host| host.install_bundle(&read(directory, host)?, self.purpose_at(host));
        // A further node gets its identity from one that votes.
        let (late, early): (Vec<_>, Vec<_>) = (self.hosts.iter()).partition(|host| {
            self.purpose_at(host) == Purpose::FurtherNode && !self.nodes[host.destination()]
        });
        let installed = early.iter().try_for_each(|host| install(host));
        // The directory keeps the files as they are once the plans are in force.
        if self.purpose != Purpose::Withheld {
            record(directory, &self.hosts);
        }
        installed?;
        // Voting begins once all members have connected.
        let is_new = matches!(self.purpose, Purpose::Join | Purpose::Withheld) && self.is_whole;
        for host in early.iter().filter(|host| is_new && !host.is_further) {
            let words = match self.purpose_at(host) {
                Purpose::Join => "join - --timeout 1m",
                Purpose::Withheld => "join - --accept-reset --accept-split-brain --timeout 1m --withhold",
                _ => "join - --accept-reset --accept-split-brain --timeout 1m --withhold --node",
            };
            host.run(words, &read(directory, host)?)?;
            host.tell("votes");
        }
        late.into_iter().try_for_each(install)
    }

    /// Fails if a site would get a new identity, although a node that is `away` may have created one.
    pub(crate) fn refuse_second_identity(&self, away: &Away) -> Result<(), Failure> {
        let creates =
            |host: &&Host| self.purpose_at(host) == Purpose::FirstNode && away.at(host.member.as_str()) > 0;
        self.hosts.iter().find(creates).map_or(Ok(()), |host| {
            let text =
                format!("only an offline node may have the identity of {}; nothing was changed", host.member);
            Err(Failure::new(Exit::Refused, text).hint("repeat the command when all nodes are online"))
        })
    }

    fn purpose_at(&self, host: &Host) -> Purpose {
        let has_store =
            |it: &Host| it.member == host.member && self.nodes.get(it.destination()) == Some(&true);
        match self.nodes.get(host.destination()) {
            None => self.purpose,
            Some(_) if host.is_further || self.hosts.iter().any(has_store) => Purpose::FurtherNode,
            Some(_) => Purpose::FirstNode,
        }
    }

    /// Removes the formation from its hosts, unless one of them had a configuration before. Returns whether it has.
    pub(crate) fn uninstall(&self) -> Result<bool, Failure> {
        let is_new = self.fresh.len() == self.hosts.len();
        for (host, files) in self.hosts.iter().zip(&self.fresh).filter(|_| is_new) {
            host.run("on-host undo-join", &serde_json::to_vec(files).expect("the paths came as JSON"))?;
        }
        Ok(is_new)
    }
}

/// The `members` that have one of `hosts`.
pub fn peers<'a>(members: &'a [Member], hosts: &'a [Host]) -> Vec<Peer<'a>> {
    let peer = |Member { name, addresses, .. }: &'a Member| {
        Some(Peer { name, addresses, host: hosts.iter().find(|host| host.member == *name)? })
    };
    members.iter().filter_map(peer).collect()
}

fn show_replaced(host: &Host, installed: Option<&Installed>, bundle: &[u8], preview: &Preview) {
    let offered = Bundle::from_bytes(bundle).map(|bundle| bundle.configuration()).unwrap_or_default();
    for (name, new) in &offered {
        let Some(path) = preview.written.iter().find(|path| path.ends_with(name)) else { continue };
        let path = path.to_string_lossy();
        match installed.map(|installed| installed.files.get(name)) {
            Some(Some(old)) => host.tell(&difference((&format!("{path}.old"), old), (&path, new))),
            Some(None) => {}
            None => host.tell(&format!(
                "warning: its release cannot show {path}; any edit made there is kept only in {name}.old"
            )),
        }
    }
}

/// The bundle of `host`.
pub fn read(directory: &SetupDirectory, host: &Host) -> Result<Vec<u8>, Failure> {
    let file = directory.bundle_file(&host.member);
    std::fs::read(&file).map_err(|error| Failure::machine(format!("read {}", file.display()), &error))
}

impl SetupDirectory {
    /// Whether the fenced.toml of `member` lists nodes.
    fn is_shared(&self, member: &sitegate_config::MemberName) -> bool {
        let table = self.fenced_text(member).and_then(|text| text.parse::<toml::Table>().ok());
        table.is_some_and(|it| it.get("pacemaker").is_some_and(|it| it.get("nodes").is_some()))
    }

    /// The text of the fenced.toml that is kept here for `member`.
    #[must_use]
    pub fn fenced_text(&self, member: &sitegate_config::MemberName) -> Option<String> {
        std::fs::read_to_string(self.host(member).ok()?.join(sitegate_config::FENCED_FILE)).ok()
    }
}
