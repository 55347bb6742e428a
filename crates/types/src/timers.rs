//! Timers on both clocks: a table with one time at which its owner wants to be called next. Early calls are harmless.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use crate::table::Table;
use crate::time::{Boot, Deadline, Now, Raw};

/// The earliest time on each clock at which somebody wants to be called.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Timeouts {
    /// On `CLOCK_BOOTTIME`.
    pub boot: Option<Boot>,
    /// On `CLOCK_MONOTONIC_RAW`.
    pub raw: Option<Raw>,
}

impl Timeouts {
    /// Whether either has come.
    #[must_use]
    pub fn due(self, now: Now) -> bool {
        self.boot.is_some_and(|at| now.boot >= at) || self.raw.is_some_and(|at| now.raw >= at)
    }
}

/// What is due when. `T` says what.
#[derive(Clone, Debug)]
pub struct Timers<T: Hash + Ord> {
    due: Table<T, (Timeouts, Serial)>,
    boot: BTreeMap<(Boot, Serial), T>,
    raw: BTreeMap<(Raw, Serial), T>,
    last: Serial,
}

/// Tells apart timers that are due at the same time, faster than their names do. Nothing else depends on it.
type Serial = u64;

impl<T: Hash + Ord> Default for Timers<T> {
    fn default() -> Self {
        Self { due: Table::new(), boot: BTreeMap::new(), raw: BTreeMap::new(), last: 0 }
    }
}

impl<T: Hash + Ord + Clone> Timers<T> {
    /// Sets `timer`, in place of what it was set to. Without a time it rests.
    pub fn set(&mut self, timer: T, at: Timeouts) {
        if at == Timeouts::default() {
            return self.cancel(&timer);
        }
        self.last += 1;
        let (before, serial) = self.due.get(&timer).copied().unwrap_or((Timeouts::default(), self.last));
        replace(&mut self.boot, before.boot, at.boot, serial, &timer);
        replace(&mut self.raw, before.raw, at.raw, serial, &timer);
        self.due.insert(timer, (at, serial));
    }

    /// Sets `timer` on the boot clock alone.
    pub fn set_boot(&mut self, timer: T, at: Boot) {
        self.set(timer, Timeouts { boot: Some(at), raw: None });
    }

    /// Sets `timer` on both clocks.
    pub fn set_deadline(&mut self, timer: T, at: Deadline) {
        self.set(timer, Timeouts { boot: Some(at.boot), raw: Some(at.raw) });
    }

    /// Lets `timer` rest.
    pub fn cancel(&mut self, timer: &T) {
        if let Some((at, serial)) = self.due.remove(timer) {
            replace(&mut self.boot, at.boot, None, serial, timer);
            replace(&mut self.raw, at.raw, None, serial, timer);
        }
    }

    /// Takes out all that are due.
    pub fn take_due(&mut self, now: Now) -> Vec<T> {
        let mut due = Vec::new();
        while let Some(timer) = pop_due(&mut self.boot, now.boot).or_else(|| pop_due(&mut self.raw, now.raw))
        {
            self.cancel(&timer);
            due.push(timer);
        }
        due.sort_unstable();
        due
    }

    /// When the first is due on each clock.
    #[must_use]
    pub fn next(&self) -> Timeouts {
        Timeouts {
            boot: self.boot.first_key_value().map(|((at, _), _)| *at),
            raw: self.raw.first_key_value().map(|((at, _), _)| *at),
        }
    }
}

impl<T: Hash + Ord> Timers<T> {
    fn times(&self) -> impl Iterator<Item = (&T, Timeouts)> {
        self.due.iter().map(|(timer, (at, _))| (timer, *at))
    }
}

impl<T: Hash + Ord> PartialEq for Timers<T> {
    fn eq(&self, other: &Self) -> bool {
        self.times().eq(other.times())
    }
}

impl<T: Hash + Ord> Eq for Timers<T> {}

impl<T: Hash + Ord> Hash for Timers<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.due.len().hash(state);
        self.times().for_each(|time| time.hash(state));
    }
}

/// Takes out the first timer if it is due on this clock.
fn pop_due<C: Copy + Ord, T>(due: &mut BTreeMap<(C, Serial), T>, now: C) -> Option<T> {
    Some(due.first_entry().filter(|first| first.key().0 <= now)?.remove())
}

/// Moves `timer` on one clock.
fn replace<C: Ord, T: Clone>(
    due: &mut BTreeMap<(C, Serial), T>,
    before: Option<C>,
    at: Option<C>,
    serial: Serial,
    timer: &T,
) {
    if before == at {
        return;
    }
    let moved = before.and_then(|before| due.remove(&(before, serial)));
    if let Some(at) = at {
        due.insert((at, serial), moved.unwrap_or_else(|| timer.clone()));
    }
}
