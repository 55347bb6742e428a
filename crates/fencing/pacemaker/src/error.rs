//! Why Pacemaker cannot be read or written, and why there is no proof. The texts go into the log and into
//! replies as they are.

#![allow(missing_docs, reason = "the message of a variant documents it")]

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use sitegate_fence_client::wire::Name;
use sitegate_host::causes::with_causes;
use sitegate_host::durable::DurableError;
use sitegate_host::spawn::SpawnError;

use crate::xml::XmlError;

/// Why an operation has failed. If its time ran out, this is the last thing that it waited for.
#[derive(Debug, thiserror::Error)]
pub enum PacemakerError {
    /// Pacemaker has not answered at all.
    #[error("Pacemaker does not answer")]
    Silent,
    /// The cluster cannot be read.
    #[error(transparent)]
    Tool(#[from] ToolError),
    /// A change could not be written.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// A change must no longer be written, for this reason.
    #[error("{0}")]
    Overtaken(String),
    /// Pacemaker's state does not prove that the resources have stopped.
    #[error(transparent)]
    Unproven(#[from] Unproven),
    /// A probe does not prove that a resource has stopped.
    #[error(transparent)]
    Probe(#[from] ProbeError),
    /// The revoke was undone.
    #[error("the ticket is granted in the CIB again")]
    GrantedAgain,
    /// The resources are not up, and this is their state.
    #[error("{0}")]
    NotStarted(String),
    /// A stop has not begun, for this reason.
    #[error("the resources are left alone, because {0}")]
    Unmanaged(String),
    /// This node attribute was set, and does not show.
    #[error("the node attribute {0} has not reached the CIB")]
    NotAnnounced(&'static str),
    /// Resources could still start on a node that is being drained.
    #[error("this node is not in standby")]
    NotInStandby,
    /// The proof of a drain cannot be recorded.
    #[error("{}", with_causes(.0))]
    Record(DurableError),
}

/// Why a tool of Pacemaker gave no usable answer. One answer is shared by all who wait for it, hence `Clone`.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ToolError {
    #[error("{} does not exist: install Pacemaker's command line tools (pacemaker-cli-utils)", .0.display())]
    NotInstalled(PathBuf),
    #[error("{}", with_causes(&**.0))]
    Spawn(Arc<SpawnError>),
    #[error("{0} cannot be started: the disk does not answer")]
    DiskHangs(&'static str),
    /// This host has refused a thread, a file or a descriptor.
    #[error("{operation}: {error}")]
    Host { operation: String, error: Arc<dyn Error + Send + Sync> },
    #[error("{tool} did not answer within {} ms", .within.as_millis())]
    TimedOut { tool: &'static str, within: Duration },
    #[error("{0} did not answer before a lease expired, and was killed")]
    LeaseOver(&'static str),
    #[error("{tool} exited with code {code}: {message}")]
    Exited { tool: &'static str, code: i32, message: String },
    #[error("{0} was killed")]
    Killed(&'static str),
    #[error("{tool} printed more than {bytes_max} bytes")]
    TooLong { tool: &'static str, bytes_max: u64 },
    #[error("{0}: {1}")]
    Xml(&'static str, XmlError),
    #[error("cannot simulate a grant: {0}")]
    Simulation(&'static str),
    #[error("the CIB has no configuration")]
    NoConfiguration,
    #[error("cannot parse the output of crm_mon: `{attribute}` of a {element} is neither true nor false")]
    NotBoolean { attribute: String, element: String },
    #[error("the cluster has no designated controller (DC) now")]
    NoController,
    #[error("{0}: this is a bug")]
    Bug(&'static str),
}

impl ToolError {
    pub(crate) fn host(operation: impl Into<String>, error: impl Error + Send + Sync + 'static) -> Self {
        Self::Host { operation: operation.into(), error: Arc::new(error) }
    }

    pub(crate) fn thread(error: std::io::Error) -> Self {
        Self::host("cannot start a thread", error)
    }
}

/// Why a change was not written this time. Trying again may succeed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum WriteError {
    #[error(transparent)]
    Tool(#[from] ToolError),
    #[error("the CIB changed again before each attempt to write")]
    Conflict,
    #[error("another grant in the same write was cancelled")]
    BatchCancelled,
    #[error("node {0} is online, but does not enforce the deadline yet: is sitegate-deputy running there?")]
    NodeUnarmed(String),
    #[error("this part of the cluster has no quorum: nothing would start")]
    NoQuorum,
    #[error("cibadmin reported success, but the CIB does not have the grant")]
    Lost,
}

/// Every reason for which a view of the cluster is no proof.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unproven {
    #[error("cannot tell what constraint {constraint} gates: {why}")]
    Unresolved { constraint: String, why: String },
    #[error(
        "ticket {0} gates nothing, so revoking it proves nothing: add a ticket constraint, or set `allow-empty = true` in the level"
    )]
    GatesNothing(Name),
    #[error(
        "{0} has lost its ticket constraint, so a fence would not stop it: add the constraint again, or stop {0}"
    )]
    NoLongerGated(String),
    #[error("this part of the cluster has no quorum")]
    NoQuorum,
    /// An earlier transition is still under way.
    #[error("{0}")]
    Busy(String),
    #[error("this node, {0}, is not in the CIB")]
    NotInCib(String),
    #[error("node {0} is unclean, and the CIB has no record of what ran there")]
    UncleanWithoutHistory(String),
    #[error("node {0} is in the CIB, but not in the cluster's status")]
    NodeNotInStatus(String),
    #[error(
        "node {node} is not accounted for: it is {state}, and has neither shut down cleanly nor been fenced"
    )]
    NodeLost { node: String, state: &'static str },
    #[error(
        "{0} is missing from the cluster's status, and no stop is recorded: `crm_verify -LV` shows whether it is invalid"
    )]
    ResourceNotInStatus(String),
    #[error("{operation} of {id} is under way on {node}")]
    Pending { operation: String, id: String, node: String },
    #[error(
        "{operation} of {id} has failed on {node}; make sure that it has stopped there, then run `crm_resource --cleanup --resource {id}`"
    )]
    Failed { operation: String, id: String, node: String },
    #[error("{id} was left running on {node} when that node left")]
    LeftRunning { id: String, node: String },
    /// A gated resource runs. The text has the resource, its role and its nodes.
    #[error("{0}")]
    Runs(String),
}

/// Why the probes of this node are no proof.
#[derive(Debug, thiserror::Error)]
pub enum ProbeError {
    #[error(transparent)]
    Tool(#[from] ToolError),
    #[error("{id} runs on this node: {evidence}")]
    Runs { id: String, evidence: String },
    #[error("{id} may run on this node: {unit} {state}")]
    UnitNotDown { id: String, unit: String, state: String },
    #[error("cannot tell whether {id} is running: {why}")]
    Unknown { id: String, why: String },
}
