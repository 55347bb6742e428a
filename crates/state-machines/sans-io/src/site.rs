//! Carries the protocol's orders to the fence daemon, and turns the replies into protocol events.

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

pub use sitegate_deadman::ActionError;
use sitegate_mutant::planted;
use sitegate_protocol::{
    Arming, Boot, CheckId, CheckResult, Deadline, Event, FenceEvent, FenceReport, Order, Reviews, Settings,
    Table, TicketName, Token,
};

mod deadlines;
mod findings;
mod planned;

use deadlines::Deadlines;
use planned::{Output, PlannedStops};

pub use deadlines::{Renewal, Renewed};
pub use findings::SiteFault;
pub use planned::{CatchUp, Lease, Leaving, PlanTry, StopAction, StopEvent};

/// Numbers the connections to the fence daemon, so that late replies on an older connection are ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Line(pub u64);

/// An action for the caller to start, in the order given.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SiteAction {
    /// Deliver an event to the protocol.
    Tell(Event),
    /// Connect to the fence daemon, without a timeout. Answer: [`SitePump::linked`].
    Connect(Line),
    /// Send an order other than a renewal on this connection. Answer: [`SitePump::answered`] with the same
    /// line and order, or the loss of the connection, which ends all of its requests.
    Ask(Line, Order),
    /// Ask the fence daemon to set deadlines. Answer: [`SitePump::renewed`] with the same line and renewals,
    /// or the loss of the connection.
    Renew(Line, Vec<Renewal>),
    /// Run the `before-acquire` check. Answer: [`SitePump::checked`].
    Check(TicketName, CheckId),
    /// Start the ticket's health checks, replacing any that are running. They report a failure with
    /// [`SitePump::ill`].
    Watch(TicketName, Token),
    /// Stop the ticket's health checks.
    Unwatch(TicketName),
    /// A [`SiteFault::FailoverDue`] has been acted on. Omit it from now on: after the service restarts here,
    /// only a new failure counts.
    FailsOver(TicketName),
    /// Log that the fence daemon failed an order, and why.
    Complain(Order, String),
    /// A step of a planned stop. Answer: [`SitePump::stopping`].
    Stop(StopAction),
}

/// The fence daemon's reply to an order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum OrderOutcome {
    /// Reply to [`Order::Arm`]: the resource is armed until this deadline.
    Armed(Deadline),
    /// Reply to [`Order::Arm`]: the resource is armed until this deadline, and has no `start` hook.
    Ready(Deadline),
    /// Reply to [`Order::Start`] or [`Order::Stop`]: the hook has succeeded.
    Ended,
    /// Reply to [`Order::Fence`]: nothing runs under this token or a smaller one.
    Receipt(Token),
    /// The order was refused, or failed.
    Failed(String),
}

/// An unsolicited message from the fence daemon.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Notice {
    /// Nothing runs under this token or a smaller one.
    Receipt(TicketName, Token),
    /// The fence daemon has begun to fence the ticket.
    Fencing(TicketName),
    /// The fence daemon has found the service running while unarmed, and is fencing it.
    Stray(TicketName),
    /// The whole fence plan has failed this many times in a row.
    Failing(TicketName, Token, u64),
}

/// The link between a site's protocol and its fence daemon, without I/O.
///
/// # Contract
///
/// - The caller reports each event through its method, in the order of occurrence where there is one.
/// - After each event, the caller drains [`SitePump::next`], and sets a timer for [`SitePump::next_timeout`].
/// - Actions may complete in any order and take any time, except that [`SiteAction::Tell`] events are
///   delivered in order.
///
/// However long the fence daemon hangs, the queues hold only a few entries per ticket: the latest deadline,
/// and one order of each other kind. The protocol issues no second order before the first has a result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SitePump {
    line: Line,
    linked: bool,
    deadlines: Deadlines,
    /// The newest receipt of each ticket that the protocol has received. The fence daemon may report a
    /// receipt twice.
    receipts: Table<TicketName, Token>,
    watched: Table<TicketName, Token>,
    /// The tickets that are being fenced again, because they ran after their receipts.
    strays: Table<TicketName, ()>,
    /// The results of the site's self-tests, as last passed to the protocol.
    reviews: Arc<Reviews>,
    /// The failovers that are due, for services that this site does not yet know to have started.
    failovers: Table<TicketName, findings::Due>,
    planned: PlannedStops,
    actions: VecDeque<SiteAction>,
}

