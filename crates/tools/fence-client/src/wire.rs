//! The types about resources that the fence daemon and its clients exchange on the socket.

pub use sitegate_types::{
    Activity, Boot, CohortId, Deadline, Extension, Incarnation, Name, NameError, Notice, Now, Proof, Raw,
    Reason, Receipt, Refusal, Span, Token, Whose, is_foreign,
};
