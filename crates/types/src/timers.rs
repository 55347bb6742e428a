//! Timers on both clocks: a table with one time at which its owner wants to be called next. Early calls are harmless.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::hash::Hash;
use core::mem;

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
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Timers<T: Hash + Ord> {
    due: Table<T, Timeouts>,
    boot: BTreeSet<(Boot, T)>,
    raw: BTreeSet<(Raw, T)>,
}

impl<T: Hash + Ord> Default for Timers<T> {
    fn default() -> Self {
        Self { due: Table::new(), boot: BTreeSet::new(), raw: BTreeSet::new() }
    }
}

impl<T: Hash + Ord + Clone> Timers<T> {
    /// Sets `timer`, in place of what it was set to. Without a time it rests.
    pub fn set(&mut self, timer: T, at: Timeouts) {
        if at == Timeouts::default() {
            return self.cancel(&timer);
        }
        let known = self.due.get_mut(&timer).map(|known| mem::replace(known, at));
        let before = known.unwrap_or_default();
        replace(&mut self.boot, before.boot, at.boot, &timer);
        replace(&mut self.raw, before.raw, at.raw, &timer);
        if known.is_none() {
            self.due.insert(timer, at);
        }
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
        if let Some(at) = self.due.remove(timer) {
            replace(&mut self.boot, at.boot, None, timer);
            replace(&mut self.raw, at.raw, None, timer);
        }
    }

    /// Takes out all that are due.
    pub fn take_due(&mut self, now: Now) -> Vec<T> {
        let mut due = Vec::new();
        while let Some(timer) = pop_due(&mut self.boot, now.boot) {
            let raw = self.due.remove(&timer).and_then(|at| at.raw);
            replace(&mut self.raw, raw, None, &timer);
            due.push(timer);
        }
        while let Some(timer) = pop_due(&mut self.raw, now.raw) {
            let boot = self.due.remove(&timer).and_then(|at| at.boot);
            replace(&mut self.boot, boot, None, &timer);
            due.push(timer);
        }
        due.sort_unstable();
        due
    }

    /// When the first is due on each clock.
    #[must_use]
    pub fn next(&self) -> Timeouts {
        Timeouts { boot: self.boot.first().map(|(at, _)| *at), raw: self.raw.first().map(|(at, _)| *at) }
    }
}

/// Takes out the first timer if it is due on this clock.
fn pop_due<C: Copy + Ord, T: Ord>(due: &mut BTreeSet<(C, T)>, now: C) -> Option<T> {
    let (at, _) = due.first()?;
    if *at > now {
        return None;
    }
    due.pop_first().map(|(_, timer)| timer)
}

/// Moves `timer` on one clock.
fn replace<C: Ord, T: Ord + Clone>(due: &mut BTreeSet<(C, T)>, before: Option<C>, at: Option<C>, timer: &T) {
    if before == at {
        return;
    }
    let moved = before.and_then(|before| due.take(&(before, timer.clone())));
    if let Some(at) = at {
        let timer = moved.map_or_else(|| timer.clone(), |(_, timer)| timer);
        due.insert((at, timer));
    }
}
