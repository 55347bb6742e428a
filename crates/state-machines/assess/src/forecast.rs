//! Forecasts the failover of a ticket whose holder fails.

use sitegate_api::Forecast;
use sitegate_protocol::{Hindrance, Intent, MemberId, Now, Registers, SLOW_START, Span, TicketName, Wanted};

use crate::facts::{Change, Facts};
use crate::settle::{Obstacle, Outcome, Start};
use crate::snapshot::Ticket;
use crate::{databases, replication};

impl Facts<'_> {
    /// The holder of `ticket`, and where the ticket runs if that site is lost; `None` unless a current member
    /// holds a leased ticket.
    pub(crate) fn failover(&self, ticket: &TicketName) -> Option<(MemberId, Outcome)> {
        let holder = self.prospects.member(self.ownership(ticket).held()?.site)?.id;
        self.settings.tickets.get(ticket).filter(|terms| terms.manual.is_none())?;
        Some((holder, self.clone().with(Change::Lost(holder)).settle(ticket)))
    }

    /// Why no ready site would start `ticket` if its holder were lost.
    fn failover_obstacle(&self, ticket: &TicketName) -> Option<Obstacle> {
        let unready = match self.failover(ticket)?.1 {
            Outcome::Starts(Start { site, is_unready: true, .. }) => site,
            Outcome::Nowhere(Obstacle::Unconfirmed { successor, .. })
                if self.state(successor, ticket).is_unready =>
            {
                successor
            }
            Outcome::Nowhere(obstacle) => return Some(obstacle),
            Outcome::Starts(_) | Outcome::Runs(_) => return None,
        };
        Some(Obstacle::Hindered(vec![(unready, Hindrance::NotReady)]))
    }

    /// Why a failed stop of `ticket` must not reset this host: a reset must buy a failover (docs/resets.md).
    #[must_use]
    pub fn reason_to_spare_host(&self, ticket: &TicketName) -> Option<String> {
        // A revoke is judged as if the ticket and its leaders were still granted.
        let mut granted = self.clone();
        for name in self.settings.dependencies.leaders(ticket).chain([ticket]) {
            if let Some(intent) = self.intent(name).filter(|it| it.wanted.forbids_leases()) {
                let wanted = Wanted::Managed { preferred: None };
                granted.intents.insert(name.clone(), Intent { wanted, ..intent.clone() });
            }
        }
        // Whoever revokes the ticket of a single site, such as a node ticket, relies on the whole plan.
        self.settings
            .sites()
            .find(|site| *site != self.settings.me && !self.settings.excludes(ticket, *site))?;
        // The receipt after the reset confirms the takeover.
        let obstacle = granted
            .failover_obstacle(ticket)
            .filter(|it| !matches!(it.root(), Obstacle::Unconfirmed { .. }))?;
        Some(format!("no site would take over: {}", self.prospects.describe(&obstacle)))
    }

    /// Why `ticket` would not fail over, if that is a fault. It is no fault if the configuration or an
    /// operator has asked for it, or if another problem already covers it.
    pub(crate) fn failover_fault(&self, ticket: &TicketName) -> Option<Obstacle> {
        let obstacle = self.failover_obstacle(ticket)?;
        let is_fault = match &obstacle {
            Obstacle::Revoked
            | Obstacle::Manual
            | Obstacle::Paused
            | Obstacle::NoOtherSite
            | Obstacle::TooFewVoters(_)
            | Obstacle::Unconfirmed { .. }
            | Obstacle::Relayed(_)
            | Obstacle::Isolated
            | Obstacle::TakeoverLimit => false,
            // While the needed ticket runs, it has its own forecast.
            Obstacle::Waits(needed, why) => {
                self.ownership(needed).held().is_none() || **why == Obstacle::Revoked
            }
            _ => true,
        };
        is_fault.then_some(obstacle)
    }

    /// The forecast for people and programs.
    #[must_use]
    pub fn forecast(&self, name: &TicketName, now: Now) -> Option<Forecast> {
        let (holder, outcome) = self.failover(name)?;
        let ticket = self.ticket(name)?;
        let view = &self.snapshot.view;
        let tenancy = ticket.view.ownership.held()?;
        let holder = self.prospects.member(holder)?;
        let holder_unreachable_ms = (!holder.is_reachable).then(|| {
            // A member that has started since the holder was lost counts the lease from its own start.
            let heard = view.peers.get(&holder.id).and_then(|peer| peer.heard);
            let since = heard.or_else(|| Some(ticket.view.guard.as_ref()?.arrival.boot));
            since.map_or(0, |since| now.boot.since(since).as_millis())
        });
        let mut forecast = Forecast {
            holder_unreachable_ms,
            running_alone: ticket.has_no_deadline(),
            ..Forecast::default()
        };
        match outcome {
            Outcome::Starts(Start { site, is_unready: true, .. }) => {
                // The site would try, but clients take a successor for a promise.
                forecast.last_resort = Some(self.prospects.name(site).to_owned());
                forecast.obstacle = Some(self.prospects.describe_hindrance(site, &Hindrance::NotReady));
            }
            Outcome::Starts(start) => {
                let timing = self.settings.timing;
                let tickets = self.settings.tickets.len();
                let longest =
                    |expire, after| timing.failover_max(expire, after, false, start.rank.into(), tickets);
                let mut start_ms = databases::backlog_ms(ticket, start.site);
                let within = if holder.is_reachable && !holder.is_silent {
                    start_ms = start_ms.max(last_start_ms(ticket, [holder.id, start.site]));
                    longest(tenancy.expire, tenancy.acquire_after)
                } else {
                    let guard = ticket.view.guard.as_ref().and_then(|guard| view.remaining(guard, now));
                    longest(guard.unwrap_or(Span::ZERO), Span::ZERO)
                };
                forecast.successor = Some(self.prospects.name(start.site).to_owned());
                forecast.within_ms = Some(within.as_millis().saturating_add(start_ms));
                forecast.loss = databases::loss(ticket, tenancy, start.site)
                    .or_else(|| replication::loss(ticket, tenancy, start.site));
                forecast.loss_unknown =
                    forecast.loss.is_none() && (databases::has_data(ticket) || replication::has_data(ticket));
                forecast.awaits = start.awaits.map(|needed| needed.to_string());
            }
            Outcome::Nowhere(obstacle) => {
                let stale = if holder.is_reachable {
                    replication::why_out_of_sync(ticket, &obstacle, self.prospects)
                } else {
                    replication::why_stranded((name, ticket), &obstacle, self.prospects)
                };
                forecast.obstacle = Some(stale.unwrap_or_else(|| self.prospects.describe(&obstacle)));
            }
            other @ Outcome::Runs(_) => forecast.obstacle = Some(self.prospects.describe_outcome(&other)),
        }
        Some(forecast)
    }
}

/// The length of the last slow start of `ticket` at one of these `sites`.
fn last_start_ms(ticket: &Ticket, sites: [MemberId; 2]) -> u64 {
    let slow = sites.into_iter().filter_map(|site| ticket.view.attributes_at(site)?.of.get(SLOW_START));
    slow.max_by_key(|it| it.at).and_then(|it| it.value.parse::<u64>().ok()).unwrap_or(0).saturating_mul(1000)
}
