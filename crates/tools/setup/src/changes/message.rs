//! The messages between the workstation and a site.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::fenced_file::LevelKeys;

/// The version of these messages. A host refuses any other.
pub(crate) const VERSION: u32 = 3;

/// The stage that a site is asked to carry out.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// Change nothing.
    #[default]
    #[serde(rename = "Plan")]
    Survey,
    /// Change nothing, and report only where the data is.
    Locate,
    /// After a hand-back, at the other sites: withhold the plans, and forget what the agents know.
    Release,
    /// Make the changes that affect neither the running service nor the next boot.
    Configure,
    /// Use each ssh key at the other sites.
    TryKeys,
    /// At the source: stop the services, put their plans in force, and for `--adopt` start them.
    TakeOver,
    /// At the source: prove that the take-over will not undo itself any more.
    Commit,
    /// At the other sites: stop the services, and put their plans in force.
    Follow,
    /// Grant tickets that are set up already to this site.
    Grant,
    /// At the source of live services that are gated: the test that ends every adoption.
    Prove,
    /// Undo the changes of this attempt.
    Undo,
    /// A step for [live](Request::live) services.
    Live(LiveStep),
    /// Withhold the plans of live services. It fails at their holder.
    Withhold,
    /// Like `Withhold`, at the site that has shielded the services. That site gives its leases up first.
    Withdraw,
}

/// A step of one of a site's hosts for a live service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LiveStep {
    /// Let the service run regardless of its ticket. No other site may have its plan in force.
    Shield,
    /// Let the service run only with its ticket. A shielded service needs the lease first.
    Gate,
    /// Once the plan is withheld: keep a shielded service running, and keep any other from starting.
    Ungate,
    /// Like `Ungate`, but the shield stays, because a host that is away may have the plan in force.
    Untie,
    /// Change nothing, and fail if `Ungate` would start a service that is not shielded.
    TryUngate,
}

/// The input of `sitegate on-host prepare`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Request {
    pub(crate) version: u32,
    pub(crate) stage: Stage,
    /// Identifies one run of the command in the hosts' records.
    pub(crate) attempt: String,
    pub(crate) adopts: bool,
    pub(crate) occasion: Occasion,
    /// The data directories that replace those in the plans, by ticket.
    pub(crate) directories: BTreeMap<String, PathBuf>,
    pub(crate) site: String,
    /// The text of a fenced.toml with the resources, unless they are those of the host's own.
    pub(crate) fenced: Option<String>,
    /// The tickets that the stage is for, if not all.
    pub(crate) tickets: Option<BTreeSet<String>>,
    /// All sites, the preferred first.
    pub(crate) sites: Vec<Site>,
    /// The source of each ticket. A change of the members has none.
    pub(crate) sources: BTreeMap<String, Source>,
    /// The ticket that each follower runs with.
    pub(crate) leaders: BTreeMap<String, String>,
    /// The secrets that the sites share, by what they are for.
    pub(crate) secrets: BTreeMap<String, String>,
    /// The tickets whose services are adopted without a stop, each with the name of its service. A ticket without one
    /// comes from another arbiter, and is granted only where it was.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) live: BTreeMap<String, Option<String>>,
    /// Whether another host acts for this site.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_further: bool,
}

/// Why the sites are prepared.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Occasion {
    #[default]
    SetUp,
    /// A host is new. The one that it replaces knows the secrets, so they are renewed.
    NewHost,
    /// `ticket adopt` after a hand-back.
    HandedBack,
    /// `ticket adopt` at any other time.
    Repair,
}

/// Where a site has a database.
#[derive(Serialize, Deserialize)]
pub(crate) struct Location {
    pub(crate) directory: PathBuf,
    /// Whether the site's plan names another directory.
    pub(crate) is_new: bool,
    /// PostgreSQL's major version.
    pub(crate) version: Option<String>,
}

