//! The sender of a request.

use sitegate_sans_io::fence::{self, ClientId};

/// A request: whose, and the number that the client has given it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Requester {
    pub(super) client: ClientId,
    pub(super) id: Option<u64>,
    /// What the reply to an `arm` is to say.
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
