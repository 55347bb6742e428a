//! A ticket whose service runs at one site without a lease (docs/dev/protocol.md, "Hand-back").

use serde::{Deserialize, Serialize};

use crate::ids::MemberId;

/// The desired state of such a ticket. No wait ends it, because nothing fences that site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HandedBack {
    /// The site.
    pub to: MemberId,
    /// Whether that site has reported the service stopped, or is attested dead.
    pub is_stopped: bool,
}

/// A change of that state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum HandBackStep {
    /// Ends the site's lease, or takes over from a stopped site. Once this is done, the site may start the service.
    Begin,
    /// The site has stopped the service, and keeps it from starting.
    Suspend,
    /// The site's fence daemon gates the service again. The ticket is revoked afterwards.
    End,
}
