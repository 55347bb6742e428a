//! The deadman's state machine: client requests, deadlines, fences and durable records.

use alloc::borrow::ToOwned;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::error::ActionError;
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

/// The pause before a plan starts over after all of its levels have failed, in nanoseconds. It keeps retries
/// from saturating a sick host, and still lets a repaired host fence within seconds.
pub const RETRY_PAUSE_NS: u64 = 2_000_000_000;

/// The deadman for all resources of one site. The crate's documentation has its contract.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Deadman {
    resources: Table<Name, Resource>,
    cohorts: BTreeMap<CohortId, Cohort>,
    last_cohort: CohortId,
    plans: Plans,
    next_run: u64,
    next_save: u64,
    /// The resources whose leases have changed since the last step.
    changed: BTreeSet<Name>,
    /// The cohorts whose deadlines have changed since the last step; `None` for one that has ended.
    changed_cohorts: BTreeMap<CohortId, Option<Deadline>>,
    timers: Timers<Due>,
    /// The resources whose timers have to be set again.
    touched: BTreeSet<Name>,
    acts: Acts,
}

/// Identifies a timer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Due {
    /// The resource's own deadline, or the time limit of the current step of its fence.
    Resource(Name),
    /// The shared deadline of a cohort.
    Cohort(CohortId),
}

impl Deadman {
    /// Restores the deadman from the resources' `schedules`, their durable `records`, and the `leases` that
    /// were published **during this boot**; there are none after a reboot. A resource that was armed or being
    /// fenced, and has no receipt, is fenced unless its lease is still valid. [`take`](Self::take) returns
    /// the orders for that. At most `at_once` plans, but at least one, run their levels at a time.
    ///
    /// # Panics
    /// If a record belongs to a resource without a schedule, which could never be fenced.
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

    /// Fences the resources whose deadlines have passed, and fails the fence steps that have timed out.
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

