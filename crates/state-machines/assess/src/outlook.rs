//! The last assessment's knowledge of single tickets beyond the snapshot: their services and their next
//! failover.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sitegate_api::{ProblemId, ServiceState};
use sitegate_protocol::{LocalState, MemberId, TicketName};

use crate::facts::Facts;
use crate::prospects::Prospects;
use crate::report::Runs;
use crate::settle::{Obstacle, Outcome};
use crate::snapshot::{Snapshot, Ticket};
use crate::symptom::{OwnProblem, TicketSample};

/// One state of the members, from which each ticket's service state and forecast are derived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outlook {
    /// Counts the outlooks of this process.
    pub generation: u64,
    /// The members and the configuration.
    pub prospects: Arc<Prospects>,
    /// The services at this site.
    pub here: Arc<OwnServices>,
    /// The services at the other sites.
    pub elsewhere: BTreeMap<MemberId, ReportedServices>,
    /// The tickets whose holder has let its lease expire, and so has fenced them.
    pub expired: Runs<()>,
}

/// The state of this site's services.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct OwnServices {
    /// The services that are down, each with the reason.
    pub down: BTreeMap<TicketName, String>,
    unknown: BTreeSet<TicketName>,
    /// The starts that the protocol does not track: those of manual tickets, and those that wait for a health check.
    pub open_starts: BTreeSet<TicketName>,
    /// The tickets that are being given up, and keep running until replicas have caught up or a maintenance has ended.
    pub awaiting_stop: BTreeSet<TicketName>,
}

/// The services at another site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportedServices {
    /// The state of each ticket's service.
    pub states: Runs<ServiceState>,
    /// The reasons that the site's report had room for.
    pub reasons: BTreeMap<TicketName, String>,
    /// The snapshot position at which the site and this member last agreed on what the site holds. The report
    /// may be older than any lease that began later.
    pub agreed_at: u64,
}

impl OwnServices {
    /// The services according to the site's `findings`.
    pub fn of(findings: &[OwnProblem], open_starts: BTreeSet<TicketName>) -> Self {
        let with = |id: ProblemId| {
            let found = findings.iter().filter(move |finding| finding.id == id);
            found.filter_map(|finding| Some((finding.ticket.clone()?, &finding.text)))
        };
        Self {
            down: with(ProblemId::ServiceDown).map(|(ticket, text)| (ticket, text.clone())).collect(),
            open_starts,
            awaiting_stop: BTreeSet::new(),
            unknown: with(ProblemId::ServiceUnknown)
                .chain(with(ProblemId::ServiceDisabled))
                .map(|(ticket, _)| ticket)
                .collect(),
        }
    }

    /// The state of a ticket that this site holds.
    pub(crate) fn state(&self, name: &TicketName, ticket: &Ticket) -> Option<ServiceState> {
        let local = ticket.view.local.as_ref()?;
        match local.state {
            _ if self.down.contains_key(name) => Some(ServiceState::Down),
            LocalState::Arming => Some(ServiceState::Starting),
            LocalState::Held if local.starting || self.open_starts.contains(name) => {
                Some(ServiceState::Starting)
            }
            LocalState::Held if !self.unknown.contains(name) => Some(ServiceState::Running),
            LocalState::Stopping if self.awaiting_stop.contains(name) => Some(ServiceState::Running),
            LocalState::Stopping | LocalState::Fencing | LocalState::Stopped => Some(ServiceState::Stopping),
            _ => None,
        }
    }
}

impl Outlook {
    /// The state of the ticket's service at its holder, if that is known.
    pub fn service(&self, name: &TicketName, ticket: &Ticket) -> Option<ServiceState> {
        let tenancy = ticket.view.ownership.held()?;
        let state = if tenancy.site == self.prospects.settings.me {
            self.here.state(name, ticket)?
        } else {
            let reported =
                self.elsewhere.get(&tenancy.site).filter(|it| ticket.lease_position <= it.agreed_at)?;
            reported.states.get(name)?.clone()
        };
        // A stalled holder may have been fenced since. A service that was starting or down is no better off.
        (state != ServiceState::Running || !self.prospects.is_stalled(tenancy)).then_some(state)
    }

