//! One pass over all tickets, which finds their symptoms and their part of this site's report.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;
use std::time::Duration;

use siphasher::sip::SipHasher13;
use sitegate_api::postgres::Database;
use sitegate_api::{ProblemId, ServiceState};
use sitegate_protocol::{
    CheckState, Date, LocalState, MemberId, NoReceipt, Now, SiteState, Span, Tenancy, TicketName,
    TicketRefusal,
};

use crate::databases;
use crate::facts::Facts;
use crate::outlook::OwnServices;
use crate::prospects::Prospects;
use crate::replication;
use crate::report::{Runs, STILL_FENCING};
use crate::settle::{Obstacle, Outcome};
use crate::snapshot::{Snapshot, Ticket};
use crate::symptom::{Folded, Scope, Symptom, TicketSample};

/// How long a granted ticket may be free without a problem. It is briefly free during every grant and move.
const FREE_GRACE: Duration = Duration::from_secs(5);
/// How long clients may wait for a move or a start. An outage then pages within 15 s.
pub(crate) const OUTAGE_GRACE: Duration = Duration::from_secs(12);
/// How long a granted ticket may be free if no site can start it. The service may have been down long before
/// this member saw that.
const STRANDED_GRACE: Duration = Duration::from_secs(1);
/// How long a ticket may lack a failover target: a site that restarts, or a new configuration, takes a
/// moment.
const TARGET_GRACE: Duration = Duration::from_secs(3);
/// How long a ticket may lack a failover target while its primary stops and becomes the standby.
const HAND_OVER_GRACE: Duration = Duration::from_secs(30);
/// How long two claims may overlap: when a manual ticket moves, they reach a third member in any order.
const TWICE_GRACE: Duration = Duration::from_secs(1);

/// The result of one pass.
#[derive(Debug, Default)]
pub struct Survey {
    /// The symptoms of tickets.
    pub symptoms: Vec<Symptom>,
    /// The tickets that each site holds.
    pub held: BTreeMap<MemberId, Holdings>,
    /// The tickets that may run at this site.
    pub here: TicketSample,
    /// The leased tickets that may run at this site.
    pub leased: TicketSample,
    /// The leased tickets that this site cannot renew without a quorum.
    pub needs_quorum: TicketSample,
    /// See [`PeerReport::services`](crate::PeerReport::services).
    pub services: Runs<ServiceState>,
    /// See [`PeerReport::refusals`](crate::PeerReport::refusals).
    pub refusals: Runs<TicketRefusal>,
    /// See [`Readiness::unready`](crate::Readiness::unready).
    pub unready: Runs<()>,
    /// See [`Readiness::plan_faults`](crate::Readiness::plan_faults).
    pub plan_faults: Runs<NoReceipt>,
    /// See [`Readiness::resets`](crate::Readiness::resets).
    pub resets: Runs<()>,
    /// See [`Outlook::expired`](crate::Outlook::expired).
    pub expired: Runs<()>,
    /// The pairs of PostgreSQL and of recipes.
    pub databases: Vec<Database>,
    /// Whether there are tickets, and all of them are manual.
    pub(crate) is_manual_only: bool,
    /// When the next lease of a silent holder passes a limit.
    pub repeat_in: Option<Span>,
    /// When the next attribute gets too old for a prerequisite.
    pub next_expiry: Option<Date>,
}

/// The tickets of one site.
#[derive(Debug, Default)]
pub struct Holdings {
    pub(crate) tickets: TicketSample,
    /// A digest of the names and tokens of the site's tickets, to compare with its report.
    pub digest: u64,
}

/// The inputs of a survey.
pub struct Surveyor<'s> {
    /// This member's state.
    pub snapshot: &'s Snapshot,
    /// The time at which leases are judged.
    pub now: Now,
    /// The members and the configuration.
    pub prospects: &'s Prospects,
    /// The services at this site.
    pub services: &'s OwnServices,
    /// The tickets whose `before-acquire` check has recently failed here.
    pub failed_checks: &'s BTreeSet<TicketName>,
}

/// The symptoms so far, by kind.
#[derive(Default)]
struct Found {
    twice: Folded,
    failing: Folded,
    not_running: Folded,
    unconfirmed: Folded,
    auto_paused: Folded,
    handed_back: Folded,
    no_target: Folded,
    near_pause: Folded,
    /// The problems of PostgreSQL's agents, and those of the recipes' agents.
    pairs: [Folded; 2],
}

