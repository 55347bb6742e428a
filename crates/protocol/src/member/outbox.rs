//! What this event leads to, gathered until the event is done with.

use alloc::collections::VecDeque;

use sitegate_types::Deadline;

use crate::command::{CommandId, Reply};
use crate::durable::Record;
use crate::event::{CheckId, Fatal};
use crate::ids::TicketName;
use crate::message::Body;
use crate::note::Note;
use crate::order::Order;
use crate::step::{Send, Step};

/// The step that is being made, and what this member says to itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Outbox {
    /// Of the step that is being made.
    serial: u64,
    step: Step,
    loopback: VecDeque<Body>,
}

impl Outbox {
    pub(super) const fn serial(&self) -> u64 {
        self.serial
    }

    /// The event is done with.
    pub(super) fn take_step(&mut self) -> Step {
        self.step.serial = self.serial;
        self.serial += 1;
        core::mem::take(&mut self.step)
    }

    pub(super) fn write(&mut self, record: Record) {
        self.step.records.push(record);
    }

    pub(super) fn send(&mut self, send: Send) {
        self.step.sends.push(send);
    }

    pub(super) fn send_to_self(&mut self, body: Body) {
        self.loopback.push_back(body);
    }

    pub(super) fn next_to_self(&mut self) -> Option<Body> {
        /// Messages that there stays room for: one event can lead to one about each ticket.
        const KEPT_MAX: usize = 256;
        if self.loopback.is_empty() {
            self.loopback.shrink_to(KEPT_MAX);
        }
        self.loopback.pop_front()
    }

    /// An order to the fence daemon or to what starts and stops resources.
    pub(super) fn order(&mut self, order: Order, not_after: Option<Deadline>) {
        self.step.orders.push((order, not_after));
    }

    /// Whether the fence daemon is to answer this event soon: programs may take their time, deadlines do not.
    pub(super) fn orders_deadlines(&self) -> bool {
        self.step.orders.iter().any(|(order, _)| matches!(order, Order::Arm(..) | Order::Extend(_)))
    }

    /// Has the check before acquiring run.
    pub(super) fn check(&mut self, ticket: TicketName, check: CheckId) {
        self.step.checks.push((ticket, check));
    }

    pub(super) fn answer(&mut self, command: CommandId, reply: Reply) {
        self.step.replies.push((command, reply, None));
    }

    pub(super) fn note(&mut self, note: Note) {
        self.step.notes.push(note);
    }

    /// What the rounds of the epoch before were about to say never leaves.
    pub(super) fn begin_epoch(&mut self) {
        self.step.begin_epoch();
        self.loopback.retain(|body| !body.is_of_round());
    }

    /// This process must end and start again.
    pub(super) const fn start_again(&mut self) {
        self.step.fatal = Some(Fatal::StartAgain);
    }
}
