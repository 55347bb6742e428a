//! What the workstation and a site tell each other.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use sitegate_postgres::installation::Cluster;

/// What a site is asked to do.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Stage {
    /// Change nothing.
    Plan,
    /// Make the changes that stop nothing, and fail unless the rest would make the host ready.
    Configure,
    /// Stop and restart the services.
    Stop,
}

/// The input of `sitegate on-host prepare`.
#[derive(Serialize, Deserialize)]
pub struct Request {
    pub(super) stage: Stage,
    pub(super) site: String,
    /// The text of a fenced.toml with the resources, unless they are those of the host's own.
    pub(super) fenced: Option<String>,
    /// All sites, the preferred first.
    pub(super) sites: Vec<Site>,
    /// The secrets that the sites share, by what they are for.
    pub(super) secrets: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Site {
    pub(super) name: String,
    /// The hosts of its addresses.
    pub(super) hosts: Vec<String>,
    pub(super) facts: Facts,
}

/// What a site knows that the others need.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Facts {
    /// The addresses from which it reaches the other sites.
    pub(super) source_addresses: BTreeSet<IpAddr>,
    /// The public keys of its ssh server.
    pub(super) host_keys: Vec<String>,
    /// Its PostgreSQL clusters by data directory, each with whether sitegate runs it already.
    pub(super) clusters: BTreeMap<String, (Cluster, bool)>,
}

/// The output of `sitegate on-host prepare`.
#[derive(Default, Serialize, Deserialize)]
pub struct Reply {
    pub(super) facts: Facts,
    /// The secrets that the site has.
    pub(super) present: BTreeMap<String, String>,
    /// New values for those that it lacks.
    pub(super) offered: BTreeMap<String, String>,
    pub(super) steps: Vec<String>,
    /// What the user has to do first.
    pub(super) needs: Vec<String>,
    pub(super) notes: BTreeSet<String>,
}
