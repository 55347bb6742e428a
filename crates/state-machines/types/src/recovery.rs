//! What a failover costs, what it may cost, and the record of a drill (docs/audit.md).
//!
//! Journals store these types, so their fields are in alphabetical order.

use alloc::string::String;

use serde::{Deserialize, Serialize};

/// The most groups whose states and plans a member records. An entry may have to name them all.
pub const RECORDED_MAX: usize = 1000;

/// A group's `rto` and `rpo`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Objectives {
    /// The most data that a failover may lose, as the time in which it was written.
    pub rpo_ms: Option<u64>,
    /// The longest that clients may wait.
    pub rto_ms: Option<u64>,
}

impl Objectives {
    /// Whether neither is set.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.rpo_ms.is_none() && self.rto_ms.is_none()
    }

    /// Whether a wait of `ms` exceeds the `rto`.
    #[must_use]
    pub fn is_late(&self, ms: u64) -> bool {
        self.rto_ms.is_some_and(|rto| ms > rto)
    }

    /// Whether `loss` could exceed the `rpo`.
    #[must_use]
    pub fn may_lose_too_much(&self, loss: DataLoss) -> bool {
        self.rpo_ms.is_some_and(|rpo| !matches!(loss, DataLoss::AtMost { bytes: 0, ms } if ms <= rpo))
    }
}

/// The data that a change of holder loses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DataLoss {
    /// Sitegate knows of no replicated data.
    NoData,
    /// A bound. Nothing is lost if both fields are 0.
    AtMost {
        /// About this much WAL.
        bytes: u64,
        /// The writes of this last span of time.
        ms: u64,
    },
    /// There is no bound.
    #[default]
    Unknown,
}

impl DataLoss {
    /// No loss.
    pub const NOTHING: Self = Self::AtMost { bytes: 0, ms: 0 };

    /// The loss of two tickets together.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::AtMost { bytes, ms }, Self::AtMost { bytes: other_bytes, ms: other_ms }) => {
                Self::AtMost { bytes: bytes.saturating_add(other_bytes), ms: ms.max(other_ms) }
            }
            _ => self.max(other),
        }
    }
}

/// Whether a group serves, and could fail over. Of two members' answers, the later in this order counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Availability {
    /// The member cannot tell.
    #[default]
    Unknown,
    /// No site is to run the group.
    Off,
    /// It serves, and another site could take over.
    Protected,
    /// It serves under a manual ticket, which has no forecast.
    Manual,
    /// It serves, and no site could take over.
    Unprotected,
    /// Its clients are not served.
    Down,
}

impl Availability {
    /// Whether the group's clients are known to be served.
    #[must_use]
    pub const fn is_up(self) -> bool {
        matches!(self, Self::Protected | Self::Manual | Self::Unprotected)
    }
}

/// A group at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GroupState {
    /// Whether it serves, and could fail over.
    pub availability: Availability,
    /// What a failover would lose.
    pub failover_loss: DataLoss,
    /// What a move would lose.
    pub move_loss: DataLoss,
}

/// How far a drill has come. Of two records of one drill, the later in this order counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DrillOutcome {
    /// It has begun. If no other record follows, its command has died.
    #[default]
    Unfinished,
    /// It has ended without a result.
    Cancelled,
    /// Something has failed, or has missed an objective.
    Failed,
    /// The other site has served in time.
    Passed,
}

/// How a drill has left its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WayBack {
    /// No other site has acquired the ticket.
    NeverLeft,
    /// The group stays at the other site, as asked.
    Stayed,
    /// The group serves at its first site again.
    Returned,
    /// The last move has failed.
    Failed,
}

/// A drill. It is recorded when it begins, when it has a result, and when it has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillRecord {
    /// The ticket's `acquire-after`.
    pub acquire_after_ms: u64,
    /// When the drill was confirmed, in ms since 1970. With `ticket`, it identifies the drill.
    pub began_ms: u64,
    /// Who has sent this record.
    pub by: String,
    /// The version of the configuration; 0 if none was ever applied.
    pub config_version: u64,
    /// For how long clients were not served.
    pub down_ms: Option<u64>,
    /// The ticket's `expire`.
    pub expire_ms: u64,
    /// The holder.
    pub from: String,
    /// Whether the holder stops in an orderly way, because a failover of this ticket needs a person.
    pub is_switchover: bool,
    /// The most that the drill loses.
    pub loss: DataLoss,
    /// What the drill is judged by.
    pub objectives: Objectives,
    /// How far it has come.
    pub outcome: DrillOutcome,
    /// From its beginning until clients were served at `to`.
    pub recovered_ms: Option<u64>,
    /// The result in a line.
    pub text: String,
    /// The group's first ticket.
    pub ticket: String,
    /// The site that takes over.
    pub to: String,
    /// The holder's lease.
    pub token: u64,
    /// Set once the drill has ended.
    pub way_back: Option<WayBack>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bound_in_time_meets_an_rpo() {
        let objectives = Objectives { rpo_ms: Some(60), rto_ms: None };
        let files = DataLoss::AtMost { bytes: 0, ms: 60 };
        assert!(!objectives.may_lose_too_much(DataLoss::NOTHING.and(DataLoss::NoData).and(files)));
        for other in
            [DataLoss::Unknown, DataLoss::AtMost { bytes: 1, ms: 0 }, DataLoss::AtMost { bytes: 0, ms: 61 }]
        {
            assert!(objectives.may_lose_too_much(files.and(other)), "{other:?}");
        }
        assert!(objectives.may_lose_too_much(DataLoss::NoData));
        assert!(!Objectives::default().may_lose_too_much(DataLoss::Unknown));
    }
}
