//! Which site would take a ticket over, or why none would.

use std::collections::BTreeSet;
use std::sync::Arc;

use sitegate_api::{Forecast, ProblemId, Standby, Vote};
use sitegate_protocol::{
    Applicant, Date, MemberId, Now, Occasion, Refusal, Settings, Span, Tenancy, TicketName, TicketSettings,
    Unfit,
};

use crate::quorum::Quorum;
use crate::report::Runs;
use crate::seen::Seen;
use crate::snapshot::{Snapshot, Ticket};

/// How many tickets of `after` one forecast looks at, so that long chains cost little.
const AWAITED_MAX: usize = 64;

/// All that a forecast depends on, apart from the ticket. It changes seldom.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prospects {
    /// The configuration in force.
    pub settings: Arc<Settings>,
    members: Vec<Participant>,
    /// Whether this member reaches a quorum.
    pub(crate) has_quorum: bool,
    /// The time at which the ages of attributes are judged. It advances whenever one of them gets too old.
    pub today: Date,
}

/// The part of one member in failovers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Participant {
    pub(crate) id: MemberId,
    pub(crate) name: String,
    pub(crate) is_reachable: bool,
    /// Whether it is absent here, but reaches a quorum of other members.
    is_relayed: bool,
    /// Whether it cannot renew its leases.
    pub(crate) is_silent: bool,
    /// Whether its vote can be had.
    pub(crate) votes: bool,
    /// Whether its report is current.
    pub(crate) reports: bool,
    /// The members that it reports as unreachable.
    unreached: Vec<MemberId>,
    /// Why it takes no ticket at all.
    pub(crate) hindrance: Option<Hindrance>,
    refusals: Runs<Refusal>,
}

/// Why a site does not take a ticket.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Hindrance {
    #[error("is not a site")]
    NotASite,
    #[error("is excluded by `never` in formation.toml")]
    Excluded,
    #[error("is unreachable")]
    Unreachable,
    #[error("does not vote")]
    NotVoting,
    #[error("is leaving the formation")]
    Leaving,
    #[error("is on standby")]
    Standby,
    #[error("has handed its tickets over (`sitegate site leave`, or a shutdown)")]
    Departed,
    #[error("has no working fence daemon")]
    NoFence,
    #[error("cannot arm its fence daemon")]
    CannotArm,
    #[error("has no usable fence plan for the ticket")]
    NotConfigured,
    #[error("fails its `before-acquire` check")]
    CheckFailed,
    #[error("does not meet the prerequisite on the attribute `{0}`")]
    Unmet(String),
}

/// What happens if the holder fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Prediction {
    /// This site takes over, with this rank.
    Successor(MemberId, u8),
    Blocked(Obstacle),
}

/// Why no site takes over by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    Revoked,
    Paused,
    /// The holder is unreachable from here only.
    Relayed,
    /// This member has lost quorum, and cannot tell.
    Isolated,
    /// The formation has so few voters that it needs the holder.
    TooFewVoters,
    /// This site is willing, but cannot get the votes of these members.
    NoQuorum(MemberId, Vec<MemberId>),
    NoOtherSite,
    /// Each of the other sites is hindered.
    Hindered(Vec<(MemberId, Hindrance)>),
    TakeoverLimit,
    /// The new site would wait for this ticket of `after`, which no site is going to start.
    Awaits(TicketName),
    /// The same of a ticket that is lost with the holder, and would not fail over.
    AwaitsLost(TicketName),
    /// This site would take over once the loss is confirmed.
    Unconfirmed(MemberId),
}

impl Participant {
    /// The part of `member`, one of `all`.
    pub(crate) fn of(member: &Seen<'_>, all: &[Seen<'_>], majority: usize) -> Self {
        let reached_by =
            all.iter().filter(|other| other.is_voter() && other.reaches(member.id) == Some(true));
        let is_relayed =
            member.is_absent() && reached_by.count() + usize::from(member.is_voter()) >= majority;
        let is_suspended = member.report.as_ref().is_some_and(|report| report.bar.is_some());
        Self {
            id: member.id,
            name: member.name().to_owned(),
            is_reachable: member.is_reachable,
            is_relayed,
            is_silent: (member.is_absent() && !is_relayed) || is_suspended,
            votes: member.is_voter() && member.voter().lack().is_none(),
            reports: member.report.is_some(),
            unreached: all
                .iter()
                .map(|other| other.id)
                .filter(|id| member.reaches(*id) == Some(false))
                .collect(),
            hindrance: hindrance(member).filter(|why| !is_relayed || *why != Hindrance::Unreachable),
            refusals: member.report.as_ref().map(|report| report.refusals.clone()).unwrap_or_default(),
        }
    }
}

