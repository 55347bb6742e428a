//! The steps of a planned stop (docs/dev/architecture.md, "Example: a move").

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;

use sitegate_protocol::{Boot, Order, Span, TicketName, Token};

/// The longest that a stop waits for replicas.
const CATCH_UP_WITHIN: Span = Span::from_secs(60);
/// The pause between two tries of a plan that fails.
const TRY_EVERY: Span = Span::from_secs(10);

/// A ticket, and the token under which this site holds it.
pub type Lease = (TicketName, Token);

/// The part of a group that the site gives up by plan.
#[derive(Clone, Debug, Default)]
pub struct Leaving {
    /// The running services, each with the time for which its health check fails before its stop.
    pub services: Vec<(Lease, Option<Span>)>,
    /// The replicas that catch up first.
    pub replicas: Vec<Lease>,
    /// The id of the command that has asked for this, if one has.
    pub request: Option<u64>,
}

/// How a catch-up has ended.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum CatchUp {
    /// Little is left for the stop.
    Done,
    /// The standby is still far behind, for this reason.
    Failed(String),
    /// There was nothing to ask: the service is down, or the fence daemon is gone or of an older release.
    Skipped,
}

/// The result of a try of the levels before a reset.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum PlanTry {
    /// They work, so the fence needs no reset.
    Passed,
    /// They fail for this reason, and a reset would buy no failover.
    Failed(String),
    /// The host need not be spared any more, or cannot be.
    Needless,
}

/// Work for the caller of the site pump.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum StopAction {
    /// Let the replica catch up within this time. Always answer with [`StopEvent::CaughtUp`].
    CatchUp(Lease, Span),
    /// Note that this service no longer waits for replicas.
    MayStop(Lease),
    /// Fail the ticket's health check for load balancers.
    Drain(TicketName),
    /// Note that the load balancers have had their time.
    Drained(Lease),
    /// Try the plan if the host is still to be spared. Always answer with [`StopEvent::Tried`].
    TryPlan {
        /// The lease that has stopped.
        lease: Lease,
        /// Whether its `stop` hook has succeeded.
        has_stopped: bool,
    },
}

/// News for the planned stops.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum StopEvent {
    /// A move that is not recorded yet wants a replica to catch up.
    Prepare {
        /// The replica.
        lease: Lease,
        /// The time that the command has left.
        within: Span,
        /// The command's id. Its stop needs no second catch-up.
        request: Option<u64>,
    },
    /// The answer to [`StopAction::CatchUp`].
    CaughtUp(Lease, CatchUp),
    /// A stop has ended, perhaps with this failure, and the fence after it might reset the host for nothing.
    Spare(Lease, Option<String>),
    /// The answer to [`StopAction::TryPlan`].
    Tried(Lease, PlanTry),
    /// Time has passed.
    Tick,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Output {
    Act(StopAction),
    /// Pass this order on to the fence daemon.
    Order(Order),
    /// Tell the protocol that the stop has ended, perhaps with this failure.
    Stopped(Lease, Option<String>),
}

/// Every lease between the decision to give it up and its fence: catching up, draining, stopping, sparing. To the protocol, all
/// of that looks like one slow `stop` hook, so it keeps renewing the lease.
///
/// # Invariants
///
/// 1. **No state delays a fence.** Only an order to stop, and the news of its end, are ever held back.
/// 2. Once a fence is ordered, no stop of that ticket follows it.
/// 3. A stop waits for at most [`CATCH_UP_WITHIN`] and its delay, whatever the fence daemon does. Only a
///    maintenance defers it for longer.
/// 4. A service keeps its clients until its replicas have caught up.
/// 5. A replica has one catch-up at a time, and one for each command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct PlannedStops {
    stops: BTreeMap<TicketName, Stop>,
    /// The stops that have a timer, by its time.
    timers: BTreeSet<(Boot, TicketName)>,
    replicas: BTreeMap<TicketName, Replica>,
    /// The tickets in maintenance.
    maintenance: BTreeSet<TicketName>,
    outputs: VecDeque<Output>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Stop {
    token: Token,
    state: State,
    timer: Option<Boot>,
}

