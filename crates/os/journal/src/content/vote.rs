//! Registers as they were committed.

use std::fmt;

use serde::{Deserialize, Serialize, Serializer};
use sitegate_protocol::{FreeReason, Incarnation, Token};

use super::detail::{Ballot, ParseError, Wanted};

/// A register of a member's acceptor, as it was committed: a promise, a vote, or a value that it learned from
/// others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// The vote at the promised ballot, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accepted: Option<Proposal>,
    /// With a promise: the register has a receipt for this lease. A vote that a promise follows in the same
    /// commit has no entry of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub freed: Option<Token>,
    /// A value that was taken over from others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub learnt: Option<Proposal>,
    /// The highest ballot promised.
    pub promised: Ballot,
    /// The register.
    pub register: Register,
    /// With a promise: the lease that this member protects, and when it was last renewed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub renewed: Option<Renewal>,
}

/// Names a register: `ownership/TICKET`, `intent/TICKET`, `standby/SITE` or `identities`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub enum Register {
    /// The register with a ticket's holder.
    Ownership(String),
    /// A ticket's desired state.
    Intent(String),
    /// Whether a site is on standby.
    Standby(String),
    /// Which identities the members have.
    Identities,
}

impl fmt::Display for Register {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ownership(ticket) => write!(f, "ownership/{ticket}"),
            Self::Intent(ticket) => write!(f, "intent/{ticket}"),
            Self::Standby(site) => write!(f, "standby/{site}"),
            Self::Identities => f.write_str("identities"),
        }
    }
}

impl Serialize for Register {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl TryFrom<String> for Register {
    type Error = ParseError;

    fn try_from(text: String) -> Result<Self, ParseError> {
        match text.split_once('/') {
            Some(("ownership", ticket)) => Ok(Self::Ownership(ticket.to_owned())),
            Some(("intent", ticket)) => Ok(Self::Intent(ticket.to_owned())),
            Some(("standby", site)) => Ok(Self::Standby(site.to_owned())),
            None if text == "identities" => Ok(Self::Identities),
            _ => Err(ParseError::Register(text)),
        }
    }
}

/// A value and its ballot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The ballot in which the value was proposed.
    pub ballot: Ballot,
    /// The value.
    pub value: Value,
}

/// The recorded part of a register's value. Variants are distinguished by their fields, so their order
/// matters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Value {
    /// A site holds the ticket.
    Held {
        /// `acquire-after`, in ms.
        #[serde(default)]
        acquire_after_ms: u64,
        /// `expire`, in ms.
        #[serde(default)]
        expire_ms: u64,
        /// The holder's name.
        holder: String,
        /// The incarnation of the holder that renews the lease.
        #[serde(default)]
        incarnation: Incarnation,
        /// The takeovers since the last command.
        #[serde(default)]
        takeovers: u32,
        /// The lease's token.
        token: Token,
    },
    /// The ticket has no holder.
    Free {
        /// Always null.
        holder: (),
        /// Why the last holder's resources count as stopped.
        proof: FreeReason,
        /// The token of the last lease.
        token: Token,
    },
    /// A ticket's desired state.
    Intent {
        /// An operator has attested that nothing runs under a token up to this one.
        attested: Option<Token>,
        /// Whether acquisition is paused.
        #[serde(default)]
        paused: bool,
        /// Grows with every change.
        version: u64,
        /// Whether the ticket is granted.
        wanted: Wanted,
    },
    /// The identities of the members.
    Identities {
        /// Counts readmissions.
        epoch: u64,
    },
    /// A site's standby; or an intent, in journals of old versions.
    Version {
        /// Grows with every change.
        version: u64,
    },
}

/// The last renewal of a lease, by the clocks of the member that protects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    /// `CLOCK_BOOTTIME`, ns.
    pub boot_ns: u64,
    /// `CLOCK_MONOTONIC_RAW`, ns.
    pub raw_ns: u64,
    /// The lease's token.
    pub token: Token,
}
