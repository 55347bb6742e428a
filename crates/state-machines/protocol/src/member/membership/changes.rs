//! Changes of the members: commands take the first step, and any voter takes the later ones
//! (docs/dev/membership.md).

mod next;
mod request;

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_types::{Boot, Now};

use self::request::{Outcome, Request};
use super::survey::Survey;
use crate::command::{Caller, CommandId, CommandRefusal, Reply};
use crate::key::Key;
use crate::member::consensus::proposer::Proposer;
use crate::member::consensus::round::Aim;
use crate::member::context::Context;
use crate::membership::{MemberRequest, MemberStatus, Membership, MembershipPhase, Obstacle};
use crate::settings::SLICE;
use crate::timer::Timer;

/// How many commands that change the members may be pending here.
const REQUESTS_MAX: usize = 64;

/// This member's pending commands that change the members, and its part in finishing any change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Changes {
    requests: BTreeMap<CommandId, Request>,
    pub(crate) survey: Survey,
    /// The membership that this member's round proposes.
    proposal: Option<Arc<Membership>>,
    /// Since when the next step has been possible.
    possible_since: Option<Boot>,
    pub(crate) obstacle: Option<Obstacle>,
}

impl Changes {
    /// Accepts a command, or refuses it at once.
    pub(crate) fn accept(
        &mut self,
        cx: &mut Context,
        now: Now,
        id: CommandId,
        asked: MemberRequest,
        caller: Caller,
    ) {
        if self.requests.len() >= REQUESTS_MAX {
            return cx.out.answer(id, Reply::Refused(CommandRefusal::Busy));
        }
        self.requests.insert(id, Request::new(asked, caller, now));
        cx.timers.set_boot(Timer::Changes, now.boot);
    }

    pub(crate) fn abandon(&mut self, id: CommandId) {
        if self.requests.remove(&id).is_some() {
            self.proposal = None;
        }
    }

    /// Discards the reports and the proposal, which are valid for one epoch only.
    pub(crate) fn begin_epoch(&mut self, cx: &mut Context, now: Now) {
        *self = Self { requests: core::mem::take(&mut self.requests), ..Self::default() };
        if cx.settings.membership.is_some() || !self.requests.is_empty() {
            cx.timers.set_boot(Timer::Changes, now.boot);
        }
    }

    pub(crate) fn proposal(&self) -> Option<Arc<Membership>> {
        self.proposal.clone()
    }

    /// Takes every action that is due. Returns the survivors' membership once a recovery is due, since no
    /// quorum can choose that.
    pub(crate) fn drive(
        &mut self,
        cx: &mut Context,
        proposer: &mut Proposer,
        now: Now,
    ) -> Option<Membership> {
        self.obstacle = None;
        let mut first_step = None;
        for id in self.requests.keys().copied().collect::<Vec<_>>() {
            match self.drive_request(cx, now, id) {
                Some(Outcome::Recover(survivors)) => return Some(survivors),
                Some(Outcome::Propose(next)) => first_step = first_step.or(Some(next)),
                _ => {}
            }
        }
        let unfinished =
            cx.settings.membership.clone().filter(|membership| cx.votes() && !next::is_final(membership));
        let later_step =
            unfinished.as_ref().and_then(|membership| self.later_step(cx, proposer, now, membership));
        // A round that has waited long for its promises proposes the step that is due by then, if any.
        self.proposal = first_step.or(later_step).map(Arc::new);
        if self.proposal.is_some() {
            proposer.begin(cx, now, &Key::Identities, 0, Aim::Members);
        }
        if self.requests.is_empty() && unfinished.is_none() {
            self.survey = Survey::default();
            return None;
        }
        // Do not survey while a new member is unreachable: a wrong address must cost nothing, and each report
        // scans all registers.
        if !self.requests.values().all(Request::is_recorded)
            || !matches!(self.obstacle, Some(Obstacle::NotSeen(_)))
        {
            let purged = self.requests.values().map(Request::purged).find(|purged| !purged.is_empty());
            self.survey.ask(cx, now, purged.unwrap_or_default());
        } else {
            self.survey = Survey::default();
        }
        cx.timers.set_boot(Timer::Changes, now.boot.plus(cx.settings.timing.retry()));
        None
    }

    fn drive_request(&mut self, cx: &mut Context, now: Now, id: CommandId) -> Option<Outcome> {
        let request = self.requests.get_mut(&id)?;
        match request.outcome(cx, now, &self.survey.reports(cx, now)) {
            Outcome::Recorded => cx.out.answer(id, Reply::Recorded),
            Outcome::Waits(obstacle) => self.obstacle = obstacle.or(self.obstacle.take()),
            Outcome::Ends(reply) => {
                self.requests.remove(&id);
                cx.out.answer(id, reply);
            }
            step => return Some(step),
        }
        None
    }

    /// The next step of a change that has begun, if it is this member's turn to propose it.
    fn later_step(
        &mut self,
        cx: &mut Context,
        proposer: &mut Proposer,
        now: Now,
        membership: &Membership,
    ) -> Option<Membership> {
        let turn = membership.with_status(MemberStatus::Voter).position(|voter| voter == cx.me());
        let mut next = next::step(cx, now, membership, &self.survey.reports(cx, now));
        if membership.phase == MembershipPhase::AfterRecovery && next.is_ok() {
            // The first voter knows every ticket by now. It pauses them, and only then settles.
            let is_paused = turn == Some(0) && pause_all(cx, proposer, now);
            next = next.and_then(|next| is_paused.then_some(next).ok_or(Obstacle::Unsettled));
        }
        match next {
            Ok(next) => {
                let since = *self.possible_since.get_or_insert(now.boot);
                let waits = cx.settings.timing.retry().times(2 * turn? as u64);
                (now.boot >= since.plus(waits)).then_some(next)
            }
            Err(obstacle) => {
                self.obstacle.get_or_insert(obstacle);
                None
            }
        }
    }
}

/// Begins to pause the next slice of leased tickets. True if all have been paused since the recovery.
fn pause_all(cx: &mut Context, proposer: &mut Proposer, now: Now) -> bool {
    let is_paused = |key: &Key| {
        let is_new = cx.memory.chosen_at(key).is_some_and(|ballot| ballot.round() > cx.settings.floor());
        is_new && key.ticket().and_then(|ticket| cx.intent(ticket)).is_some_and(|intent| intent.paused)
    };
    let leased = cx.known_tickets().into_iter().filter(|ticket| !cx.settings.is_manual(ticket));
    let open: Vec<Key> =
        leased.map(Key::Intent).filter(|key| cx.may_open(key) && !is_paused(key)).take(SLICE).collect();
    for key in &open {
        proposer.begin(cx, now, key, 0, Aim::PauseAfterRecovery);
    }
    open.is_empty()
}
