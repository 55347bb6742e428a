//! What the problems mean for the services: what clients see, what may be lost, and what happens next.

use jiff::Timestamp;
use sitegate_api::{Forecast, Impact, Loss, Problem, ProblemId, Severity, TicketStatus};
use sitegate_assess::TicketSample;
use sitegate_host::clock::length;
use sitegate_host::few::few;

/// The inputs of an [`Impact`].
pub(crate) struct Situation<'s> {
    pub(crate) problems: &'s [Problem],
    pub(crate) not_running: &'s TicketSample,
    /// The first tickets whose holder is unreachable or whose service is down.
    pub(crate) tickets: &'s [TicketStatus],
    /// The replicas whose last primary was lost while it replicated asynchronously, each with that site.
    pub(crate) behind: &'s [(String, String)],
}

impl Situation<'_> {
    pub(crate) fn impact(&self, now: Timestamp) -> Impact {
        let unprotected = || {
            // During an outage, only the tickets that are down matter.
            let outages = || self.problems.iter().filter(|it| it.id.is_outage());
            let matters =
                |it: &Problem| outages().next().is_none() || outages().any(|down| down.ticket == it.ticket);
            let problem = self
                .problems
                .iter()
                .find(|it| it.id == ProblemId::NoFailoverTarget && it.caused_by.is_some() && matters(it))?;
            Some(format!("{} cannot fail over until the cause is repaired", problem.ticket.as_ref()?))
        };
        let next = next_step(self.tickets, self.problems, now).or_else(unprotected);
        Impact { outage: self.outage(), loss: self.loss(), next }
    }

    fn outage(&self) -> Option<String> {
        let tickets = self.not_running;
        // An unreachable holder may only be cut off from this member, and a report may be on its way.
        let verb = match tickets.count {
            0 => {
                let is_down =
                    |it: &&Problem| it.id == ProblemId::HandedBack && it.severity == Severity::Critical;
                let ticket = self.problems.iter().find(is_down)?.ticket.as_deref().unwrap_or("a group");
                return Some(format!("{ticket} is handed back, and may be down"));
            }
            count if count > self.problems.iter().filter(|it| it.id.is_outage()).count() => "may be",
            1 => "is",
            _ => "are",
        };
        Some(format!("{tickets} {verb} down"))
    }

    fn loss(&self) -> Option<String> {
        let expected = self.tickets.iter().filter_map(|ticket| {
            let forecast = stranded(ticket).filter(|it| it.successor.is_some())?;
            let unbounded = || forecast.loss_unknown.then(|| "may lose its last writes".to_owned());
            Some(format!("{} {}", ticket.ticket, forecast.loss.map(Loss::describe).or_else(unbounded)?))
        });
        let past =
            self.behind.iter().map(|(ticket, site)| format!("{ticket} may lack the last writes of {site}"));
        let clauses = Vec::from_iter(expected.chain(past));
        (!clauses.is_empty()).then(|| few(clauses.iter()))
    }
}

/// Sitegate's next automatic step for a ticket that is down, and when it is due.
#[must_use]
pub fn next_step(tickets: &[TicketStatus], problems: &[Problem], now: Timestamp) -> Option<String> {
    let stuck = tickets.iter().find_map(|ticket| {
        let forecast = stranded(ticket).filter(|it| it.successor.is_none() && ticket.with.is_none())?;
        let why = forecast.obstacle.as_ref()?;
        Some(match &forecast.last_resort {
            Some(site) => format!("{site} tries to take {} over, and may fail: {why}", ticket.ticket),
            None => format!("no site takes {} over: {why}", ticket.ticket),
        })
    });
    let takeovers = tickets.iter().filter_map(|ticket| {
        let forecast = stranded(ticket)?;
        let successor = forecast.successor.as_ref()?;
        let ms = forecast.within_ms?;
        Some((
            ticket.with.is_some(),
            ms,
            format!("{successor} takes {} over within {}", ticket.ticket, length(ms)),
        ))
    });
    let handovers = problems.iter().filter_map(|problem| {
        let at: Timestamp = problem.handover_at.as_ref()?.parse().ok()?;
        let ms = u64::try_from(at.as_millisecond() - now.as_millisecond())
            .unwrap_or_default()
            .next_multiple_of(1000);
        let when = if ms == 0 { "now".to_owned() } else { format!("in about {}", length(ms)) };
        let (site, name) = problem.member.as_ref().zip(problem.ticket.as_ref())?;
        let follower = tickets.iter().find(|ticket| ticket.ticket == *name && ticket.with.is_some());
        let act = match follower.map(|ticket| &ticket.moves_group_to) {
            None => format!("hands {name} over or restarts it"),
            Some(None) => format!("restarts {name}"),
            Some(Some(to)) => format!("restarts {name} or moves its group to {to}"),
        };
        Some((false, ms, format!("{site} {act} {when}")))
    });
    stuck.or_else(|| takeovers.chain(handovers).min().map(|(.., text)| text))
}

/// The forecast of a ticket whose holder is unreachable.
fn stranded(ticket: &TicketStatus) -> Option<&Forecast> {
    ticket.forecast.as_ref().filter(|forecast| forecast.holder_unreachable_ms.is_some())
}
