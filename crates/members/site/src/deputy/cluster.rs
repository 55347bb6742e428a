//! The interface between a deputy and its cluster manager.
//!
//! Without `choose-active`, the manager also decides where `sitegated` runs. For that its agent reads the file `in-step`
//! in the runtime directory, which is rewritten while this node keeps the same deadlines as the seat.

use std::collections::BTreeMap;
use std::error::Error;

/// Messages between the nodes of a cluster, by which they vouch for each other's leases.
///
/// Each node has at most one value per [`Topic`]. A node that is cut off from the cluster must get no new
/// values from the others: that is what makes it fence. Every call must end within a few seconds.
pub trait Cluster: Clone + Send + Sync + 'static {
    /// Why a call has failed.
    type Error: Error + Send + Sync + 'static;

    /// The table in `fenced.toml` that lists the nodes.
    const TABLE: &'static str;

    /// The most leases in one answer. Each takes some 30 bytes.
    const LEASES_MAX: usize;

    /// The value of each node that has one, by the node's name in [`TABLE`](Self::TABLE).
    fn read(
        &self,
        topic: Topic,
    ) -> impl Future<Output = Result<BTreeMap<String, String>, Self::Error>> + Send;

    /// Sets this node's value.
    fn publish(&self, topic: Topic, value: &str) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Deletes this node's value.
    fn withdraw(&self, topic: Topic) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Whether the manager runs on this node. If the node `is_ready`, this also lets gated resources start here.
    fn attend(&self, is_ready: bool) -> impl Future<Output = bool> + Send;

    /// Whether the manager on this node has quorum; `None` if it does not answer.
    fn has_quorum(&self) -> impl Future<Output = Option<bool>> + Send;

    /// Whether the manager has a resource that runs `sitegated`. It must answer while the manager is stopped, and may block.
    fn runs_sitegated(&self) -> bool;
}

/// The kinds of values that a node publishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// The node cannot reach the seat, and asks how long the leases are valid.
    Question,
    /// The node's answer to the questions of the others.
    Answer,
    /// The node wants the vacant active role.
    Claim,
}
