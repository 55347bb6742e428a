//! The inputs and the I/O of planned stops. The pump decides their steps.

use std::collections::BTreeSet;
use std::time::Duration;

use sitegate_fence_client::Client;
use sitegate_fence_client::site::Request;
use sitegate_member::event_loop::now;
use sitegate_member::journal::Content;
use sitegate_member::journal::content::TokenDetail;
use sitegate_member::site::{Lookout, SiteFacts};
use sitegate_member::state::shared::Preparation;
use sitegate_protocol::{GiveUp, Span, TicketName};
use sitegate_sans_io::site::{CatchUp, Lease, Leaving, PlanTry, StopAction, StopEvent};
use tracing::warn;

use super::SiteLoop;

impl SiteLoop {
    /// Plans the stops of `ticket` and its followers, if the site gives it up by plan.
    pub(super) fn leaving(&mut self, ticket: &TicketName, why: GiveUp, request: Option<u64>) {
        if !matches!(why, GiveUp::Vacate | GiveUp::Standby | GiveUp::Revoked) {
            return;
        }
        let configuration = self.port.shared.configuration.get();
        let dependencies = &configuration.formation.dependencies;
        dependencies.with_followers(ticket).for_each(|name| self.watchers.leave(name));
        // A service that is down has no clients to spare.
        let delay = |name| {
            configuration
                .local
                .tickets
                .get(name)?
                .stop_delay
                .filter(|_| !self.findings.is_down(name))
                .map(span)
        };
        let services = dependencies
            .with_followers(ticket)
            .filter_map(|name| Some((self.lease(name)?, delay(name))))
            .collect();
        let facts = self.port.shared.site();
        // On standby a follower may leave before its leader, so the whole group counts.
        let is_awaited = |name: &&TicketName| {
            why != GiveUp::Revoked && dependencies.head(name) == dependencies.head(ticket)
        };
        let replicas =
            Vec::from_iter(facts.replicas.iter().filter(is_awaited).filter_map(|name| self.serving(name)));
        let catches_up = !replicas.is_empty();
        self.pump.leave(now().boot, Leaving { services, replicas, request });
        if catches_up {
            self.publish_awaiting_stop();
        }
    }

    /// Lets a replica catch up for a move that is not recorded yet.
    pub(super) fn prepare(&mut self, Preparation { ticket, within, request, reply }: Preparation) {
        let Some(lease) = self.serving(&ticket) else { return drop(reply.send(CatchUp::Skipped)) };
        let waiting = self.preparing.entry(lease.clone()).or_default();
        waiting.retain(|it| !it.is_closed());
        waiting.push(reply);
        self.stopping(StopEvent::Prepare { lease, within: span(within), request });
    }

    pub(super) fn stopping(&mut self, event: StopEvent) {
        if let StopEvent::CaughtUp(lease, result) = &event {
            if let CatchUp::Failed(why) = result {
                warn!(ticket = %lease.0, why, "the replica has not caught up");
            }
            self.preparing
                .remove(lease)
                .into_iter()
                .flatten()
                .for_each(|reply| drop(reply.send(result.clone())));
        }
        self.pump.stopping(now().boot, event);
    }

    pub(super) fn carry_out_stop(&self, action: StopAction) {
        let (client, events) =
            (self.link.as_ref().map(|link| link.client.clone()), self.stop_events.0.clone());
        match action {
            StopAction::Drain(ticket) => self.started.end(&ticket),
            StopAction::MayStop((ticket, token)) => {
                let text = format!("the catch-up has ended, and {ticket} may stop (token {token})");
                self.note(Some(&ticket), text, Content::CaughtUp(TokenDetail { token }));
            }
            StopAction::Drained((ticket, token)) => {
                let text = format!("the stop-delay of {ticket} is over (token {token})");
                self.note(Some(&ticket), text, Content::Drained(TokenDetail { token }));
            }
            StopAction::CatchUp(lease, _) if self.is_watched(&lease.0) => {
                let result = self.watchers.before_stop(&lease.0);
                tokio::spawn(async move { events.send(StopEvent::CaughtUp(lease, result.await)) });
            }
            StopAction::CatchUp(lease, within) => {
                let result = catch_up(client, lease.clone(), within);
                tokio::spawn(async move { events.send(StopEvent::CaughtUp(lease, result.await)) });
            }
            StopAction::TryPlan { lease, has_stopped } => {
                let result = try_plan(client, self.lookout.clone(), lease.clone(), has_stopped);
                tokio::spawn(async move { events.send(StopEvent::Tried(lease, result.await)) });
            }
        }
    }

    pub(super) fn publish_awaiting_stop(&self) {
        let (facts, awaiting_stop) =
            (self.port.shared.site(), BTreeSet::from_iter(self.pump.awaiting_stop().cloned()));
        if facts.awaiting_stop != awaiting_stop {
            self.port.shared.set_site(SiteFacts { awaiting_stop, ..(*facts).clone() });
        }
    }

    fn lease(&self, ticket: &TicketName) -> Option<Lease> {
        Some((ticket.clone(), self.started.get(ticket)?.token))
    }

    /// The lease of a replica, unless it or a critical follower is down. A catch-up would then only prolong the outage.
    fn serving(&self, replica: &TicketName) -> Option<Lease> {
        let configuration = self.port.shared.configuration.get();
        let dependencies = &configuration.formation.dependencies;
        let critical = dependencies.critical_followers(dependencies.head(replica));
        self.lease(replica)
            .filter(|_| !critical.iter().chain([replica]).any(|ticket| self.findings.is_down(ticket)))
    }
}

async fn catch_up(client: Option<Client>, (resource, token): Lease, within: Span) -> CatchUp {
    let Some(client) = client else { return CatchUp::Skipped };
    match client.run(Request::CatchUp { resource, token, within_ms: within.as_millis() }).await {
        Ok(failure) => failure.map_or(CatchUp::Done, CatchUp::Failed),
        Err(_) => CatchUp::Skipped,
    }
}

async fn try_plan(
    client: Option<Client>,
    lookout: Lookout,
    (resource, token): Lease,
    has_stopped: bool,
) -> PlanTry {
    // No fence follows.
    if has_stopped && lookout.is_restarting(&resource).await {
        return PlanTry::Needless;
    }
    let Some((client, why)) = client.zip(lookout.reason_to_spare_host(&resource)) else {
        return PlanTry::Needless;
    };
    match client.run(Request::TryPlan { resource, token, why }).await {
        Ok(failure) => failure.map_or(PlanTry::Passed, PlanTry::Failed),
        // The fence daemon is of an older release, or has begun the fence.
        Err(_) => PlanTry::Needless,
    }
}

fn span(duration: Duration) -> Span {
    Span::from_nanos(duration.as_nanos().try_into().unwrap_or(u64::MAX))
}
