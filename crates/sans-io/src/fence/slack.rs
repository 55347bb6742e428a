//! Extra time for the proof after a clean stop (docs/resets.md).
//!
//! Other sites allow for a plan that begins at the deadline. A fence that begins earlier can spend the
//! difference on the level before the reset, and still ends in time if the lease is never renewed again.

use alloc::collections::BTreeMap;

use sitegate_deadman::{Deadman, State};
use sitegate_types::{Activity, Name, Notice, Now, Reason, Span, Token};

/// The service is down meanwhile, and a reset with its failover takes about as long.
const SLACK_MAX: Span = Span::from_secs(30);

/// The slack of each running fence, and whether a level has got it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Slack(BTreeMap<Name, (Span, bool)>);

impl Slack {
    /// Call this before the deadman gets the order. A plan that could delay another gets no slack.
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
            && !deadman.may_queue()
        {
            self.0.insert(name.clone(), (deadline.remaining(now).min(SLACK_MAX), false));
        }
    }

    /// The slack of a fence, which only one level gets.
    pub(super) fn spend(&mut self, name: &Name) -> Span {
        let Some((slack, is_spent @ false)) = self.0.get_mut(name) else { return Span::ZERO };
        *is_spent = true;
        *slack
    }

    pub(super) fn of(&self, name: &Name) -> Span {
        self.0.get(name).map_or(Span::ZERO, |(slack, _)| *slack)
    }

    pub(super) fn notice(&mut self, notice: &Notice) {
        if matches!(notice, Notice::Receipt(_)) {
            self.0.remove(notice.resource());
        }
    }
}
