//! Enforces "persist before send" with types: a [`Step`] hides its effects, and only a committed [`Turn`]
//! releases them.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

use sitegate_mutant::planted;

use crate::durable::{Record, Slot, Store};
use crate::event::Effects;
use crate::frame::Frame;
use crate::ids::{Lsn, MemberId};
use crate::member::Member;
use crate::message::Body;
use crate::settings::SLICE;
use crate::step::{Address, Send, Step, Urgency};
use sitegate_types::{Deadline, Now};

/// The steps of one turn of the event loop, which are committed together.
#[must_use = "a turn must be committed"]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Turn {
    records: BTreeMap<Slot, Record>,
    rest: Step,
}

/// A turn whose records are durable.
#[must_use = "the effects are what the turn was for"]
#[derive(Clone, Debug)]
pub struct Committing {
    rest: Step,
    lsn: Option<Lsn>,
}

impl Turn {
    /// An empty turn.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a step. Steps are added in the order in which `handle` returned them.
    pub fn add(&mut self, step: Step) {
        self.records.extend(step.records.into_iter().map(|record| (record.slot(), record)));
        self.rest.serial = self.rest.serial.max(step.serial);
        if step.epoch {
            self.rest.begin_epoch();
        }
        join(&mut self.rest.sends, step.sends);
        join(&mut self.rest.orders, step.orders);
        join(&mut self.rest.checks, step.checks);
        join(&mut self.rest.replies, step.replies);
        join(&mut self.rest.notes, step.notes);
        self.rest.fatal = self.rest.fatal.or(step.fatal);
    }

    /// Adds all steps of a later turn.
    pub fn append(&mut self, later: Self) {
        self.records.extend(later.records);
        self.add(later.rest);
    }

    /// Takes the proposals, which may be sent during the commit to save time. If this is not called, they are
    /// sent with the effects.
    pub fn proposals(&mut self, member: &Member) -> Vec<(MemberId, Frame)> {
        if !member.is_header_durable() || member.is_over() {
            return Vec::new();
        }
        let sends = core::mem::take(&mut self.rest.sends);
        let (early, rest) = sends.into_iter().partition(|send| send.urgency == Urgency::Proposal);
        self.rest.sends = rest;
        frames(member, early)
    }

    /// Whether there is anything to commit.
    #[must_use]
    pub fn is_dirty(&self) -> bool {
        !self.records.is_empty()
    }

    /// Whether further events should wait for the next turn.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.records.len() + self.rest.orders.len() >= SLICE
    }

    /// The records to commit.
    pub fn records(&self) -> impl Iterator<Item = &Record> {
        self.records.values()
    }

    /// Makes the turn durable. There is no other way to get its effects.
    ///
    /// # Errors
    /// The store's error. A failed commit is final: the turn's messages must never be sent.
    pub fn commit<S: Store>(self, store: &mut S) -> Result<Committing, S::Error> {
        let lsn = if self.records.is_empty() { None } else { Some(store.commit(self.records.values())?) };
        Ok(Committing { rest: self.rest, lsn })
    }
}

impl Committing {
    /// The turn's effects, without the orders and replies whose deadlines have passed during the commit.
    pub fn effects(self, member: &mut Member, now_after: Now) -> Effects {
        if let Some(lsn) = self.lsn {
            member.committed(self.rest.serial, lsn, now_after);
        }
        let in_time = |not_after: &Option<Deadline>| {
            !not_after.is_some_and(|d| d.has_passed(now_after)) || planted!(EffectsLate)
        };
        let rest = self.rest;
        if member.is_over() && !planted!(SpeaksWhenOver) {
            // The effects of this turn and earlier ones depend on state that cannot be trusted.
            return Effects { notes: rest.notes, fatal: rest.fatal, ..Effects::default() };
        }
        // No peer may learn of a life that is not on disk yet, because another process could reuse it. This
        // affects only the first commit and that of a new epoch, and the dropped messages are requested
        // again.
        let sends = if member.is_header_durable() { rest.sends } else { Vec::new() };
        Effects {
            frames: frames(member, sends),
            orders: rest.orders.into_iter().filter(|(_, d)| in_time(d)).map(|(order, _)| order).collect(),
            checks: rest.checks,
            replies: rest
                .replies
                .into_iter()
                .filter(|(_, _, d)| in_time(d))
                .map(|(id, reply, _)| (id, reply))
                .collect(),
            notes: rest.notes,
            fatal: None,
        }
    }
}

/// Appends `more`. Most turns have one step, which need not be copied.
fn join<T>(all: &mut Vec<T>, more: Vec<T>) {
    if all.is_empty() {
        *all = more;
    } else {
        all.extend(more);
    }
}

/// Builds one frame per peer and slice. Replies to a process that has ended get their own frame, which its
/// successor ignores.
fn frames(member: &Member, sends: Vec<Send>) -> Vec<(MemberId, Frame)> {
    let addressee = |send: &Send| match send.address {
        Address::Whoever => (send.to, member.nonce_of(send.to)),
        Address::Process(nonce) => (send.to, Some(nonce)),
    };
    let mut slices: Vec<(_, Vec<Body>)> = Vec::with_capacity(sends.len().min(member.members()));
    for send in sends {
        let to = addressee(&send);
        let end = slices.partition_point(|(of, _)| *of <= to);
        match slices[..end].last_mut().filter(|(of, bodies)| *of == to && bodies.len() < SLICE) {
            Some((_, bodies)) => bodies.push(send.body),
            None => slices.insert(end, (to, vec![send.body])),
        }
    }
    slices
        .into_iter()
        .map(|((to, nonce), bodies)| (to, Frame { header: member.header(to, nonce), bodies }))
        .collect()
}
