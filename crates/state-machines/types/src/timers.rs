//! A set of timers on both clocks, which tells its owner when to wake up next. Waking up early is harmless.

use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::iter::successors;
use core::mem::replace;

use indexmap::IndexMap;
use rustc_hash::FxBuildHasher;

use crate::table::{shrink, sorted};
use crate::time::{Boot, Deadline, Now, Raw};

/// The next wake-up time on each clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Timeouts {
    /// The time on `CLOCK_BOOTTIME`, if there is one.
    pub boot: Option<Boot>,
    /// The time on `CLOCK_MONOTONIC_RAW`, if there is one.
    pub raw: Option<Raw>,
}

impl Timeouts {
    /// Whether either time has been reached.
    #[must_use]
    pub fn due(self, now: Now) -> bool {
        self.boot.is_some_and(|at| now.boot >= at) || self.raw.is_some_and(|at| now.raw >= at)
    }
}

/// Timers, each identified by a `T`.
///
/// Thousands of timers are set and cancelled for each one that fires, so they are not kept sorted. Their
/// indexes form a binary tree, as in a heap, and each node stores the earliest time in its subtree (a
/// tournament tree: Knuth, TAOCP 3, 5.2.3).
#[derive(Clone, Debug)]
pub struct Timers<T: Hash + Ord> {
    nodes: IndexMap<T, Node, FxBuildHasher>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Node {
    at: Times,
    /// The earliest times in this node's subtree, including the node itself.
    first: Times,
}

/// [`Timeouts`] in half the memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Times([u64; 2]);

impl Times {
    const NEVER: u64 = u64::MAX;

    #[inline]
    fn new(Timeouts { boot, raw }: Timeouts) -> Self {
        Self(
            [boot.map(|at| at.0), raw.map(|at| at.0)]
                .map(|at| at.map_or(Self::NEVER, |at| at.min(Self::NEVER - 1))),
        )
    }

    #[inline]
    fn get(self) -> Timeouts {
        let [boot, raw] = self.0.map(|at| (at != Self::NEVER).then_some(at));
        Timeouts { boot: boot.map(Boot), raw: raw.map(Raw) }
    }

    #[inline]
    fn earlier(self, other: Self) -> Self {
        Self([self.0[0].min(other.0[0]), self.0[1].min(other.0[1])])
    }
}

impl Default for Times {
    fn default() -> Self {
        Self([Self::NEVER; 2])
    }
}

impl<T: Hash + Ord> Default for Timers<T> {
    fn default() -> Self {
        Self { nodes: IndexMap::default() }
    }
}

impl<T: Hash + Ord + Clone> Timers<T> {
    /// Sets `timer`, replacing its previous times. Without any time, the timer is cancelled.
    pub fn set(&mut self, timer: T, at: Timeouts) {
        if at == Timeouts::default() {
            return self.cancel(&timer);
        }
        let entry = self.nodes.entry(timer);
        let place = entry.index();
        entry.or_default().at = Times::new(at);
        self.update(place);
    }

    /// Sets `timer` on the boot clock alone.
    pub fn set_boot(&mut self, timer: T, at: Boot) {
        self.set(timer, Timeouts { boot: Some(at), raw: None });
    }

    /// Sets `timer` on both clocks.
    pub fn set_deadline(&mut self, timer: T, at: Deadline) {
        self.set(timer, Timeouts { boot: Some(at.boot), raw: Some(at.raw) });
    }

    /// Cancels `timer`.
    pub fn cancel(&mut self, timer: &T) {
        let Some((place, _, gone)) = self.nodes.swap_remove_full(timer) else { return };
        if let Some((_, moved)) = self.nodes.get_index_mut(place) {
            moved.first = gone.first; // Its ancestors were computed from this value.
            self.update(place);
        }
        if let Some(parent) = parent(self.nodes.len()) {
            self.update(parent);
        }
        shrink(&mut self.nodes);
    }

    /// Removes the timers that are due, and returns them sorted by `T`. Any beyond the first `most` stay due.
    pub fn take_due(&mut self, now: Now, most: usize) -> Vec<T> {
        if most == 0 || !self.next().due(now) {
            return Vec::new();
        }
        let mut due = Vec::new();
        self.find_due(0, now, &mut due);
        if most < due.len() {
            due.select_nth_unstable(most);
            due.truncate(most);
        }
        due.sort_unstable();
        let due: Vec<T> = due.into_iter().cloned().collect();
        due.iter().rev().for_each(|timer| self.cancel(timer));
        due
    }

    /// The earliest time of any timer, on each clock.
    #[must_use]
    pub fn next(&self) -> Timeouts {
        self.first(0).get()
    }

    fn first(&self, place: usize) -> Times {
        self.nodes.get_index(place).map(|(_, node)| node.first).unwrap_or_default()
    }

    fn find_due<'t>(&'t self, place: usize, now: Now, due: &mut Vec<&'t T>) {
        if let Some((timer, node)) = self.nodes.get_index(place).filter(|(_, node)| node.first.get().due(now))
        {
            due.extend(node.at.get().due(now).then_some(timer));
            children(place).into_iter().for_each(|child| self.find_due(child, now, due));
        }
    }

    /// Recomputes the earliest times from `place` towards the root, and stops at the first node that does not
    /// change.
    fn update(&mut self, place: usize) {
        for place in successors(Some(place), |&place| parent(place)) {
            let [left, right] = children(place);
            let first = self.nodes[place].at.earlier(self.first(left)).earlier(self.first(right));
            if replace(&mut self.nodes[place].first, first) == first {
                return;
            }
        }
    }
}

fn parent(place: usize) -> Option<usize> {
    Some(place.checked_sub(1)? / 2)
}

const fn children(place: usize) -> [usize; 2] {
    [2 * place + 1, 2 * place + 2]
}

impl<T: Hash + Ord> Timers<T> {
    fn times(&self) -> impl Iterator<Item = (&T, Times)> {
        sorted(self.nodes.iter().map(|(timer, node)| (timer, node.at)))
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
        self.nodes.len().hash(state);
        self.times().for_each(|time| time.hash(state));
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;
    use core::hash::BuildHasher;

    use super::*;

    #[test]
    fn they_ring_as_a_plain_list_would() {
        let mut timers = Timers::default();
        let mut list = BTreeMap::new();
        for step in 0..30_000_u64 {
            let draw =
                |what: &str, below: u64| FxBuildHasher.hash_one((FxBuildHasher.hash_one(step), what)) % below;
            let time = |what| Some(step + draw(what, 997)).filter(|time| time % 3 != 0);
            let timer = draw("timer", 101);
            let at = Timeouts { boot: time("boot").map(Boot), raw: time("raw").map(Raw) };
            timers.set(timer, at);
            list.insert(timer, at);
            if draw("rings", 53) == 0 {
                let now = Now { boot: Boot(step), raw: Raw(step) };
                let due: Vec<u64> =
                    list.keys().filter(|timer| list[*timer].due(now)).take(5).copied().collect();
                list.retain(|timer, _| !due.contains(timer));
                assert_eq!(timers.take_due(now, 5), due);
            }
            assert_eq!(timers.next().boot, list.values().filter_map(|at| at.boot).min());
            assert_eq!(timers.next().raw, list.values().filter_map(|at| at.raw).min());
        }
    }
}
