//! Persist before send, as types: a [`Step`] keeps what it wants to say to itself; only a committed [`Turn`] gives it
//! out.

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

/// All of one loop turn: its steps, committed together.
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

    /// Adds all of a later turn.
    pub fn append(&mut self, later: Self) {
        self.records.extend(later.records);
        self.add(later.rest);
    }

    /// Proposals, which need not wait for the commit: whoever sends them now saves its time. If this is not called,
    /// they come with the effects.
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

    /// What will be committed.
    pub fn records(&self) -> impl Iterator<Item = &Record> {
        self.records.values()
    }

    /// Makes the turn durable: the only way on.
    ///
    /// # Errors
    /// The store's. A failed commit is final: the process must end without another word.
    pub fn commit<S: Store>(self, store: &mut S) -> Result<Committing, S::Error> {
        let lsn = if self.records.is_empty() { None } else { Some(store.commit(self.records.values())?) };
        Ok(Committing { rest: self.rest, lsn })
    }
}

impl Committing {
    /// What may be done now. Withholds what the time taken by the commit has overtaken.
    pub fn effects(self, member: &mut Member, now_after: Now) -> Effects {
        if let Some(lsn) = self.lsn {
            member.committed(self.rest.serial, lsn, now_after);
        }
        let in_time = |not_after: &Option<Deadline>| {
            !not_after.is_some_and(|d| d.has_passed(now_after)) || planted!(EffectsLate)
        };
        let rest = self.rest;
        if member.is_over() && !planted!(SpeaksWhenOver) {
            // Whatever this turn and those before it led to rests on a memory that cannot be trusted.
            return Effects { notes: rest.notes, fatal: rest.fatal, ..Effects::default() };
        }
        // A life that is not on the disk yet may be lived again, by another process: nobody must hear of it. Only the first
        // commit and one of a new epoch are waited for so, and what was to be said is asked for again.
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

/// One frame per peer and slice; replies to a process that has gone are in a frame of their own, which the next one ignores.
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
