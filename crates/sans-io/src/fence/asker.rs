//! Whom to answer.

/// Numbers the connections of clients, for ever.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId(pub u64);

/// Whom to answer.
pub trait Asker: Clone {
    /// Whose request it is.
    fn client(&self) -> ClientId;
}