impl Request {
    /// Whether the tickets have been set up before.
    pub(crate) fn is_again(&self) -> bool {
        matches!(self.occasion, Occasion::HandedBack | Occasion::Repair)
    }

    pub(crate) fn covers(&self, ticket: &str) -> bool {
        self.tickets.as_ref().is_none_or(|tickets| tickets.contains(ticket))
    }
}

/// The site at which a ticket's service runs first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Source {
    pub(crate) site: String,
    /// Whether no site has the ticket's plan in force yet.
    pub(crate) is_new: bool,
    pub(crate) grant: FirstGrant,
}

/// Where the first grant of a ticket may go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum FirstGrant {
    /// No site has data.
    Anywhere,
    OnlySource,
    /// Several sites have data, and the user's grant chooses. No hint names a site.
    Decides,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Site {
    pub(crate) name: String,
    /// The hosts of its addresses.
    pub(crate) hosts: Vec<String>,
    /// The port at which the workstation reaches its sshd.
    pub(crate) ssh_port: Option<u16>,
    pub(crate) facts: Facts,
}

/// The service of `ticket` at each site.
pub(crate) fn services<'s>(ticket: &str, sites: &'s [Site]) -> impl Iterator<Item = (&'s str, &'s Service)> {
    sites.iter().filter_map(move |site| Some((site.name.as_str(), site.facts.services.get(ticket)?)))
}

/// The data of `ticket` at each site.
pub(crate) fn data<'s>(ticket: &str, sites: &'s [Site]) -> impl Iterator<Item = (&'s str, &'s Data)> {
    services(ticket, sites).filter_map(|(site, it)| Some((site, it.data.as_ref()?)))
}

/// The facts about a site that the other sites need.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Facts {
    /// The addresses from which it reaches the other sites.
    pub(crate) source_addresses: BTreeSet<IpAddr>,
    /// The public keys and the ports of its sshd.
    pub(crate) host_keys: Vec<String>,
    pub(crate) ssh_ports: Vec<u16>,
    /// Its services, by ticket.
    pub(crate) services: BTreeMap<String, Service>,
}

/// One ticket's service at one site.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Service {
    pub(crate) is_running: bool,
    /// Whether its own units would start it, as after a hand-back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_enabled: bool,
    /// `None` unless the site has the ticket's plan in force.
    pub(crate) gated: Option<Gated>,
    /// `None` unless sitegate replicates the service.
    pub(crate) data: Option<Data>,
    pub(crate) mariadb: Option<MariadbFacts>,
    #[serde(default)]
    pub(crate) template: Template,
    pub(crate) project: Option<Project>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) live: Option<Live>,
}

/// A service that is adopted without a stop.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Live {
    pub(crate) is_shielded: bool,
    /// How many hosts of the site could run it.
    pub(crate) hosts: usize,
}

/// A Compose project that is in a replicated subvolume, or would move there from this site.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Project {
    /// The path of its folder in the subvolume.
    pub(crate) home: PathBuf,
    /// The size of what has to move.
    pub(crate) bytes: u64,
    pub(crate) images: BTreeSet<String>,
    /// The named volumes that have to move.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) volumes: BTreeSet<String>,
}

