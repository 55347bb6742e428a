//! Holds a planned stop back until the group's replicas have caught up, and load balancers have noticed
//! (docs/dependencies.md, "Planned stops"). No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sitegate_protocol::{Order, TicketName, Token};
use tokio::time::Instant;

/// The longest that a stop waits for replicas.
pub(super) const CATCH_UP_WITHIN: Duration = Duration::from_secs(60);

/// Leases, each with its token.
pub(super) type Leases = Vec<(TicketName, Token)>;

/// The leases that this site gives up by plan, until their stops begin.
#[derive(Debug, Default)]
pub(super) struct PlannedStops {
    of: BTreeMap<TicketName, Planned>,
    /// The stops that the protocol has ordered, by when they may begin.
    due: BTreeSet<(Instant, TicketName)>,
}

#[derive(Debug)]
struct Planned {
    token: Token,
    /// When the stop may begin; `None` while replicas catch up.
    at: Option<Instant>,
    is_ordered: bool,
}

impl PlannedStops {
    /// Makes the stop of this lease wait for [`allow`](Self::allow). Returns false if it is planned already.
    pub(super) fn plan(&mut self, ticket: &TicketName, token: Token) -> bool {
        let is_new = self.of.get(ticket).is_none_or(|planned| planned.token != token);
        if is_new {
            self.forget(ticket);
            self.of.insert(ticket.clone(), Planned { token, at: None, is_ordered: false });
        }
        is_new
    }

    /// Lets the stop of this lease begin `at` that time. Returns false if the lease has ended meanwhile.
    pub(super) fn allow(&mut self, ticket: &TicketName, token: Token, at: Instant) -> bool {
        let Some(planned) = self.of.get_mut(ticket).filter(|planned| planned.token == token) else {
            return false;
        };
        planned.at = Some(at);
        self.due.extend(planned.is_ordered.then(|| (at, ticket.clone())));
        true
    }

    /// Whether `order` is held back. A fence never is, and replaces the stop.
    pub(super) fn holds_back(&mut self, order: &Order) -> bool {
        match order {
            Order::Stop(ticket, token)
                if let Some(planned) = self.of.get_mut(ticket).filter(|planned| planned.token == *token) =>
            {
                planned.is_ordered = true;
                self.due.extend(planned.at.map(|at| (at, ticket.clone())));
                return true;
            }
            Order::Fence(ticket, ..) => self.forget(ticket),
            Order::Arm(arming) => self.forget(&arming.resource),
            _ => {}
        }
        false
    }

    /// When [`take_due`](Self::take_due) has an order.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.due.first().map(|(at, _)| *at)
    }

    /// The stops that may begin `now`.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<Order> {
        let due = self.due.extract_if(.., |(at, _)| *at <= now);
        due.filter_map(|(_, ticket)| Some(Order::Stop(ticket.clone(), self.of.remove(&ticket)?.token)))
            .collect()
    }

    fn forget(&mut self, ticket: &TicketName) {
        if let Some(at) = self.of.remove(ticket).and_then(|planned| planned.at) {
            self.due.remove(&(at, ticket.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use sitegate_protocol::FenceReason;

    use super::*;

    #[test]
    fn stop_waits_for_its_time_and_a_fence_never_does() {
        let web = TicketName::new("web").unwrap();
        let stop = Order::Stop(web.clone(), Token(1));
        let now = Instant::now();
        let later = now + Duration::from_secs(2);
        let mut stops = PlannedStops::default();
        assert!(!stops.holds_back(&stop));

        assert!(stops.plan(&web, Token(1)) && !stops.plan(&web, Token(1)));
        assert!(stops.holds_back(&stop) && stops.next_due().is_none());
        assert!(stops.allow(&web, Token(1), later));
        assert_eq!((stops.take_due(now), stops.take_due(later)), (vec![], vec![stop.clone()]));

        assert!(stops.plan(&web, Token(1)) && stops.allow(&web, Token(1), later) && stops.holds_back(&stop));
        assert!(!stops.holds_back(&Order::Fence(web.clone(), Token(1), FenceReason::Lost)));
        assert!(stops.next_due().is_none() && !stops.allow(&web, Token(1), later));
    }
}
