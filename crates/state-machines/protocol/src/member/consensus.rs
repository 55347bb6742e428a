//! Consensus on registers: acceptor, proposer, and the repair of missed announcements
//! (docs/dev/protocol.md, "Messages").

pub(super) mod acceptor;
pub(super) mod compare;
pub(super) mod proposer;
pub(super) mod round;
pub(super) mod votes;
