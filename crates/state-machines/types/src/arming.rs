//! The order that arms a resource, and its confirmation (docs/dev/protocol.md, "Arming").

use crate::name::Name;
use crate::time::Deadline;
use crate::token::Token;

/// A resource may run under a token, and is fenced at the deadline unless that is extended.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Arming {
    /// The resource, which has the name of the ticket that gates it.
    pub resource: Name,
    /// The token of the lease.
    pub token: Token,
    /// In a request, the deadline to set. In a confirmation, the deadline in force.
    pub deadline: Deadline,
}
