//! When a primary waits for its standby, and when it stores the standby's mark. No I/O.
//!
//! A *position* is a number that grows with the primary's writes. The unit of a lag is the caller's, such as
//! bytes or milliseconds.

use sitegate_api::postgres::InSync;

use crate::rules::may_take_over;

/// The most bytes that a standby may lack when commits begin to wait for it: they stall until it has caught
/// up.
const JOIN_LAG_MAX: u64 = 4 << 20;

/// The agent's progress with the standby since it started, or since the promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The state of the standby is not established yet.
    Unknown,
    /// The quorum has stored `no`, and no `yes` has been sent since.
    Alone,
    /// The synchronous setting is on its way to the server's processes.
    Switching,
    /// Every commit beyond this position waits for the standby.
    Waiting(u64),
    /// A `yes` may have been sent.
    Qualified,
}

/// One observation of the primary and its standby.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The lag limit in asynchronous mode.
    pub max_lag: Option<u64>,
    /// Whether commits wait for the standby whatever its mark is.
    pub is_strict: bool,
    /// The agent's progress towards a standby that is in sync.
    pub phase: Phase,
    /// The standby's mark.
    pub mark: Option<InSync>,
    /// Whether the quorum has stored `no` under this lease, and no `yes` has been sent since.
    pub is_proven_no: bool,
    /// Whether commits wait for the standby.
    pub is_synchronous: bool,
    /// How far the standby has flushed, if it is connected.
    pub standby: Option<u64>,
    /// How far the standby is behind, if that is known.
    pub lag: Option<u64>,
    /// Whether the standby has made no progress for `standby-timeout`.
    pub is_gone: bool,
    /// Whether commits may be acknowledged without the standby, however well it follows.
    pub is_in_doubt: bool,
}

/// The primary's next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Store `no`, and only then stop waiting for the standby. In strict mode, wait for it from then on.
    Disqualify,
    /// Stop waiting for a standby whose `no` is proven, which needs no quorum.
    GoAlone,
    /// Make commits wait for the standby.
    Switch,
    /// Store `yes`.
    Qualify,
    /// In asynchronous mode, stop waiting for a standby that is within the limit.
    Release,
}

impl Facts {
    /// The primary's next step; `None` if nothing is to be done.
    #[must_use]
    pub fn action(&self) -> Option<Action> {
        match self.wanted()? {
            Action::Disqualify if self.is_proven_no && !self.may_be_qualified() => Some(Action::GoAlone),
            action => Some(action),
        }
    }

    fn wanted(&self) -> Option<Action> {
        let is_too_far = self.max_lag.is_some_and(|limit| self.lag.is_none_or(|lag| lag > limit));
        // A standby that commits still wait for has every acknowledged commit.
        let is_passed = if self.is_strict { !self.is_synchronous } else { self.is_gone };
        if is_passed || self.is_in_doubt || is_too_far || self.mark == Some(InSync::Diverged) {
            let is_settled = self.phase == Phase::Alone
                && self.is_synchronous == self.is_strict
                && !self.may_be_qualified();
            return (!is_settled).then_some(Action::Disqualify);
        }
        match self.max_lag {
            Some(limit) => self.asynchronous(limit),
            None => self.synchronous(),
        }
    }

    /// Whether the standby could take over now, or once a write has landed.
    #[must_use]
    pub fn may_be_qualified(&self) -> bool {
        may_take_over(self.mark.as_ref()) || (self.phase == Phase::Qualified && !self.is_proven_no)
    }

    fn synchronous(&self) -> Option<Action> {
        match self.phase {
            Phase::Switching => None,
            _ if !self.is_synchronous && self.may_be_qualified() => Some(Action::Disqualify),
            Phase::Waiting(position) if self.is_synchronous => {
                (self.standby >= Some(position)).then_some(Action::Qualify)
            }
            Phase::Qualified if self.mark == Some(InSync::Yes) => None,
            _ => (self.is_within(JOIN_LAG_MAX) || (self.is_synchronous && self.standby.is_some()))
                .then_some(Action::Switch),
        }
    }

    /// The next step in asynchronous mode. A standby qualifies at half of the limit, so that one at the limit
    /// does not flap.
    fn asynchronous(&self, limit: u64) -> Option<Action> {
        match self.mark {
            Some(InSync::Yes) => self.is_synchronous.then_some(Action::Release),
            _ if self.is_within(limit / 2) => Some(Action::Qualify),
            _ => (self.is_synchronous || self.may_be_qualified()).then_some(Action::Disqualify),
        }
    }