impl SitePump {
    /// Creates a pump whose first action is to connect.
    #[must_use]
    pub fn new() -> Self {
        let mut pump = Self::default();
        pump.connect();
        pump
    }

    /// The next action to carry out.
    #[expect(clippy::should_implement_trait, reason = "it goes on after it has ended once")]
    pub fn next(&mut self) -> Option<SiteAction> {
        self.actions.pop_front()
    }

    /// The current connection.
    #[must_use]
    pub const fn line(&self) -> Line {
        self.line
    }

    /// Whether the current connection is up.
    #[must_use]
    pub const fn is_linked(&self) -> bool {
        self.linked
    }

    /// Takes an order from the protocol. Without a connection the order is dropped: after the next
    /// connection, the protocol repeats the orders that still matter.
    pub fn order(&mut self, order: Order) {
        self.planned.order(order);
        self.follow_planned();
    }

    /// Plans the stops of services that the site gives up. Call it before the protocol's orders to stop them.
    pub fn leave(&mut self, now: Boot, leaving: Leaving) {
        self.planned.leave(now, leaving);
        self.follow_planned();
    }

    /// Takes news for the planned stops.
    pub fn stopping(&mut self, now: Boot, event: StopEvent) {
        self.planned.handle(now, event);
        self.follow_planned();
    }

