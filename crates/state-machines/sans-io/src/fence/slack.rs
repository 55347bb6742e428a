//! Extra time for the proof after a clean stop (docs/resets.md).
//!
//! Other sites allow for a plan that begins at the deadline. A fence that begins earlier can spend the
//! difference on the level before the reset, and still ends in time if the lease is never renewed again. The
//! site renews its lease during such a fence, and each new deadline adds to the difference.

use alloc::collections::BTreeMap;

use sitegate_deadman::{Deadman, RunId, State};
use sitegate_types::{Activity, Deadline, Name, Notice, Now, Reason, Span, Token};

/// The most extra time of a level. The service is down meanwhile, and a reset with its failover takes about as
/// long.
pub const SLACK_MAX: Span = Span::from_secs(30);

/// The fences that have slack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Slack(BTreeMap<Name, Fence>);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Fence {
    token: Token,
    began: Now,
    slack: Span,
    /// The level that has got the slack.
    run: Option<RunId>,
}

impl Slack {
    /// Call this before the deadman gets the order.
    pub(super) fn fence_begins(
        &mut self,
        now: Now,
        (name, token): (&Name, Token),
        reason: &Reason,
        deadman: &Deadman,
    ) {
        if let Some(State::Armed { token: armed, deadline, activity: Activity::Stopped, .. }) =
            deadman.view(name).map(|it| it.state)
            && armed == token
            && reason.is_voluntary()
        {
            let slack = deadline.remaining(now).min(SLACK_MAX);
            self.0.insert(name.clone(), Fence { token, began: now, slack, run: None });
        }
    }

    /// Takes a new deadline of a lease. It counts until the level with the slack has ended.
    pub(super) fn renewed(
        &mut self,
        (name, token): (&Name, Token),
        deadline: Deadline,
        deadman: &mut Deadman,
    ) {
        let Some(fence) = self.0.get_mut(name).filter(|fence| fence.token == token) else { return };
        let gained = deadline.remaining(fence.began).min(SLACK_MAX).minus(fence.slack);
        if fence.run.is_none_or(|run| deadman.prolong(name, run, gained)) {
            fence.slack = fence.slack.plus(gained);
        }
    }

    /// Gives the slack to the level `run`, unless another level has got it. Returns the slack so far.
    pub(super) fn spend(&mut self, name: &Name, run: RunId, deadman: &mut Deadman) -> Span {
        let Some(fence) = self.0.get_mut(name).filter(|fence| fence.run.is_none()) else { return Span::ZERO };
        fence.run = Some(run);
        deadman.prolong(name, run, fence.slack);
        fence.slack
    }

    pub(super) fn of(&self, name: &Name) -> Span {
        self.0.get(name).map_or(Span::ZERO, |fence| fence.slack)
    }

    pub(super) fn notice(&mut self, notice: &Notice) {
        if matches!(notice, Notice::Receipt(_)) {
            self.0.remove(notice.resource());
        }
    }
}
