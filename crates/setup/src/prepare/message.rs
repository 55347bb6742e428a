//! What the workstation and a site tell each other.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use sitegate_postgres::installation::Cluster;

use crate::fenced_file::LevelKeys;

/// The version of these messages. Those of 0.4.0 have none, and only some of the fields; see `unversioned`.
pub(super) const VERSION: u32 = 2;

/// What a site is asked to do.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Stage {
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
    /// Undo the changes of this attempt.
    Undo,
    /// Only without a version: stop the services. Their plans arrive later.
    Stop,
}

/// The input of `sitegate on-host prepare`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Request {
    pub(super) version: u32,
    pub(super) stage: Stage,
    /// Identifies one run of the command in the hosts' records.
    pub(super) attempt: String,
    pub(super) adopts: bool,
    pub(super) occasion: Occasion,
    /// The data directories that replace those in the plans, by ticket.
    pub(super) directories: BTreeMap<String, PathBuf>,
    pub(super) site: String,
    /// The text of a fenced.toml with the resources, unless they are those of the host's own.
    pub(super) fenced: Option<String>,
    /// The tickets that the stage is for, if not all.
    pub(super) tickets: Option<BTreeSet<String>>,
    /// All sites, the preferred first.
    pub(super) sites: Vec<Site>,
    /// The source of each ticket. A change of the members has none.
    pub(super) sources: BTreeMap<String, Source>,
    /// The ticket that each follower runs with.
    pub(super) leaders: BTreeMap<String, String>,
    /// The secrets that the sites share, by what they are for.
    pub(super) secrets: BTreeMap<String, String>,
}

/// Why the sites are prepared.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Occasion {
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
pub(super) struct Location {
    pub(super) directory: PathBuf,
    /// Whether the site's plan names another directory.
    pub(super) is_new: bool,
    /// PostgreSQL's major version.
    pub(super) version: Option<String>,
}

impl Request {
    /// Whether the tickets have been set up before.
    pub(super) fn is_again(&self) -> bool {
        matches!(self.occasion, Occasion::HandedBack | Occasion::Repair)
    }

    pub(super) fn covers(&self, ticket: &str) -> bool {
        self.tickets.as_ref().is_none_or(|tickets| tickets.contains(ticket))
    }
}

/// The site at which a ticket's service runs first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Source {
    pub(super) site: String,
    /// Whether no site has the ticket's plan in force yet.
    pub(super) is_new: bool,
    pub(super) grant: FirstGrant,
}

/// Where the first grant of a ticket may go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum FirstGrant {
    /// No site has data.
    Anywhere,
    OnlySource,
    /// Several sites have data, and the user's grant chooses. No hint names a site.
    Decides,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Site {
    pub(super) name: String,
    /// The hosts of its addresses.
    pub(super) hosts: Vec<String>,
    /// The port at which the workstation reaches its sshd.
    pub(super) ssh_port: Option<u16>,
    pub(super) facts: Facts,
}

/// What a site knows that the others need.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Facts {
    /// The addresses from which it reaches the other sites.
    pub(super) source_addresses: BTreeSet<IpAddr>,
    /// The public keys and the ports of its sshd.
    pub(super) host_keys: Vec<String>,
    pub(super) ssh_ports: Vec<u16>,
    /// Its services, by ticket.
    pub(super) services: BTreeMap<String, Service>,
    /// For 0.4.0: its PostgreSQL clusters by data directory, each with whether sitegate runs it already.
    pub(super) clusters: BTreeMap<String, (Cluster, bool)>,
}

/// One ticket's service at one site.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Service {
    pub(super) is_running: bool,
    /// `None` unless the site has the ticket's plan in force.
    pub(super) gated: Option<Gated>,
    /// `None` unless sitegate replicates the service.
    pub(super) data: Option<Data>,
    pub(super) mariadb: Option<MariadbFacts>,
    #[serde(default)]
    pub(super) template: Template,
    pub(super) project: Option<Project>,
}

/// A Compose project that is in a replicated subvolume, or would move there from this site.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Project {
    /// The path of its folder in the subvolume.
    pub(super) home: PathBuf,
    /// The size of what has to move.
    pub(super) bytes: u64,
    pub(super) images: BTreeSet<String>,
}

/// The configuration of a database that `--adopt` gives a fresh standby.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Template {
    /// The settings that clients or backups depend on.
    pub(super) settings: BTreeMap<String, String>,
    /// The texts of the files with access rules, by the settings that name them.
    pub(super) rules: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Gated {
    /// The holder, or else a site that is in sync.
    pub(super) site: Option<String>,
    /// Whether a set-up command has put the plan in force. Such a command begins at the source.
    pub(super) is_recorded: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Data {
    pub(super) product: Product,
    pub(super) directory: String,
    pub(super) contents: Contents,
    /// The major version of the server.
    pub(super) version: Option<String>,
    /// The name of this server among its replicas, and that of the server which it follows.
    pub(super) identity: Option<String>,
    pub(super) follows: Option<String>,
}

impl Data {
    pub(super) fn of_postgres(directory: String, cluster: Option<Cluster>) -> Self {
        Self {
            product: Product::Postgres,
            directory,
            contents: cluster.map_or(Contents::Missing, |it| {
                if it.has_tables { Contents::Filled } else { Contents::Empty }
            }),
            version: None,
            identity: cluster.map(|it| it.system.to_string()),
            follows: cluster.filter(|it| it.is_standby).map(|it| it.system.to_string()),
        }
    }

    pub(super) fn is_standby_of(&self, other: &Self) -> bool {
        self.follows.is_some() && self.follows == other.identity && other.follows != self.identity
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Product {
    #[default]
    Files,
    Mariadb,
    Postgres,
    /// A Compose project, whose data another ticket is going to replicate.
    Project,
}

/// What a data directory holds, the least valuable first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Contents {
    #[default]
    Missing,
    Empty,
    /// The data of a server whose unit is masked, as after a hand-back at the other site, or a project that Docker does
    /// not know.
    Retired,
    Filled,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct MariadbFacts {
    pub(super) port: String,
    /// The server's certificate chain; empty if it is going to get one from sitegate.
    pub(super) certificate: String,
    /// The certificates in its `ssl_ca`.
    pub(super) authority: String,
    /// Whether ordinary accounts can create triggers and functions.
    pub(super) allows_triggers: bool,
}

/// The output of `sitegate on-host prepare`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Reply {
    pub(super) facts: Facts,
    /// The secrets that the site has.
    pub(super) present: BTreeMap<String, String>,
    /// New values for those that it lacks.
    pub(super) offered: BTreeMap<String, String>,
    pub(super) locations: BTreeMap<String, Location>,
    pub(super) steps: Vec<String>,
    pub(super) keys: LevelKeys,
    /// What the user has to do first.
    #[serde(rename = "needs")]
    pub(super) obstacles: Vec<String>,
    pub(super) notes: BTreeSet<String>,
    /// After an undo: the new tickets that have served, and so stay with sitegate.
    pub(super) kept: Vec<String>,
}
