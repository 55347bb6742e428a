//! The states and plans of all groups.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sitegate_types::recovery::GroupState;

/// The state of every group. A flapping link changes all of them alike, so most are not named.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Groups {
    /// The state of the groups that are not in `others`.
    pub most: GroupState,
    /// The first tickets of all groups. They are repeated when they change, by each process, and once a day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub names: Option<Vec<String>>,
    /// The other states, each with its groups.
    pub others: Vec<(GroupState, Vec<String>)>,
}

impl Groups {
    /// The longest time between two such entries of a member that runs.
    pub const EVERY: Duration = Duration::from_hours(1);

    /// The entry for these `states`, with or without all names.
    #[must_use]
    pub fn of(states: &BTreeMap<String, GroupState>, has_names: bool) -> Self {
        let mut by_state: BTreeMap<GroupState, Vec<String>> = BTreeMap::new();
        states.iter().for_each(|(name, state)| by_state.entry(*state).or_default().push(name.clone()));
        let most = by_state.iter().max_by_key(|(_, names)| names.len()).map_or_default(|(state, _)| *state);
        by_state.remove(&most);
        Self {
            most,
            names: has_names.then(|| states.keys().cloned().collect()),
            others: by_state.into_iter().collect(),
        }
    }
}

/// The fence plans of this site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plans {
    /// By ticket, the CRC-32 of its table in fenced.toml. Empty if that file cannot be read.
    pub checksums: BTreeMap<String, u32>,
}