fn hindrance(member: &Seen<'_>) -> Option<Hindrance> {
    let (status, report) = (member.status, member.report.as_deref());
    let reports = |ids: &[ProblemId]| {
        let mut problems = report.into_iter().flat_map(|report| &report.problems);
        problems.any(|it| ids.contains(&it.id) && it.ticket.is_none() && !it.is_summary)
    };
    let hindrances = [
        (status.standby.as_ref().is_some_and(|mode| *mode != Standby::Online), Hindrance::Standby),
        (!member.is_reachable, Hindrance::Unreachable),
        (status.membership == Vote::Leaving, Hindrance::Leaving),
        (!member.votes(), Hindrance::NotVoting),
        (report.is_some_and(|report| report.departing), Hindrance::Departed),
        (report.is_some_and(|it| !it.fence_up) || reports(&[ProblemId::FenceDaemonDown]), Hindrance::NoFence),
        (reports(&[ProblemId::CannotAcquire, ProblemId::WatchdogFails]), Hindrance::CannotArm),
    ];
    hindrances.into_iter().find_map(|(holds, why)| holds.then_some(why))
}

impl Prospects {
    /// The prospects with these `members`, which include the one that assesses.
    #[must_use]
    pub fn new(settings: Arc<Settings>, members: &[Seen<'_>], today: Date) -> Self {
        let majority = settings.majority();
        Self {
            settings,
            members: members.iter().map(|member| Participant::of(member, members, majority)).collect(),
            has_quorum: Quorum::count(majority, members.iter().map(Seen::voter)).spare().is_some(),
            today,
        }
    }

    pub(crate) fn member(&self, id: MemberId) -> Option<&Participant> {
        self.members.iter().find(|member| member.id == id)
    }

    pub(crate) fn name(&self, id: MemberId) -> &str {
        self.member(id).map_or("a removed member", |member| &member.name)
    }

    /// Why `site` would not take the ticket on this `occasion`.
    pub(crate) fn hindrance(
        &self,
        site: MemberId,
        (name, ticket): (&TicketName, &Ticket),
        occasion: Occasion,
    ) -> Option<Hindrance> {
        let Some(member) = self.member(site).filter(|_| self.settings.is_site(site)) else {
            return Some(Hindrance::NotASite);
        };
        let refused = || match member.refusals.get(name)? {
            Refusal::NotConfigured => Some(Hindrance::NotConfigured),
            Refusal::CheckFailed => Some(Hindrance::CheckFailed),
            // A resting site still takes a ticket that no other site takes, or that an operator grants to it.
            Refusal::Resting => None,
            Refusal::Standby
            | Refusal::NoFence
            | Refusal::NotVoting
            | Refusal::Unmet
            | Refusal::Dependency => None,
        };
        let applicant = Applicant {
            site,
            stands_by: member.hindrance.is_some(),
            attributes: ticket.view.attributes_at(site),
            today: Some(self.today),
        };
        match self.settings.conditions(name).unfit(applicant, occasion) {
            Some(Unfit::Excluded) => Some(Hindrance::Excluded),
            Some(Unfit::OnStandby) => member.hindrance.clone(),
            Some(Unfit::Unmet(prerequisite, _)) => Some(Hindrance::Unmet(prerequisite.name.clone())),
            None => refused(),
        }
    }

    /// The lease of a ticket that a current member holds, and the ticket's settings.
    fn lease<'t>(&self, name: &TicketName, ticket: &'t Ticket) -> Option<(&'t Tenancy, &TicketSettings)> {
        let tenancy = ticket.view.ownership.held().filter(|tenancy| self.member(tenancy.site).is_some())?;
        Some((tenancy, self.settings.tickets.get(name).filter(|terms| terms.manual.is_none())?))
    }

    /// What happens if the holder fails; `None` unless a site holds a leased ticket.
    pub(crate) fn predict(&self, name: &TicketName, ticket: &Ticket) -> Option<Prediction> {
        let (tenancy, terms) = self.lease(name, ticket)?;
        Some(match self.successor((name, ticket), tenancy, terms) {
            Ok((site, rank)) => Prediction::Successor(site, rank),
            Err(obstacle) => Prediction::Blocked(obstacle),
        })
    }

    /// The same, counting the tickets that a new holder would wait for.
    pub(crate) fn predict_in(
        &self,
        snapshot: &Snapshot,
        name: &TicketName,
        ticket: &Ticket,
    ) -> Option<Prediction> {
        let is_out = |needed: &&TicketName| snapshot.is_out(needed, self.settings.is_manual(needed));
        let awaited = self.settings.dependencies.needs(name).after.iter().find(is_out).cloned();
        let prediction = self.predict(name, ticket)?;
        if matches!(prediction, Prediction::Blocked(_)) {
            return Some(prediction);
        }
        let lost = || self.lost_with(snapshot, name, ticket).map(Obstacle::AwaitsLost);
        Some(awaited.map(Obstacle::Awaits).or_else(lost).map_or(prediction, Prediction::Blocked))
    }

