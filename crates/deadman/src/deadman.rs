//! The deadman itself: requests, time, fences and records.

use alloc::borrow::ToOwned;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{
    Activity, Arming, CohortId, Deadline, Incarnation, Name, Notice, Now, Proof, Reason, Receipt, Refusal,
    Span, State, Table, Timers, Token,
};

use crate::cohort::{Cohort, NotExtended};
use crate::fence::{Fence, FenceStep, ordinal};
use crate::lease::{Changes, Lease, Leases};
use crate::resource::{Armed, InUse, Plans, Resource, Schedule, Tenure, Term, in_force, speaks_for};
use crate::step::{Acts, Directive, Record, RunId, Save, Saved, Step, Unsaved};
use crate::view::{View, fencing};

/// How long the plan of a resource whose levels have all failed rests before it starts over, ns. Long enough not to
/// keep a sick machine busy with nothing else, short enough that a repaired one fences within seconds.
pub const RETRY_PAUSE_NS: u64 = 2_000_000_000;

/// The deadman of one site: all its resources. The contract is at the head of this crate.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Deadman {
    resources: Table<Name, Resource>,
    cohorts: BTreeMap<CohortId, Cohort>,
    last_cohort: CohortId,
    plans: Plans,
    next_run: u64,
    next_save: u64,
    /// The resources of whose leases something has changed.
    changed: BTreeSet<Name>,
    /// The cohorts that have another deadline, or are over.
    changed_cohorts: BTreeMap<CohortId, Option<Deadline>>,
    timers: Timers<Due>,
    /// The resources whose timers have to be looked at.
    touched: BTreeSet<Name>,
    acts: Acts,
}

/// What may be due.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Due {
    /// The deadline of a resource by itself, or the limit of a step of its fence.
    Resource(Name),
    /// The deadline that all of a cohort share.
    Cohort(CohortId),
}

impl Deadman {
    /// The deadman as it was left: with all resources that have a schedule, their durable `records`, and the `leases`
    /// that were published **during this same boot** (none after a reboot). What was armed or being fenced without a
    /// receipt is fenced, unless its lease still lies ahead; [`take`](Self::take) gives the orders. At most `at_once`
    /// plans (at least one) run their levels at a time.
    ///
    /// # Panics
    /// If a record is of a resource that has no schedule: nobody would fence it.
    #[must_use]
    pub fn recover(
        now: Now,
        at_once: usize,
        schedules: BTreeMap<Name, Schedule>,
        mut records: BTreeMap<Name, Record>,
        leases: &Leases,
    ) -> Self {
        let mut open = Vec::new();
        let mut resources = Table::new();
        for (name, schedule) in schedules {
            let record = records.remove(&name).unwrap_or_default();
            if let Some(token) = record.open {
                open.push((name.clone(), token));
            }
            resources.insert(name, Resource { schedule, tenure: Tenure::Unarmed, receipt: record.receipt });
        }
        assert!(records.is_empty(), "records of resources without a schedule: {:?}", records.keys());
        let plans = Plans { at_once: at_once.max(1), running: BTreeSet::new(), waiting: VecDeque::new() };
        let acts = Acts::default();
        let changed = resources.keys().cloned().collect();
        let mut deadman = Self {
            resources,
            cohorts: BTreeMap::new(),
            last_cohort: CohortId::default(),
            plans,
            next_run: 0,
            next_save: 0,
            changed,
            changed_cohorts: BTreeMap::new(),
            timers: Timers::default(),
            touched: BTreeSet::new(),
            acts,
        };
        for (name, token) in open {
            if planted!(DeadmanForgets) {
                continue;
            }
            if let Some(lease) = leases.get(&name).filter(|_| planted!(LeaseCarriedOnLate)) {
                deadman.carry_on(&name, lease);
                continue;
            }
            match leases.get(&name).filter(|l| l.token == token && !l.deadline.has_passed(now)) {
                Some(lease) => deadman.carry_on(&name, lease),
                None => deadman.begin_fence(now, &name, token, Reason::not_receipted()),
            }
        }
        deadman
    }

    fn carry_on(&mut self, name: &Name, lease: &Lease) {
        let Some(resource) = self.touch(name) else { return };
        let activity = match &lease.activity {
            Activity::Starting | Activity::Stopping => Activity::Interrupted,
            known => known.clone(),
        };
        let Lease { token, incarnation, deadline, .. } = *lease;
        resource.tenure =
            Tenure::Armed(Armed { token, incarnation, term: Term::Own(deadline), run: None, activity });
    }

    // Time, steps and records.

    /// Lets time pass: fences what has reached its deadline, gives up on what overran its limit.
    pub fn tick(&mut self, now: Now) {
        self.set_timers();
        for due in self.timers.take_due(now, usize::MAX) {
            match due {
                Due::Resource(name) => {
                    self.touched.insert(name.clone());
                    self.expire(now, &name);
                    self.overrun(now, &name);
                }
                Due::Cohort(id) => self.expire_cohort(now, id),
            }
        }
    }

