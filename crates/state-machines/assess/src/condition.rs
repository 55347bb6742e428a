//! The one judge of whether a ticket's clients are served.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use sitegate_api::{Condition, ProblemId, ServiceState};
use sitegate_protocol::{MemberId, Registers, TicketName};

use crate::databases::failing_writes;
use crate::facts::Facts;
use crate::outlook::Outlook;
use crate::settle::{Obstacle, Outcome, Route, Start};
use crate::snapshot::{Snapshot, Ticket};
use crate::survey::OUTAGE_GRACE;
use crate::symptom::{Folded, Symptom};

/// How long a new holder may need to report the state of its service.
const REPORTED_WITHIN: Duration = Duration::from_secs(3);

/// Why a ticket is not healthy at this moment. Unlike a problem, it has no grace period.
#[derive(Debug)]
pub(crate) enum Flaw {
    HolderUnreachable(MemberId),
    /// The service is not known to run. This is where the ticket will be.
    NotRunning(Outcome),
    /// The service runs, but its agent reports this reason why writes fail.
    WritesFail(String),
    NoFailover(Obstacle),
    /// A site is still fencing an earlier lease, as this sentence says.
    Fencing(String),
}

impl Flaw {
    /// The most telling flaw has the lowest rank.
    const fn rank(&self) -> u8 {
        match self {
            Self::HolderUnreachable(_) => 0,
            Self::NotRunning(_) | Self::WritesFail(_) => 1,
            Self::NoFailover(_) => 2,
            Self::Fencing(_) => 3,
        }
    }
}

/// Whether any site is to run the ticket.
fn is_judged(ticket: &Ticket) -> bool {
    ticket.view.ownership.held().is_some() || (ticket.is_granted() && ticket.view.listed)
}

impl Outlook {
    pub(crate) fn flaw(&self, facts: &Facts<'_>, name: &TicketName, ticket: &Ticket) -> Option<Flaw> {
        if !is_judged(ticket) {
            return None;
        }
        if let Some(lease) = ticket.view.ownership.held().filter(|_| self.is_holder_unreachable(ticket)) {
            return Some(Flaw::HolderUnreachable(lease.site));
        }
        let outcome = facts.settle(name);
        let stays = matches!(outcome, Outcome::Runs(_)) || !ticket.is_granted();
        if !stays || !self.runs(name, ticket) {
            return Some(Flaw::NotRunning(outcome));
        }
        if let Some(why) = failing_writes(ticket) {
            return Some(Flaw::WritesFail(format!("{name}: {why}")));
        }
        let fencing = || self.prospects.members.iter().find_map(|it| it.why_fencing(name));
        facts.failover_fault(name).map(Flaw::NoFailover).or_else(|| fencing().map(Flaw::Fencing))
    }

    /// The worst condition of the ticket and its followers; `None` if no site is to run the ticket.
    #[must_use]
    pub fn condition(&self, facts: &Facts<'_>, name: &TicketName) -> Option<Condition> {
        const WORST_FIRST: [Condition; 3] = [Condition::Down, Condition::Unknown, Condition::Degraded];
        facts.ticket(name).filter(|it| is_judged(it))?;
        let of_one = |name| {
            let ticket = facts.ticket(name)?;
            Some(match self.flaw(facts, name, ticket)? {
                _ if self.is_down(name, ticket) => Condition::Down,
                _ if self.runs(name, ticket) => Condition::Degraded,
                _ => Condition::Unknown,
            })
        };
        let found =
            Vec::from_iter(self.prospects.settings.dependencies.with_followers(name).filter_map(of_one));
        Some(WORST_FIRST.into_iter().find(|it| found.contains(it)).unwrap_or(Condition::Healthy))
    }

    /// Whether the ticket's clients are certainly not served. A holder that is unreachable may only be cut off from this
    /// member.
    fn is_down(&self, name: &TicketName, ticket: &Ticket) -> bool {
        match self.service(name, ticket) {
            _ if ticket.view.ownership.held().is_none() || self.expired.get(name).is_some() => true,
            _ if self.is_holder_unreachable(ticket) => false,
            Some(ServiceState::Running) => failing_writes(ticket).is_some(),
            // Nobody waits for a ticket that is revoked.
            Some(ServiceState::Stopping) => ticket.is_granted(),
            state => state.is_some(),
        }
    }

