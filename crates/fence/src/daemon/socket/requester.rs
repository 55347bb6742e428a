//! The sender of a request.

use sitegate_sans_io::fence::{self, ClientId};

/// Identifies a request by its client and the client's id for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Requester {
    pub(super) client: ClientId,
    pub(super) id: Option<u64>,
    /// The value of `nothing_to_start` in the reply to an `arm`.
    pub(super) nothing_to_start: bool,
}

impl Requester {
    pub(super) const fn new(client: ClientId, id: Option<u64>) -> Self {
        Self { client, id, nothing_to_start: false }
    }
}

impl fence::Asker for Requester {
    fn client(&self) -> ClientId {
        self.client
    }
}
