//! The protocol's orders on their way to the fence daemon, and what comes back.

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_protocol::{
    Arming, CheckId, CheckResult, Deadline, Event, FenceEvent, FenceReport, Order, Reviews, Settings, Table,
    TicketName, Token,
};

mod deadlines;
mod findings;

use deadlines::Deadlines;

pub use deadlines::{Renewal, Renewed};
pub use findings::Finding;

/// Numbers the connections to the fence daemon: what an older one still has to say does not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Line(pub u64);

/// Something that the pump wants done, in this order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SiteAction {
    /// Tell the protocol.
    Tell(Event),
    /// Connect to the fence daemon, however long it takes. Answer: [`SitePump::linked`].
    Connect(Line),
    /// Ask the fence daemon on this connection for anything but deadlines. Answer: [`SitePump::answered`], with the same two; or the connection is lost, which
    /// answers everything that was asked on it.
    Ask(Line, Order),
    /// Ask it to set deadlines. Answer: [`SitePump::renewed`], with the same two; or the connection is lost.
    Renew(Line, Vec<Renewal>),
    /// Run the check before acquiring. Answer: [`SitePump::checked`].
    Check(TicketName, CheckId),
    /// Have health checks watch over what runs, in place of any that do. They say [`SitePump::ill`].
    Watch(TicketName, Token),
    /// End the health checks of a ticket.
    Unwatch(TicketName),
    /// A [`Finding::FailoverDue`] has been acted on. Leave it out from now on: after a restart here, only a new failure counts.
    FailsOver(TicketName),
    /// For the log: the fence daemon did not do what it was asked to, and why.
    Complain(Order, String),
}

/// What the fence daemon answered.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum OrderOutcome {
    /// To [`Order::Arm`]: it is armed until then.
    Armed(Deadline),
    /// The same, and there is nothing to start.
    Ready(Deadline),
    /// To [`Order::Start`] and [`Order::Stop`]: the program has ended well.
    Ended,
    /// To [`Order::Fence`]: nothing runs under this token, or a smaller one.
    Receipt(Token),
    /// To all: it does not, or it failed.
    Failed(String),
}

/// What the fence daemon says without being asked.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Notice {
    /// Under this token, or a smaller one, nothing runs.
    Receipt(TicketName, Token),
    /// It fences.
    Fencing(TicketName),
    /// It has found the service running although nothing is armed, and fences it.
    Stray(TicketName),
    /// All levels of the plan have failed, so many times in a row.
    Failing(TicketName, Token, u64),
}

/// A site between its protocol and its fence daemon, without I/O.
///
/// # Contract
///
/// - What happened is told by the methods that take it, in the order in which it happened, as far as there is one.
/// - After each of them [`SitePump::next`] gives out what is to be done, until nothing is left.
/// - What is wanted may be done in any order and take any time, but for [`SiteAction::Tell`]: those are told in order.
///
/// Its queues hold an entry or two for each ticket at most, however long the fence daemon hangs: of deadlines the last, and one
/// order of each other kind, as the protocol gives no second before it has heard of the first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SitePump {
    line: Line,
    linked: bool,
    deadlines: Deadlines,
    /// The newest receipt that the protocol was told of: the fence daemon may tell of one twice.
    receipts: Table<TicketName, Token>,
    watched: Table<TicketName, Token>,
    /// What is being fenced again, because it ran after its receipt.
    strays: Table<TicketName, ()>,
    /// The results of the site's tests of itself that the protocol has.
    reviews: Arc<Reviews>,
    /// The failovers that are due, but whose services this site does not know to have started yet.
    failovers: Table<TicketName, Token>,
    actions: VecDeque<SiteAction>,
}

impl SitePump {
    /// A pump that wants to be connected.
    #[must_use]
    pub fn new() -> Self {
        let mut pump = Self::default();
        pump.connect();
        pump
    }

    /// What to do next.
    #[expect(clippy::should_implement_trait, reason = "it goes on after it has ended once")]
    pub fn next(&mut self) -> Option<SiteAction> {
        self.actions.pop_front()
    }

    /// The connection that counts.
    #[must_use]
    pub const fn line(&self) -> Line {
        self.line
    }

    /// Whether that connection is up.
    #[must_use]
    pub const fn is_linked(&self) -> bool {
        self.linked
    }

