//! The sender of a request.

use sitegate_sans_io::fence::{self, ClientId};

/// Identifies a request by its client and the client's id for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Requester {
    pub(crate) client: ClientId,
    pub(crate) id: Option<u64>,
    /// The value of `nothing_to_start` in the reply to an `arm`.
    pub(crate) nothing_to_start: bool,
}

impl Requester {
    pub(crate) const fn new(client: ClientId, id: Option<u64>) -> Self {
        Self { client, id, nothing_to_start: false }
    }
}

impl fence::Asker for Requester {
    fn client(&self) -> ClientId {
        self.client
    }
}
