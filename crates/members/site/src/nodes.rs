//! The other nodes of this site's cluster, as the active node sees them.

use std::pin::Pin;
use std::sync::Arc;

use sitegate_api::{NodeStatus, ProblemId};
use sitegate_config::Configuration;
use sitegate_member::site::NoReceipt;
use sitegate_member::site::{OwnProblem, SiteFacts, SiteNodes};

pub(crate) mod deputies;
pub(crate) mod hand_over;
mod successors;

use deputies::Deputies;
use successors::Successors;

/// The requests that the other nodes have made to this process.
#[derive(Debug)]
pub(crate) struct Nodes {
    site: String,
    pub(crate) deputies: Deputies,
    pub(crate) successors: Successors,
}

impl Nodes {
    pub(crate) fn new(site: String) -> Self {
        Self { site, deputies: Deputies::default(), successors: Successors::default() }
    }
}

impl SiteNodes for Nodes {
    fn status(&self, facts: &SiteFacts, findings: &mut Vec<OwnProblem>) -> Vec<NodeStatus> {
        let nodes = self.deputies.of(&facts.nodes, &facts.node);
        findings.extend(
            deputies::warnings(&self.site, &nodes)
                .map(|text| OwnProblem::new(ProblemId::DeputySilent, None, text)),
        );
        let without_plans = self.deputies.without_plans(&self.site, &nodes).into_iter();
        findings.extend(
            without_plans.map(|(ticket, text)| OwnProblem::new(ProblemId::CannotAcquire, Some(ticket), text)),
        );
        nodes
    }

    fn fence_all(
        &self,
        configuration: Arc<Configuration>,
    ) -> Pin<Box<dyn Future<Output = Result<(), NoReceipt>> + Send>> {
        Box::pin(async move { crate::link::fence_all(&configuration.local.fence_socket).await })
    }

    fn hand_over(&self, configuration: Arc<Configuration>) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(hand_over::hand_over(&self.successors, configuration))
    }
}