    /// One symptom for each group that is down. Each step of a start has its own grace, but clients wait for their sum.
    #[must_use]
    pub fn outages(&self, snapshot: &Snapshot) -> Vec<Symptom> {
        let (facts, dependencies) = (self.facts(snapshot), &self.prospects.settings.dependencies);
        let (mut heads, mut found) = (BTreeSet::new(), Folded::default());
        let granted = snapshot.tickets.into_iter().filter(|(_, it)| it.is_granted() && it.view.listed);
        for (name, ticket) in granted.filter(|(name, ticket)| self.is_down(name, ticket)) {
            let head = dependencies.head(name);
            if dependencies.involves(name) && !heads.insert(head) {
                continue;
            }
            found.add(|| {
                let why = self.flaw(&facts, name, ticket).map(|flaw| self.describe(flaw, name, ticket));
                let text = format!("clients are not served: {}", why.as_deref().unwrap_or(name.as_str()));
                let token = facts.ownership(head).token();
                let symptom = Symptom::new(ProblemId::TicketNotRunning, text).of_ticket(head);
                Symptom {
                    gap: REPORTED_WITHIN,
                    ..symptom.common(Some(format!("outage {token}"))).after(OUTAGE_GRACE)
                }
            });
        }
        found.into_symptoms().collect()
    }

    /// The most telling reason why a granted ticket is not healthy.
    #[must_use]
    pub fn why_unsettled(&self, snapshot: &Snapshot) -> Option<String> {
        let facts = self.facts(snapshot);
        let granted = || snapshot.tickets.into_iter().filter(|(_, it)| it.is_granted() && it.view.listed);
        let flawed =
            |(name, ticket): (_, _)| Some((self.flaw(&facts, name, Arc::as_ref(ticket))?, name, ticket));
        let worst = granted().filter_map(flawed).min_by_key(|(flaw, ..)| flaw.rank());
        let settling = self.prospects.members.iter().find(|it| it.is_settling && granted().next().is_some());
        worst
            .map(|(flaw, name, ticket)| self.describe(flaw, name, ticket))
            .or_else(|| Some(format!("{} has only just connected", settling?.name)))
    }

    fn describe(&self, flaw: Flaw, name: &TicketName, ticket: &Ticket) -> String {
        let at = |site| self.prospects.name(site);
        match flaw {
            Flaw::HolderUnreachable(holder) => format!("{} holds {name}, and is unreachable", at(holder)),
            Flaw::NotRunning(_)
                if let Some(lease) = ticket.view.ownership.held()
                    && self.service(name, ticket) == Some(ServiceState::Stopping) =>
            {
                format!("{name} is stopping at {}", at(lease.site))
            }
            Flaw::NotRunning(Outcome::Runs(site)) => match self.service(name, ticket) {
                Some(ServiceState::Starting) => format!("{name} is starting at {}", at(site)),
                _ => format!("{name} is not known to run at {}", at(site)),
            },
            Flaw::NotRunning(Outcome::Starts(Start { route: Route::Lease(holder), site, .. })) => {
                let (holder, site) = (at(holder), at(site));
                format!("{holder} is not renewing {name}; {site} takes over unless {holder} is back in time")
            }
            Flaw::NotRunning(Outcome::Starts(start)) => format!("{name} is on its way to {}", at(start.site)),
            Flaw::NotRunning(Outcome::Nowhere(why)) => {
                format!("{name} has no site to run at: {}", self.prospects.describe(&why))
            }
            Flaw::NoFailover(obstacle) => {
                let why = crate::databases::why_no_failover(ticket, &obstacle, &self.prospects);
                format!("no site could take {name} over now: {why}")
            }
            Flaw::Fencing(text) | Flaw::WritesFail(text) => text,
        }
    }
}
