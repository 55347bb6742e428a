//! The failure of an action that a state machine has ordered.

use alloc::string::String;

/// Why a kill, a hook, a level or a request has failed. The state machines never interpret the cause: they
/// record it, and pass it on to operators.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[error("{0}")]
pub struct ActionError(String);

impl ActionError {
    /// A failure with this cause, in words for operators.
    pub fn new(cause: impl Into<String>) -> Self {
        Self(cause.into())
    }
}

impl From<ActionError> for String {
    fn from(error: ActionError) -> Self {
        error.0
    }
}