    /// The protocol orders something. Without a connection nothing is asked: the protocol hears of the next one and orders again
    /// what still matters.
    pub fn order(&mut self, order: Order) {
        if let Order::Stop(ticket, _) | Order::Fence(ticket, ..) = &order {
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

    /// The protocol wants to know whether this site could run what the ticket gates.
    pub fn check(&mut self, ticket: TicketName, check: CheckId) {
        self.actions.push_back(SiteAction::Check(ticket, check));
    }

    /// A check before acquiring has ended.
    pub fn checked(&mut self, ticket: TicketName, check: CheckId, result: CheckResult) {
        self.tell(Event::Checked(ticket, check, result));
    }

    /// A health check has failed too often; whether that still matters.
    pub fn ill(&mut self, ticket: &TicketName, token: Token) -> bool {
        let matters = self.watched.get(ticket) == Some(&token);
        if matters {
            self.watched.remove(ticket);
            self.tell(Event::Unhealthy(ticket.clone(), token));
        }
        matters
    }

    /// The health checks have changed: those that run are begun anew.
    pub fn watch_anew(&mut self) {
        let watched = self.watched.iter().map(|(ticket, token)| SiteAction::Watch(ticket.clone(), *token));
        self.actions.extend(watched);
    }

    /// What this site can run has changed. To be told before whatever rests on it.
    pub fn reconfigured(&mut self, settings: Arc<Settings>) {
        self.tell(Event::Reload(settings));
    }

    /// The findings have changed, and these are all that hold now.
    pub fn found(&mut self, findings: impl IntoIterator<Item = Finding>) {
        let (reviews, failovers) = findings::sort(findings);
        if *self.reviews != reviews {
            self.reviews = Arc::new(reviews);
            self.tell(Event::Reviewed(Arc::clone(&self.reviews)));
        }
        let due: Vec<TicketName> = failovers.keys().cloned().collect();
        self.failovers = failovers;
        due.iter().for_each(|ticket| self.fail_over_if_due(ticket));
    }

    /// Treats a service that has been down for `failover-after` like one that fails its health check.
    fn fail_over_if_due(&mut self, ticket: &TicketName) {
        if self.failovers.get(ticket).copied().is_some_and(|token| self.ill(ticket, token)) {
            self.failovers.remove(ticket);
            self.actions.push_back(SiteAction::FailsOver(ticket.clone()));
        }
    }

    /// The fence daemon answers on `line`, and says how everything stands.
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

    /// The connection is lost; whether it was the one that counts.
    pub fn unlinked(&mut self, line: Line) -> bool {
        if line != self.line || !self.linked {
            return false;
        }
        self.linked = false;
        self.deadlines.unlinked();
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
            // Those have an answer of their own.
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
            // The fence plan comes next in any case: it makes certain.
            (Order::Stop(ticket, token), answer) => {
                self.tell(Event::Fence(FenceEvent::Stopped(ticket, token, answer == OrderOutcome::Ended)));
            }
            (Order::Fence(ticket, ..), OrderOutcome::Receipt(token)) => self.receipt(ticket, token),
            (Order::Fence(ticket, token, _), _) => {
                self.tell(Event::Fence(FenceEvent::Failing(ticket, token)));
            }
        }
    }

    /// The fence daemon has set these deadlines on `line`, all but some; or why it has not.
    pub fn renewed(&mut self, line: Line, renewals: Vec<Renewal>, answer: Result<Renewed, String>) {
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
            // Nothing is known to be in force: the protocol goes on counting, and orders again.
            Err(why) => {
                if !planted!(FailedRequestAwaited) {
                    self.deadlines.failed();
                }
                let extensions = renewals.into_iter().map(|renewal| renewal.extension).collect();
                self.actions.push_back(SiteAction::Complain(Order::Extend(extensions), why));
            }
        }
        self.extend();
    }

    /// The fence daemon says something on `line` without being asked.
    pub fn notice(&mut self, line: Line, notice: Notice) {
        if line != self.line || !self.linked {
            return;
        }
        match notice {
            Notice::Receipt(ticket, token) => {
                // Not by an answer, which may be that of the fence before.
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
            // A plan that fails for hours is said ever less often.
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

    /// The same receipt may come as an answer and as a notice: the protocol is told once.
    fn receipt(&mut self, ticket: TicketName, token: Token) {
        self.unwatch(&ticket);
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