    /// Whether the ticket's service runs. A holder of a release without reports gets the benefit of the
    /// doubt.
    pub fn runs(&self, name: &TicketName, ticket: &Ticket) -> bool {
        let holder = ticket.view.ownership.held().and_then(|tenancy| self.prospects.member(tenancy.site));
        holder.is_some_and(|it| {
            it.is_reachable && (!it.reports || self.service(name, ticket) == Some(ServiceState::Running))
        })
    }

    /// The tickets that are held or granted, and not known to run.
    pub fn not_running(&self, snapshot: &Snapshot) -> TicketSample {
        let mut sample = TicketSample::default();
        for (name, ticket) in snapshot.tickets.into_iter().filter(|(_, it)| it.view.listed) {
            if (ticket.is_granted() || self.is_holder_unreachable(ticket)) && !self.runs(name, ticket) {
                sample.add(name);
            }
        }
        sample
    }

    /// Why the service is down at the holder, if it is.
    pub fn why_service_down(&self, name: &TicketName, ticket: &Ticket) -> Option<String> {
        let holder = ticket.view.ownership.held()?.site;
        self.service(name, ticket).filter(|state| *state == ServiceState::Down)?;
        let reasons = self.elsewhere.get(&holder).map_or(&self.here.down, |reported| &reported.reasons);
        let unlisted = || format!("the service of {name} is down at {}", self.prospects.name(holder));
        Some(reasons.get(name).cloned().unwrap_or_else(unlisted))
    }

    /// The facts of this outlook and `snapshot`.
    #[must_use]
    pub fn facts<'f>(&'f self, snapshot: &'f Snapshot) -> Facts<'f> {
        Facts::new(&self.prospects, snapshot)
    }

    /// Why `site` would refuse every ticket, as a clause that names the site.
    pub fn why_all_refused(&self, site: MemberId, snapshot: &Snapshot) -> Option<String> {
        let state = self.prospects.member(site).filter(|_| self.prospects.settings.is_site(site))?.state;
        let why = self.facts(snapshot).rules().site_hindrance(site, state)?;
        Some(self.prospects.describe_hindrance(site, &why))
    }

    /// Whether `member` cannot vote, by a report that has had time to settle since its return.
    pub fn lacks_vote_of(&self, member: MemberId) -> bool {
        self.prospects.member(member).is_some_and(|it| it.reports && !it.votes)
    }

    /// Whether the ticket is not healthy, or has a problem that its snapshot alone does not show.
    pub fn needs_attention(&self, name: &TicketName, ticket: &Ticket, snapshot: &Snapshot) -> bool {
        let facts = self.facts(snapshot);
        self.flaw(&facts, name, ticket).is_some()
            || matches!(facts.failover(name), Some((_, Outcome::Nowhere(Obstacle::TakeoverLimit))))
    }

    /// Whether a reader who saw the ticket under `earlier` would see it differently now, countdowns aside.
    pub fn changes(&self, earlier: &Self, name: &TicketName, ticket: &Ticket, snapshot: &Snapshot) -> bool {
        let failover = |it: &Self| (it.is_holder_unreachable(ticket), it.facts(snapshot).failover(name));
        self.service(name, ticket) != earlier.service(name, ticket)
            || self.expired.get(name) != earlier.expired.get(name)
            || (!Arc::ptr_eq(&self.prospects, &earlier.prospects) && failover(self) != failover(earlier))
    }

    /// Whether the ticket has a holder that this member does not reach.
    pub fn is_holder_unreachable(&self, ticket: &Ticket) -> bool {
        let holder = ticket.view.ownership.held().and_then(|tenancy| self.prospects.member(tenancy.site));
        holder.is_some_and(|holder| !holder.is_reachable)
    }
}
