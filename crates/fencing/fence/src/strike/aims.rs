//! The table of scheduled strikes.
//!
//! The strike thread reads only this table. Memory is never allocated or freed while its lock is held.

use std::collections::HashMap;
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use sitegate_fence_client::wire::{Boot, CohortId, Deadline, Name, Now, Raw};
use sitegate_host::cgroup::Killer;

/// A strike is under way, and could still hit a process that is started now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Striking;

/// A deadline that has long passed: the first nanosecond of the boot.
pub(super) const AT_ONCE: Deadline = Deadline { boot: Boot(1), raw: Raw(1) };

#[derive(Debug, Default)]
pub(super) struct Aims {
    /// Locked before the table, and never by the thread that strikes.
    index: Mutex<Index>,
    table: Mutex<Table>,
}

#[derive(Debug, Default)]
struct Index {
    of: HashMap<Name, usize>,
    free: Vec<usize>,
    held: Vec<usize>,
    cohorts: HashMap<CohortId, usize>,
    free_cohorts: Vec<usize>,
    held_cohorts: Vec<usize>,
}

#[derive(Debug, Default)]
pub(super) struct Table {
    slots: Vec<Slot>,
    cohorts: Vec<Cohort>,
    /// When the alarm rings, if it is set.
    rings: Option<Deadline>,
}

#[derive(Debug)]
struct Slot {
    state: State,
    aim: Aim,
    /// How long after the deadline the strike began, if it has.
    late_ns: u64,
    killers: Option<Arc<[Killer]>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Aim {
    At(Deadline),
    /// The slot uses the deadline of the cohort at this index.
    With(usize),
}

/// A deadline that many slots share.
#[derive(Debug)]
struct Cohort {
    deadline: Deadline,
    /// Whether the deadline is about to be changed.
    is_held: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Free,
    Aimed,
    /// The deadline is about to be changed.
    Held,
    /// The slot is to be struck now, whatever its deadline.
    Due,
    Striking,
    Struck,
}

impl Aims {
    /// Schedules the resource, with its cohort if it has one, and returns the locked table.
    pub(super) fn aim(
        &self,
        resource: &Name,
        deadline: Deadline,
        cohort: Option<CohortId>,
        killers: impl FnOnce() -> Arc<[Killer]>,
    ) -> MutexGuard<'_, Table> {
        let mut index = self.index();
        let with = cohort.and_then(|id| index.cohorts.get(&id));
        let aim = with.map_or(Aim::At(deadline), |place| Aim::With(*place));
        if let Some(known) = index.of.get(resource) {
            let mut table = self.table();
            let slot = &mut table.slots[*known];
            // A deadline that was already struck is not struck again.
            if slot.aim != aim || slot.state == State::Held {
                slot.aim = aim;
                slot.state = State::Aimed;
            }
            return table;
        }
        let new = Slot { state: State::Aimed, aim, late_ns: 0, killers: Some(killers()) };
        let Index { of, free, .. } = &mut *index;
        let free = self.free_place(free, of.len(), Slot::free, |table| &mut table.slots);
        index.of.insert(resource.clone(), free);
        let mut table = self.table();
        table.slots[free] = new;
        table
    }