/// `is_ordered` means that the protocol's order to stop is held back. It orders a leader's stop only after its followers'.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum State {
    CatchingUp {
        replicas_left: usize,
        delay: Option<Span>,
        is_ordered: bool,
    },
    Draining {
        is_ordered: bool,
    },
    /// The stop is ordered, and waits for the end of a maintenance.
    Deferred,
    Stopping,
    /// A try is running unless there is a timer.
    Sparing {
        failure: Option<String>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Replica {
    token: Token,
    /// The last command that has asked for the catch-up.
    request: Option<u64>,
    /// The services that wait for it; `None` once it is done.
    waiting: Option<Vec<Lease>>,
}

impl PlannedStops {
    pub(super) fn next(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    pub(super) fn next_timeout(&self) -> Option<Boot> {
        self.timers.first().map(|(at, _)| *at)
    }

    pub(super) fn has_maintenance(&self) -> bool {
        !self.maintenance.is_empty()
    }

    pub(super) fn awaiting_stop(&self) -> impl Iterator<Item = &TicketName> {
        self.stops
            .iter()
            .filter(|(_, it)| matches!(it.state, State::CatchingUp { .. } | State::Deferred))
            .map(|(name, _)| name)
    }

    pub(super) fn leave(&mut self, now: Boot, Leaving { mut services, mut replicas, request }: Leaving) {
        let has_replicas = !replicas.is_empty();
        services.retain(|((ticket, _), _)| !self.maintenance.contains(ticket));
        services.retain(|(lease, delay)| (has_replicas || delay.is_some()) && self.state(lease).is_none());
        let is_prepared = |it: &Replica, token| {
            it.token == token && it.waiting.is_none() && request.is_some() && it.request == request
        };
        replicas.retain(|(name, token)| {
            !services.is_empty() && !self.replicas.get(name).is_some_and(|it| is_prepared(it, *token))
        });
        for replica in &replicas {
            let waiting = self.join(replica, CATCH_UP_WITHIN).waiting.get_or_insert_default();
            waiting.extend(services.iter().map(|(lease, _)| lease.clone()));
        }
        for (lease, delay) in services {
            if replicas.is_empty() {
                self.outputs.extend(has_replicas.then(|| Output::Act(StopAction::MayStop(lease.clone()))));
                self.drain(now, &lease, delay, false);
            } else {
                let state = State::CatchingUp { replicas_left: replicas.len(), delay, is_ordered: false };
                self.enter(&lease, state, Some(now.plus(CATCH_UP_WITHIN)));
            }
        }
    }

    /// Replaces the tickets in maintenance. The deferred stops of all others go ahead.
    pub(super) fn set_maintenance(&mut self, tickets: BTreeSet<TicketName>) {
        for (ticket, stop) in &mut self.stops {
            if stop.state == State::Deferred && !tickets.contains(ticket) {
                stop.state = State::Stopping;
                self.outputs.push_back(Output::Order(Order::Stop(ticket.clone(), stop.token)));
            }
        }
        self.maintenance = tickets;
    }

    /// Whether `order` is a stop that would have to wait for the end of a maintenance.
    pub(super) fn defers(&self, order: &Order) -> bool {
        matches!(order, Order::Stop(ticket, _) if self.maintenance.contains(ticket))
    }

    /// Takes any order of the protocol.
    pub(super) fn order(&mut self, order: Order) {
        match &order {
            Order::Stop(ticket, token) if self.defers(&order) => {
                return self.enter(&(ticket.clone(), *token), State::Deferred, None);
            }
            Order::Stop(ticket, token) => match self.state(&(ticket.clone(), *token)) {
                Some(State::CatchingUp { is_ordered, .. } | State::Draining { is_ordered }) => {
                    *is_ordered = true;
                    return;
                }
                Some(State::Sparing { .. } | State::Deferred) => self.forget(ticket),
                Some(State::Stopping) | None => {}
            },
            Order::Fence(ticket, ..) | Order::Start(ticket, _) => self.forget(ticket),
            Order::Arm(arming) => self.forget(&arming.resource),
            Order::Extend(_) => {}
        }
        self.outputs.push_back(Output::Order(order));
    }

    pub(super) fn handle(&mut self, now: Boot, event: StopEvent) {
        match event {
            StopEvent::Prepare { lease, within, request } => self.join(&lease, within).request = request,
            StopEvent::CaughtUp(lease, result) => self.caught_up(now, &lease, &result),
            StopEvent::Spare(lease, failure) => self.try_plan(lease, failure),
            StopEvent::Tried(lease, result) => self.tried(now, lease, result),
            StopEvent::Tick => {
                while let Some((_, ticket)) = self.timers.first().filter(|(at, _)| *at <= now).cloned() {
                    let token = self.stops[&ticket].token;
                    self.advance(now, (ticket, token));
                }
            }
        }
    }

    /// The fence daemon has fenced the lease, perhaps without an order.
    pub(super) fn fenced(&mut self, ticket: &TicketName, token: Token) {
        if self.stops.get(ticket).is_some_and(|it| it.token <= token) {
            self.forget(ticket);
        }
    }

    /// After reconnecting, the protocol repeats the order for each stop whose result it lacks.
    pub(super) fn unlinked(&mut self) {
        self.stops.retain(|_, it| !matches!(it.state, State::Sparing { .. } | State::Deferred));
        self.timers.retain(|(_, ticket)| self.stops.contains_key(ticket));
    }

    /// Begins a catch-up, unless one is running.
    fn join(&mut self, (ticket, token): &Lease, within: Span) -> &mut Replica {
        let replica = self.replicas.entry(ticket.clone()).or_insert(Replica {
            token: *token,
            request: None,
            waiting: None,
        });
        if replica.token != *token || replica.waiting.is_none() {
            *replica = Replica { token: *token, request: None, waiting: Some(Vec::new()) };
            self.outputs.push_back(Output::Act(StopAction::CatchUp((ticket.clone(), *token), within)));
        }
        replica
    }

    /// A move is refused after a failure, but a stop that has been decided goes ahead.
    fn caught_up(&mut self, now: Boot, (ticket, token): &Lease, result: &CatchUp) {
        let Some(replica) = self.replicas.get_mut(ticket).filter(|it| it.token == *token) else { return };
        replica.request.take_if(|_| *result != CatchUp::Done);
        for lease in replica.waiting.take().unwrap_or_default() {
            match self.state(&lease) {
                Some(State::CatchingUp { replicas_left: left @ 2.., .. }) => *left -= 1,
                Some(State::CatchingUp { .. }) => self.advance(now, lease),
                _ => {}
            }
        }
    }

    /// Ends the wait of a state, and with it the timer.
    fn advance(&mut self, now: Boot, lease: Lease) {
        match self.state(&lease).cloned() {
            Some(State::CatchingUp { delay, is_ordered, .. }) => {
                self.outputs.push_back(Output::Act(StopAction::MayStop(lease.clone())));
                self.drain(now, &lease, delay, is_ordered);
            }
            Some(State::Draining { is_ordered }) => {
                self.outputs.push_back(Output::Act(StopAction::Drained(lease.clone())));
                self.drain(now, &lease, None, is_ordered);
            }
            Some(State::Sparing { failure }) => self.try_plan(lease, failure),
            Some(State::Stopping | State::Deferred) | None => {}
        }
    }

    /// The delays of a group run side by side.
    fn drain(&mut self, now: Boot, lease: &Lease, delay: Option<Span>, is_ordered: bool) {
        if let Some(delay) = delay {
            self.outputs.push_back(Output::Act(StopAction::Drain(lease.0.clone())));
            return self.enter(lease, State::Draining { is_ordered }, Some(now.plus(delay)));
        }
        self.enter(lease, State::Stopping, None);
        if is_ordered {
            self.order(Order::Stop(lease.0.clone(), lease.1));
        }
    }

    fn try_plan(&mut self, lease: Lease, failure: Option<String>) {
        let has_stopped = failure.is_none();
        self.enter(&lease, State::Sparing { failure }, None);
        self.outputs.push_back(Output::Act(StopAction::TryPlan { lease, has_stopped }));
    }

    fn tried(&mut self, now: Boot, lease: Lease, result: PlanTry) {
        let Some(State::Sparing { failure }) = self.state(&lease) else { return };
        let failure = match result {
            PlanTry::Passed => None,
            PlanTry::Needless => failure.take(),
            PlanTry::Failed(why) => {
                return self.enter(&lease, State::Sparing { failure: Some(why) }, Some(now.plus(TRY_EVERY)));
            }
        };
        self.forget(&lease.0);
        self.outputs.push_back(Output::Stopped(lease, failure));
    }

    fn state(&mut self, (ticket, token): &Lease) -> Option<&mut State> {
        self.stops.get_mut(ticket).filter(|it| it.token == *token).map(|it| &mut it.state)
    }

    fn enter(&mut self, (ticket, token): &Lease, state: State, timer: Option<Boot>) {
        self.forget(ticket);
        self.timers.extend(timer.map(|at| (at, ticket.clone())));
        self.stops.insert(ticket.clone(), Stop { token: *token, state, timer });
    }

    fn forget(&mut self, ticket: &TicketName) {
        if let Some(at) = self.stops.remove(ticket).and_then(|it| it.timer) {
            self.timers.remove(&(at, ticket.clone()));
        }
    }
}

#[cfg(test)]
mod tests;