/// The configuration of a database that `--adopt` gives a fresh standby.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Template {
    /// The settings that clients or backups depend on.
    pub(crate) settings: BTreeMap<String, String>,
    /// The texts of the files with access rules, by the settings that name them.
    pub(crate) rules: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Gated {
    /// The holder, or else a site that is in sync.
    pub(crate) site: Option<String>,
    /// Whether a set-up command has put the plan in force. Such a command begins at the source.
    pub(crate) is_recorded: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Data {
    pub(crate) product: Product,
    pub(crate) directory: String,
    pub(crate) contents: Contents,
    /// The major version of the server.
    pub(crate) version: Option<String>,
    /// The name of this server among its replicas, and that of the server which it follows.
    pub(crate) identity: Option<String>,
    pub(crate) follows: Option<String>,
}

impl Data {
    pub(crate) fn is_standby_of(&self, other: &Self) -> bool {
        self.follows.is_some() && self.follows == other.identity && other.follows != self.identity
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Product {
    #[default]
    Files,
    Mariadb,
    Postgres,
    /// A Compose project, whose data another ticket is going to replicate.
    Project,
}

/// The contents of a data directory, the least valuable first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Contents {
    #[default]
    Missing,
    Empty,
    /// The data of a server whose unit is masked, as after a hand-back at the other site, or a project that Docker does
    /// not know.
    Retired,
    Filled,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct MariadbFacts {
    pub(crate) port: String,
    /// The server's certificate chain; empty if it is going to get one from sitegate.
    pub(crate) certificate: String,
    /// The certificates in its `ssl_ca`.
    pub(crate) authority: String,
    /// Whether ordinary accounts can create triggers and functions.
    pub(crate) allows_triggers: bool,
}

/// The output of `sitegate on-host prepare`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Reply {
    pub(crate) facts: Facts,
    /// The secrets that the site has.
    pub(crate) present: BTreeMap<String, String>,
    /// New values for those that it lacks.
    pub(crate) offered: BTreeMap<String, String>,
    pub(crate) locations: BTreeMap<String, Location>,
    pub(crate) steps: Vec<String>,
    pub(crate) keys: LevelKeys,
    /// The obstacles that the user has to remove first.
    #[serde(rename = "needs")]
    pub(crate) obstacles: Vec<String>,
    pub(crate) notes: BTreeSet<String>,
    /// After an undo: the new tickets that have served, and so stay with sitegate.
    pub(crate) kept: Vec<String>,
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// A field that changes needs a new [`VERSION`].
    fn assert_unchanged<T: Serialize + for<'de> Deserialize<'de>>(released: &Value) {
        assert_eq!(json!(serde_json::from_value::<T>(released.clone()).unwrap()), *released);
    }

    #[test]
    fn golden_messages() {
        let data = json!({"product": "Mariadb", "directory": "/db", "contents": "Retired", "version": "11.4", "identity": "1", "follows": null});
        let facts = json!({
            "source_addresses": ["10.0.0.1"], "host_keys": ["ssh-ed25519 AAAA"], "ssh_ports": [22],
            "services": {"db": {
                "is_running": true, "gated": {"site": "paris", "is_recorded": true}, "data": data,
                "mariadb": {"port": "3306", "certificate": "", "authority": "", "allows_triggers": true},
                "template": {"settings": {"a": "b"}, "rules": {}},
                "project": {"home": "/srv/a", "bytes": 1, "images": ["a:1"]},
            }},
        });
        let stages = [
            "Plan",
            "Locate",
            "Release",
            "Configure",
            "TryKeys",
            "TakeOver",
            "Commit",
            "Follow",
            "Grant",
            "Undo",
        ];
        for (stage, occasion) in
            stages.iter().zip(["SetUp", "NewHost", "HandedBack", "Repair"].iter().cycle())
        {
            assert_unchanged::<Request>(&json!({
                "version": VERSION, "stage": stage, "attempt": "x", "adopts": true, "occasion": occasion, "directories": {"db": "/db"},
                "site": "paris", "fenced": null, "tickets": ["db"], "leaders": {"web": "db"}, "secrets": {"a": "b"},
                "sites": [{"name": "paris", "hosts": ["a"], "ssh_port": 22, "facts": facts}],
                "sources": {"db": {"site": "paris", "is_new": true, "grant": "OnlySource"}},
            }));
        }
        assert_unchanged::<Reply>(&json!({
            "facts": facts, "present": {}, "offered": {"a": "b"}, "steps": ["a"], "keys": {"db": {"port": "1"}}, "needs": ["b"],
            "notes": ["c"], "kept": ["db"], "locations": {"db": {"directory": "/db", "is_new": false, "version": "17"}},
        }));
        assert_eq!(VERSION, 3);
    }
}