    /// A ticket that `name` starts after, directly or not, that has the same holder and would not fail over.
    fn lost_with(&self, snapshot: &Snapshot, name: &TicketName, ticket: &Ticket) -> Option<TicketName> {
        let after = |name| &self.settings.dependencies.needs(name).after;
        let (mut open, mut seen): (Vec<_>, _) = (after(name).iter().collect(), BTreeSet::new());
        while let Some(needed) = open.pop().filter(|_| seen.len() < AWAITED_MAX) {
            let is_beside = |it: &&Arc<Ticket>| snapshot.holder(it) == snapshot.holder(ticket);
            let Some(found) = snapshot.tickets.get(needed).filter(is_beside) else { continue };
            if !matches!(self.predict(needed, found), Some(Prediction::Successor(..))) {
                return Some(needed.clone());
            }
            if seen.insert(needed) {
                open.extend(after(needed));
            }
        }
        None
    }

    fn successor(
        &self,
        (name, ticket): (&TicketName, &Ticket),
        tenancy: &Tenancy,
        terms: &TicketSettings,
    ) -> Result<(MemberId, u8), Obstacle> {
        let (holder, intent) = (tenancy.site, ticket.view.intent.as_deref());
        let preferred =
            intent.map_or(Some(None), |intent| intent.wanted.preferred()).ok_or(Obstacle::Revoked)?;
        let others = || {
            self.settings.sites().filter(move |site| *site != holder && !self.settings.excludes(name, *site))
        };
        let majority = self.settings.majority();
        let obstacles = [
            (ticket.is_paused(), Obstacle::Paused),
            (others().next().is_none(), Obstacle::NoOtherSite),
            (
                self.settings.voters().filter(|voter| *voter != holder).count() < majority,
                Obstacle::TooFewVoters,
            ),
            (self.member(holder).is_some_and(|holder| holder.is_relayed), Obstacle::Relayed),
            (!self.has_quorum, Obstacle::Isolated),
        ];
        if let Some((_, obstacle)) = obstacles.into_iter().find(|(holds, _)| *holds) {
            return Err(obstacle);
        }
        let hindrance = |site| self.hindrance(site, (name, ticket), Occasion::Takeover);
        let lacking = |site| self.voters_beyond_reach(site, holder);
        let has_quorum = |site| {
            self.settings.voters().filter(|it| *it != holder).count() - lacking(site).count() >= majority
        };
        let willing = others().filter(|site| hindrance(*site).is_none());
        let rests =
            |site| self.member(site).is_some_and(|it| it.refusals.get(name) == Some(&Refusal::Resting));
        let ranked =
            willing.map(|site| (site, self.settings.candidate_rank(name, preferred, site, rests(site))));
        let Some((site, rank)) = ranked.min_by_key(|(site, rank)| (!has_quorum(*site), *rank)) else {
            return Err(Obstacle::Hindered(
                others().filter_map(|site| Some((site, hindrance(site)?))).collect(),
            ));
        };
        if !has_quorum(site) {
            Err(Obstacle::NoQuorum(site, lacking(site).collect()))
        } else if ticket.takeovers() >= terms.takeover_limit {
            Err(Obstacle::TakeoverLimit)
        } else if ticket.needs_confirmation() {
            Err(Obstacle::Unconfirmed(site))
        } else {
            Ok((site, rank))
        }
    }

    /// The voters other than `holder` whose votes `site` could not get.
    fn voters_beyond_reach(&self, site: MemberId, holder: MemberId) -> impl Iterator<Item = MemberId> {
        let unreached = self.member(site).map_or(&[][..], |site| &site.unreached);
        let works = |voter| self.member(voter).is_some_and(|it| it.votes || it.is_relayed);
        self.settings
            .voters()
            .filter(move |voter| *voter != holder && (!works(*voter) || unreached.contains(voter)))
    }