impl Surveyor<'_> {
    /// Visits every ticket once.
    pub fn run(&self) -> Survey {
        let mut survey = Survey::default();
        let mut found = Found::default();
        let terms = &self.prospects.settings.tickets;
        survey.is_manual_only = !terms.is_empty() && terms.values().all(|terms| terms.manual.is_some());
        for (name, ticket) in self.snapshot.tickets.into_iter().filter(|(_, it)| !it.is_forgotten()) {
            self.count(name, ticket, &mut survey);
            self.check_safety(name, ticket, &mut found);
            if let Some(state) = ticket.handed_back() {
                self.check_hand_back(name, ticket, state, &mut found);
                survey.expired.push(name, None);
                continue;
            }
            self.check_running(name, ticket, &mut survey, &mut found);
            self.check_failover(name, ticket, &mut found);
            databases::survey(name, ticket, self.prospects, &mut survey.databases, &mut found.pairs);
        }
        let Found {
            twice,
            failing,
            not_running,
            unconfirmed,
            auto_paused,
            handed_back,
            no_target,
            near_pause,
            pairs,
        } = found;
        let kinds =
            [twice, failing, not_running, unconfirmed, auto_paused, handed_back, no_target, near_pause];
        survey.symptoms = kinds.into_iter().chain(pairs).flat_map(Folded::into_symptoms).collect();
        survey
    }

    fn facts(&self) -> Facts<'_> {
        Facts::new(self.prospects, self.snapshot)
    }

    fn count(&self, name: &TicketName, ticket: &Ticket, survey: &mut Survey) {
        let settings = &self.prospects.settings;
        if let Some(tenancy) = ticket.view.ownership.held() {
            let mut hasher = SipHasher13::new_with_keys(tenancy.token.0, 0);
            hasher.write(name.as_str().as_bytes());
            let holdings = survey.held.entry(tenancy.site).or_default();
            holdings.digest = holdings.digest.wrapping_add(hasher.finish());
            holdings.tickets.add(name);
            if tenancy.site == settings.me {
                survey.services.push(name, self.services.state(name, ticket));
            }
        }
        if ticket.may_run_here() {
            survey.here.add(name);
        }
        if ticket.may_run_here() && !settings.is_manual(name) {
            survey.leased.add(name);
            if !ticket.view.local.as_ref().is_some_and(|local| local.renews_itself) {
                survey.needs_quorum.add(name);
            }
        }
        if let Some(local) = ticket.view.local.as_ref().filter(|_| !settings.excludes(name, settings.me)) {
            let state = SiteState::reviewed(settings, &self.snapshot.view.reviews, name);
            survey.unready.push(name, state.is_unready.then_some(()));
            survey.plan_faults.push(name, state.plan_fault);
            survey.resets.push(name, self.snapshot.view.reviews.of(name).has_reset_host.then_some(()));
            let refusals = [
                (state.lacks_plan, TicketRefusal::NotConfigured),
                (self.facts().fences_lost_lease(name), STILL_FENCING),
                (self.failed_checks.contains(name), TicketRefusal::CheckFailed),
                (local.resting, TicketRefusal::Resting),
            ];
            survey.refusals.push(name, refusals.into_iter().find_map(|(holds, why)| holds.then_some(why)));
        }
        for (_, attributes) in &ticket.view.attributes {
            let expiries = settings.prerequisites(name).iter().filter_map(|asked| {
                let set_at = attributes.of.get(&asked.name)?.at;
                Some(Date(set_at.0.saturating_add(asked.max_age?.as_millis()).saturating_add(1)))
            });
            let coming = expiries.filter(|expiry| expiry.0 > self.prospects.today.0);
            survey.next_expiry = coming.chain(survey.next_expiry).min_by_key(|expiry| expiry.0);
        }
    }

    fn check_safety(&self, name: &TicketName, ticket: &Ticket, found: &mut Found) {
        if ticket.is_held_twice() {
            found.twice.add(|| {
                let claims = &ticket.view.claims;
                let sites: Vec<&str> = claims.iter().map(|(site, _)| self.prospects.name(*site)).collect();
                let tokens: Vec<String> = claims.iter().map(|(_, claim)| claim.token.to_string()).collect();
                let text = format!(
                    "split brain: {name} is granted twice, to {}; run `sitegate revoke {name} --site SITE` for the site that must stop",
                    sites.join(" and ")
                );
                let symptom = Symptom::new(ProblemId::GrantedTwice, text).of_ticket(name);
                symptom.common(Some(tokens.join(" "))).after(TWICE_GRACE)
            });
        }
        if ticket.failing {
            found.failing.add(|| {
                let me = self.prospects.settings.me;
                let text = format!(
                    "fencing of {name} fails at {}, so it may still be running there; run `sitegate fence history {name}` there",
                    self.prospects.name(me)
                );
                Symptom::new(ProblemId::FencingFails, text).of_ticket(name).of_member(me)
            });
        }
    }

    /// One problem stands for the group.
    fn check_hand_back(
        &self,
        name: &TicketName,
        ticket: &Ticket,
        state: sitegate_protocol::HandedBack,
        found: &mut Found,
    ) {
        let leader = self.prospects.settings.dependencies.leader(name);
        if leader.and_then(|it| self.snapshot.tickets.get(it)?.handed_back()).is_some() {
            return;
        }
        let site = self.prospects.name(state.to);
        let is_silent = self.prospects.member(state.to).is_none_or(|it| it.state.is_unreachable);
        let adopt = format!("sitegate ticket adopt {name}");
        let text = if state.is_stopped {
            format!("{name} is handed back to {site}, and stopped there; run `{adopt} --data-from SITE`")
        } else if is_silent {
            format!(
                "{name} is handed back to {site}, which does not answer; if it is dead, run `sitegate attest-dead {site}` and `{adopt} --data-from SITE`"
            )
        } else {
            format!(
                "{name} is handed back to {site}, so its group is neither watched nor replicated; when your work is done, run `{adopt}`"
            )
        };
        let symptom = Symptom::new(ProblemId::HandedBack, text)
            .of_ticket(name)
            .critical_if(state.is_stopped || is_silent);
        found.handed_back.add(|| symptom.common(Some(ticket.intent_version())));
    }

    fn check_running(&self, name: &TicketName, ticket: &Ticket, survey: &mut Survey, found: &mut Found) {
        let tenancy = ticket.view.ownership.held().filter(|it| self.prospects.member(it.site).is_some());
        let has_expired = tenancy.is_some_and(|tenancy| self.has_expired(ticket, tenancy, survey));
        let has_stopped = has_expired && !ticket.has_no_deadline() && !ticket.needs_confirmation();
        survey.expired.push(name, has_stopped.then_some(()));
        let is_stopped = ticket.is_granted() && (tenancy.is_none() || has_expired);
        if let Some(cause) = ticket.auto_pause() {
            found.auto_paused.add(|| {
                let text = format!("{name} was paused automatically ({cause}); remove the cause, then run `sitegate resume {name}`");
                let symptom = Symptom::new(ProblemId::AutoPaused, text).of_ticket(name);
                symptom.critical_if(is_stopped).common(Some(ticket.intent_version()))
            });
        }
        match tenancy {
            _ if let Some((why, grace)) = self.why_stopped_here(name, ticket) => {
                let me = self.prospects.settings.me;
                found.not_running.add(|| {
                    let text = format!("{name} is not running: {} {why}", self.prospects.name(me));
                    let symptom = of_lease(ProblemId::TicketNotRunning, text, name, ticket).of_member(me);
                    Symptom { scope: Scope::Reported, ..symptom.after(grace) }
                });
            }
            _ if !is_stopped => {}
            Some(tenancy) if self.awaits_attestation(name, ticket) => found.unconfirmed.add(|| {
                let holder = self.prospects.name(tenancy.site);
                let why = if self.is_replaced(tenancy) {
                    format!("{holder} has lost its state, and cannot prove that the ticket has stopped")
                } else if ticket.has_no_deadline() {
                    format!("{holder} is unreachable, and may still run it alone")
                } else {
                    format!(
                        "the lease of {holder} has expired, but it may still run there if fencing has failed"
                    )
                };
                let text = format!(
                    "no site takes {name} over: {why}; once you are sure that \
                     nothing runs there, run `sitegate attest-dead {holder}`"
                );
                of_lease(ProblemId::TakeoverUnconfirmed, text, name, ticket).of_member(tenancy.site)
            }),
            // The holder may be running the ticket without a quorum, which `holder-unreachable` reports.
            Some(tenancy) if ticket.has_no_deadline() && !self.is_replaced(tenancy) => {}
            _ => found.not_running.add(|| {
                let text = format!(
                    "{name} is not running anywhere: {}{}",
                    self.why_not_running(name, ticket, tenancy),
                    self.facts().cure(name)
                );
                let needs = self.prospects.settings.dependencies.needs(name);
                let grace = match self.facts().settle(name) {
                    _ if has_expired || ticket.is_paused() => Duration::ZERO,
                    // A stopping primary marks its standby as out of sync until the last write has arrived.
                    Outcome::Nowhere(Obstacle::Waits(needed, _)) if self.is_held(&needed) => OUTAGE_GRACE,
                    Outcome::Nowhere(_) => STRANDED_GRACE,
                    // The ticket waits for other tickets to stop and start, and those raise their own problems.
                    _ if !needs.is_empty() => OUTAGE_GRACE,
                    _ => FREE_GRACE,
                };
                of_lease(ProblemId::TicketNotRunning, text, name, ticket).after(grace)
            }),
        }
    }

    /// Why a ticket that this site should run is not running, and how long that may last. No
    /// other member can see this.
    fn why_stopped_here(&self, name: &TicketName, ticket: &Ticket) -> Option<(String, Duration)> {
        let local = ticket.view.local.as_ref()?;
        let Some(tenancy) = ticket.view.ownership.held() else {
            let why = || {
                format!(
                    "has given it up because of a prerequisite or a reload; grant it again, or run `sitegate revoke {name}`"
                )
            };
            return local.evicted.then(|| (why(), FREE_GRACE));
        };
        if tenancy.site != self.prospects.settings.me || !ticket.is_granted() {
            return None;
        }
        let (why, grace) = match local.state {
            LocalState::Held if local.stalled && local.check == CheckState::Failed => {
                return Some(("holds it, but its `before-acquire` check fails".to_owned(), FREE_GRACE));
            }
            LocalState::Held if local.stalled => ("holds it, but waits to start it", FREE_GRACE),
            LocalState::Stopped if !self.prospects.has_quorum && !local.drill => {
                return Some(("has fenced it, and reaches no quorum".to_owned(), FREE_GRACE));
            }
            // This is an outage once it takes longer than a failover would.
            LocalState::Idle | LocalState::Asking => (
                "has its lease, but has not started it",
                FREE_GRACE + Duration::from_nanos(tenancy.lease().as_nanos()),
            ),
            // The other members see a start and a stop in the state of the service.
            _ => return None,
        };
        Some((format!("{why}; run `sitegate explain {name}`"), grace))
    }

    fn is_held(&self, name: &TicketName) -> bool {
        let holder = self.facts().ticket(name).and_then(|it| it.view.ownership.held()).map(|it| it.site);
        holder.is_some_and(|site| self.prospects.is_reachable(site))
    }

    /// Whether the holder is back with an unknown identity, and so knows nothing of its lease.
    fn is_replaced(&self, tenancy: &Tenancy) -> bool {
        self.prospects.member(tenancy.site).is_some_and(|it| it.is_quarantined)
    }

    /// Whether a site would take over after an attestation. Scripts power the holder off for that.
    fn awaits_attestation(&self, name: &TicketName, ticket: &Ticket) -> bool {
        let is_unconfirmed = |why: &Obstacle| matches!(why.root(), Obstacle::Unconfirmed { .. });
        ticket.needs_confirmation()
            && matches!(self.facts().failover(name), Some((_, Outcome::Nowhere(why))) if is_unconfirmed(&why))
    }

    /// Whether the lease has certainly ended. A member without quorum cannot know: the holder may be renewing
    /// with the others.
    fn has_expired(&self, ticket: &Ticket, tenancy: &Tenancy, survey: &mut Survey) -> bool {
        let is_unrenewed = self.prospects.member(tenancy.site).is_some_and(|holder| holder.is_silent)
            || self.prospects.is_stalled(tenancy)
            || self.is_replaced(tenancy);
        if !is_unrenewed || !ticket.is_granted() || !self.prospects.has_quorum {
            return false;
        }
        let guard =
            ticket.view.guard.as_ref().and_then(|guard| self.snapshot.view.remaining(guard, self.now));
        let left_ns = guard.map_or(0, Span::as_nanos).saturating_sub(tenancy.acquire_after.as_nanos());
        if left_ns > 0 {
            survey.repeat_in = survey.repeat_in.into_iter().chain([Span::from_nanos(left_ns)]).min();
        }
        left_ns == 0
    }

    fn why_not_running(&self, name: &TicketName, ticket: &Ticket, expired: Option<&Tenancy>) -> String {
        let waits = |until| {
            format!("it has reached its `takeover-limit`, and waits {until}; run `sitegate resume {name}`")
        };
        let takeovers = ticket.view.ownership.takeovers().under(ticket.intent_version());
        match (self.facts().settle(name), expired) {
            (Outcome::Nowhere(Obstacle::Paused), _) => format!("it is paused; run `sitegate resume {name}`"),
            (Outcome::Nowhere(Obstacle::TakeoverLimit), _) => waits("for its last holder"),
            (Outcome::Nowhere(obstacle), _)
                if let Some(why) = replication::why_stranded((name, ticket), &obstacle, self.prospects) =>
            {
                why
            }
            (Outcome::Nowhere(obstacle), None) => self.prospects.describe(&obstacle),
            (outcome, Some(tenancy)) => {
                format!(
                    "the lease of {} has expired; {}",
                    self.prospects.name(tenancy.site),
                    self.prospects.describe_outcome(&outcome)
                )
            }
            _ if self.prospects.settings.takeover_delay(name, takeovers).is_some() => {
                waits("before its next start")
            }
            _ => format!("no site has acquired it; run `sitegate explain {name}`"),
        }
    }

    fn check_failover(&self, name: &TicketName, ticket: &Ticket, found: &mut Found) {
        let Some(holder) = ticket.view.ownership.held().map(|tenancy| tenancy.site) else { return };
        // The members share no fact that distinguishes one standby of a site from the next. So the holder
        // raises the problem for all, if it can.
        let is_mine = holder == self.prospects.settings.me;
        if (is_mine || self.prospects.member(holder).is_some_and(|holder| !holder.reports))
            && let Some(obstacle) = self.facts().failover_fault(name)
        {
            found.no_target.add(|| {
                let why = databases::why_no_failover(ticket, &obstacle, self.prospects);
                let holder = self.prospects.name(holder);
                let text = format!("no site could take {name} over from {holder} now: {why}");
                let mut needed = self.prospects.settings.dependencies.leaders(name).chain([name]);
                let is_rejoining = needed.any(|it| {
                    self.snapshot
                        .tickets
                        .get(it)
                        .is_some_and(|it| databases::is_rejoining(it, self.prospects))
                });
                // An asynchronous standby is out of sync from the holder's stop until it has the last write.
                let is_stopping =
                    ticket.view.local.as_ref().is_some_and(|it| it.state == LocalState::Stopping);
                let grace = if is_stopping || is_rejoining { HAND_OVER_GRACE } else { TARGET_GRACE };
                let symptom = of_lease(ProblemId::NoFailoverTarget, text, name, ticket).after(grace);
                if is_mine { Symptom { scope: Scope::Reported, ..symptom } } else { symptom }
            });
        }
        let takeovers = ticket.takeovers();
        let is_at_limit =
            || self.prospects.settings.tickets.get(name).is_some_and(|it| takeovers >= it.takeover_limit);
        if takeovers > 0 && ticket.is_granted() && !ticket.is_paused() && is_at_limit() {
            found.near_pause.add(|| {
                let text = format!(
                    "{name} has reached its `takeover-limit` of {takeovers}: no site would take over from a lost holder; `sitegate resume {name}` resets the count"
                );
                of_lease(ProblemId::NearAutoPause, text, name, ticket)
            });
        }
    }
}

/// A symptom that occurs at most once for each token and desired state.
fn of_lease(id: ProblemId, text: String, name: &TicketName, ticket: &Ticket) -> Symptom {
    let facts = format!("{} {}", ticket.view.ownership.token(), ticket.intent_version());
    Symptom::new(id, text).of_ticket(name).common(Some(facts))
}
