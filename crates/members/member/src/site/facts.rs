//! A site's facts about itself that the protocol does not have.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::pin::Pin;
use std::sync::Arc;

use sitegate_api::NodeStatus;
use sitegate_assess::OwnProblem;
use sitegate_config::Configuration;
use sitegate_protocol::TicketName;

use crate::state::settings::Fencing;

/// A site's facts about itself beyond the protocol, for the status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteFacts {
    /// The tickets that the fence daemon knows, each with its plan; `None` until the daemon has reported
    /// them.
    pub runnable: Option<BTreeMap<TicketName, Fencing>>,
    /// The tickets whose fence only kills their processes.
    pub unfenced: BTreeSet<TicketName>,
    /// The tickets whose plan fences only the processes that sitegate has started.
    pub sees_only_own_starts: BTreeSet<TicketName>,
    /// The tickets whose plan can reset the host, each with a clause that describes when.
    pub resetting: BTreeMap<TicketName, Arc<str>>,
    /// The tickets that catch up before a hand-over.
    pub replicas: BTreeSet<TicketName>,
    /// The tickets that are being given up, and keep running until replicas have caught up or a maintenance has ended.
    pub awaiting_stop: BTreeSet<TicketName>,
    /// The names of the cluster's nodes that keep deadlines; empty if this is the only node.
    pub nodes: Vec<String>,
    /// The name of this node.
    pub node: String,
    /// The problems that only the site can see.
    pub findings: Vec<OwnProblem>,
}

/// The nodes of a site's cluster. `sitegated` keeps track of them.
pub trait SiteNodes: Debug + Send + Sync {
    /// The state of each node in `facts`. Adds their problems to `findings`.
    fn status(&self, facts: &SiteFacts, findings: &mut Vec<OwnProblem>) -> Vec<NodeStatus>;

    /// Called after the member has stopped cleanly: passes its store to the next active node, if there is
    /// one.
    fn hand_over(&self, configuration: Arc<Configuration>) -> Pin<Box<dyn Future<Output = ()> + Send + '_>>;

    /// Makes the fence daemon fence all armed tickets, bypassing the protocol.
    fn fence_all(
        &self,
        configuration: Arc<Configuration>,
    ) -> Pin<Box<dyn Future<Output = Result<(), NoReceipt>> + Send>>;
}

/// Why [`fence_all`](SiteNodes::fence_all) has not got all receipts.
#[derive(Debug, thiserror::Error)]
pub enum NoReceipt {
    /// The fence plans have not finished within this time.
    #[error("no receipt within {0:?}")]
    TimedOut(std::time::Duration),
    /// The fence daemon cannot be reached, or has refused.
    #[error("{}", sitegate_host::causes::with_causes(&**.0))]
    FenceDaemon(Box<dyn std::error::Error + Send + Sync>),
}
