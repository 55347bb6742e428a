//! The deadman itself: time, steps, and records.

use alloc::collections::{BTreeMap, BTreeSet};

use sitegate_types::{Activity, CohortId, Deadline, Name, Notice, Now, Refusal, Table, Timers, Token};

use crate::cohort::Cohort;
use crate::lease::{Changes, Lease, Leases};
use crate::resource::{Armed, Plans, Resource, Tenure, Term, in_force};
use crate::step::{Acts, Record, RunId, Save, Saved, Step, Unsaved};

/// How long the plan of a resource whose levels have all failed rests before it starts over, ns. Long enough not to
/// keep a sick machine busy with nothing else, short enough that a repaired one fences within seconds.
pub const RETRY_PAUSE_NS: u64 = 2_000_000_000;

/// The deadman of one site: all its resources. The contract is at the head of this crate.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Deadman {
    pub(crate) resources: Table<Name, Resource>,
    pub(crate) cohorts: BTreeMap<CohortId, Cohort>,
    pub(crate) last_cohort: CohortId,
    pub(crate) plans: Plans,
    pub(crate) next_run: u64,
    pub(crate) next_save: u64,
    /// The resources of whose leases something has changed.
    pub(crate) changed: BTreeSet<Name>,
    /// The cohorts that have another deadline, or are over.
    pub(crate) changed_cohorts: BTreeMap<CohortId, Option<Deadline>>,
    pub(crate) timers: Timers<Due>,
    /// The resources whose timers have to be looked at.
    pub(crate) touched: BTreeSet<Name>,
    pub(crate) acts: Acts,
}

/// What may be due.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Due {
    /// The deadline of a resource by itself, or the limit of a step of its fence.
    Resource(Name),
    /// The deadline that all of a cohort share.
    Cohort(CohortId),
}

impl Deadman {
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
    pub(crate) fn touch(&mut self, name: &Name) -> Option<&mut Resource> {
        let resource = self.resources.get_mut(name)?;
        self.touched.insert(name.clone());
        Some(resource)
    }

    pub(crate) fn resource(&mut self, name: &Name) -> Result<&mut Resource, Refusal> {
        self.touch(name).ok_or(Refusal::UnknownResource)
    }

    /// Which token's tenure ends when by itself.
    pub(crate) fn ends(&self, name: &Name) -> Option<(Token, Deadline)> {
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

    pub(crate) fn new_run(&mut self) -> RunId {
        self.next_run += 1;
        RunId(self.next_run)
    }

    /// Asks for the record of `name` to be saved, and returns what names that save.
    pub(crate) fn save(&mut self, name: &Name, record: Record) -> u64 {
        self.next_save += 1;
        self.acts.saves.push(Save { seq: self.next_save, resource: name.clone(), record });
        self.next_save
    }
}
