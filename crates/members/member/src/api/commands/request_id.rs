//! The number by which members recognise a request that they have seen.

use crate::api::error::ApiError;

/// A random request ID. It is never 0, which stands for none.
pub(super) fn random() -> Result<u64, ApiError> {
    getrandom::u64().map(|random| random.max(1)).map_err(|error| {
        ApiError::internal(format!("the system provides no random numbers: {error}"), "check this machine")
    })
}
