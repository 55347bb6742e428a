//! The fence daemon around its deadman: requests on their way in, and on their way out records, leases, programs, and answers.

mod action;
mod asker;
mod edit;
mod hand_over;
mod publication;
#[cfg(test)]
mod tests;
mod waiting;

pub use self::action::{End, Extended, FenceAction, FenceReply};
pub use self::asker::{Asker, ClientId};
pub use self::edit::Edit;
pub use self::waiting::WAITING_MAX;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_deadman::{
    Deadman, Directive, InUse, Phase, RunId, Saved, Schedule, State, Step, Unsaved, View,
};
use sitegate_mutant::planted;
use sitegate_types::{
    Arming, Deadline, Extension, Incarnation, Name, Notice, Now, Reason, Receipt, Refusal, Span, Token, Whose,
};

use self::action::no_receipt;
use self::hand_over::{Failure, HandOver};
use self::publication::{Held, Publication};
use self::waiting::{Awaited, Waiting};

/// Room for actions that is kept: what happens to all tickets at once happens seldom.
const ACTIONS_KEPT: usize = 64;

/// A fence daemon without its machine.
///
/// # Contract
///
/// - What happens is told by the methods that take it, with both clocks read after it has.
/// - After each of them, or after several of one turn, [`FencePump::next`] gives out what is to be done, until nothing is left.
/// - Actions are begun in their order and none is waited for, neither here nor by whoever carries them out.
/// - When [`FencePump::next_timeout`] has passed on either clock, [`FencePump::tick`] is called.
///
/// # What waits for what
///
/// Records are written and levels begun at once. What rests on the leases waits until they are published: kills, since a program
/// on its way to exec must find its lease gone before the kill that may miss it; other programs; and all that clients hear. A
/// publication that fails fails the requests that rest on it. A kill is then begun all the same, but counts only if all leases
/// could be withdrawn before. Nor does one count that was begun because half of its time had passed.
///
/// One publication is under way at a time; what comes meanwhile goes into the next. A disk or a runtime directory that hangs keeps
/// nobody from being fenced: levels need neither.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FencePump<A> {
    deadman: Deadman,
    waiting: Waiting<A>,
    /// Answers that rest on the leases of the next step.
    unsent: Vec<(A, FenceReply)>,
    publication: Publication<A>,
    /// Why nothing can be written any more, if so.
    store_failed: Option<String>,
    /// Kills whose success would prove nothing, and why.
    unproven: BTreeMap<RunId, String>,
    hand_over: HandOver,
    actions: VecDeque<FenceAction<A>>,
}

impl<A: Asker> FencePump<A> {
    /// A pump around a deadman that has just been recovered.
    #[must_use]
    pub fn new(deadman: Deadman) -> Self {
        Self {
            deadman,
            waiting: Waiting::new(),
            unsent: Vec::new(),
            publication: Publication::new(),
            store_failed: None,
            unproven: BTreeMap::new(),
            hand_over: HandOver::default(),
            actions: VecDeque::new(),
        }
    }

    /// What to do next.
    #[expect(clippy::should_implement_trait, reason = "it goes on after it has ended once")]
    pub fn next(&mut self) -> Option<FenceAction<A>> {
        loop {
            if let Some(action) = self.actions.pop_front() {
                return Some(action);
            }
            self.actions.shrink_to(ACTIONS_KEPT);
            let step = self.deadman.take();
            if !step.is_empty() || !self.unsent.is_empty() {
                self.take_in(step);
            } else if let Some(changes) = self.publication.begin() {
                self.actions.push_back(FenceAction::Publish(changes));
            } else if let Some(held) = self.publication.release() {
                self.let_out(held);
            } else {
                return None;
            }
        }
    }

    /// How everything stands.
    #[must_use]
    pub const fn deadman(&self) -> &Deadman {
        &self.deadman
    }

    /// Why nothing can be written any more, if so.
    #[must_use]
    pub const fn store_failed(&self) -> Option<&String> {
        self.store_failed.as_ref()
    }