    fn is_within(&self, limit: u64) -> bool {
        self.standby.is_some() && self.lag.is_some_and(|lag| lag <= limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IN_SYNC: Facts = Facts {
        max_lag: None,
        is_strict: false,
        phase: Phase::Qualified,
        mark: Some(InSync::Yes),
        is_proven_no: false,
        is_synchronous: true,
        standby: Some(100),
        lag: Some(0),
        is_gone: false,
        is_in_doubt: false,
    };
    const ALONE: Facts =
        Facts { phase: Phase::Alone, mark: Some(InSync::No), is_synchronous: false, ..IN_SYNC };

    #[test]
    fn a_standby_qualifies_only_after_it_has_everything_that_did_not_wait() {
        assert_eq!(Facts { lag: Some(JOIN_LAG_MAX + 1), ..ALONE }.action(), None);
        assert_eq!(ALONE.action(), Some(Action::Switch));
        let after = |phase| Facts { phase, is_synchronous: true, ..ALONE }.action();
        assert_eq!(after(Phase::Unknown), Some(Action::Switch));
        assert_eq!(after(Phase::Switching), None);
        assert_eq!(after(Phase::Waiting(101)), None);
        assert_eq!(after(Phase::Waiting(100)), Some(Action::Qualify));
        assert_eq!(Facts { phase: Phase::Waiting(100), ..ALONE }.action(), Some(Action::Switch));
        assert_eq!(IN_SYNC.action(), None);
    }

    #[test]
    fn a_no_is_written_whenever_a_yes_may_be_on_its_way() {
        assert_eq!(Facts { is_gone: true, ..ALONE }.action(), None);
        let in_doubt = |facts| Facts { is_in_doubt: true, ..facts }.action();
        assert_eq!([IN_SYNC, ALONE].map(in_doubt), [Some(Action::Disqualify), None]);
        for phase in [Phase::Unknown, Phase::Qualified] {
            assert_eq!(Facts { is_gone: true, phase, ..ALONE }.action(), Some(Action::Disqualify));
        }
        for mark in [InSync::Yes, InSync::Forced] {
            assert_eq!(Facts { mark: Some(mark), ..ALONE }.action(), Some(Action::Disqualify));
        }
        assert_eq!(Facts { mark: Some(InSync::Diverged), ..ALONE }.action(), None);
    }

    #[test]
    fn a_standby_that_is_lost_before_any_yes_was_sent_is_left_without_a_quorum() {
        let lost = Facts { is_gone: true, is_synchronous: true, is_proven_no: true, ..ALONE };
        for phase in [Phase::Unknown, Phase::Switching, Phase::Waiting(1), Phase::Qualified] {
            assert_eq!(Facts { phase, ..lost.clone() }.action(), Some(Action::GoAlone));
        }
        assert_eq!(Facts { mark: Some(InSync::Yes), ..lost }.action(), Some(Action::Disqualify));
    }

    #[test]
    fn in_strict_mode_a_lost_standby_stays_in_sync_and_commits_wait() {
        let lost = |facts| Facts { is_strict: true, is_gone: true, standby: None, ..facts };
        assert_eq!(lost(IN_SYNC).action(), None);
        assert_eq!(lost(ALONE).action(), Some(Action::Disqualify));
        assert_eq!(Facts { is_synchronous: true, is_in_doubt: true, ..lost(ALONE) }.action(), None);
        assert_eq!(Facts { is_in_doubt: true, ..lost(IN_SYNC) }.action(), Some(Action::Disqualify));
    }

    #[test]
    fn an_asynchronous_standby_qualifies_within_the_limit() {
        let action = |facts, lag| Facts { max_lag: Some(1000), is_synchronous: false, lag, ..facts }.action();
        assert_eq!([501, 500].map(|lag| action(ALONE, Some(lag))), [None, Some(Action::Qualify)]);
        assert_eq!([1000, 1001].map(|lag| action(IN_SYNC, Some(lag))), [None, Some(Action::Disqualify)]);
        assert_eq!(action(IN_SYNC, None), Some(Action::Disqualify));
        assert_eq!(Facts { max_lag: Some(1000), ..IN_SYNC }.action(), Some(Action::Release));
    }
}
