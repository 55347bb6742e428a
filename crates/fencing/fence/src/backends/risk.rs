//! The dangers of new resources, about which a user decides before anything is changed.

use serde::{Deserialize, Serialize};

/// A unit whose crash could end in a reset of its host, or whose container could run at two sites.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Risk {
    /// The unit, or the ticket of a command.
    pub unit: String,
    /// How that would happen, and what prevents it.
    pub warning: String,
    /// Whether the risk is that of a container.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_container: bool,
}

impl Risk {
    pub(super) fn of_container(unit: String, warning: String) -> Self {
        Self { unit, warning, is_container: true }
    }
}
