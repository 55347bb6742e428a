//! What the nodes of a site and its seat tell each other, and what the seat stores (docs/dev/protocol.md, "The roll").

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::name::Name;
use crate::time::Span;
use crate::token::Token;

/// A node. A machine that takes over another one's name has another identity, so it cannot hand in that one's receipts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Node {
    /// What people call it.
    pub name: String,
    /// Random, and kept on the node's disk.
    pub identity: u32,
}

/// A deputy's question.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Who asks.
    pub node: Node,
    /// The newest version of the roll that it has seen; 0 for none.
    pub seen: u64,
    /// Whether it will ask no more.
    pub leaves: bool,
    /// The tickets of which it has something to say.
    pub tickets: BTreeMap<Name, Standing>,
}

/// How a ticket stands at a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Standing {
    /// Nothing runs, and the node asks to be enrolled under this token.
    Enrol(Token),
    /// Something may run under this token.
    Armed(Token),
    /// It has started under this token.
    Started(Token),
    /// The node's receipt. It ends an enrolment that is no newer than [`Report::seen`].
    Fenced,
}

/// The seat's answer. It is sent only when its version of the roll is durable.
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
    /// Its token.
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
    /// Grows with every change.
    pub version: u64,
    /// Whether enrolments may be missing, because the roll was lost or replaced by an older one.
    pub is_lost: bool,
    /// The longest time from an answer until every node that got it has fenced by itself.
    pub horizon: Span,
    /// The enrolled nodes of each ticket.
    pub enrolled: BTreeMap<Name, Vec<Enrolment>>,
    /// The newest token of each ticket that the seat has armed or fenced. `None` in format 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest: Option<BTreeMap<Name, Token>>,
}

/// Something of a ticket may run on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrolment {
    /// The node.
    pub node: Node,
    /// The newest token that it may run under.
    pub token: Token,
    /// The version of the roll that made the enrolment.
    pub version: u64,
}