    /// Sets a cohort's deadline, and returns the locked table.
    pub(super) fn aim_cohort(&self, id: CohortId, deadline: Deadline) -> MutexGuard<'_, Table> {
        let mut index = self.index();
        let Index { cohorts, free_cohorts: free, .. } = &mut *index;
        let used = cohorts.len();
        let place = *cohorts
            .entry(id)
            .or_insert_with(|| self.free_place(free, used, Cohort::free, |table| &mut table.cohorts));
        let mut table = self.table();
        table.cohorts[place] = Cohort { deadline, is_held: false };
        table
    }

    /// Removes a cohort that has no resources left.
    pub(super) fn forget_cohort(&self, id: CohortId) {
        let mut index = self.index();
        if let Some(place) = index.cohorts.remove(&id) {
            index.free_cohorts.push(place);
        }
    }

    pub(super) fn hold_cohort(&self, id: CohortId) {
        let mut index = self.index();
        if let Some(&place) = index.cohorts.get(&id) {
            self.table().cohorts[place].is_held = true;
            index.held_cohorts.push(place);
        }
    }

    pub(super) fn hold(&self, resource: &Name) {
        let mut index = self.index();
        let Some(&known) = index.of.get(resource) else { return };
        let mut table = self.table();
        let slot = &mut table.slots[known];
        if slot.state == State::Aimed {
            slot.state = State::Held;
            drop(table);
            index.held.push(known);
        }
    }

    /// Resumes all suspended strikes. Returns the locked table, and the earliest of their deadlines.
    pub(super) fn release(&self) -> Option<(MutexGuard<'_, Table>, Deadline)> {
        let mut index = self.index();
        if index.held.is_empty() && index.held_cohorts.is_empty() {
            return None;
        }
        let mut table = self.table();
        let mut earliest: Option<Deadline> = None;
        let mut see = |deadline| {
            earliest = Some(earliest.map_or(deadline, |earliest: Deadline| earliest.earlier(deadline)));
        };
        for held in index.held_cohorts.drain(..) {
            let cohort = &mut table.cohorts[held];
            if mem::take(&mut cohort.is_held) {
                see(cohort.deadline);
            }
        }
        for held in index.held.drain(..) {
            if table.slots[held].state == State::Held {
                table.slots[held].state = State::Aimed;
                see(table.deadline(table.slots[held].aim));
            }
        }
        earliest.map(|earliest| (table, earliest))
    }

    /// Makes the resource due. Returns the locked table if that is a change.
    pub(super) fn strike(&self, resource: &Name) -> Option<MutexGuard<'_, Table>> {
        let index = self.index();
        let known = *index.of.get(resource)?;
        let mut table = self.table();
        let Slot { state, aim, .. } = table.slots[known];
        if !matches!(state, State::Aimed | State::Held) {
            return None;
        }
        // The resource leaves its cohort, which keeps its deadline.
        let aim = Aim::At(table.deadline(aim));
        table.slots[known].aim = aim;
        table.slots[known].state = State::Due;
        Some(table)
    }

    /// See [`super::Striker::settle`].
    pub(super) fn settle(&self, resource: &Name) -> Result<Option<u64>, Striking> {
        let mut index = self.index();
        let Some(&known) = index.of.get(resource) else { return Ok(None) };
        let mut table = self.table();
        let slot = &mut table.slots[known];
        let struck = match slot.state {
            State::Free | State::Aimed | State::Held => return Ok(None),
            State::Striking => return Err(Striking),
            State::Due => None,
            State::Struck => Some(slot.late_ns),
        };
        slot.state = State::Free;
        let killers = slot.killers.take();
        drop(table);
        drop(killers);
        index.of.remove(resource);
        index.free.push(known);
        Ok(struck)
    }

    pub(super) fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn index(&self) -> MutexGuard<'_, Index> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A free index in one of the table's lists. If the list is full, it is grown outside the table's lock.
    fn free_place<T>(
        &self,
        free: &mut Vec<usize>,
        used: usize,
        empty: fn() -> T,
        part: fn(&mut Table) -> &mut Vec<T>,
    ) -> usize {
        if let Some(free) = free.pop() {
            return free;
        }
        let mut larger: Vec<T> = (0..(2 * used).max(64)).map(|_| empty()).collect();
        free.extend((used + 1..larger.len()).rev());
        let mut table = self.table();
        let part = part(&mut table);
        for (known, larger) in part.iter_mut().zip(&mut larger) {
            mem::swap(known, larger);
        }
        mem::swap(part, &mut larger);
        drop(table);
        used
    }
}

impl Table {
    pub(super) fn rings(&self) -> Option<Deadline> {
        self.rings
    }

    /// Marks the first due slot from `from` on as being struck, and returns it.
    pub(super) fn take_due(&mut self, from: usize, now: Now) -> Option<(usize, Arc<[Killer]>)> {
        let number = (from..self.slots.len()).find(|number| self.is_due(&self.slots[*number], now))?;
        let late_ns = self.deadline(self.slots[number].aim).passed_since(now).as_nanos();
        let slot = &mut self.slots[number];
        let killers = slot.killers.clone()?;
        slot.state = State::Striking;
        slot.late_ns = late_ns;
        Some((number, killers))
    }

    pub(super) fn over(&mut self, number: usize) {
        let slot = &mut self.slots[number];
        if slot.state == State::Striking {
            slot.state = State::Struck;
        }
    }

    /// Computes when the alarm has to ring next.
    pub(super) fn look_ahead(&mut self) {
        self.rings = self.slots.iter().filter_map(|slot| self.rings_for(slot)).reduce(Deadline::earlier);
    }

    /// Makes the alarm ring by `deadline`; ringing early is harmless. Returns whether the alarm must be set
    /// again.
    pub(super) fn ring_by(&mut self, deadline: Deadline) -> bool {
        let before = self.rings;
        self.rings = Some(before.map_or(deadline, |rings| rings.earlier(deadline)));
        self.rings != before
    }

    fn deadline(&self, aim: Aim) -> Deadline {
        match aim {
            Aim::At(deadline) => deadline,
            Aim::With(place) => self.cohorts[place].deadline,
        }
    }

    /// Whether `aim` follows a cohort whose deadline is about to be changed.
    fn is_held(&self, aim: Aim) -> bool {
        matches!(aim, Aim::With(place) if self.cohorts[place].is_held)
    }

    fn rings_for(&self, slot: &Slot) -> Option<Deadline> {
        match slot.state {
            State::Aimed if !self.is_held(slot.aim) => Some(self.deadline(slot.aim)),
            State::Due => Some(AT_ONCE),
            State::Free | State::Aimed | State::Held | State::Striking | State::Struck => None,
        }
    }

    fn is_due(&self, slot: &Slot, now: Now) -> bool {
        self.rings_for(slot).is_some_and(|deadline| deadline.has_passed(now))
    }
}

impl Slot {
    fn free() -> Self {
        Self { state: State::Free, aim: Aim::At(AT_ONCE), late_ns: 0, killers: None }
    }
}

impl Cohort {
    fn free() -> Self {
        Self { deadline: AT_ONCE, is_held: false }
    }
}
