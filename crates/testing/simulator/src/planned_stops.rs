//! What the site daemon does for the pump's planned stops. The head of each group is a replica, and its followers have a
//! `stop-delay`. The calm has neither, because its bounds leave them out.

use sitegate_assess::Facts;
use sitegate_protocol::{GiveUp, Note, Order, Span, TicketName};
use sitegate_sans_io::site::{CatchUp, Leaving, Line, OrderOutcome, PlanTry, StopAction, StopEvent};

use crate::clock::{MS, SECOND, Time};
use crate::fence_request::Message;
use crate::world::{Happening, World};

const STOP_DELAY: Span = Span::from_millis(500);

impl World {
    /// Plans the stops that follow from a `note` of `i`.
    pub(crate) fn plan_stops(&mut self, i: usize, note: &Note) {
        let Note::Relinquishing(ticket, _, GiveUp::Vacate | GiveUp::Standby | GiveUp::Revoked) = note else {
            return;
        };
        let (dependencies, node) = (&self.plan.settings.dependencies, &mut self.nodes[i]);
        let head = dependencies.head(ticket);
        if self.calm || dependencies.followers(head).is_empty() {
            return;
        }
        let lease = |name: &TicketName| Some((name.clone(), *node.fence.running.get(name)?));
        let services = dependencies
            .with_followers(ticket)
            .filter_map(|name| Some((lease(name)?, (name != head).then_some(STOP_DELAY))));
        let leaving =
            Leaving { services: services.collect(), replicas: Vec::from_iter(lease(head)), request: None };
        let now = node.now(self.time).boot;
        if let Some(process) = &mut node.process {
            process.site_pump.leave(now, leaving);
        }
        self.set_stop_timer(i);
    }

    pub(crate) fn carry_out_stop(&mut self, i: usize, action: StopAction) {
        let event = match action {
            StopAction::Drain(_) | StopAction::Drained(_) | StopAction::MayStop(_) => return,
            StopAction::CatchUp(lease, _) => StopEvent::CaughtUp(
                lease,
                if self.rng.percent(80) { CatchUp::Done } else { CatchUp::Failed(String::new()) },
            ),
            StopAction::TryPlan { lease, .. } => {
                let is_spared = self.is_spared(i, &lease.0);
                StopEvent::Tried(
                    lease,
                    if is_spared { PlanTry::Failed(String::new()) } else { PlanTry::Needless },
                )
            }
        };
        self.coverage.met("fence", &event);
        let takes = self.rng.range(MS, SECOND);
        self.schedule_stop_event(i, self.time + takes, event);
    }

    /// `message`, unless it is the end of a stop whose fence would reset `i` for nothing.
    pub(crate) fn spare(&self, i: usize, line: Line, message: Message) -> Message {
        let is_current = self.nodes[i].process.as_ref().is_some_and(|it| it.site_pump.line() == line);
        match message {
            Message::Answer(Order::Stop(ticket, token), outcome)
                if is_current && self.is_spared(i, &ticket) =>
            {
                Message::Stopping(StopEvent::Spare(
                    (ticket, token),
                    (outcome != OrderOutcome::Ended).then(String::new),
                ))
            }
            message => message,
        }
    }

    pub(crate) fn set_stop_timer(&mut self, i: usize) {
        let node = &self.nodes[i];
        if let Some(due) = node.process.as_ref().and_then(|it| it.site_pump.next_timeout()) {
            self.schedule_stop_event(i, node.clocks.boot.when(due.0).max(self.time + 1), StopEvent::Tick);
        }
    }

    fn is_spared(&self, i: usize, ticket: &TicketName) -> bool {
        self.is_stuck(i)
            && self.observe(i).is_some_and(|(prospects, snapshot)| {
                Facts::new(&prospects, &snapshot).reason_to_spare_host(ticket).is_some()
            })
    }

    fn schedule_stop_event(&mut self, i: usize, at: Time, event: StopEvent) {
        let (generation, message) = (self.nodes[i].generation, Message::Stopping(event));
        self.schedule(at, Happening::Line { node: i, generation, line: Line::default(), message });
    }
}