    /// When [`tick`](Self::tick) is due next: the earliest on each clock. `None` if nothing is armed or fenced.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Deadline> {
        let next = self.timers.next();
        next.boot.zip(next.raw).map(|(boot, raw)| Deadline { boot, raw })
    }

    /// The turn's step. Empty if nothing is to be done.
    pub fn take(&mut self) -> Step {
        self.set_timers();
        let changed = core::mem::take(&mut self.changed);
        let resources = changed.into_iter().map(|name| {
            let lease = self.lease(&name);
            (name, lease)
        });
        let resources = resources.collect();
        let cohorts = core::mem::take(&mut self.changed_cohorts).into_iter().collect();
        Step { leases: Changes { resources, cohorts }, acts: core::mem::take(&mut self.acts) }
    }

    /// The leases of everything that is armed.
    #[must_use]
    pub fn leases(&self) -> Leases {
        self.resources.keys().filter_map(|name| Some((name.clone(), self.lease(name)?))).collect()
    }

    /// A record is durable: what waited for it goes on.
    pub fn saved(&mut self, now: Now, saved: Saved) {
        let Saved { seq, resource: name } = saved;
        self.expire(now, &name);
        let Some(resource) = self.touch(&name) else { return };
        match &resource.tenure {
            Tenure::Arming { save, token, incarnation, deadline, started } if *save == seq => {
                let (token, incarnation, deadline) = (*token, *incarnation, *deadline);
                resource.tenure = Tenure::Armed(Armed {
                    token,
                    incarnation,
                    term: Term::Own(deadline),
                    run: None,
                    activity: if *started { Activity::Started } else { Activity::Idle },
                });
                self.changed.insert(name.clone());
                self.acts.notices.push(Notice::Armed { resource: name, token, deadline });
            }
            Tenure::Fencing(_) => self.receipt_saved(now, &name, seq),
            Tenure::Unarmed | Tenure::Arming { .. } | Tenure::Armed(_) => {}
        }
    }

    /// A record could not be made durable, which is final: an arming that waited for it has not happened. (The disk
    /// may still hold it; then the next start fences it.) A receipt that waited for it is never given.
    pub fn not_saved(&mut self, unsaved: &Unsaved) {
        let Some(resource) = self.touch(&unsaved.resource) else { return };
        if matches!(resource.tenure, Tenure::Arming { save, .. } if save == unsaved.seq) {
            resource.tenure = Tenure::Unarmed;
        }
    }

    /// A resource that is about to change.
    fn touch(&mut self, name: &Name) -> Option<&mut Resource> {
        let resource = self.resources.get_mut(name)?;
        self.touched.insert(name.clone());
        Some(resource)
    }

    pub(crate) fn resource(&mut self, name: &Name) -> Result<&mut Resource, Refusal> {
        self.touch(name).ok_or(Refusal::UnknownResource)
    }

    /// Which token's tenure ends when by itself.
    fn ends(&self, name: &Name) -> Option<(Token, Deadline)> {
        let (token, deadline) = match &self.resources.get(name)?.tenure {
            Tenure::Arming { token, deadline, .. } => (*token, *deadline),
            Tenure::Armed(armed) => (armed.token, self.deadline_of(armed.term)),
            Tenure::Unarmed | Tenure::Fencing(_) => return None,
        };
        Some((token, in_force(deadline)))
    }

    fn lease(&self, name: &Name) -> Option<Lease> {
        let Tenure::Armed(armed) = &self.resources.get(name)?.tenure else { return None };
        let Armed { token, incarnation, term, activity, run: _ } = armed.clone();
        let cohort = if let Term::Shared(id) = term { Some(id) } else { None };
        Some(Lease { token, incarnation, deadline: self.deadline_of(term), cohort, activity })
    }

    /// Sets the timers of what has changed.
    fn set_timers(&mut self) {
        for name in core::mem::take(&mut self.touched) {
            let due = self.resources.get(&name).and_then(Resource::due);
            let timer = Due::Resource(name);
            match due {
                Some(due) => self.timers.set_deadline(timer, due),
                None => self.timers.cancel(&timer),
            }
        }
    }

    fn new_run(&mut self) -> RunId {
        self.next_run += 1;
        RunId(self.next_run)
    }

    /// Asks for the record of `name` to be saved, and returns what names that save.
    fn save(&mut self, name: &Name, record: Record) -> u64 {
        self.next_save += 1;
        self.acts.saves.push(Save { seq: self.next_save, resource: name.clone(), record });
        self.next_save
    }

    // Requests of clients, and when they are refused.

    /// Arms a resource: from the moment this is durable ([`Notice::Armed`]) it may be started, and is fenced at the
    /// deadline unless that is extended. Arming again with the armed token sets the deadline, and lets a newer
    /// incarnation of the client take over.
    ///
    /// # Errors
    /// [`Refusal`]: no such resource; deadline past; token receipted or smaller; a fence runs; armed with another
    /// token; an older incarnation of the client.
    pub fn arm(&mut self, now: Now, arming: &Arming, incarnation: Incarnation) -> Result<(), Refusal> {
        let Arming { resource: ref name, token, deadline } = *arming;
        self.expire(now, name);
        let resource = self.resource(name)?;
        if let Some(receipted) = resource.receipt.as_ref().map(|r| r.token).filter(|t| token <= *t) {
            return Err(Refusal::AlreadyFenced { receipted });
        }
        if deadline.has_passed(now) {
            return Err(Refusal::DeadlinePast);
        }
        match &mut resource.tenure {
            Tenure::Unarmed => {
                let record = Record { open: Some(token), receipt: resource.receipt.clone() };
                let save = self.save(name, record);
                self.resource(name)?.tenure =
                    Tenure::Arming { save, token, incarnation, deadline, started: false };
                if planted!(ArmedBeforeCommit) {
                    self.acts.notices.push(Notice::Armed { resource: name.clone(), token, deadline });
                }
                Ok(())
            }
            Tenure::Arming { token: armed, incarnation: newest, deadline: in_force, .. } => {
                speaks_for(*armed, *newest, token, incarnation)?;
                *newest = incarnation;
                *in_force = deadline;
                Ok(())
            }
            Tenure::Armed(armed) => {
                let left = armed.set(token, deadline, incarnation)?;
                self.leave_cohort(left, name);
                self.changed.insert(name.clone());
                self.acts.notices.push(Notice::Armed { resource: name.clone(), token, deadline });
                Ok(())
            }
            Tenure::Fencing(_) if planted!(ArmsDuringFence) => {
                let record = Record { open: Some(token), receipt: resource.receipt.clone() };
                let save = self.save(name, record);
                self.resource(name)?.tenure =
                    Tenure::Arming { save, token, incarnation, deadline, started: false };
                Ok(())
            }
            Tenure::Fencing(fence) => Err(Refusal::BeingFenced { fencing: fence.token() }),
        }
    }

    /// Voids the receipt for exactly this token, so that [`arm`](Self::arm) accepts the token once more. For a node whose site has kept
    /// the ticket, and has enrolled the node again. Does nothing unless the resource is unarmed and the deadline lies ahead.
    pub fn void_receipt(&mut self, now: Now, arming: &Arming) {
        if let Some(resource) = self.resources.get_mut(&arming.resource)
            && resource.tenure == Tenure::Unarmed
            && !arming.deadline.has_passed(now)
        {
            resource.receipt.take_if(|receipt| receipt.token == arming.token);
        }
    }

    /// What is being armed has no `start`: it counts as started once it is armed.
    pub fn skip_start(&mut self, name: &Name) {
        if let Some(Tenure::Arming { started, .. }) =
            self.resources.get_mut(name).map(|resource| &mut resource.tenure)
        {
            *started = true;
        }
    }

    /// Sets the deadline of an armed resource, to a later or an earlier one ([`Notice::Extended`]).
    ///
    /// # Errors
    /// [`Refusal`]: no such resource; not armed, or with another token; being fenced, also because its own deadline
    /// has just passed; the new deadline past; an older incarnation of the client.
    pub fn extend(
        &mut self,
        now: Now,
        name: &Name,
        token: Token,
        deadline: Deadline,
        incarnation: Incarnation,
    ) -> Result<(), Refusal> {
        let armed = self.armed(now, name, token)?;
        if deadline.has_passed(now) {
            return Err(Refusal::DeadlinePast);
        }
        let left = armed.set(token, deadline, incarnation)?;
        self.leave_cohort(left, name);
        self.changed.insert(name.clone());
        self.acts.notices.push(Notice::Extended { resource: name.clone(), token, deadline });
        Ok(())
    }

    /// Runs `start`, unless it has already succeeded or still runs ([`Notice::Started`] tells).
    ///
    /// # Errors
    /// [`Refusal`]: no such resource; not armed, or with another token; being fenced; `stop` runs.
    pub fn start(&mut self, now: Now, name: &Name, token: Token) -> Result<(), Refusal> {
        let run = self.new_run();
        let armed = self.armed(now, name, token)?;
        match armed.activity {
            Activity::Starting => {}
            Activity::Stopping => return Err(Refusal::Stopping),
            Activity::Started => {
                self.acts.notices.push(Notice::Started { resource: name.clone(), token, failed: None });
            }
            Activity::Idle | Activity::Stopped | Activity::Failed(_) | Activity::Interrupted => {
                armed.run = Some(run);
                armed.activity = Activity::Starting;
                let term = armed.term;
                let deadline = self.deadline_of(term);
                self.changed.insert(name.clone());
                self.acts.orders.push(Directive::Start { run, resource: name.clone(), token, deadline });
            }
        }
        Ok(())
    }

    /// Runs `stop`, unless it has already succeeded or still runs ([`Notice::Stopped`] tells). A `start` that still
    /// runs is given up for it.
    ///
    /// # Errors
    /// [`Refusal`]: no such resource; not armed, or with another token; being fenced.
    pub fn stop(&mut self, now: Now, name: &Name, token: Token) -> Result<(), Refusal> {
        let run = self.new_run();
        let armed = self.armed(now, name, token)?;
        match armed.activity {
            Activity::Stopping => return Ok(()),
            Activity::Stopped => {
                self.acts.notices.push(Notice::Stopped { resource: name.clone(), token, failed: None });
                return Ok(());
            }
            Activity::Idle
            | Activity::Starting
            | Activity::Started
            | Activity::Failed(_)
            | Activity::Interrupted => {}
        }
        let given_up = armed.run.replace(run);
        armed.activity = Activity::Stopping;
        let term = armed.term;
        let deadline = self.deadline_of(term);
        self.changed.insert(name.clone());
        if let Some(run) = given_up {
            self.acts.orders.push(Directive::Cancel { run });
            let failed = Some("cancelled: the resource is being stopped".to_owned());
            self.acts.notices.push(Notice::Started { resource: name.clone(), token, failed });
        }
        self.acts.orders.push(Directive::Stop { run, resource: name.clone(), token, deadline });
        Ok(())
    }

    /// `start` ended: without error, or with why it failed.
    pub fn start_done(&mut self, now: Now, resource: &Name, run: RunId, failed: Option<String>) {
        if let Some(token) = self.program_done(now, resource, run, Activity::Started, failed.as_ref()) {
            self.acts.notices.push(Notice::Started { resource: resource.clone(), token, failed });
        }
    }

    /// `stop` ended: without error, or with why it failed.
    pub fn stop_done(&mut self, now: Now, resource: &Name, run: RunId, failed: Option<String>) {
        if let Some(token) = self.program_done(now, resource, run, Activity::Stopped, failed.as_ref()) {
            self.acts.notices.push(Notice::Stopped { resource: resource.clone(), token, failed });
        }
    }

    /// Orders a fence of everything of the resource with a token up to `token` ([`Notice::Receipt`] ends it). A fence
    /// that runs is joined; one that has been receipted is answered with that receipt; a token never armed is fenced
    /// all the same.
    ///
    /// # Errors
    /// [`Refusal`]: no such resource; a larger token is armed, whose tenure this order must not end.
    pub fn fence(&mut self, now: Now, name: &Name, token: Token, reason: Reason) -> Result<(), Refusal> {
        self.expire(now, name);
        let resource = self.resource(name)?;
        let again = match &resource.tenure {
            Tenure::Fencing(fence) => Some(fence.token()),
            Tenure::Unarmed | Tenure::Arming { .. } | Tenure::Armed(_) => None,
        };
        // What was fenced once, ran all the same, and is being fenced again has no receipt for now.
        let receipt = resource.receipt.as_ref().filter(|r| token <= r.token && again != Some(r.token));
        if let Some(receipt) = receipt {
            let receipt = (**receipt).clone();
            self.acts.notices.push(Notice::Receipt(receipt));
            return Ok(());
        }
        match &mut resource.tenure {
            Tenure::Arming { token: armed, .. } | Tenure::Armed(Armed { token: armed, .. })
                if token < *armed =>
            {
                return Err(Refusal::ArmedOtherwise { armed: *armed });
            }
            Tenure::Fencing(fence) => {
                let notice = fence.join(name, token, reason);
                self.acts.notices.push(notice);
                return Ok(());
            }
            Tenure::Unarmed | Tenure::Arming { .. } | Tenure::Armed(_) => {}
        }
        self.begin_fence(now, name, token, reason);
        Ok(())
    }

    /// The resource was found running although nothing is armed: it is fenced, under the last token that was, so that it can be
    /// armed with the next one. False if something is armed or being fenced by now, or there is no such resource.
    pub fn stray(&mut self, now: Now, name: &Name) -> bool {
        let Some(resource) = self.resources.get(name).filter(|r| r.tenure == Tenure::Unarmed) else {
            return false;
        };
        let token = resource.receipt.as_ref().map_or(Token(0), |receipt| receipt.token);
        self.begin_fence(now, name, token, Reason::stray());
        true
    }

    /// The tenure of `name`, if it is armed with exactly this token and its deadline lies ahead.
    fn armed(&mut self, now: Now, name: &Name, token: Token) -> Result<&mut Armed, Refusal> {
        self.expire(now, name);
        let resource = self.resource(name)?;
        let receipted = resource.receipt.as_ref().map(|r| r.token).filter(|t| token <= *t);
        match &mut resource.tenure {
            Tenure::Armed(armed) => {
                if armed.token == token {
                    Ok(armed)
                } else {
                    Err(Refusal::ArmedOtherwise { armed: armed.token })
                }
            }
            Tenure::Fencing(fence) => Err(Refusal::BeingFenced { fencing: fence.token() }),
            Tenure::Unarmed | Tenure::Arming { .. } => {
                Err(receipted.map_or(Refusal::NotArmed, |receipted| Refusal::AlreadyFenced { receipted }))
            }
        }
    }

    fn program_done(
        &mut self,
        now: Now,
        name: &Name,
        run: RunId,
        done: Activity,
        failed: Option<&String>,
    ) -> Option<Token> {
        self.expire(now, name);
        let Tenure::Armed(armed) = &mut self.resources.get_mut(name)?.tenure else { return None };
        if armed.run != Some(run) {
            return None;
        }
        armed.run = None;
        armed.activity = failed.map_or(done, |why| Activity::Failed(why.clone()));
        self.changed.insert(name.clone());
        Some(armed.token)
    }

    // Cohorts: how armed resources come to share a deadline, how that is set, and how they leave.

    /// Sets the deadline of armed resources, as [`extend`](Self::extend) does for each, and has those that were not refused share it:
    /// [`extend_cohort`](Self::extend_cohort) sets it for all of them. Gives their number, and what was refused.
    pub fn extend_together(
        &mut self,
        now: Now,
        set: &[(Name, Token)],
        deadline: Deadline,
        incarnation: Incarnation,
    ) -> (CohortId, Vec<(Name, Token, Refusal)>) {
        // The clock is ahead of whatever an earlier deadman has counted to.
        let id = CohortId(now.boot.0.max(self.last_cohort.0 + 1));
        self.last_cohort = id;
        let (mut members, mut refused) = (BTreeSet::new(), Vec::new());
        for (name, token) in set {
            match self.extend(now, name, *token, deadline, incarnation) {
                Ok(()) => drop(members.insert(name.clone())),
                Err(refusal) => refused.push((name.clone(), *token, refusal)),
            }
        }
        for name in &members {
            if let Some(Tenure::Armed(armed)) = self.touch(name).map(|resource| &mut resource.tenure) {
                armed.term = Term::Shared(id);
            }
        }
        if !members.is_empty() {
            self.cohorts.insert(id, Cohort { deadline, incarnation, members, is_whole: true });
            self.cohort_set(id, deadline);
        }
        (id, refused)
    }

    /// Sets the deadline of a cohort, to a later or an earlier one.
    ///
    /// # Errors
    /// [`NotExtended`]; then all of its resources go on by the deadlines that they had.
    pub fn extend_cohort(
        &mut self,
        now: Now,
        id: CohortId,
        deadline: Deadline,
        incarnation: Incarnation,
    ) -> Result<(), NotExtended> {
        let is_meant = |cohort: &&mut Cohort| {
            let is_whole = cohort.is_whole || planted!(CohortOutlivesLeaver);
            is_whole && cohort.incarnation == incarnation && !cohort.deadline.has_passed(now)
        };
        let cohort = self.cohorts.get_mut(&id).filter(is_meant).ok_or(NotExtended)?;
        if deadline.has_passed(now) {
            return Err(NotExtended);
        }
        cohort.deadline = deadline;
        self.cohort_set(id, deadline);
        self.acts.extended.push(id);
        Ok(())
    }

    /// In which cohort a resource is armed.
    #[must_use]
    pub fn cohort_of(&self, name: &Name) -> Option<CohortId> {
        match &self.resources.get(name)?.tenure {
            Tenure::Armed(Armed { term: Term::Shared(id), .. }) => Some(*id),
            Tenure::Unarmed | Tenure::Arming { .. } | Tenure::Armed(_) | Tenure::Fencing(_) => None,
        }
    }

    /// Fences all of a cohort if its deadline has passed.
    fn expire_cohort(&mut self, now: Now, id: CohortId) {
        let Some(cohort) = self.cohorts.get(&id) else { return };
        // Unless it is over by then, it is looked at again.
        self.timers.set_deadline(Due::Cohort(id), in_force(cohort.deadline));
        for name in cohort.members.clone() {
            self.expire(now, &name);
        }
    }

    /// A resource went by this, and does no more.
    fn leave_cohort(&mut self, before: Term, name: &Name) {
        let Term::Shared(id) = before else { return };
        let Some(cohort) = self.cohorts.get_mut(&id) else { return };
        cohort.members.remove(name);
        cohort.is_whole = false;
        if cohort.members.is_empty() {
            self.cohorts.remove(&id);
            self.timers.cancel(&Due::Cohort(id));
            self.changed_cohorts.insert(id, None);
        }
    }

    /// When a tenure ends.
    ///
    /// # Panics
    /// If it shares the deadline of a cohort that is over.
    fn deadline_of(&self, term: Term) -> Deadline {
        match term {
            Term::Own(deadline) => deadline,
            Term::Shared(id) => self.cohorts[&id].deadline,
        }
    }

    fn cohort_set(&mut self, id: CohortId, deadline: Deadline) {
        self.changed_cohorts.insert(id, Some(deadline));
        self.timers.set_deadline(Due::Cohort(id), in_force(deadline));
    }

    // Fences: kill what was started, then run the plan's levels until one succeeds and nothing is left running, then record the
    // receipt. While all levels fail, the fence starts again from the kill.

    /// Fences the resource if it is armed and its deadline has passed.
    fn expire(&mut self, now: Now, name: &Name) {
        if let Some((token, _)) = self.ends(name).filter(|(_, deadline)| deadline.has_passed(now)) {
            self.begin_fence(now, name, token, Reason::deadline());
        }
    }

    /// Ends whatever tenure there is and begins with the kill.
    fn begin_fence(&mut self, now: Now, name: &Name, token: Token, reason: Reason) {
        let run = self.new_run();
        let Some(resource) = self.touch(name) else { return };
        let within_ns = resource.schedule.kill_within_ns;
        let until = now.after(Span::from_nanos(within_ns));
        let step = FenceStep::Killing { run, until };
        let fence = Fence { token, reason: reason.clone(), began: now, rounds: 0, next: None, step };
        let receipt = resource.receipt.clone();
        let before = core::mem::replace(&mut resource.tenure, Tenure::Fencing(Box::new(fence)));
        let open_on_disk = match before {
            Tenure::Unarmed | Tenure::Fencing(_) => None,
            Tenure::Arming { token, .. } => Some(token),
            Tenure::Armed(armed) => {
                self.changed.insert(name.clone());
                let open = armed.token;
                self.leave_cohort(armed.term, name);
                self.give_up_program(name, armed);
                Some(open)
            }
        };
        if open_on_disk != Some(token) {
            self.save(name, Record { open: Some(token), receipt });
        }
        self.acts.notices.push(Notice::Fencing { resource: name.clone(), token, reason });
        self.acts.orders.push(kill(now, run, name, until));
    }

    /// A `start` or `stop` that still runs is answered; the kill that follows ends it.
    fn give_up_program(&mut self, name: &Name, armed: Armed) {
        let Armed { token, run, activity, .. } = armed;
        let (resource, failed) = (name.clone(), Some("cancelled: the resource is being fenced".to_owned()));
        match activity {
            Activity::Starting => self.acts.notices.push(Notice::Started { resource, token, failed }),
            Activity::Stopping => self.acts.notices.push(Notice::Stopped { resource, token, failed }),
            Activity::Idle
            | Activity::Started
            | Activity::Stopped
            | Activity::Failed(_)
            | Activity::Interrupted => {}
        }
        if let Some(run) = run {
            self.acts.orders.push(Directive::Cancel { run });
        }
    }

    /// A kill ended: nothing is left and the lease is withdrawn, or why that is not certain.
    pub fn kill_done(&mut self, now: Now, name: &Name, run: RunId, result: Result<Proof, String>) {
        let Some(fence) = self.fence_of(name) else { return };
        match fence.step.clone() {
            FenceStep::Killing { run: asked, .. } if asked == run => self.killed(now, name, result),
            FenceStep::Verifying { run: asked, level, proof, .. } if asked == run => match result {
                Ok(_) => self.succeeded(now, name, Some(level), proof),
                Err(left) => self.level_failed(now, name, level, left),
            },
            _ => {}
        }
    }

    /// A level of the plan ended: with its proof, or with why it failed.
    pub fn level_done(&mut self, now: Now, name: &Name, run: RunId, result: Result<Proof, String>) {
        let Some(fence) = self.fence_of(name) else { return };
        let FenceStep::Level { run: asked, level, until } = fence.step else { return };
        if asked != run {
            return;
        }
        match result {
            Ok(proof) if planted!(KillNotVerified) => self.succeeded(now, name, Some(level), proof),
            Ok(proof) => {
                // The kill has what the level leaves of its time: with a thousand plans at once it is not over at once.
                let run = self.new_run();
                self.enter(name, FenceStep::Verifying { run, level, proof, until });
                self.acts.orders.push(kill(now, run, name, until));
            }
            Err(_) if planted!(FencedByFailure) => {
                self.succeeded(now, name, Some(level), Proof { what: String::new(), unix_ms: 0 });
            }
            Err(why) => self.level_failed(now, name, level, why),
        }
    }

    /// Gives up on a step of a fence that has taken too long.
    fn overrun(&mut self, now: Now, name: &Name) {
        let Some(fence) = self.fence_of(name) else { return };
        if !fence.due().is_some_and(|due| due.has_passed(now)) {
            return;
        }
        match fence.step.clone() {
            FenceStep::Killing { .. } => {
                self.killed(now, name, Err("not all processes died in time".to_owned()));
            }
            FenceStep::Level { level, .. } if planted!(FencedOnTimeout) => {
                self.succeeded(now, name, Some(level), Proof { what: String::new(), unix_ms: 0 });
            }
            FenceStep::Level { run, level, .. } => {
                self.acts.orders.push(Directive::Cancel { run });
                self.level_failed(now, name, level, "took longer than its limit".to_owned());
            }
            FenceStep::Verifying { level, .. } => {
                let why = "succeeded, but not all processes of the resource died in time".to_owned();
                self.level_failed(now, name, level, why);
            }
            FenceStep::Paused { .. } => {
                let run = self.new_run();
                let until = now.after(Span::from_nanos(self.kill_within_ns(name)));
                self.enter(name, FenceStep::Killing { run, until });
                self.acts.orders.push(kill(now, run, name, until));
            }
            FenceStep::Waiting | FenceStep::Recording { .. } => {}
        }
    }

    /// The receipt is durable: the fence is over.
    fn receipt_saved(&mut self, now: Now, name: &Name, seq: u64) {
        let Some(fence) = self.fence_of(name) else { return };
        let next = fence.next.clone();
        let receipt = match &fence.step {
            FenceStep::Recording { save, receipt } if *save == seq => receipt.clone(),
            _ => return,
        };
        let Some(resource) = self.touch(name) else { return };
        resource.tenure = Tenure::Unarmed;
        resource.receipt = Some(Arc::clone(&receipt));
        self.acts.notices.push(Notice::Receipt((*receipt).clone()));
        if let Some((token, reason)) = next {
            self.begin_fence(now, name, token, reason);
        }
    }

    /// The kill that a plan begins with is over. Its failure is not the end: a level may do what it could not.
    fn killed(&mut self, now: Now, name: &Name, result: Result<Proof, String>) {
        if self.levels(name) > 0 {
            self.enter(name, FenceStep::Waiting);
            self.plans.waiting.push_back(name.clone());
            self.run_waiting(now);
            return;
        }
        match result {
            Ok(proof) => self.succeeded(now, name, None, proof),
            Err(why) => self.plan_failed(now, name, why),
        }
    }

    /// Lets the plans that wait run their levels, as far as there is room.
    fn run_waiting(&mut self, now: Now) {
        while self.plans.running.len() < self.plans.at_once {
            let Some(name) = self.plans.waiting.pop_front() else { return };
            self.plans.running.insert(name.clone());
            self.run_level(now, &name, 0);
        }
    }

    fn run_level(&mut self, now: Now, name: &Name, level: usize) {
        let run = self.new_run();
        let Some(resource) = self.touch(name) else { return };
        let Tenure::Fencing(fence) = &mut resource.tenure else { return };
        // Past its limit a level is killed with all it has started, which takes the time of a kill.
        let within_ns =
            resource.schedule.level_within_ns[level].saturating_add(resource.schedule.kill_within_ns);
        fence.step = FenceStep::Level { run, level, until: now.after(Span::from_nanos(within_ns)) };
        let (token, reason) = (fence.token, fence.reason.clone());
        self.acts.orders.push(Directive::Level { run, resource: name.clone(), token, reason, level });
    }

    fn level_failed(&mut self, now: Now, name: &Name, level: usize, why: String) {
        let Some(fence) = self.fence_of(name) else { return };
        let token = fence.token;
        let notice =
            Notice::LevelFailed { resource: name.clone(), token, level: ordinal(level), why: why.clone() };
        self.acts.notices.push(notice);
        if level + 1 < self.levels(name) {
            self.run_level(now, name, level + 1);
        } else {
            self.plan_failed(now, name, why);
        }
    }

    fn plan_failed(&mut self, now: Now, name: &Name, why: String) {
        let Some(fence) = self.fence_of(name) else { return };
        fence.rounds = fence.rounds.saturating_add(1);
        fence.step = FenceStep::Paused { until: now.after(Span::from_nanos(RETRY_PAUSE_NS)) };
        let (token, rounds) = (fence.token, fence.rounds);
        self.acts.notices.push(Notice::FenceFailed { resource: name.clone(), token, rounds, why });
        self.leave_plan(now, name);
    }

    fn succeeded(&mut self, now: Now, name: &Name, level: Option<usize>, proof: Proof) {
        let Some(fence) = self.fence_of(name) else { return };
        let receipt = Arc::new(Receipt {
            resource: name.clone(),
            token: fence.token,
            reason: fence.reason.clone(),
            level: level.map(ordinal),
            proof,
            began: fence.began,
            ended: now,
        });
        let open = fence.next.as_ref().map(|(token, _)| *token);
        let save = self.save(name, Record { open, receipt: Some(Arc::clone(&receipt)) });
        if planted!(ReceiptBeforeCommit) {
            self.acts.notices.push(Notice::Receipt((*receipt).clone()));
        }
        self.enter(name, FenceStep::Recording { save, receipt });
        self.leave_plan(now, name);
    }

    fn leave_plan(&mut self, now: Now, name: &Name) {
        self.plans.running.remove(name);
        self.run_waiting(now);
    }

    fn enter(&mut self, name: &Name, step: FenceStep) {
        if let Some(fence) = self.fence_of(name) {
            fence.step = step;
        }
    }

    fn fence_of(&mut self, name: &Name) -> Option<&mut Fence> {
        match &mut self.touch(name)?.tenure {
            Tenure::Fencing(fence) => Some(fence),
            Tenure::Unarmed | Tenure::Arming { .. } | Tenure::Armed(_) => None,
        }
    }

    fn levels(&self, name: &Name) -> usize {
        self.resources.get(name).map_or(0, |r| r.schedule.level_within_ns.len())
    }

    fn kill_within_ns(&self, name: &Name) -> u64 {
        self.resources.get(name).map_or(0, |r| r.schedule.kill_within_ns)
    }

    // Reloads: resources come and go, and plans change. Nothing here begins or ends a fence.

    /// Adds a resource of which nothing is armed, with its last receipt, so that its tokens go on growing. One that is there
    /// already stays as it is.
    pub fn add(&mut self, name: Name, schedule: Schedule, receipt: Option<Arc<Receipt>>) {
        if !self.resources.contains_key(&name) {
            self.resources.insert(name, Resource { schedule, tenure: Tenure::Unarmed, receipt });
        }
    }

    /// Forgets a resource of which nothing is armed or being fenced. Gives its last receipt, which [`add`](Self::add) has to be
    /// told again.
    ///
    /// # Errors
    /// [`InUse`]; then nothing has changed.
    pub fn remove(&mut self, name: &Name) -> Result<Option<Arc<Receipt>>, InUse> {
        match self.resources.get(name) {
            None => Ok(None),
            Some(resource) if resource.tenure == Tenure::Unarmed => {
                Ok(self.resources.remove(name).and_then(|resource| resource.receipt))
            }
            Some(_) => Err(InUse),
        }
    }

    /// Gives a resource another plan. Never in the middle of a round of its fence: a level's number would mean another one.
    /// Under a running tenure only if `armed_too`, which is for the caller to judge: whoever counts on the tenure's end counts
    /// with the plan that it was armed under.
    ///
    /// # Errors
    /// [`InUse`]; then the plan is the old one.
    pub fn reschedule(&mut self, name: &Name, schedule: &Schedule, armed_too: bool) -> Result<(), InUse> {
        let Some(resource) = self.touch(name) else { return Ok(()) };
        let free = match &resource.tenure {
            Tenure::Unarmed => true,
            Tenure::Arming { .. } | Tenure::Armed(_) => armed_too,
            // A whole round has failed, so whatever comes next is better.
            Tenure::Fencing(fence) => matches!(fence.step(), FenceStep::Paused { .. }),
        };
        if !free {
            return Err(InUse);
        }
        resource.schedule = schedule.clone();
        Ok(())
    }

    // Status.

    /// All resources, by name.
    pub fn views(&self) -> impl Iterator<Item = (&Name, View<'_>)> {
        self.resources
            .iter()
            .map(|(name, r)| (name, View { state: self.state(&r.tenure), receipt: r.receipt.as_deref() }))
    }

    /// One resource.
    #[must_use]
    pub fn view(&self, name: &Name) -> Option<View<'_>> {
        self.resources.get(name).map(|r| View { state: self.state(&r.tenure), receipt: r.receipt.as_deref() })
    }

    /// Whether the fence of `name` is at this kill.
    #[must_use]
    pub fn awaits_kill(&self, name: &Name, run: RunId) -> bool {
        let Some(Tenure::Fencing(fence)) = self.resources.get(name).map(|r| &r.tenure) else { return false };
        match fence.step() {
            FenceStep::Killing { run: awaited, .. } | FenceStep::Verifying { run: awaited, .. } => {
                *awaited == run
            }
            _ => false,
        }
    }

    fn state(&self, tenure: &Tenure) -> State {
        match tenure {
            Tenure::Unarmed => State::Unarmed,
            Tenure::Arming { token, .. } => State::Arming { token: *token },
            Tenure::Armed(armed) => State::Armed {
                token: armed.token,
                incarnation: armed.incarnation,
                deadline: self.deadline_of(armed.term),
                activity: armed.activity.clone(),
            },
            Tenure::Fencing(fence) => fencing(fence),
        }
    }
}

/// A kill that has until then. It may spend half of that waiting for the leases.
fn kill(now: Now, run: RunId, name: &Name, until: Deadline) -> Directive {
    let begin_by = now.after(until.remaining(now).divided(2));
    Directive::Kill { run, resource: name.clone(), begin_by, until }
}
