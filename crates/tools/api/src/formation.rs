//! Requests and answers about the formation itself: its members and its configuration.

use serde::{Deserialize, Serialize};

use crate::open_enum::open_enum;
use crate::status::Role;

/// The body of `POST /v1/members/change`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct MembersRequest {
    /// The kind of change.
    pub change: MembersChange,
    /// The member to add, remove or replace.
    pub member: Option<String>,
    /// For `add`: the new member's role.
    pub role: Option<Role>,
    /// For `add` and `replace`: the addresses of the new host.
    #[serde(default)]
    pub addresses: Vec<String>,
    /// For `recover`: the members that are gone for good.
    #[serde(default)]
    pub dead: Vec<String>,
    /// Check the change, and change nothing.
    #[serde(default)]
    pub dry_run: bool,
    /// The reason, for the history. Required for `recover`.
    pub reason: Option<String>,
    /// As in [`CommandRequest`](crate::CommandRequest).
    pub request: Option<u64>,
    /// How long to wait for the end; null: as long as the connection lasts.
    pub timeout_ms: Option<u64>,
}

impl MembersRequest {
    /// A request with no other field set.
    #[must_use]
    pub const fn new(change: MembersChange) -> Self {
        Self {
            change,
            member: None,
            role: None,
            addresses: Vec::new(),
            dead: Vec::new(),
            dry_run: false,
            reason: None,
            request: None,
            timeout_ms: None,
        }
    }
}

open_enum! {
    /// How to change the members.
    MembersChange {
        /// Add a member.
        Add = "add",
        /// Remove a member.
        Remove = "remove",
        /// Replace a member by a new host with the same name and role.
        Replace = "replace",
        /// Continue without a majority that is gone for good.
        Recover = "recover",
    }
}

/// The body of `POST /v1/config`. It has either `text` or `rollback`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct ApplyRequest {
    /// The new formation.toml.
    pub text: Option<String>,
    /// The version whose text is committed again, with the current members.
    pub rollback: Option<u64>,
    /// Refuse unless this version is in force; null: whichever is in force when the request arrives.
    pub replaces: Option<u64>,
    /// Commit the text even if it stops tickets that are held.
    pub force: bool,
    /// Check the text, and change nothing.
    pub dry_run: bool,
    /// The reason, for the history.
    pub reason: Option<String>,
    /// As in [`CommandRequest`](crate::CommandRequest).
    pub request: Option<u64>,
    /// How long to wait for the end; null: as long as the connection lasts.
    pub timeout_ms: Option<u64>,
}

/// The formation after a change of its members or its configuration; for a dry run, as it would be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Outcome {
    /// The members whose votes count.
    pub voters: Vec<String>,
    /// How many more voters may be lost without losing the quorum. Voters that are down count as lost.
    pub survives: usize,
    /// The version of the configuration; 0 if none was ever applied.
    pub config_version: u64,
}

/// `GET /v1/config`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ConfigText {
    /// The configuration's version; 0 if none was ever applied, and the text is this member's file.
    pub version: u64,
    /// formation.toml with its comments, and with the current members.
    pub text: String,
}

/// `GET /v1/config/history`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ConfigHistory {
    /// The version that this member runs with; 0 if none was ever applied.
    pub version: u64,
    /// The versions that are kept, oldest first.
    pub versions: Vec<ConfigVersion>,
}

/// One committed version of the configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ConfigVersion {
    /// The version's number, from 1.
    pub version: u64,
    /// When the version was applied, by the clock of `via`.
    pub at: String,
    /// The user who applied the version.
    pub by: String,
    /// The member that took the command.
    pub via: Option<String>,
    /// The reason that was given; may be empty.
    pub reason: String,
}

/// The body of `POST /v1/config/check`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct CheckRequest {
    /// The formation.toml to check against the host of the member that is asked.
    pub text: String,
}

/// The answer to `POST /v1/config/check`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Verdict {
    /// Why the member cannot run with the text; null if it can.
    pub problem: Option<String>,
    /// The warnings that the member would raise with the text.
    pub warnings: Vec<String>,
}

/// The reply to a successful `POST /v1/reload`.
#[cfg(feature = "client")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReloadAnswer {
    /// The changes that the reload has made.
    #[serde(flatten)]
    pub reloaded: Reloaded,
    /// The warning that formation.toml differs from the configuration in force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outdated: Option<String>,
}

/// The changes that a reload has made.
#[cfg(feature = "client")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Reloaded {
    /// One phrase for each change.
    pub changed: Vec<String>,
    /// The keys that changed, with their old and new values. Older members omit it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(test, schemars(with = "Vec<serde_json::Value>"))]
    pub changes: Vec<sitegate_host::reload::Change>,
}
