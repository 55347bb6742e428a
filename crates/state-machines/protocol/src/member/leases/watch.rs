//! The state of a group's essential followers, as the holder of its head knows it.

use alloc::collections::BTreeMap;

use sitegate_types::{Boot, Span};

use crate::ids::{MemberId, TicketName, Token};
use crate::message::RequestId;

/// The essential followers under one lease of their head.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Watch {
    pub(super) token: Token,
    pub(super) followers: BTreeMap<TicketName, Follower>,
    /// Since when all of them have been running.
    pub(super) whole_since: Option<Boot>,
    /// The open question whether a site would take the group.
    pub(super) asked: Option<(MemberId, RequestId)>,
    pub(super) ask_at: Boot,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Follower {
    pub(super) running_since: Option<Boot>,
    pub(super) has_run: bool,
    /// The deadline of the current outage. The outage ends only once the service has run for as long as it may be down,
    /// so that a crash loop counts as one outage.
    pub(super) due: Option<Boot>,
    /// Whether the service has failed in this outage, so that the time of a start counts too.
    pub(super) has_failed: bool,
}

/// A follower's state at this moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Runs,
    /// It is starting, or waits for the start of another ticket, or for the end of its lease at another site.
    Starts,
    /// It has no lease, although its leader runs. `is_hindered` means that this site cannot acquire one.
    Unheld {
        is_hindered: bool,
    },
    /// Its start has failed, or its service has crashed.
    Failed,
    /// The site has found its service down for long enough.
    Overdue,
}

impl Follower {
    /// Whether it is in an outage, and does not run at this moment.
    pub(super) const fn is_down(&self) -> bool {
        self.running_since.is_none() && self.due.is_some()
    }

    /// This record, updated with the follower's `condition`. `patience` is its `failover-after`. `goes_back_after`
    /// replaces that for a follower that cannot start after a move.
    pub(super) fn seen(
        self,
        now: Boot,
        condition: Condition,
        patience: Span,
        goes_back_after: Option<Span>,
    ) -> Self {
        if condition == Condition::Runs {
            let due = self.due.filter(|_| self.has_failed);
            return Self { running_since: self.running_since.or(Some(now)), has_run: true, due, ..self };
        }
        let has_recovered = self.running_since.is_some_and(|since| now.since(since) >= patience);
        let due = self.due.filter(|_| !has_recovered);
        let has_failed = (self.has_failed && !has_recovered)
            || matches!(condition, Condition::Failed | Condition::Overdue);
        let wait = match condition {
            Condition::Runs | Condition::Starts => None,
            Condition::Overdue => Some(Span::ZERO),
            Condition::Unheld { is_hindered: false } => Some(patience),
            Condition::Unheld { is_hindered: true } | Condition::Failed => {
                Some(goes_back_after.filter(|_| !self.has_run).unwrap_or(patience))
            }
        };
        let due =
            due.filter(|_| has_failed || wait.is_some()).into_iter().chain(wait.map(|it| now.plus(it))).min();
        Self { running_since: None, due, has_failed, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second at which a follower with a `failover-after` of 5 s is first due. Each letter is a second: runs,
    /// starts, unheld, hindered, failed, or overdue.
    fn due_at(seconds: &str, goes_back_after: Option<Span>) -> Option<u64> {
        let mut follower = Follower::default();
        let is_due = |(second, letter): &(u64, char)| {
            let condition = match letter {
                'r' => Condition::Runs,
                's' => Condition::Starts,
                'u' => Condition::Unheld { is_hindered: false },
                'h' => Condition::Unheld { is_hindered: true },
                'f' => Condition::Failed,
                _ => Condition::Overdue,
            };
            let now = Boot(1).plus(Span::from_secs(*second));
            follower = follower.seen(now, condition, Span::from_secs(5), goes_back_after);
            follower.running_since.is_none() && follower.due.is_some_and(|due| due <= now)
        };
        (0..).zip(seconds.chars()).find(is_due).map(|(second, _)| second)
    }

    #[test]
    fn follower_is_due_once_its_outage_has_lasted() {
        for (seconds, expected) in [
            ("ussssssssr", None),
            ("uuuuuuu", Some(5)),
            ("usfsfsfs", Some(7)),
            ("rfsrrrrrrfs", None),
            ("rfsrfsrfs", Some(7)),
            ("rro", Some(2)),
        ] {
            assert_eq!(due_at(seconds, None), expected, "{seconds}");
        }
    }

    #[test]
    fn group_goes_back_at_once_only_if_follower_has_not_run_since_the_move() {
        for (seconds, expected) in [("usf", Some(2)), ("h", Some(0)), ("usrfs", None), ("uuss", None)] {
            assert_eq!(due_at(seconds, Some(Span::ZERO)), expected, "{seconds}");
        }
    }
}
