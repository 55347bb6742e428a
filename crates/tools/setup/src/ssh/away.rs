//! The nodes of clusters that a command goes on without.

use sitegate_config::{Address, MemberName};
use sitegate_host::few::few;

/// Nodes that Pacemaker knows to be down. They get a command's changes only when it is repeated.
#[derive(Clone, Debug, Default)]
pub struct Away {
    /// The name of each node, with its site.
    pub(crate) nodes: Vec<(MemberName, String)>,
    /// The addresses at which no node of a cluster answers.
    pub(crate) addresses: Vec<Address>,
}

impl Away {
    /// How many nodes of `site` are away.
    pub(crate) fn at(&self, site: &str) -> usize {
        self.nodes.iter().filter(|(it, _)| it.as_str() == site).count()
    }

    /// Tells the user how to finish, if a node is away. `options` are what the repeated command needs.
    #[must_use]
    pub fn advice(&self, options: &str) -> Option<String> {
        let names = few(self.nodes.iter().map(|(_, name)| name));
        (!self.nodes.is_empty()).then(|| {
            format!("{names} did not get this change: repeat the command{options} when all nodes are online")
        })
    }
}