    /// When a [`StopEvent::Tick`] is due.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Boot> {
        self.planned.next_timeout()
    }

    /// Whether any ticket is in maintenance, so that a stop may be deferred.
    #[must_use]
    pub fn may_defer_stops(&self) -> bool {
        self.planned.has_maintenance()
    }

    /// The services that still run because their stop waits for replicas, or for the end of a maintenance.
    pub fn awaiting_stop(&self) -> impl Iterator<Item = &TicketName> {
        self.planned.awaiting_stop()
    }

    fn follow_planned(&mut self) {
        while let Some(output) = self.planned.next() {
            match output {
                Output::Act(action) => self.actions.push_back(SiteAction::Stop(action)),
                Output::Order(order) => self.pass_on(order),
                Output::Stopped((ticket, token), failure) => {
                    self.answered(
                        self.line,
                        Order::Stop(ticket, token),
                        failure.map_or(OrderOutcome::Ended, OrderOutcome::Failed),
                    );
                }
            }
        }
    }

    fn pass_on(&mut self, order: Order) {
        if let Order::Stop(ticket, _) | Order::Fence(ticket, ..) = &order {
            self.actions.push_back(SiteAction::Stop(StopAction::Drain(ticket.clone())));
            self.unwatch(&ticket.clone());
        }
        if !self.linked {
            return;
        }
        match order {
            Order::Extend(extensions) => {
                self.deadlines.order(extensions);
                self.extend();
            }
            order => self.actions.push_back(SiteAction::Ask(self.line, order)),
        }
    }

    /// Requests the `before-acquire` check, which tests whether this site could run the ticket's service.
    pub fn check(&mut self, ticket: TicketName, check: CheckId) {
        self.actions.push_back(SiteAction::Check(ticket, check));
    }

    /// Reports the result of a `before-acquire` check.
    pub fn checked(&mut self, ticket: TicketName, check: CheckId, result: CheckResult) {
        self.tell(Event::Checked(ticket, check, result));
    }

    /// Reports that a health check has failed too often. Returns whether the ticket was still being checked
    /// under this token.
    pub fn ill(&mut self, ticket: &TicketName, token: Token) -> bool {
        self.act_on(ticket, findings::Due { token, restarts_here: false })
    }

    fn act_on(&mut self, ticket: &TicketName, due: findings::Due) -> bool {
        let matters = self.watched.get(ticket) == Some(&due.token) && !self.is_in_maintenance(ticket);
        if matters {
            self.watched.remove(ticket);
            self.tell(due.event(ticket.clone()));
        }
        matters
    }

    /// Whether the findings include [`SiteFault::Maintenance`] of `ticket`.
    #[must_use]
    pub fn is_in_maintenance(&self, ticket: &TicketName) -> bool {
        self.reviews.of(ticket).is_in_maintenance
    }

    /// Restarts the running health checks after their configuration has changed.
    pub fn watch_again(&mut self) {
        let watched = self.watched.iter().map(|(ticket, token)| SiteAction::Watch(ticket.clone(), *token));
        self.actions.extend(watched);
    }

    /// Passes new settings to the protocol. Call this before reporting any event that depends on them.
    pub fn reconfigured(&mut self, settings: Arc<Settings>) {
        self.tell(Event::Reload(settings));
    }

    /// Replaces the current findings.
    pub fn found(&mut self, findings: impl IntoIterator<Item = SiteFault>) {
        let (reviews, failovers) = findings::sort(findings);
        if *self.reviews != reviews {
            self.reviews = Arc::new(reviews);
            self.tell(Event::Reviewed(Arc::clone(&self.reviews)));
            let tickets = self.reviews.tickets.iter().filter(|(_, review)| review.is_in_maintenance);
            self.planned.set_maintenance(tickets.map(|(ticket, _)| ticket.clone()).collect());
            self.follow_planned();
        }
        let due: Vec<TicketName> = failovers.keys().cloned().collect();
        self.failovers = failovers;
        due.iter().for_each(|ticket| self.fail_over_if_due(ticket));
    }

    /// Treats a service that has been down for `failover-after` like one that fails its health check.
    fn fail_over_if_due(&mut self, ticket: &TicketName) {
        if self.failovers.get(ticket).copied().is_some_and(|due| self.act_on(ticket, due)) {
            self.failovers.remove(ticket);
            self.actions.push_back(SiteAction::FailsOver(ticket.clone()));
        }
    }

    /// Reports that `line` is connected, with the fence daemon's state of each resource.
    pub fn linked(&mut self, line: Line, reports: Vec<FenceReport>) {
        if line != self.line || self.linked {
            return;
        }
        self.linked = true;
        for report in &reports {
            if let Some(receipt) = report.receipt {
                self.receipts.insert(report.ticket.clone(), receipt);
            }
        }
        self.strays = reports.iter().filter(|it| it.is_stray()).map(|it| (it.ticket.clone(), ())).collect();
        self.tell(Event::Fence(FenceEvent::Up(reports)));
    }

    /// Reports that `line` is lost. Returns whether it was the current connection.
    pub fn unlinked(&mut self, line: Line) -> bool {
        if line != self.line || !self.linked {
            return false;
        }
        self.linked = false;
        self.deadlines.unlinked();
        self.planned.unlinked();
        if !planted!(LineLossUntold) {
            self.tell(Event::Fence(FenceEvent::Down));
        }
        self.connect();
        true
    }

    /// The fence daemon has answered `order` on `line`.
    pub fn answered(&mut self, line: Line, order: Order, answer: OrderOutcome) {
        if line != self.line || !self.linked {
            return;
        }
        if let OrderOutcome::Failed(why) = &answer {
            self.actions.push_back(SiteAction::Complain(order.clone(), why.clone()));
        }
        match (order, answer) {
            // Renewals are answered through `renewed`.
            (Order::Extend(_), _) => {}
            (Order::Arm(asked), OrderOutcome::Armed(deadline)) => {
                self.tell(Event::Fence(FenceEvent::Armed(Arming { deadline, ..asked })));
            }
            (Order::Arm(asked), OrderOutcome::Ready(deadline)) => {
                self.watch(&asked.resource, asked.token);
                self.tell(Event::Fence(FenceEvent::Ready(Arming { deadline, ..asked.clone() })));
                self.fail_over_if_due(&asked.resource);
            }
            (Order::Arm(..), _) if planted!(ArmRefusalUntold) => {}
            (Order::Arm(asked), _) => {
                self.tell(Event::Fence(FenceEvent::ArmRefused(asked.resource, asked.token)));
            }
            (Order::Start(ticket, token), answer) => {
                let well = answer == OrderOutcome::Ended;
                if well {
                    self.watch(&ticket, token);
                }
                self.tell(Event::Fence(FenceEvent::Started(ticket.clone(), token, well)));
                self.fail_over_if_due(&ticket);
            }
            // The maintenance began after the order, and the fence would reset the host.
            (order @ Order::Stop(..), OrderOutcome::Failed(_)) if self.planned.defers(&order) => {
                self.order(order);
            }
            // The fence plan follows even a successful stop, and provides the proof.
            (Order::Stop(ticket, token), answer) => {
                self.tell(Event::Fence(FenceEvent::Stopped(ticket, token, answer == OrderOutcome::Ended)));
            }
            (Order::Fence(ticket, ..), OrderOutcome::Receipt(token)) => self.receipt(ticket, token),
            (Order::Fence(ticket, token, _), _) => {
                self.tell(Event::Fence(FenceEvent::Failing(ticket, token)));
            }
        }
    }

    /// Reports the fence daemon's reply to `renewals` on `line`.
    pub fn renewed(&mut self, line: Line, renewals: Vec<Renewal>, answer: Result<Renewed, ActionError>) {
        if line != self.line || !self.linked {
            return;
        }
        match answer {
            Ok(renewed) => {
                let mut taken = self.deadlines.renewed(renewals, &renewed);
                let refused = renewed.refused;
                if !refused.is_empty() && !planted!(RefusedDeadlineTaken) {
                    for extension in &mut taken {
                        Arc::make_mut(&mut extension.tickets).retain(|ticket| !refused.contains(ticket));
                    }
                }
                let refused = refused.into_iter().collect();
                self.tell(Event::Fence(FenceEvent::Extended { taken, refused }));
            }
            // No new deadline is known to be in force. The protocol keeps the old ones, and repeats its
            // order.
            Err(why) => {
                if !planted!(FailedRequestAwaited) {
                    self.deadlines.failed();
                }
                let extensions = renewals.into_iter().map(|renewal| renewal.extension).collect();
                self.actions.push_back(SiteAction::Complain(Order::Extend(extensions), why.into()));
            }
        }
        self.extend();
    }

    /// Takes an unsolicited message from the fence daemon on `line`.
    pub fn notice(&mut self, line: Line, notice: Notice) {
        if line != self.line || !self.linked {
            return;
        }
        match notice {
            Notice::Receipt(ticket, token) => {
                // Only a notice clears a stray: a reply might belong to the previous fence.
                if self.strays.remove(&ticket).is_some() {
                    self.tell(Event::Fence(FenceEvent::Stray(ticket.clone(), false)));
                }
                self.receipt(ticket, token);
            }
            Notice::Fencing(ticket) => self.unwatch(&ticket),
            Notice::Stray(ticket) => {
                self.strays.insert(ticket.clone(), ());
                self.tell(Event::Fence(FenceEvent::Stray(ticket, true)));
            }
            // Report a plan that keeps failing at growing intervals.
            Notice::Failing(ticket, token, rounds) if rounds.is_power_of_two() => {
                self.tell(Event::Fence(FenceEvent::Failing(ticket, token)));
            }
            Notice::Failing(..) => {}
        }
    }

    fn connect(&mut self) {
        self.line.0 += 1;
        self.actions.push_back(SiteAction::Connect(self.line));
    }

    fn tell(&mut self, event: Event) {
        self.actions.push_back(SiteAction::Tell(event));
    }

    fn extend(&mut self) {
        if let Some(renewals) = self.deadlines.next() {
            self.actions.push_back(SiteAction::Renew(self.line, renewals));
        }
    }

    /// Passes a receipt to the protocol once, although it may arrive both as a reply and as a notice.
    fn receipt(&mut self, ticket: TicketName, token: Token) {
        self.unwatch(&ticket);
        self.planned.fenced(&ticket, token);
        let newest = self.receipts.or_default(ticket.clone());
        if token > *newest && !(planted!(OneReceiptTold) && *newest != Token::default()) {
            *newest = token;
            self.tell(Event::Fence(FenceEvent::Receipt(ticket, token)));
        }
    }

    fn watch(&mut self, ticket: &TicketName, token: Token) {
        self.watched.insert(ticket.clone(), token);
        self.actions.push_back(SiteAction::Watch(ticket.clone(), token));
    }

    fn unwatch(&mut self, ticket: &TicketName) {
        if self.watched.remove(ticket).is_some() {
            self.actions.push_back(SiteAction::Unwatch(ticket.clone()));
        }
    }
}
