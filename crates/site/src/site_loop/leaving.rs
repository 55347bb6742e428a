//! The steps before a planned stop: replicas catch up, and then the health check fails for `stop-delay`.

use std::time::Duration;

use sitegate_member::journal::Content;
use sitegate_member::journal::content::TokenDetail;
use sitegate_member::site::SiteFacts;
use sitegate_member::state::shared::CatchUp;
use sitegate_protocol::{GiveUp, Order, TicketName};
use tokio::time::Instant;
use tracing::warn;

use super::SiteLoop;
use crate::planned_stops::{CATCH_UP_WITHIN, Leases};

impl SiteLoop {
    /// Plans the stops of `ticket` and its followers, if the site gives it up by plan.
    pub(super) fn leaving(&mut self, ticket: &TicketName, why: GiveUp) {
        if !matches!(why, GiveUp::Vacate | GiveUp::Standby | GiveUp::Revoked) {
            return;
        }
        let configuration = self.port.shared.configuration.get();
        let dependencies = &configuration.formation.dependencies;
        let running = dependencies
            .with_followers(ticket)
            .filter_map(|name| Some((name.clone(), self.started.get(name)?.token)));
        let mut leases: Leases = running.collect();
        let facts = self.port.shared.site();
        // On standby a follower may leave before its leader, so the whole group counts.
        let is_awaited = |name: &&TicketName| {
            why != GiveUp::Revoked && dependencies.head(name) == dependencies.head(ticket)
        };
        let replicas = Vec::from_iter(facts.replicas.iter().filter(is_awaited));
        leases.retain(|(name, token)| {
            (!replicas.is_empty() || self.stop_delay(name).is_some()) && self.planned.plan(name, *token)
        });
        if replicas.is_empty() || leases.is_empty() {
            return self.drain(&leases);
        }
        let mut catching_up = facts.catching_up.clone();
        catching_up.extend(leases.iter().map(|(name, _)| name.clone()));
        self.port.shared.set_site(SiteFacts { catching_up, ..(*facts).clone() });
        let runs = Vec::from_iter(
            replicas
                .into_iter()
                .map(|name| (name.clone(), tokio::spawn(self.catch_up(name, CATCH_UP_WITHIN)))),
        );
        let caught_up = self.caught_up.0.clone();
        tokio::spawn(async move {
            for (ticket, run) in runs {
                if let Ok(Some(why)) = run.await {
                    warn!(%ticket, why, "the replica has not caught up; stopping it anyway");
                }
            }
            caught_up.send(leases)
        });
    }

    /// Continues once the replicas have caught up, or their time is over.
    pub(super) fn caught_up(&mut self, leases: &Leases) {
        let mut facts = (*self.port.shared.site()).clone();
        for (ticket, token) in leases {
            facts.catching_up.remove(ticket);
            let text = format!("the catch-up has ended, and {ticket} may stop (token {token})");
            self.note(Some(ticket), text, Content::CaughtUp(TokenDetail { token: *token }));
        }
        self.port.shared.set_site(facts);
        self.drain(leases);
    }

    /// Fails the health checks of the tickets with a `stop-delay`. The delays of a group run side by side.
    fn drain(&mut self, leases: &Leases) {
        let now = Instant::now();
        for (ticket, token) in leases {
            // A service that is down has no clients to spare.
            let delay = self.stop_delay(ticket).filter(|_| !self.findings.is_down(ticket));
            if self.planned.allow(ticket, *token, now + delay.unwrap_or_default()) && delay.is_some() {
                self.started.end(ticket);
            }
        }
    }

    fn stop_delay(&self, ticket: &TicketName) -> Option<Duration> {
        self.port.shared.configuration.get().local.tickets.get(ticket)?.stop_delay
    }

    /// Lets a replica catch up for a move that is not recorded yet.
    pub(super) fn catch_up_for_move(&mut self, (ticket, within, reply): CatchUp) {
        let failure = self.catch_up(&ticket, within);
        tokio::spawn(async move { reply.send(failure.await) });
    }

    /// Ends with why the replica has not caught up. Without clients, a catch-up would only prolong the outage.
    fn catch_up(
        &mut self,
        ticket: &TicketName,
        within: Duration,
    ) -> impl Future<Output = Option<String>> + use<> {
        let run = self.started.get(ticket).filter(|_| self.serves_clients(ticket)).zip(self.link.as_ref());
        let joined = run.map(|(run, link)| self.catch_ups.join((ticket, run.token), within, &link.client));
        async { joined?.await }
    }

    /// Whether neither the replica nor a critical follower of its group is down.
    fn serves_clients(&self, replica: &TicketName) -> bool {
        let configuration = self.port.shared.configuration.get();
        let dependencies = &configuration.formation.dependencies;
        let critical = dependencies.critical_followers(dependencies.head(replica));
        !critical.iter().chain([replica]).any(|ticket| self.findings.is_down(ticket))
    }

    /// Passes an order of the protocol on, unless it is a planned stop that has to wait.
    pub(super) fn order(&mut self, order: Order) {
        if !self.planned.holds_back(&order) {
            self.pass_on(order);
        }
    }

    pub(super) fn pass_on(&mut self, order: Order) {
        if let Order::Stop(ticket, _) | Order::Fence(ticket, ..) = &order {
            self.started.end(ticket);
        }
        self.pump.order(order);
    }
}
