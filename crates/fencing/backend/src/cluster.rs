//! The fence daemon's interface to a cluster manager, under which a resource may run on any of several nodes.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use sitegate_fence_client::replication::Replication;
use sitegate_fence_client::wire::{Name, Token};

use crate::program::BoxFuture;

/// The daemon's link to a cluster manager. The daemon reports what it knows, and the link revokes grants in
/// the cluster that are not armed here. Every method is called in the daemon's loop and must not block.
pub trait Cluster: fmt::Debug + Send + Sync {
    /// Sets the resources of this cluster, each with its ticket's name there.
    fn set_tickets(&self, tickets: BTreeMap<Name, Name>);

    /// Sets the site's name, which the cluster shows as the owner of a ticket.
    fn set_site(&self, site: Option<Name>);

    /// Sets the token under which `resource` is armed or being fenced; `None` if it is neither.
    fn set_token(&self, resource: &Name, token: Option<Token>);

    /// Makes the cluster store this site's attributes of `ticket`.
    fn set_attributes(&self, ticket: Name, attributes: BTreeMap<String, String>);

    /// The replication of the resources that `ticket` gates. The future ends within some seconds.
    fn replication(self: Arc<Self>, ticket: Name) -> BoxFuture<Replication>;
}

/// The inputs that a back end needs to join its cluster.
pub struct ClusterSetup {
    /// The path of `fenced.toml`.
    pub config_file: PathBuf,
    /// The file with the published [leases](crate::leases). Nothing may be granted in the cluster without a
    /// lease there.
    pub leases: PathBuf,
    /// The nodes that keep deadlines.
    pub roster: Roster,
    /// Whether `sitegated` runs on this node. Then a receipt must hold for the whole cluster, otherwise for
    /// this node alone.
    pub is_seat: bool,
    /// The callback for events.
    pub notify: Notify,
}

/// Passes an event to the daemon without blocking. A busy daemon drops the event, so repeat it while it
/// holds.
pub type Notify = Arc<dyn Fn(ClusterEvent) + Send + Sync>;

/// An observation in the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterEvent {
    /// These resources are armed here, and another node has revoked their tickets.
    Revoked(Vec<(Name, Token)>),
    /// The resource is not armed here, and its ticket is granted: the cluster may start it here.
    Granted(Name),
    /// All armed resources that are in maintenance now.
    Maintenance(BTreeMap<Name, Maintenance>),
    /// The start under this token has ended without starting anything. The text is the reason.
    NothingStarted(Name, Token, String),
}

/// What an operator has done to a service in the cluster. Each text is the reason, as a clause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Maintenance {
    /// The cluster would neither start nor stop the service.
    Unmanaged(String),
    /// The cluster keeps the service, or a part of it, stopped on purpose.
    Disabled(String),
}

/// The nodes of a cluster whose fence daemons each keep the deadlines; empty if only this node has a fence
/// daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    /// All nodes, by their names in the cluster; the same on every node.
    pub nodes: Vec<String>,
    /// This node's name in the cluster.
    pub here: String,
}

impl Roster {
    /// Whether other nodes keep deadlines too.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        !self.nodes.is_empty()
    }
}

/// The one of `nodes` that is called `host`. If only one of the two names has a domain, that is ignored.
#[must_use]
pub fn node_of<'n>(nodes: &'n [String], host: &str) -> Option<&'n String> {
    let extends = |long: &str, short: &str| long.split_once('.').is_some_and(|(first, _)| first == short);
    let mut similar = nodes.iter().filter(|node| extends(node, host) || extends(host, node));
    nodes.iter().find(|node| *node == host).or(similar.next().filter(|_| similar.next().is_none()))
}

/// This host's name, as `uname -n` prints it: the default name of its node.
#[must_use]
pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}
