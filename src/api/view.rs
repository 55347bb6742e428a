//! What the API tells, for people. `--json` passes on what came, with all fields; `docs/cli.md` lists them.

use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::terminal::exit::Exit;
use crate::terminal::failure::Failure;

/// Reads an answer.
///
/// # Errors
/// It lacks what every version of the API has.
pub(crate) fn read<T: DeserializeOwned>(answer: &Value) -> Result<T, Failure> {
    T::deserialize(answer).map_err(|error| {
        Failure::new(Exit::Failed, format!("cannot parse the member's answer: {error}"))
            .hint("check that the daemon and this program have the same version")
    })
}
