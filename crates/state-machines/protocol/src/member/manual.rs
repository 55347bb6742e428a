//! Manual tickets: no lease and no majority (docs/dev/protocol.md, "Manual tickets").

pub(super) mod claims;
pub(super) mod relay;
pub(super) mod site;
pub(super) mod state;