    /// The forecast for people. A follower goes where its first leader goes, if it can.
    pub(crate) fn forecast(
        &self,
        (name, ticket): (&TicketName, &Ticket),
        snapshot: &Snapshot,
        now: Now,
    ) -> Option<Forecast> {
        let own = self.own_forecast((name, ticket), (snapshot, now))?;
        let Some(leader) = self.settings.dependencies.leaders(name).last() else { return Some(own) };
        let blocked = |why: String| {
            Some(Forecast { successor: None, within_ms: None, obstacle: Some(why), ..own.clone() })
        };
        let led = snapshot.tickets.get(leader).filter(|led| led.is_granted());
        let Some(led) = led else { return blocked(format!("{leader} is not granted")) };
        let site = match (led.view.ownership.held(), self.predict_in(snapshot, leader, led)) {
            (Some(there), _) if Some(there.site) != snapshot.holder(ticket) => there.site,
            (_, Some(Prediction::Successor(site, _))) => site,
            (Some(there), Some(Prediction::Blocked(obstacle))) => {
                return blocked(format!(
                    "{leader} would not fail over: {}",
                    self.describe(&obstacle, there.site)
                ));
            }
            _ => return blocked(format!("no site holds {leader}")),
        };
        match self.hindrance(site, (name, ticket), Occasion::Takeover) {
            Some(why) => blocked(format!("{leader} would go to {0}, and {0} {why}", self.name(site))),
            None => Some(Forecast {
                successor: own.successor.as_ref().map(|_| self.name(site).to_owned()),
                ..own
            }),
        }
    }

    fn own_forecast(
        &self,
        (name, ticket): (&TicketName, &Ticket),
        (snapshot, now): (&Snapshot, Now),
    ) -> Option<Forecast> {
        let (view, (tenancy, _)) = (&snapshot.view, self.lease(name, ticket)?);
        let holder = self.member(tenancy.site)?;
        let holder_unreachable_ms = (!holder.is_reachable).then(|| {
            // A member that has started since the holder went away has guarded its lease from that start.
            let heard = view.peers.get(&holder.id).and_then(|peer| peer.heard);
            let since = heard.or_else(|| Some(ticket.view.guard.as_ref()?.arrival.boot));
            since.map_or(0, |since| now.boot.since(since).as_millis())
        });
        let mut forecast = Forecast {
            holder_unreachable_ms,
            successor: None,
            within_ms: None,
            obstacle: None,
            running_alone: ticket.has_no_deadline(),
        };
        match self.predict_in(snapshot, name, ticket)? {
            Prediction::Blocked(obstacle) => forecast.obstacle = Some(self.describe(&obstacle, holder.id)),
            Prediction::Successor(site, rank) => {
                let (timing, tickets) = (self.settings.timing, self.settings.tickets.len());
                let longest = |expire, after| timing.failover_max(expire, after, false, rank.into(), tickets);
                let within = if holder.is_reachable && !holder.is_silent {
                    longest(tenancy.expire, tenancy.acquire_after)
                } else {
                    let guard = ticket.view.guard.as_ref().and_then(|guard| view.remaining(guard, now));
                    longest(guard.unwrap_or(Span::ZERO), Span::ZERO)
                };
                forecast.successor = Some(self.name(site).to_owned());
                forecast.within_ms = Some(within.as_millis());
            }
        }
        Some(forecast)
    }

    /// `obstacle` as a clause.
    pub(crate) fn describe(&self, obstacle: &Obstacle, holder: MemberId) -> String {
        let holder = self.name(holder);
        match obstacle {
            Obstacle::Revoked => "the ticket is revoked".into(),
            Obstacle::Paused => "the ticket is paused".into(),
            Obstacle::Relayed => format!("{holder} still reaches a quorum and keeps renewing its lease"),
            Obstacle::Isolated => format!("{} has lost quorum", self.name(self.settings.me)),
            Obstacle::TooFewVoters => {
                format!("the formation has too few voters for a quorum without {holder}")
            }
            Obstacle::NoQuorum(site, lacking) => {
                let lacking: Vec<&str> = lacking.iter().map(|voter| self.name(*voter)).collect();
                format!(
                    "{} would have no quorum without {holder} and {}",
                    self.name(*site),
                    lacking.join(" and ")
                )
            }
            Obstacle::Awaits(needed) => format!("it starts only after {needed}, which is revoked or paused"),
            Obstacle::AwaitsLost(needed) => {
                format!("it starts only after {needed}, which would not fail over")
            }
            Obstacle::NoOtherSite => "no other site may hold the ticket".into(),
            Obstacle::Hindered(sites) => self.describe_hindered(sites),
            Obstacle::TakeoverLimit => "the ticket has reached its `takeover-limit`".into(),
            Obstacle::Unconfirmed(site) => format!(
                "takeover is `confirmed`, so {} waits while {holder} may still run it: for a fence receipt, or `sitegate attest-dead {holder}`",
                self.name(*site)
            ),
        }
    }

    pub(crate) fn describe_hindered(&self, sites: &[(MemberId, Hindrance)]) -> String {
        let clauses: Vec<String> =
            sites.iter().map(|(site, why)| format!("{} {why}", self.name(*site))).collect();
        clauses.join("; ")
    }
}
