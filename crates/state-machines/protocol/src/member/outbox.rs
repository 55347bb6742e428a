//! Collects the records and effects of the current event.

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

/// The step under construction, and this member's messages to itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Outbox {
    /// The serial of the step under construction.
    serial: u64,
    step: Step,
    loopback: VecDeque<Body>,
}

impl Outbox {
    pub(super) const fn serial(&self) -> u64 {
        self.serial
    }

    /// Returns the finished step at the end of an event.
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
        /// The capacity kept between events. One event can produce a message for every ticket.
        const KEPT_MAX: usize = 256;
        if self.loopback.is_empty() {
            self.loopback.shrink_to(KEPT_MAX);
        }
        self.loopback.pop_front()
    }

    /// Adds an order to the fence daemon. It is dropped if `not_after` passes during the commit.
    pub(super) fn order(&mut self, order: Order, not_after: Option<Deadline>) {
        self.step.orders.push((order, not_after));
    }

    /// Whether this step arms or extends a lease. The fence daemon must answer those orders soon, whereas
    /// hooks may take their time.
    pub(super) fn orders_deadlines(&self) -> bool {
        self.step.orders.iter().any(|(order, _)| matches!(order, Order::Arm(..) | Order::Extend(_)))
    }

    /// Requests the `before-acquire` check.
    pub(super) fn check(&mut self, ticket: TicketName, check: CheckId) {
        self.step.checks.push((ticket, check));
    }

    pub(super) fn answer(&mut self, command: CommandId, reply: Reply) {
        self.step.replies.push((command, reply, None));
    }

    pub(super) fn note(&mut self, note: Note) {
        self.step.notes.push(note);
    }

    /// Drops the unsent messages of the previous epoch's rounds.
    pub(super) fn begin_epoch(&mut self) {
        self.step.begin_epoch();
        self.loopback.retain(|body| !body.is_of_round());
    }

    /// Makes this process exit and restart.
    pub(super) const fn start_again(&mut self) {
        self.step.fatal = Some(Fatal::StartAgain);
    }
}
