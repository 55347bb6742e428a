//! What a site knows of itself and the protocol does not.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::pin::Pin;
use std::sync::Arc;

use sitegate_api::NodeStatus;
use sitegate_assess::Finding;
use sitegate_config::Configuration;
use sitegate_protocol::TicketName;

use crate::state::settings::Fencing;

/// What a site tells about itself beyond the protocol, for status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteFacts {
    /// The tickets that its fence daemon knows, once that has said so, and whether it ends what runs under them in time.
    pub runnable: Option<BTreeMap<TicketName, Fencing>>,
    /// Those of them with nothing to fence but their processes.
    pub unfenced: BTreeSet<TicketName>,
    /// Those whose plan can reset the host, with a clause that says when.
    pub resetting: BTreeMap<TicketName, Arc<str>>,
    /// All nodes of its cluster that keep deadlines, by their names there; empty if there is but this one.
    pub nodes: Vec<String>,
    /// This one.
    pub node: String,
    /// The problems that only the site can see.
    pub findings: Vec<Finding>,
}

/// The nodes of a site's cluster. `sitegated` keeps track of them.
pub trait SiteNodes: Debug + Send + Sync {
    /// The state of each node in `facts`. Adds what is wrong with them to `findings`.
    fn status(&self, facts: &SiteFacts, findings: &mut Vec<Finding>) -> Vec<NodeStatus>;

    /// Called after the member has stopped cleanly: passes its store to the next active node, if there is one.
    fn hand_over(&self, configuration: Arc<Configuration>) -> Pin<Box<dyn Future<Output = ()> + Send + '_>>;

    /// Has the fence daemon fence all that is armed, past the protocol. Fails with why a receipt is missing.
    fn fence_all(
        &self,
        configuration: Arc<Configuration>,
    ) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send>>;
}
