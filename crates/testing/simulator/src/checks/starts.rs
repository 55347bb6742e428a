//! Which tickets have started at which sites, for the tickets that depend on them.

use std::collections::BTreeMap;

use sitegate_protocol::{TicketName, Token};

use crate::clock::Time;

#[derive(Default)]
pub(super) struct Starts {
    /// By site and ticket: the token under which its start hook ran last.
    pub(super) tokens: BTreeMap<(usize, TicketName), Token>,
    /// When some site last held the ticket under a token for which its start hook had run.
    pub(super) held_until: BTreeMap<TicketName, Time>,
}
