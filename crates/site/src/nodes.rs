//! The other nodes of this site's cluster, as the active node sees them.

use std::pin::Pin;
use std::sync::Arc;

use sitegate_api::NodeStatus;
use sitegate_member::config::Configuration;
use sitegate_member::site::{SiteFacts, SiteNodes};

pub(crate) mod deputies;
pub(crate) mod hand_over;
mod successors;

use deputies::Deputies;
use successors::Successors;

/// What the other nodes have asked this process.
#[derive(Debug, Default)]
pub(crate) struct Nodes {
    pub(crate) deputies: Deputies,
    pub(crate) successors: Successors,
}

impl SiteNodes for Nodes {
    fn status(&self, facts: &SiteFacts, warnings: &mut Vec<String>) -> Vec<NodeStatus> {
        let nodes = self.deputies.of(&facts.nodes, &facts.node);
        warnings.extend(deputies::warnings(&nodes));
        nodes
    }

    fn hand_over(&self, configuration: Arc<Configuration>) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(hand_over::hand_over(&self.successors, configuration))
    }
}
