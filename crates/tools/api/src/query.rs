//! The query parameters of the routes that read. Unset parameters are not sent.

use serde::{Deserialize, Serialize};

use crate::open_enum::open_enum;

/// The query of `GET /v1/status`. The default selects all tickets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct StatusQuery {
    /// One ticket, confirmed by a quorum. The other parameters are ignored then.
    pub consistent: Option<String>,
    /// Comma-separated names, with `*` and `?` as wildcards.
    pub ticket: Option<String>,
    /// Only the tickets that this site holds; `none` for those without a holder.
    pub holder: Option<String>,
    /// Only the tickets in this state.
    pub state: Option<TicketFilter>,
    /// Only the tickets whose names sort after this one: the `more` of the previous page.
    pub after: Option<String>,
    /// The most tickets in the reply; at least one.
    pub limit: Option<usize>,
}

impl StatusQuery {
    /// The first `limit` tickets. With 1, this is the cheapest way to get the rest of the status.
    #[must_use]
    pub fn first(limit: usize) -> Self {
        Self { limit: Some(limit), ..Self::default() }
    }

    /// The tickets that match any of `patterns`, or all tickets if there is no pattern.
    #[must_use]
    pub fn matching(patterns: &[String]) -> Self {
        Self { ticket: (!patterns.is_empty()).then(|| patterns.join(",")), ..Self::default() }
    }
}

open_enum! {
    /// A state to select tickets by.
    TicketFilter {
        /// A site holds the ticket.
        Held = "held",
        /// No site holds the ticket.
        Free = "free",
        /// The ticket is paused.
        Paused = "paused",
        /// The ticket is not healthy, is paused, is being fenced, or is held twice.
        Attention = "attention",
    }
}

/// The query of `GET /v1/watch`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct WatchQuery {
    /// The ticket selection, as in [`StatusQuery`].
    pub ticket: Option<String>,
    /// The `position` of the last line of an earlier watch, to resume from.
    pub position: Option<String>,
}

/// The query of `GET /v1/history` and `GET /v1/fence/history`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct HistoryQuery {
    /// Only the entries about this ticket.
    pub ticket: Option<String>,
    /// How many of the newest entries; 200 by default.
    pub limit: Option<usize>,
}

/// The query of `GET /v1/config`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ConfigQuery {
    /// The configuration version to return; by default, the one in force.
    pub version: Option<u64>,
}

/// The query of `GET /metrics`. Scrapers may add parameters of their own, so unknown ones are ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MetricsQuery {
    /// False leaves out the series of single tickets. The page then costs the same however many tickets there
    /// are.
    pub tickets: Option<bool>,
}

/// The query of `GET /metrics/tickets`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct TicketMetricsQuery {
    /// The ticket selection, as in [`StatusQuery`].
    pub ticket: Option<String>,
    /// The holder selection, as in [`StatusQuery`].
    pub holder: Option<String>,
}
