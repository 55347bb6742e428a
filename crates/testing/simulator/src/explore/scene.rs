//! One state of an explored world: all machines, all frames in flight, and the position within the tick.

use sitegate_protocol::{Body, Frame};

use super::judge::Judge;
use super::machine::Machine;
use super::search::Broken;
use super::shared::Shared;
use super::world::Budget;

/// The direction in which a member is cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Way {
    Both,
    /// The member receives nothing.
    In,
    /// The member's frames are lost.
    Out,
}

/// A frame in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Parcel {
    pub(crate) to: usize,
    pub(crate) frame: Shared<Frame>,
}

impl Parcel {
    /// Whether the frame can be handled while a commit is running.
    pub(crate) fn is_prompt(&self) -> bool {
        self.frame.bodies.iter().all(Body::is_prompt)
    }
}

/// The next decision to explore. A tick starts by deciding its faults and late frames, one at a time. Rounds
/// follow, in which each member in turn handles the frames sent in the previous round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum At {
    /// Whether a member is cut off or reconnected.
    Cut,
    /// Whether this machine fails or restarts.
    Machine(usize),
    /// Whether the world's command is issued.
    Command,
    /// Whether this delayed frame arrives.
    Stray(usize),
    /// The next step in this member's turn.
    Turn(usize),
    /// The state has no successors.
    End,
}

/// One explored state. It contains everything that affects the future, including the judge's memory.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Scene {
    pub(crate) tick: u16,
    pub(crate) end: u16,
    pub(crate) at: At,
    pub(crate) machines: Vec<Shared<Machine>>,
    /// Frames due in this round. The next three fields hold those due in the next round, at the start of the
    /// next tick, and at any time. Each is a sorted multiset.
    pub(crate) due: Vec<Parcel>,
    pub(crate) next: Vec<Parcel>,
    pub(crate) tomorrow: Vec<Parcel>,
    pub(crate) stray: Vec<Parcel>,
    /// One bit for each member with a timer, a commit or a frame due in this tick. The next field marks the
    /// members that are paused in this tick.
    pub(crate) awake: u16,
    pub(crate) paused: u16,
    /// The member that is cut off, and in which direction.
    pub(crate) cut: Option<(usize, Way)>,
    pub(crate) left: Budget,
    pub(crate) commanded: bool,
    pub(crate) judge: Shared<Judge>,
    pub broken: Option<Broken>,
}

impl Scene {
    /// The index in `due` of each distinct frame that member `i` could receive now.
    pub(crate) fn frames_for(&self, i: usize) -> Vec<usize> {
        let committing = self.machines[i].is_committing();
        let mine = |k: &usize| self.due[*k].to == i && (!committing || self.due[*k].is_prompt());
        let first = |k: &usize| *k == 0 || self.due[*k - 1] != self.due[*k];
        (0..self.due.len()).filter(mine).filter(first).collect()
    }

    /// Sends the frames, unless `from` or the recipient is cut off.
    pub(crate) fn send(&mut self, from: usize, frames: &[(usize, Shared<Frame>)]) {
        for (to, frame) in frames {
            let lost = self.cut.is_some_and(|(member, way)| {
                (member == from && way != Way::In) || (member == *to && way != Way::Out)
            });
            if !lost {
                insert(&mut self.next, Parcel { to: *to, frame: frame.clone() });
            }
        }
    }

    /// Removes the frames for member `i` from `due` and returns them.
    pub(crate) fn take_due(&mut self, i: usize) -> Vec<Parcel> {
        let (mine, rest) = std::mem::take(&mut self.due).into_iter().partition(|parcel| parcel.to == i);
        self.due = rest;
        mine
    }
}

/// Puts a frame into a sorted multiset.
pub(crate) fn insert(parcels: &mut Vec<Parcel>, parcel: Parcel) {
    let key = |p: &Parcel| (p.to, p.frame.hash());
    let place = parcels.partition_point(|other| key(other) <= key(&parcel));
    parcels.insert(place, parcel);
}
