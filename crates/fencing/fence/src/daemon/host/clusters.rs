//! The links to cluster managers, one for each back end that has a cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use sitegate_backend::cluster::ClusterSetup;
use sitegate_backend::config::Config;
use sitegate_backend::{Cluster, Registry};
use sitegate_fence_client::replication::Replication;
use sitegate_fence_client::wire::{Name, Token};

/// By the back end's name.
#[derive(Debug, Default)]
pub(crate) struct Clusters(BTreeMap<&'static str, Arc<dyn Cluster>>);

impl Clusters {
    pub(crate) fn join(backends: &Registry, setup: &ClusterSetup) -> Self {
        let joined = backends
            .entries()
            .filter_map(|backend| Some((backend.descriptor().name, backend.join_cluster(setup)?)));
        Self(joined.collect())
    }

    /// Gives each cluster the tickets that it has in `config`.
    pub(crate) fn set_tickets(&self, config: &Config) {
        self.0.iter().for_each(|(backend, cluster)| cluster.set_tickets(config.cluster_tickets(backend)));
    }

    pub(crate) fn set_site(&self, site: Option<&Name>) {
        self.0.values().for_each(|cluster| cluster.set_site(site.cloned()));
    }

    /// Sets the token in every cluster, because a reload may give the resource a ticket in any of them.
    pub(crate) fn set_token(&self, resource: &Name, token: Option<Token>) {
        self.0.values().for_each(|cluster| cluster.set_token(resource, token));
    }

    /// The answer to `replication`, as a line.
    pub(crate) fn replication(
        &self,
        config: &Config,
        resource: &Name,
    ) -> impl Future<Output = String> + use<> {
        let asked = config
            .cluster_ticket(resource)
            .and_then(|(backend, ticket)| Some(Arc::clone(self.0.get(backend)?).replication(ticket.clone())));
        async {
            let answer = match asked {
                Some(asked) => asked.await,
                None => Replication::None,
            };
            serde_json::to_string(&answer).expect("it has no maps") + "\n"
        }
    }

    /// Does nothing unless `resource` runs in a cluster.
    pub(crate) fn set_attributes(
        &self,
        config: &Config,
        resource: &Name,
        attributes: BTreeMap<String, String>,
    ) {
        if let Some((backend, ticket)) = config.cluster_ticket(resource)
            && let Some(cluster) = self.0.get(backend)
        {
            cluster.set_attributes(ticket.clone(), attributes);
        }
    }
}