    /// When [`tick`](Self::tick) is next due, on each clock. `None` if no resource is armed or being fenced.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Deadline> {
        let next = self.timers.next();
        next.boot.zip(next.raw).map(|(boot, raw)| Deadline { boot, raw })
    }

    /// Returns the work that has accumulated since the last call.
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

    /// The leases of all armed resources.
    #[must_use]
    pub fn leases(&self) -> Leases {
        self.resources.keys().filter_map(|name| Some((name.clone(), self.lease(name)?))).collect()
    }

    /// Continues the arming or the fence that was waiting for this record to be durable.
    pub fn saved(&mut self, now: Now, saved: Saved) {
        let Saved { seq, resource: name } = saved;
        self.expire(now, &name);
        let Some(resource) = self.touch(&name) else { return };
        match &resource.tenure {
            Tenure::Arming { save, token, incarnation, deadline, started } if *save == seq => {
                let token = *token;
                let incarnation = *incarnation;
                let deadline = *deadline;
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

    /// Handles a record that could not be written. An arming that waited for the record is
    /// dropped; if the record did reach the disk, the next start fences the resource. A receipt that waited
    /// for it is issued only if the record is [saved](Self::saved) later.
    pub fn not_saved(&mut self, unsaved: &Unsaved) {
        let Some(resource) = self.touch(&unsaved.resource) else { return };
        if matches!(resource.tenure, Tenure::Arming { save, .. } if save == unsaved.seq) {
            resource.tenure = Tenure::Unarmed;
        }
    }

    /// Returns a resource for a change, and notes that its timer has to be set again.
    fn touch(&mut self, name: &Name) -> Option<&mut Resource> {
        let resource = self.resources.get_mut(name)?;
        self.touched.insert(name.clone());
        Some(resource)
    }

    pub(crate) fn resource(&mut self, name: &Name) -> Result<&mut Resource, Refusal> {
        self.touch(name).ok_or(Refusal::UnknownResource)
    }

    /// The armed token of a resource and its deadline; `None` if the resource is unarmed or being fenced.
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

    /// Sets the timers of the resources that were touched.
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

    /// Queues the record of `name` for writing, and returns the sequence number of that save.
    fn save(&mut self, name: &Name, record: Record) -> u64 {
        self.next_save += 1;
        self.acts.saves.push(Save { seq: self.next_save, resource: name.clone(), record });
        self.next_save
    }

    // Client requests.

    /// Arms a resource. Once that is durable ([`Notice::Armed`]), the resource may be started, and is fenced
    /// at the deadline unless that is extended. Arming again with the armed token sets the deadline, and lets
    /// a newer incarnation of the client take over.
    ///
    /// # Errors
    /// [`Refusal`] if the resource is unknown, being fenced or armed with another token, the deadline has
    /// passed, a receipt covers the token, or the client's incarnation is outdated.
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

    /// Voids the receipt for exactly this token, so that [`arm`](Self::arm) accepts the token again. A node
    /// needs this when its site has kept the ticket and has enrolled the node again. Does nothing unless the
    /// resource is unarmed and the deadline has not passed.
    pub fn void_receipt(&mut self, now: Now, arming: &Arming) {
        if let Some(resource) = self.resources.get_mut(&arming.resource)
            && resource.tenure == Tenure::Unarmed
            && !arming.deadline.has_passed(now)
        {
            resource.receipt.take_if(|receipt| receipt.token == arming.token);
        }
    }

    /// Notes that a resource that is being armed has no `start` hook, so it counts as started once it is
    /// armed.
    pub fn skip_start(&mut self, name: &Name) {
        if let Some(Tenure::Arming { started, .. }) =
            self.resources.get_mut(name).map(|resource| &mut resource.tenure)
        {
            *started = true;
        }
    }

    /// Sets the deadline of an armed resource, to a later or an earlier time ([`Notice::Extended`]).
    ///
    /// # Errors
    /// [`Refusal`] if the resource is unknown, not armed with this token, or being fenced, perhaps because
    /// its old deadline has just passed. Also if the new deadline has passed, or the client's incarnation is
    /// outdated.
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

    /// Runs `start`, unless it has succeeded or is still running. [`Notice::Started`] reports the result.
    ///
    /// # Errors
    /// [`Refusal`] if the resource is unknown, not armed with this token, being fenced, or being stopped.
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

    /// Runs `stop`, unless it has succeeded or is still running. [`Notice::Stopped`] reports the result. A
    /// running `start` is cancelled.
    ///
    /// # Errors
    /// [`Refusal`] if the resource is unknown, not armed with this token, or being fenced.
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

    /// Takes the result of `start`. `failed` is the cause if it has failed.
    pub fn start_done(&mut self, now: Now, resource: &Name, run: RunId, failed: Option<String>) {
        if let Some(token) = self.program_done(now, resource, run, Activity::Started, failed.as_ref()) {
            self.acts.notices.push(Notice::Started { resource: resource.clone(), token, failed });
        }
    }

    /// Takes the result of `stop`. `failed` is the cause if it has failed.
    pub fn stop_done(&mut self, now: Now, resource: &Name, run: RunId, failed: Option<String>) {
        if let Some(token) = self.program_done(now, resource, run, Activity::Stopped, failed.as_ref()) {
            self.acts.notices.push(Notice::Stopped { resource: resource.clone(), token, failed });
        }
    }

    /// Orders a fence of the resource for all tokens up to `token`, which ends with [`Notice::Receipt`]. The
    /// order joins a fence that is running, and is answered at once if a receipt covers it. A token that was
    /// never armed is fenced too.
    ///
    /// # Errors
    /// [`Refusal`] if the resource is unknown, or is armed with a larger token, whose lease this order must
    /// not end.
    pub fn fence(&mut self, now: Now, name: &Name, token: Token, reason: Reason) -> Result<(), Refusal> {
        self.expire(now, name);
        let resource = self.resource(name)?;
        let again = match &resource.tenure {
            Tenure::Fencing(fence) => Some(fence.token()),
            Tenure::Unarmed | Tenure::Arming { .. } | Tenure::Armed(_) => None,
        };
        // The old receipt does not count while a resource that ran again after it is being fenced a second
        // time.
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

    /// Fences a resource that was found running while unarmed. The fence uses the token of the last receipt,
    /// so the next token can still be armed. Returns false if the resource is unknown, or is armed or being
    /// fenced by now.
    pub fn stray(&mut self, now: Now, name: &Name) -> bool {
        let Some(resource) = self.resources.get(name).filter(|r| r.tenure == Tenure::Unarmed) else {
            return false;
        };
        let token = resource.receipt.as_ref().map_or(Token(0), |receipt| receipt.token);
        self.begin_fence(now, name, token, Reason::stray());
        true
    }

    /// The armed state of `name`, if it is armed with exactly this token and its deadline has not passed.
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

    // Cohorts: forming them, extending them, and leaving them.

    /// Sets the deadline of each resource as [`extend`](Self::extend) does, and forms a cohort of those that
    /// were not refused, for [`extend_cohort`](Self::extend_cohort). Returns the cohort's id and the
    /// refusals.
    pub fn extend_together(
        &mut self,
        now: Now,
        set: &[(Name, Token)],
        deadline: Deadline,
        incarnation: Incarnation,
    ) -> (CohortId, Vec<(Name, Token, Refusal)>) {
        // The clock is ahead of any id that an earlier deadman has assigned during this boot.
        let id = CohortId(now.boot.0.max(self.last_cohort.0 + 1));
        self.last_cohort = id;
        let mut members = BTreeSet::new();
        let mut refused = Vec::new();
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

    /// Sets the deadline of a cohort, to a later or an earlier time.
    ///
    /// # Errors
    /// [`NotExtended`]. All of the cohort's resources then keep their old deadlines.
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

    /// The cohort of an armed resource, if it is in one.
    #[must_use]
    pub fn cohort_of(&self, name: &Name) -> Option<CohortId> {
        match &self.resources.get(name)?.tenure {
            Tenure::Armed(Armed { term: Term::Shared(id), .. }) => Some(*id),
            Tenure::Unarmed | Tenure::Arming { .. } | Tenure::Armed(_) | Tenure::Fencing(_) => None,
        }
    }

    /// Fences all members of a cohort whose deadline has passed.
    fn expire_cohort(&mut self, now: Now, id: CohortId) {
        let Some(cohort) = self.cohorts.get(&id) else { return };
        // Set the timer again in case the deadline has not passed. It is cancelled when the last member
        // leaves.
        self.timers.set_deadline(Due::Cohort(id), in_force(cohort.deadline));
        for name in cohort.members.clone() {
            self.expire(now, &name);
        }
    }

    /// Removes a resource from the cohort that its previous term names, if any.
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

    /// The deadline that a term stands for.
    ///
    /// # Panics
    /// If the term names a cohort that has ended.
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

    // Fences: kill the resource's processes, run the plan's levels until one succeeds and no process is left,
    // and then record the receipt. If all levels fail, the fence starts over from the kill.

    /// Fences the resource if it is armed and its deadline has passed.
    fn expire(&mut self, now: Now, name: &Name) {
        if let Some((token, _)) = self.ends(name).filter(|(_, deadline)| deadline.has_passed(now)) {
            self.begin_fence(now, name, token, Reason::deadline());
        }
    }

    /// Ends the resource's lease, if it has one, and orders the first kill.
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

    /// Cancels a running `start` or `stop`, and reports it as failed. The kill that follows ends its
    /// processes.
    fn give_up_program(&mut self, name: &Name, armed: Armed) {
        let Armed { token, run, activity, .. } = armed;
        let failed = Some("cancelled: the resource is being fenced".to_owned());
        let resource = name.clone();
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

    /// Takes the result of a kill: the proof that no process is left and the lease is withdrawn, or why that
    /// is not certain.
    pub fn kill_done(&mut self, now: Now, name: &Name, run: RunId, result: Result<Proof, ActionError>) {
        let Some(fence) = self.fence_of(name) else { return };
        match fence.step.clone() {
            FenceStep::Killing { run: asked, .. } if asked == run => self.killed(now, name, result),
            FenceStep::Verifying { run: asked, level, proof, .. } if asked == run => match result {
                Ok(_) => self.succeeded(now, name, Some(level), proof),
                Err(left) => self.level_failed(now, name, level, left.into()),
            },
            _ => {}
        }
    }

    /// Takes the result of a level of the plan: its proof, or why it failed.
    pub fn level_done(&mut self, now: Now, name: &Name, run: RunId, result: Result<Proof, ActionError>) {
        let Some(fence) = self.fence_of(name) else { return };
        let FenceStep::Level { run: asked, level, until, yields_at } = fence.step else { return };
        if asked != run {
            return;
        }
        if yields_at.is_some() && result.is_ok() {
            self.leave_plan(now, name);
        }
        match result {
            Ok(proof) if planted!(KillNotVerified) => self.succeeded(now, name, Some(level), proof),
            Ok(proof) => {
                // The kill gets the rest of the level's time, because it can be slow when a thousand plans
                // run at once.
                let run = self.new_run();
                self.enter(name, FenceStep::Verifying { run, level, proof, until });
                self.acts.orders.push(kill(now, run, name, until));
            }
            Err(_) if planted!(FencedByFailure) => {
                self.succeeded(now, name, Some(level), Proof { what: String::new(), unix_ms: 0 });
            }
            Err(why) => self.level_failed(now, name, level, why.into()),
        }
    }

    /// Gives the level that runs as `run` more time, which delays no other plan. The caller must know that the
    /// plan still ends in time. Returns false if that level has ended.
    pub fn prolong(&mut self, name: &Name, run: RunId, by: Span) -> bool {
        let has_room = self.plans.running.contains(name);
        let Some(Fence { step: FenceStep::Level { run: current, until, yields_at, .. }, .. }) =
            self.fence_of(name)
        else {
            return false;
        };
        if *current != run {
            return false;
        }
        *yields_at = yields_at.or(has_room.then_some(*until));
        *until = Deadline { boot: until.boot.plus(by), raw: until.raw.plus(by) };
        self.set_timers();
        true
    }

    /// Fails a step of a fence that has timed out, or starts the plan over after its pause.
    fn overrun(&mut self, now: Now, name: &Name) {
        let Some(fence) = self.fence_of(name) else { return };
        if !fence.due().is_some_and(|due| due.has_passed(now)) {
            return;
        }
        match fence.step.clone() {
            FenceStep::Level { run, level, until, yields_at: Some(_) } => {
                self.enter(name, FenceStep::Level { run, level, until, yields_at: None });
                self.leave_plan(now, name);
                self.overrun(now, name);
            }
            FenceStep::Killing { .. } => {
                self.killed(now, name, Err(ActionError::new("not all processes died in time")));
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

    /// Ends the fence once its receipt is durable.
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

    /// Continues a fence after its first kill. If the kill has failed, a level may still succeed.
    fn killed(&mut self, now: Now, name: &Name, result: Result<Proof, ActionError>) {
        if self.levels(name) > 0 {
            self.enter(name, FenceStep::Waiting);
            self.plans.waiting.push_back(name.clone());
            self.run_waiting(now);
            return;
        }
        match result {
            Ok(proof) => self.succeeded(now, name, None, proof),
            Err(why) => self.plan_failed(now, name, why.into()),
        }
    }

    /// Starts waiting plans, up to the limit of plans that may run at once.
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
        // A level that times out is killed with all of its processes, so the step also gets the time of a
        // kill.
        let within_ns =
            resource.schedule.level_within_ns[level].saturating_add(resource.schedule.kill_within_ns);
        let until = now.after(Span::from_nanos(within_ns));
        fence.step = FenceStep::Level { run, level, until, yields_at: None };
        let token = fence.token;
        let reason = fence.reason.clone();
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
        let token = fence.token;
        let rounds = fence.rounds;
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

    // Reloads: adding and removing resources, and changing plans. These never begin or end a fence.

    /// Adds an unarmed resource. Its last receipt keeps old tokens from being armed again. Does nothing if
    /// the resource exists.
    pub fn add(&mut self, name: Name, schedule: Schedule, receipt: Option<Arc<Receipt>>) {
        if !self.resources.contains_key(&name) {
            self.resources.insert(name, Resource { schedule, tenure: Tenure::Unarmed, receipt });
        }
    }

    /// Removes a resource that is neither armed nor being fenced. Returns its last receipt, which a later
    /// [`add`](Self::add) needs.
    ///
    /// # Errors
    /// [`InUse`], and nothing has changed.
    pub fn remove(&mut self, name: &Name) -> Result<Option<Arc<Receipt>>, InUse> {
        match self.resources.get(name) {
            None => Ok(None),
            Some(resource) if resource.tenure == Tenure::Unarmed => {
                Ok(self.resources.remove(name).and_then(|resource| resource.receipt))
            }
            Some(_) => Err(InUse),
        }
    }

    /// Replaces a resource's plan. That is refused during a round of its fence, because the level numbers
    /// would change their meaning. While the resource is armed, it is allowed only with `armed_too`. The
    /// caller has to decide that, because other sites time their takeover by the plan under which the lease
    /// was armed.
    ///
    /// # Errors
    /// [`InUse`], and the old plan stays.
    pub fn reschedule(&mut self, name: &Name, schedule: &Schedule, armed_too: bool) -> Result<(), InUse> {
        let Some(resource) = self.touch(name) else { return Ok(()) };
        let free = match &resource.tenure {
            Tenure::Unarmed => true,
            Tenure::Arming { .. } | Tenure::Armed(_) => armed_too,
            // All levels of the old plan have failed, so a new plan cannot be worse.
            Tenure::Fencing(fence) => matches!(fence.step(), FenceStep::Paused { .. }),
        };
        if !free {
            return Err(InUse);
        }
        resource.schedule = schedule.clone();
        Ok(())
    }

    // Status.

    /// The status of all resources, sorted by name.
    pub fn views(&self) -> impl Iterator<Item = (&Name, View<'_>)> {
        self.resources
            .iter()
            .map(|(name, r)| (name, View { state: self.state(&r.tenure), receipt: r.receipt.as_deref() }))
    }

    /// The status of one resource.
    #[must_use]
    pub fn view(&self, name: &Name) -> Option<View<'_>> {
        self.resources.get(name).map(|r| View { state: self.state(&r.tenure), receipt: r.receipt.as_deref() })
    }

    /// Whether the fence of `name` is waiting for the kill `run`.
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

/// The order for a kill that must end by `until`. It may spend half of its time waiting for the lease to be
/// withdrawn.
fn kill(now: Now, run: RunId, name: &Name, until: Deadline) -> Directive {
    let begin_by = now.after(until.remaining(now).divided(2));
    Directive::Kill { run, resource: name.clone(), begin_by, until }
}
