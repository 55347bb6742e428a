//! Turns the protocol's actions into journal entries. The journal itself is `sitegate-journal`.

mod commands;
pub(crate) mod formation;
pub(crate) mod notes;
mod votes;
pub(crate) mod writes;

pub use commands::{describe_command, describe_refusal};
pub use notes::describe;
pub(crate) use notes::suspension_reason;
pub use sitegate_journal::{
    Broken, Chain, ChainHash, Content, Draft, Entry, FILE_BYTES_MAX, FILES_MAX, Journal, Moment, archive,
    content, read_all, read_newest, read_since, redacted, verify,
};
pub use votes::Voted;
