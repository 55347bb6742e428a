//! Who is a member and who votes: bootstrap, recovery, identities, and changes of the members
//! (docs/dev/membership.md).

pub(super) mod bootstrap;
pub(super) mod carry_over;
pub(super) mod changes;
pub(super) mod identity;
pub(super) mod purge;
pub(super) mod recovery;
pub(super) mod recovery_peers;
pub(super) mod sender;
pub(super) mod survey;
pub(super) mod unfinished;
