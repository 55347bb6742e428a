//! Reads the API's replies for display. `--json` passes a reply on with all its fields, which `docs/cli.md`
//! lists.

use serde::de::DeserializeOwned;
use serde_json::Value;

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// Parses a reply.
///
/// # Errors
/// The reply lacks a field that every version of the API has.
pub(crate) fn read<T: DeserializeOwned>(answer: &Value) -> Result<T, Failure> {
    T::deserialize(answer).map_err(|error| {
        Failure::new(Exit::Failed, format!("cannot parse the member's answer: {error}"))
            .hint("check that the daemon and this program have the same version")
    })
}
