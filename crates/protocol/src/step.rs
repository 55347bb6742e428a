//! What one event has led to, kept back until it is committed.

use alloc::vec::Vec;

use sitegate_mutant::planted;

use crate::command::{CommandId, Reply};
use crate::durable::Record;
use crate::event::{CheckId, Fatal};
use crate::ids::{Ballot, MemberId, Nonce, TicketName};
use crate::key::Key;
use crate::message::{Body, FIRST_ATTEMPT};
use crate::note::Note;
use crate::order::{Extension, Order};
use sitegate_types::Deadline;

/// What one event led to. Nothing in it may be done before it is committed.
#[must_use = "a step that is dropped loses what the member believes to have written"]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Step {
    pub(crate) serial: u64,
    pub(crate) records: Vec<Record>,
    pub(crate) sends: Vec<Send>,
    pub(crate) orders: Vec<(Order, Option<Deadline>)>,
    pub(crate) checks: Vec<(TicketName, CheckId)>,
    pub(crate) replies: Vec<(CommandId, Reply, Option<Deadline>)>,
    pub(crate) notes: Vec<Note>,
    pub(crate) fatal: Option<Fatal>,
    /// Whether a new epoch begins with it.
    pub(crate) epoch: bool,
}

/// One thing to say.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Send {
    pub(crate) to: MemberId,
    pub(crate) urgency: Urgency,
    pub(crate) address: Address,
    pub(crate) body: Body,
}

/// Whether something may be said before the commit that goes with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Urgency {
    /// It speaks of what is being committed.
    AfterCommit,
    /// A proposal: it binds its proposer only once its own promise or vote is counted, and that waits for the commit.
    /// A ballot that was proposed and forgotten has no value, or one that nobody else can propose.
    Proposal,
}

/// Which process of a member is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Address {
    /// The one that runs when it arrives.
    Whoever,
    /// The one that asked, and no other.
    Process(Nonce),
}

impl Step {
    /// Whether the event has led to nothing.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        let Self { serial: _, records, sends, orders, checks, replies, notes, fatal, epoch } = self;
        records.is_empty()
            && sends.is_empty()
            && orders.is_empty()
            && checks.is_empty()
            && replies.is_empty()
            && notes.is_empty()
            && fatal.is_none()
            && !*epoch
    }

    /// What it writes, in order: a register may change more than once in one event.
    pub fn records(&self) -> impl Iterator<Item = &Record> {
        self.records.iter()
    }

    /// The proposals that it asks votes for, for the first time: its member has just counted a quorum of promises.
    pub fn proposals(&self) -> impl Iterator<Item = (&Key, Ballot)> {
        self.sends.iter().filter_map(|send| match &send.body {
            Body::Accept { key, ballot, attempt: FIRST_ATTEMPT, .. } => Some((key, *ballot)),
            _ => None,
        })
    }

    /// Its orders to extend deadlines, in order. Each names a ticket once at most.
    pub fn extensions(&self) -> impl Iterator<Item = &[Extension]> {
        self.orders.iter().filter_map(|(order, _)| match order {
            Order::Extend(extensions) => Some(extensions.as_slice()),
            _ => None,
        })
    }

    /// The tickets whose start it orders.
    pub fn starts(&self) -> impl Iterator<Item = &TicketName> {
        self.orders.iter().filter_map(|(order, _)| match order {
            Order::Start(ticket, _) => Some(ticket),
            _ => None,
        })
    }

    /// A new epoch begins. Everything said from now on is said in it: what belongs to the rounds of the one before, and has not
    /// left, never does.
    pub(crate) fn begin_epoch(&mut self) {
        self.epoch = true;
        if planted!(RoundOutlivesEpoch) {
            return;
        }
        self.sends.retain(|send| !send.body.is_of_round());
    }
}
