//! The HTTP API of a sitegate member: its requests and replies as types, and a [`Client`]. `docs/api.md` is
//! the manual, and the tests generate the reference `docs/openapi.json` from the types.
//!
//! Members are identified by name, durations are milliseconds, and times are RFC 3339. Members of different
//! releases answer, so replies may have fields that these types lack, and every enum keeps a value that it
//! does not know as `Other`.

mod attributes;
mod cause;
#[cfg(feature = "client")]
mod client;
mod command;
mod event;
mod forecast;
mod formation;
mod headline;
mod http;
mod open_enum;
#[cfg(all(test, feature = "client"))]
mod openapi;
mod overall;
pub mod postgres;
mod problem;
mod query;
pub mod recovery;
pub mod replication;
mod site;
mod status;
#[cfg(feature = "client")]
#[doc(hidden)]
pub mod tls_errors;

pub use attributes::{AttributeWrite, AttributesQuery, SiteAttributes, TicketAttributes, WriteOutcome};
pub use cause::Cause;
#[cfg(feature = "client")]
pub use client::{BoxError, Call, Client, Connect, Connecting, Connection, Error, Lines};
pub use command::{Command, CommandRequest, Progress, RefusalCode, SiteVerdict, Starts, StartsQuery};
pub use event::*;
pub use forecast::at_most;
pub use formation::{
    ApplyRequest, CheckRequest, ConfigHistory, ConfigText, ConfigVersion, MembersChange, MembersRequest,
    Outcome, Verdict,
};
#[cfg(feature = "client")]
pub use formation::{ReloadAnswer, Reloaded};
pub use http::{BUNDLE_HEADER, ErrorBody, KEEP_ALIVE_HEADER, MEMBER_DNS_NAME, ROLL_PATH, SUDO_HEADER};
pub use overall::{Overall, Urgency};
pub use problem::*;
pub use query::{
    ConfigQuery, HistoryQuery, MetricsQuery, StatusQuery, TicketFilter, TicketMetricsQuery, WatchQuery,
};
#[cfg(feature = "fence")]
pub use site::FenceHistory;
pub use site::{Departure, DrillReply, DrillRequest, DrillStep, SiteIdentity, Successor};
#[cfg(feature = "client")]
pub use sitegate_journal::History;
pub use status::*;
