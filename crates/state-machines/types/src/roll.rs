//! The messages between the nodes of a site and its seat, and the seat's stored roll (docs/dev/protocol.md,
//! "The roll").

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::name::Name;
use crate::time::Span;
use crate::token::Token;

/// A node. A machine that takes over another's name has a different identity, so it cannot submit the other's
/// receipts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Node {
    /// The node's name, for people.
    pub name: String,
    /// A random number that is stored on the node's disk.
    pub identity: u32,
}

/// The report with which a deputy polls the seat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The node that reports.
    pub node: Node,
    /// The newest version of the roll that the node has seen; 0 for none.
    pub seen: u64,
    /// Whether this is the node's last report.
    pub leaves: bool,
    /// The state of each ticket that the node has, or wants, an enrolment for.
    pub tickets: BTreeMap<Name, Standing>,
}

/// The state of a ticket at a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Standing {
    /// Nothing runs, and the node asks to be enrolled under this token.
    Enrol(Token),
    /// The ticket's resource may be running under this token.
    Armed(Token),
    /// The ticket's resource has started under this token.
    Started(Token),
    /// The node's receipt. It ends an enrolment that is no newer than [`Report::seen`].
    Fenced,
}

/// The seat's reply to a [`Report`]. It is sent only when its version of the roll is durable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// The roll's version.
    pub version: u64,
    /// The tickets that are armed at the seat.
    pub tenures: BTreeMap<Name, Tenure>,
    /// The tickets for which the node is enrolled, with their tokens.
    pub enrolled: BTreeMap<Name, Token>,
}

/// A ticket that is armed at the seat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenure {
    /// The armed token.
    pub token: Token,
    /// Whether nodes may enrol and start. Otherwise they stop.
    pub is_open: bool,
    /// The time until the seat's deadline.
    pub left: Span,
    /// How long fencing may take after that deadline.
    pub fence_within: Span,
}

/// The roll on the seat's disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRoll {
    /// Increases with every change.
    pub version: u64,
    /// Whether enrolments may be missing, because the roll was lost or replaced by an older one.
    pub is_lost: bool,
    /// The longest time from a reply until every node that received it has fenced itself.
    pub horizon: Span,
    /// The enrolled nodes of each ticket.
    pub enrolled: BTreeMap<Name, Vec<Enrolment>>,
    /// The newest token of each ticket that the seat has armed or fenced. `None` in format 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest: Option<BTreeMap<Name, Token>>,
}

/// The record that a ticket's resource may be running on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrolment {
    /// The node.
    pub node: Node,
    /// The newest token that the resource may be running under.
    pub token: Token,
    /// The version of the roll in which the node was enrolled.
    pub version: u64,
}
