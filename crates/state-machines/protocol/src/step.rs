//! The result of one event, held back until it is committed.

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

/// The records and effects of one event. No effect may be carried out before the records are committed.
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
    /// Whether a new epoch begins with this step.
    pub(crate) epoch: bool,
}

/// An outgoing message.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Send {
    pub(crate) to: MemberId,
    pub(crate) urgency: Urgency,
    pub(crate) address: Address,
    pub(crate) body: Body,
}

/// Whether a message may be sent before its turn is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Urgency {
    /// The message depends on the state being committed.
    AfterCommit,
    /// A proposal may leave early. It binds the proposer only once its own promise or vote is counted, which
    /// waits for the commit. A ballot that was proposed and then lost in a crash has no value, or one that no
    /// other member can propose.
    Proposal,
}

/// Which process of a member a message is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Address {
    /// Whichever process is running when the message arrives.
    Whoever,
    /// Only the process that asked.
    Process(Nonce),
}

impl Step {
    /// Whether the event had no result.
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

    /// The records to write, in order. A register may change more than once in one event.
    pub fn records(&self) -> impl Iterator<Item = &Record> {
        self.records.iter()
    }

    /// The proposals whose first Accept is in this step, because the member has just counted a quorum of
    /// promises.
    pub fn proposals(&self) -> impl Iterator<Item = (&Key, Ballot)> {
        self.sends.iter().filter_map(|send| match &send.body {
            Body::Accept { key, ballot, attempt: FIRST_ATTEMPT, .. } => Some((key, *ballot)),
            _ => None,
        })
    }

    /// The orders to extend deadlines, in sequence. Each names a ticket at most once.
    pub fn extensions(&self) -> impl Iterator<Item = &[Extension]> {
        self.orders.iter().filter_map(|(order, _)| match order {
            Order::Extend(extensions) => Some(extensions.as_slice()),
            _ => None,
        })
    }

    /// The tickets whose start this step orders.
    pub fn starts(&self) -> impl Iterator<Item = &TicketName> {
        self.orders.iter().filter_map(|(order, _)| match order {
            Order::Start(ticket, _) => Some(ticket),
            _ => None,
        })
    }

    /// Begins a new epoch, and drops the unsent messages of the old epoch's rounds. All later messages carry
    /// the new epoch.
    pub(crate) fn begin_epoch(&mut self) {
        self.epoch = true;
        if planted!(RoundOutlivesEpoch) {
            return;
        }
        self.sends.retain(|send| !send.body.is_of_round());
    }
}
