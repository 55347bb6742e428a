//! Replication that sitegate watches and does not run, such as DRBD: the attributes that the holder keeps beside
//! [`IN_SYNC`](crate::postgres::IN_SYNC) (docs/drbd.md).

use std::fmt;

use sitegate_types::words::length;

use crate::open_enum::open_enum;

/// The holder's attribute with its [`Watch`]. A ticket without replicated data has none.
pub const WATCH: &str = "replica-watch";
/// The attribute of a standby that is out of sync, with its [`Behind`].
pub const BEHIND: &str = "replica-behind";

open_enum! {
    /// Who can tell whether the standby's copy is current.
    Source {
        /// The ticket gates the promotion of DRBD resources, and of no others.
        Drbd = "drbd",
        /// The command `in-sync` of member.toml.
        Command = "command",
        /// Nobody: the ticket gates some other promotable resource.
        Unknown = "unknown",
    }
}

/// What a holder knows of its ticket's replication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watch {
    /// Whom the holder asks.
    pub source: Source,
    /// The greatest age of a copy that a holder with a quorum leaves in sync; `None` unless the ticket has `max-lag`.
    pub limit_ms: Option<u64>,
}

impl Watch {
    /// Parses the value of [`WATCH`].
    #[must_use]
    pub fn of(value: &str) -> Self {
        let (source, limit) = value.split_once(' ').unwrap_or((value, ""));
        Self { source: source.into(), limit_ms: limit.parse().ok() }
    }
}

impl fmt::Display for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.source)?;
        self.limit_ms.map_or(Ok(()), |ms| write!(f, " {ms}"))
    }
}

/// Why a standby is out of sync, and since when.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Behind {
    /// A Unix time in seconds before which the copy has every write; `None` if the holder has never seen it current.
    pub current_at: Option<u64>,
    /// The cause, as a clause.
    pub why: String,
}

impl Behind {
    /// Parses the value of [`BEHIND`].
    #[must_use]
    pub fn of(value: &str) -> Self {
        let (time, why) = value.split_once(' ').unwrap_or(("", value));
        Self { current_at: time.parse().ok(), why: why.to_owned() }
    }

    /// The copy's age at the Unix time `now_ms`, as in "5 min old". The attribute was set `set_ago_ms` before.
    #[must_use]
    pub fn age(&self, now_ms: u64, set_ago_ms: u64) -> String {
        match self.current_at {
            Some(at) => format!("{} old", length(now_ms.saturating_sub(at.saturating_mul(1000)))),
            None => format!("at least {} old", length(set_ago_ms)),
        }
    }
}

impl fmt::Display for Behind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.current_at {
            Some(at) => write!(f, "{at} {}", self.why),
            None => write!(f, "- {}", self.why),
        }
    }
}

/// The command with which an operator lets `site` take `ticket` over with an old copy.
#[must_use]
pub fn force_command(ticket: &str, site: &str) -> String {
    format!("sitegate replica force {ticket} --to {site}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_they_were_written() {
        for limit_ms in [None, Some(41_500)] {
            let watch = Watch { source: Source::Drbd, limit_ms };
            assert_eq!(Watch::of(&watch.to_string()), watch);
        }
        for (current_at, age) in [(Some(1000), "50 s old"), (None, "at least 20 s old")] {
            let behind = Behind { current_at, why: "12 writes are missing".into() };
            assert_eq!(Behind::of(&behind.to_string()), behind);
            assert_eq!(behind.age(1_050_000, 20_000), age);
        }
    }
}
