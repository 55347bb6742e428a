//! The return address of a request.

/// Identifies a client connection. Ids are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId(pub u64);

/// The return address of a request.
pub trait Asker: Clone {
    /// The connection that sent the request.
    fn client(&self) -> ClientId;
}
