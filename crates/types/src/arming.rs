//! An arming, from the protocol's order to the deadman and back (docs/dev/protocol.md, "Arming").

use crate::name::Name;
use crate::time::Deadline;
use crate::token::Token;

/// A resource may run under a token, and is fenced at the deadline unless that is extended.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Arming {
    /// The resource, which has the name of the ticket that gates it.
    pub resource: Name,
    /// The token of the tenure.
    pub token: Token,
    /// In a request the deadline to set; in a confirmation the deadline in force.
    pub deadline: Deadline,
}
