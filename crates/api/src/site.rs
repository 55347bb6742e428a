//! The bodies of the routes that only a site has.

use serde::{Deserialize, Serialize};

/// The request and the reply of `POST /v1/departure`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Departure {
    /// Whether the site hands its tickets over and takes none, because it is about to shut down.
    pub departing: bool,
}

/// `GET /v1/site/identity`: what another node needs to run the site's member too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
    /// Oldest first.
    pub entries: Vec<sitegate_fence_client::status::HistoryEntry>,
}