    /// Whether the daemon can start anew at no cost: it will find the lease of all that is armed, and no plan is interrupted, which would
    /// begin again and take twice the time that others leave it.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        let writes = self.store_failed.is_none();
        self.publication.is_done() && self.deadman.views().all(|(_, view)| is_settled(&view.state, writes))
    }

    /// One resource, as it stands.
    #[must_use]
    pub fn view(&self, resource: &Name) -> Option<View<'_>> {
        self.deadman.view(resource)
    }

    /// Whether a client still has to hear something.
    #[must_use]
    pub fn owes(&self, client: ClientId) -> bool {
        let said = |action: &FenceAction<A>| matches!(action, FenceAction::Reply(asker, _) if asker.client() == client);
        self.waiting.owes(client) || self.actions.iter().any(said)
    }

    /// When [`tick`](Self::tick) is due: the earliest on each clock.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Deadline> {
        let own = self.publication.kills_begin_by().chain(self.hand_over.timeouts());
        own.chain(self.deadman.next_timeout()).reduce(Deadline::earlier)
    }

    /// Lets time pass.
    pub fn tick(&mut self, now: Now) {
        for (run, kill) in self.publication.take_late_kills(now) {
            self.unproven.insert(
                run,
                "the lease is not withdrawn yet: the runtime directory is slow, or hangs".into(),
            );
            self.begin(kill);
        }
        for Failure { resource, run, why, .. } in self.hand_over.take_due(now) {
            self.deadman.level_done(now, &resource, run, Err(why));
        }
        self.deadman.tick(now);
    }

    /// Like [`arm`](Self::arm), but also under the token of the last receipt, which is void from then on.
    pub fn arm_again(&mut self, now: Now, asker: A, arming: Arming, incarnation: Incarnation) {
        if self.store_failed.is_none() && self.waiting.has_room(asker.client()) {
            self.deadman.void_receipt(now, &arming);
        }
        self.arm(now, asker, arming, incarnation);
    }

    /// A client has gone: it is told nothing more. What it has asked for goes on.
    pub fn gone(&mut self, client: ClientId) {
        self.waiting.forget(client);
        self.unsent.retain(|(asker, _)| asker.client() != client);
        self.publication.forget(client);
    }

    /// Something runs of which nothing is armed: it is fenced. False if something is armed or being fenced by now.
    pub fn stray(&mut self, now: Now, resource: &Name) -> bool {
        self.deadman.stray(now, resource)
    }

    /// Adds a resource of which nothing is armed, with its last receipt.
    pub fn add(&mut self, resource: Name, schedule: Schedule, receipt: Option<Arc<Receipt>>) {
        self.deadman.add(resource, schedule, receipt);
    }

    /// Forgets a resource of which nothing is armed or being fenced, and gives its last receipt.
    ///
    /// # Errors
    /// [`InUse`]; then nothing has changed.
    pub fn remove(&mut self, resource: &Name) -> Result<Option<Arc<Receipt>>, InUse> {
        self.deadman.remove(resource)
    }

    /// Puts an edit of a resource in force, with its new `schedule` if the plan has changed.
    ///
    /// # Errors
    /// [`InUse`] if the edit has to wait; then the plan is the old one.
    pub fn edit(&mut self, resource: &Name, edit: Edit, schedule: Option<&Schedule>) -> Result<(), InUse> {
        if self.view(resource).is_some_and(|view| edit.waits(&view.state)) {
            return Err(InUse);
        }
        schedule.map_or(Ok(()), |schedule| self.deadman.reschedule(resource, schedule, edit.suits_lease()))
    }

    /// The level that has just begun as `run` may take `within`, and its failure resets the site's only host. If the lease is safe,
    /// the site gets that time to hand its other tickets over.
    pub fn precedes_reset(&mut self, now: Now, resource: &Name, run: RunId, within: Span) {
        let state = self.view(resource).map(|view| view.state);
        if matches!(state, Some(State::Fencing { rounds: 0, reason, .. }) if reason.is_voluntary())
            && !planted!(ResetWithoutHandOver)
        {
            self.hand_over.level_begins(run, now.after(within));
        }
    }

    /// What was begun has ended.
    pub fn ended(&mut self, now: Now, resource: &Name, run: RunId, end: End) {
        let unproven = self.unproven.remove(&run).filter(|_| !planted!(UnprovenKillCounts));
        match end {
            End::Kill(result) => {
                let result = result.and_then(|proof| unproven.map_or(Ok(proof), Err));
                self.deadman.kill_done(now, resource, run, result);
            }
            End::Level(result) => {
                let is_held =
                    self.hand_over.holds_back(now, (resource, run), result.as_ref().err(), &self.deadman);
                match result {
                    Err(why) if is_held => {
                        self.actions.push_back(FenceAction::ResetDue(resource.clone(), why));
                    }
                    result => self.deadman.level_done(now, resource, run, result),
                }
            }
            End::Start(result) => self.deadman.start_done(now, resource, run, result.err()),
            End::Stop(result) => self.deadman.stop_done(now, resource, run, result.err()),
        }
    }

    /// Records are durable; or they are not, which is final: nothing can be armed any more, and no receipt given.
    pub fn written(&mut self, now: Now, result: Result<Vec<Saved>, (String, Vec<Unsaved>)>) {
        match result {
            Ok(saved) => saved.into_iter().for_each(|saved| self.deadman.saved(now, saved)),
            Err((why, unsaved)) => {
                unsaved.iter().for_each(|unsaved| self.deadman.not_saved(unsaved));
                self.fail_store(why);
            }
        }
    }

    /// Nothing can be written, from now on.
    pub fn fail_store(&mut self, why: String) {
        let refused = FenceReply::Refused(Refusal::StoreFailed { cause: why.clone() });
        self.fail_all(Awaited::Arm, &refused);
        self.fail_all(Awaited::Fence, &no_receipt(&why));
        self.store_failed = Some(why);
    }

    /// The publication under way has ended; with an error the leases published are still the old ones.
    pub fn published(&mut self, result: Result<(), String>) {
        let Err(why) = result else {
            if let Some(held) = self.publication.done() {
                self.let_out(held);
            }
            return;
        };
        let kills = |held: &Held<A>| matches!(held, Held::Begin(Directive::Kill { .. }));
        if self.publication.waits(kills) {
            self.publication.withdrawing(&why);
            self.actions.push_back(FenceAction::WithdrawAll);
        } else {
            let held = self.publication.failed();
            self.let_out_failed(held, &why, None);
        }
    }

    /// All leases are withdrawn, or why they are not.
    pub fn withdrawn(&mut self, result: Result<(), String>) {
        let Some(why) = self.publication.withdrawn() else { return };
        let held = self.publication.failed();
        let unproven = result.err().map(|error| format!("the lease cannot be withdrawn: {why}; {error}"));
        self.let_out_failed(held, &why, unproven.as_ref());
    }

    fn take_in(&mut self, step: Step) {
        let (changes, acts) = step.into_parts();
        if !changes.is_empty() {
            self.actions.push_back(FenceAction::Aim(changes.clone()));
            self.publication.add(changes);
        }
        if !acts.saves.is_empty() {
            self.actions.push_back(FenceAction::Write(acts.saves));
        }
        for order in acts.orders {
            match order {
                Directive::Cancel { run } if self.publication.cancel(run) => {}
                Directive::Cancel { run } => {
                    self.unproven.remove(&run);
                    self.hand_over.cancel(run);
                    self.actions.push_back(FenceAction::Cancel(run));
                }
                level @ Directive::Level { .. } => self.actions.push_back(FenceAction::Begin(level)),
                kill @ Directive::Kill { .. } if planted!(KillBeforeWithdrawal) => {
                    self.actions.push_back(FenceAction::Begin(kill));
                }
                order => self.publication.hold(Held::Begin(order)),
            }
        }
        for notice in acts.notices {
            let notice = self.brought_up_to_date(notice);
            self.hand_over.notice(&notice);
            for (asker, answer) in self.waiting.settle(&notice) {
                self.publication.hold(Held::Reply(asker, answer));
            }
            self.publication.hold_news(Held::Tell(notice));
        }
        if !acts.extended.is_empty() {
            self.publication.hold_news(Held::TellExtended(acts.extended));
        }
        for (asker, answer) in core::mem::take(&mut self.unsent) {
            self.publication.hold(Held::Reply(asker, answer));
        }
    }

    /// Of several deadlines that were set in one turn, the last is in force.
    fn brought_up_to_date(&self, notice: Notice) -> Notice {
        let Notice::Armed { resource, token, .. } = &notice else { return notice };
        match self.deadman.view(resource).map(|view| view.state) {
            Some(State::Armed { token: armed, deadline, .. }) if armed == *token => {
                Notice::Armed { resource: resource.clone(), token: armed, deadline }
            }
            _ => notice,
        }
    }

    /// The leases that these rest on are published.
    fn let_out(&mut self, held: Vec<Held<A>>) {
        for held in held {
            match held {
                Held::Begin(order) => self.begin(order),
                Held::Tell(notice) => self.actions.push_back(FenceAction::Tell(notice)),
                Held::TellExtended(cohorts) => self.actions.push_back(FenceAction::TellExtended(cohorts)),
                Held::Reply(asker, answer) => self.reply(asker, answer),
            }
        }
    }

    /// They are not: whoever relies on them is told.
    fn let_out_failed(&mut self, held: Vec<Held<A>>, why: &str, unproven: Option<&String>) {
        for held in held {
            match held {
                Held::Begin(order) => {
                    if let (Directive::Kill { run, .. }, Some(why)) = (&order, unproven) {
                        self.unproven.insert(*run, why.clone());
                    }
                    self.begin(order);
                }
                Held::Tell(Notice::Armed { .. } | Notice::Extended { .. }) | Held::TellExtended(_) => {}
                Held::Tell(notice) => self.actions.push_back(FenceAction::Tell(notice)),
                Held::Reply(asker, FenceReply::Armed(_) | FenceReply::Extended(_))
                    if !planted!(UnpublishedTold) =>
                {
                    let why = format!("the leases cannot be published: {why}");
                    self.reply(asker, FenceReply::Failed(why));
                }
                Held::Reply(asker, answer) => self.reply(asker, answer),
            }
        }
    }

    /// A kill that was held for so long that nobody waits for it any more must not fall on what comes next.
    fn begin(&mut self, order: Directive) {
        if let Directive::Kill { run, resource, .. } = &order
            && !self.deadman.awaits_kill(resource, *run)
        {
            self.unproven.remove(run);
            return;
        }
        self.actions.push_back(FenceAction::Begin(order));
    }

    fn reply(&mut self, asker: A, answer: FenceReply) {
        self.waiting.uncount(asker.client());
        self.actions.push_back(FenceAction::Reply(asker, answer));
    }

    fn fail_all(&mut self, awaited: Awaited, answer: &FenceReply) {
        for asker in self.waiting.take_all(awaited) {
            self.reply(asker, answer.clone());
        }
    }

    // Requests of clients.

    /// Arms a resource, or sets its deadline again.
    pub fn arm(&mut self, now: Now, asker: A, arming: Arming, incarnation: Incarnation) {
        let result = match &self.store_failed {
            Some(cause) => Err(Refusal::StoreFailed { cause: cause.clone() }),
            None if !self.waiting.has_room(asker.client()) => return self.turn_away(asker),
            None => self.deadman.arm(now, &arming, incarnation),
        };
        self.wait(asker, arming.resource, Awaited::Arm, arming.token, result);
    }

    /// What is being armed has no `start`: it counts as started once it is armed.
    pub fn skip_start(&mut self, resource: &Name) {
        self.deadman.skip_start(resource);
    }

    /// Sets deadlines of armed resources.
    pub fn extend(&mut self, now: Now, asker: A, incarnation: Incarnation, set: &[Extension]) {
        if !self.waiting.has_room(asker.client()) {
            return self.turn_away(asker);
        }
        let mut extended = Extended::default();
        for Extension { deadline, whose } in set {
            match whose {
                Whose::Each(resources) => {
                    let refused = resources.iter().filter_map(|(name, token)| {
                        let refusal = self.deadman.extend(now, name, *token, *deadline, incarnation).err()?;
                        Some((name.clone(), *token, refusal))
                    });
                    extended.refused.extend(refused);
                }
                Whose::Together(resources) => {
                    let (id, refused) = self.deadman.extend_together(now, resources, *deadline, incarnation);
                    extended.cohorts.push(id);
                    extended.refused.extend(refused);
                }
                Whose::Cohort(id) => {
                    if self.deadman.extend_cohort(now, *id, *deadline, incarnation).is_err() {
                        extended.unknown.push(*id);
                    }
                }
            }
        }
        self.waiting.count(asker.client());
        self.unsent.push((asker, FenceReply::Extended(extended)));
    }

    /// Runs `start`.
    pub fn start(&mut self, now: Now, asker: A, resource: Name, token: Token) {
        if !self.waiting.has_room(asker.client()) {
            return self.turn_away(asker);
        }
        let result = self.deadman.start(now, &resource, token);
        self.wait(asker, resource, Awaited::Start, token, result);
    }

    /// Runs `stop`.
    pub fn stop(&mut self, now: Now, asker: A, resource: Name, token: Token) {
        if !self.waiting.has_room(asker.client()) {
            return self.turn_away(asker);
        }
        let result = self.deadman.stop(now, &resource, token);
        self.wait(asker, resource, Awaited::Stop, token, result);
    }

    /// Fences everything of a resource with a token up to this one.
    pub fn fence(&mut self, now: Now, asker: A, resource: Name, token: Token, reason: Reason) {
        if !self.waiting.has_room(asker.client()) {
            return self.turn_away(asker);
        }
        let result = self.deadman.fence(now, &resource, token, reason);
        let receipted = self.deadman.view(&resource).is_some_and(|view| {
            let covers =
                |receipt: &Receipt| token <= receipt.token && !is_fencing(&view.state, receipt.token);
            view.receipt.is_some_and(covers)
        });
        match (&self.store_failed, result) {
            (Some(why), Ok(())) if !receipted => {
                let answer = no_receipt(why);
                self.actions.push_back(FenceAction::Reply(asker, answer));
            }
            (_, result) => self.wait(asker, resource, Awaited::Fence, token, result),
        }
    }

    /// Lets a request wait for its notice, unless it was refused.
    fn wait(
        &mut self,
        asker: A,
        resource: Name,
        awaited: Awaited,
        token: Token,
        result: Result<(), Refusal>,
    ) {
        match result {
            Ok(()) => self.waiting.add(asker, resource, awaited, token),
            Err(refusal) => self.actions.push_back(FenceAction::Reply(asker, FenceReply::Refused(refusal))),
        }
    }

    fn turn_away(&mut self, asker: A) {
        let why =
            format!("{WAITING_MAX} requests are already pending on this connection: read the replies first");
        self.actions.push_back(FenceAction::Reply(asker, FenceReply::Failed(why)));
    }
}

/// Whether this very token is being fenced: what ran once more has no receipt for now.
fn is_fencing(state: &State, token: Token) -> bool {
    matches!(state, State::Fencing { token: fencing, .. } if *fencing == token)
}

/// Whether a resource is neither on its way to being armed nor to being fenced in the time that others leave for that. Where the disk `writes`
/// nothing any more, no receipt comes.
const fn is_settled(state: &State, writes: bool) -> bool {
    match state {
        State::Unarmed | State::Armed { .. } => true,
        State::Arming { .. } => false,
        State::Fencing { rounds, phase, .. } => {
            *rounds > 0 || matches!(phase, Phase::Paused) || (matches!(phase, Phase::Recording) && !writes)
        }
    }
}
