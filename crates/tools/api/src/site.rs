//! The bodies of the routes that only a site has.

use serde::{Deserialize, Serialize};

/// The request and the reply of `POST /v1/departure`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Departure {
    /// Whether the site hands its tickets over and takes none, because it is about to shut down.
    pub departing: bool,
}

/// The request and the reply of `POST /v1/site/successor`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Successor {
    /// The node that is to run `sitegated` next. In a request, null leaves the choice to the site. In a reply, it
    /// means that no node qualifies.
    pub node: Option<String>,
    /// The node's deputy must report a higher fitness than this: 3 if Pacemaker runs there, 2 if not, 1 during a shutdown.
    pub fitter_than: u8,
}

/// `POST /v1/drill`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DrillRequest {
    /// The ticket.
    pub ticket: String,
    /// The token under which this site holds it, or held it when the drill began.
    pub token: u64,
    /// The step to take.
    pub step: DrillStep,
}

/// A step of a drill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum DrillStep {
    /// Stop renewing the ticket.
    Begin,
    /// Renew the ticket again, or take it back.
    Cancel,
    /// Record only the result. [`DrillRecord`](crate::recovery::DrillRecord) has all that a report needs.
    Report {
        /// Whether the failover was in time, and nothing failed.
        passed: bool,
        /// How long it took until the service ran at another site; null if it never did.
        recovered_ms: Option<u64>,
        /// The result in a line.
        text: String,
    },
}

/// The reply to `POST /v1/drill`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DrillReply {
    /// Whether a drill of the ticket is under way now.
    pub drill: bool,
}

/// `GET /v1/site/identity`: the data that another node needs to run the site's member too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SiteIdentity {
    /// The random number that `init` chose, in hexadecimal.
    pub identity: String,
    /// How often the member has started.
    pub incarnation: u64,
}

/// `GET /v1/fence/history`.
#[cfg(feature = "fence")]
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FenceHistory {
    /// The history's entries, oldest first.
    pub entries: Vec<sitegate_fence_client::status::HistoryEntry>,
}
