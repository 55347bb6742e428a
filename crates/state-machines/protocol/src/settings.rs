//! A member's configuration. The shell parses and validates it, and replaces it on a reload.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_mutant::planted;

use crate::attributes::{Conditions, Prerequisite};
use crate::dependencies::Dependencies;
use crate::durable::Durable;
use crate::ids::{MemberId, TicketName};
use crate::membership::{MemberStatus, Membership, Role};
use crate::ownership::{Takeover, Takeovers, Tenancy};
use crate::quorum::majority;
use sitegate_types::{Drift, Span, Table};

/// The most messages in a frame, timers in an event, and records and orders in a turn. Work on thousands of
/// tickets passes through in slices, so that all members and the fence daemon work in parallel, and
/// heartbeats fit in between.
pub(crate) const SLICE: usize = 1024;

/// The formation's configuration, which is the same on every member, and this member's part in it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    /// This member.
    pub me: MemberId,
    /// All members, this one included.
    pub members: BTreeMap<MemberId, Role>,
    /// The stored membership that `members` comes from, if there is one. A member always replaces both with
    /// what its store has.
    pub membership: Option<Arc<Membership>>,
    /// The version of the committed configuration that these settings come from; 0 if they come from a file.
    pub version: u64,
    /// The heartbeat period, and the limits assumed for the network and disks.
    pub timing: Timing,
    /// Whether a recovering member trusts its own disk if too few peers answer within
    /// `Timing::recovery_wait`.
    pub trust_disk: bool,
    /// The tickets of the formation. Most have the same settings, and share them.
    pub tickets: Table<TicketName, Arc<TicketSettings>>,
    /// Which tickets depend on which.
    pub dependencies: Arc<Dependencies>,
    /// The tickets that this site can run; empty on an arbitrator.
    pub local: Table<TicketName, LocalTicket>,
}

/// The heartbeat period, and the limits assumed for the network and disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Timing {
    /// P: the time between a site's heartbeats.
    pub heartbeat: Span,
    /// ρ: the largest error of any clock's rate.
    pub drift: Drift,
    /// The longest expected round trip. It paces retries and ranks; safety does not depend on it.
    pub rtt_max: Span,
    /// The longest expected commit. It paces retries and ranks; safety does not depend on it.
    pub commit_max: Span,
    /// How long a recovering member waits for peers before it trusts its own disk.
    pub recovery_wait: Span,
}

impl Timing {
    /// The time that a candidate needs to win a free ticket: 1.5 round trips and 2 commits.
    fn acquisition(&self) -> Span {
        self.rtt_max.times(3).divided(2).plus(self.commit_max.times(2))
    }

    /// The delay between two ranks of candidates in a formation with this many tickets. It exceeds the time
    /// that the better candidate needs by half a round trip, plus one commit for each full slice of tickets
    /// that may fail over together.
    fn step(&self, tickets: usize) -> Span {
        let slices = self.commit_max.times((tickets / SLICE) as u64);
        self.acquisition().plus(self.rtt_max.divided(2)).plus(slices)
    }

    /// The worst-case failover (docs/dev/protocol.md, "Inequalities"): from the loss of the holder until the
    /// candidate of `rank`, counted from 0, holds the ticket. A holder that `still_sends` but receives
    /// nothing renews for half of `expire` more.
    #[must_use]
    pub fn failover_max(
        &self,
        expire: Span,
        acquire_after: Span,
        still_sends: bool,
        rank: usize,
        tickets: usize,
    ) -> Span {
        let lease = expire.plus(acquire_after);
        let wait = if still_sends { lease.plus(expire.divided(2)) } else { lease };
        let ppm = u128::from(self.drift.ppm());
        // The guards last (1+ρ) times the wait, on clocks that may run slow.
        let stretched = u128::from(wait.as_nanos()) * (1_000_000 + ppm) / (1_000_000 - ppm) + 1;
        Span::from_nanos(u64::try_from(stretched).unwrap_or(u64::MAX))
            .plus(self.step(tickets).times(rank as u64))
            .plus(self.acquisition())
    }

    /// How long a holder's reply that a ticket has started is valid, counted from the question. It is shorter
    /// than any lease by more than a heartbeat, so a lost site's replies have expired when its tickets are
    /// taken over.
    #[must_use]
    pub fn answer_lifetime(&self) -> Span {
        self.heartbeat.times(3).plus(self.retry())
    }

    /// How long to wait for an answer before asking again.
    #[must_use]
    pub fn retry(&self) -> Span {
        self.rtt_max.plus(self.commit_max)
    }
}

/// A ticket's settings in formation.toml.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TicketSettings {
    /// E: how long the holder may continue without acks from a majority.
    pub expire: Span,
    /// A: the holder's time to fence.
    pub acquire_after: Span,
    /// When other sites may take the ticket over.
    pub takeover: Takeover,
    /// The holder's behaviour without a quorum.
    pub without_quorum: WithoutQuorum,
    /// The sites in order of preference. Unlisted sites follow, by id.
    pub order: Vec<MemberId>,
    /// Whether the ticket returns to the preferred site once that site is willing again.
    pub failback: bool,
    /// The number of takeovers after which automatic failover stops.
    pub takeover_limit: u32,
    /// The limits on which sites may hold the ticket; `None` if there are none.
    pub conditions: Option<Arc<Conditions>>,
    /// Set for a manual ticket, for which only `conditions` applies of the fields above.
    pub manual: Option<Twice>,
}

/// A holder's behaviour without a quorum (docs/dev/protocol.md, "Running alone").
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum WithoutQuorum {
    /// The holder fences at its deadline.
    Stop,
    /// The holder keeps running if no other site could take over when it last had a quorum.
    RunIfAlone,
    /// The holder keeps running. Takeover is `Confirmed`.
    Run,
}

/// The behaviour when two sites hold a manual ticket at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Twice {
    /// The site with the lower token fences.
    Fence,
    /// All members raise an alarm, and an operator decides.
    Alarm,
}

/// This site's own settings for a ticket.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LocalTicket {
    /// The time limit of the `before-acquire` check; `None` if this site has no check to pass.
    pub check: Option<Span>,
    /// Whether that check also applies while the site holds the ticket, and so to a restart in place.
    pub check_repeats: bool,
    /// The longest time for which the site declines the ticket after a failed start or health check.
    pub check_hold: Span,
    /// How long the service may be down before it moves its group as a critical follower, if that is set.
    pub failover_after: Option<Span>,
    /// The requirements of the fence plans in force at this site.
    pub plans: Plans,
}

/// How the fence plans in force at a site relate to a ticket's `acquire-after`. They can differ from the
/// files, because a fence daemon or deputy can miss a reload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Plans {
    /// The least `acquire-after` that covers the plans; zero if the configured one does.
    pub need: Span,
    /// Whether some node of the site may still use a longer plan. A running lease then keeps its
    /// `acquire-after`.
    pub unconfirmed: bool,
    /// Whether the plans concern only this host, so that no other node of the site can give a receipt.
    pub is_local: bool,
    /// Whether the plans prove nothing, so that neither their receipt nor the clock may end this site's
    /// lease.
    pub is_void: bool,
}

impl Settings {
    /// These settings with the members of `membership`, which override the file.
    #[must_use]
    pub fn with_membership(&self, membership: &Arc<Membership>) -> Self {
        let members = membership.members.iter().map(|(id, entry)| (*id, entry.profile.role)).collect();
        Self { members, membership: Some(Arc::clone(membership)), ..self.clone() }
    }

    /// These settings with the stored membership, if there is one.
    pub(crate) fn of_store(settings: Arc<Self>, durable: &Durable) -> Arc<Self> {
        match durable.membership.as_ref().filter(|_| !planted!(FileOverridesStore)) {
            Some(membership) => Arc::new(settings.with_membership(membership)),
            None if settings.membership.is_some() => {
                Arc::new(Self { membership: None, ..(*settings).clone() })
            }
            None => settings,
        }
    }

    /// The number of voters.
    #[must_use]
    pub fn n(&self) -> usize {
        if self.membership.is_none() { self.members.len() } else { self.voters().count() }
    }

    /// The members whose votes count.
    pub fn voters(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.members.keys().copied().filter(|member| self.status(*member) == MemberStatus::Voter)
    }

    /// Whether the promises, votes and acks of `member`, a current one, count towards a quorum.
    pub(crate) fn counts(&self, member: MemberId) -> bool {
        self.status(member) == MemberStatus::Voter || planted!(LearnerCounted)
    }

    pub(crate) fn status(&self, member: MemberId) -> MemberStatus {
        self.membership
            .as_ref()
            .map_or(MemberStatus::Voter, |all| all.status(member).unwrap_or(MemberStatus::Leaving))
    }

    /// Whether the membership lets `site` acquire a ticket.
    pub(crate) fn lets_acquire(&self, site: MemberId) -> bool {
        self.membership.as_ref().is_none_or(|membership| membership.lets_acquire(site))
    }

    /// The round that all new ballots are above.
    pub(crate) fn floor(&self) -> u64 {
        self.membership.as_ref().map_or(0, |membership| membership.floor)
    }

    /// The delay between two ranks of candidates.
    #[must_use]
    pub fn step(&self) -> Span {
        self.timing.step(self.tickets.len())
    }

    /// The size of a majority of the voters.
    #[must_use]
    pub fn majority(&self) -> usize {
        if planted!(MajorityIsHalf) { self.n() / 2 } else { majority(self.n()) }
    }

    /// Whether `member` is a site of this formation. One that is still joining acts like an arbitrator.
    #[must_use]
    pub fn is_site(&self, member: MemberId) -> bool {
        self.members.get(&member) == Some(&Role::Site) && self.status(member) != MemberStatus::Joining
    }

    /// All members but this one.
    pub fn others(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.members.keys().copied().filter(|&m| m != self.me)
    }

    /// All sites.
    pub fn sites(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.members.keys().copied().filter(|member| self.is_site(*member))
    }

    /// Whether `site` never holds `ticket`.
    #[must_use]
    pub fn excludes(&self, ticket: &TicketName, site: MemberId) -> bool {
        self.conditions(ticket).never.contains(&site)
    }

    /// The prerequisites of `ticket`.
    #[must_use]
    pub fn prerequisites(&self, ticket: &TicketName) -> &[Prerequisite] {
        &self.conditions(ticket).prerequisites
    }

    /// The behaviour when two sites hold `ticket` at once; `None` unless the ticket is manual.
    #[must_use]
    pub fn granted_twice(&self, ticket: &TicketName) -> Option<Twice> {
        self.tickets.get(ticket)?.manual
    }

    /// Whether `ticket` is manual.
    #[must_use]
    pub fn is_manual(&self, ticket: &TicketName) -> bool {
        self.granted_twice(ticket).is_some()
    }

    /// The limits on which sites may hold `ticket`.
    #[must_use]
    pub fn conditions(&self, ticket: &TicketName) -> &Conditions {
        const NONE: &Conditions = &Conditions { never: Vec::new(), prerequisites: Vec::new() };
        self.tickets.get(ticket).and_then(|terms| terms.conditions.as_deref()).unwrap_or(NONE)
    }

    /// The rank of `site` among the candidates for `ticket`, where 0 is best.
    #[must_use]
    pub fn rank(&self, ticket: &TicketName, preferred: Option<MemberId>, site: MemberId) -> u8 {
        let order = self.tickets.get(ticket).map_or(&[][..], |t| &t.order);
        let mut ranked: Vec<MemberId> = Vec::new();
        for candidate in preferred.into_iter().chain(order.iter().copied()).chain(self.sites()) {
            if !ranked.contains(&candidate) && self.is_site(candidate) && !self.excludes(ticket, candidate) {
                ranked.push(candidate);
            }
        }
        let rank = ranked.iter().position(|&m| m == site).unwrap_or(ranked.len());
        u8::try_from(rank).unwrap_or(u8::MAX)
    }

    /// The `takeover-limit` of `ticket`.
    pub(crate) fn takeover_limit(&self, ticket: &TicketName) -> u32 {
        self.tickets
            .get(ticket)
            .filter(|_| !planted!(FlapsForEver))
            .map_or(u32::MAX, |terms| terms.takeover_limit)
    }

    /// The delay of an acquisition that would bring the count to `takeovers`; `None` within the limit. Beyond
    /// the limit, no site takes over from a lost holder.
    #[must_use]
    pub fn takeover_delay(&self, ticket: &TicketName, takeovers: Takeovers) -> Option<Span> {
        /// The delay of the first acquisition beyond the limit, which doubles with each further one, and the
        /// longest delay.
        const DELAYS: (Span, Span) = (Span::from_secs(10), Span::from_secs(600));
        let doublings = takeovers.count.checked_sub(self.takeover_limit(ticket))?.checked_sub(1)?;
        Some(DELAYS.0.times(1 << doublings.min(8)).min(DELAYS.1))
    }

    /// The requirements of this site's fence plans for `ticket`.
    pub(crate) fn plans(&self, ticket: &TicketName) -> Plans {
        let known = self.local.get(ticket).filter(|_| !planted!(PlanInForceIgnored));
        known.map(|local| local.plans).unwrap_or_default()
    }

    /// This site's behaviour for `ticket` without a quorum.
    pub(crate) fn without_quorum(&self, ticket: &TicketName) -> WithoutQuorum {
        let terms =
            self.tickets.get(ticket).filter(|_| self.plans(ticket).is_local || planted!(SeatSelfRenews));
        terms.map_or(WithoutQuorum::Stop, |terms| terms.without_quorum)
    }

    /// The `acquire-after` and `takeover` that this site proposes for `ticket`, given its `running` lease:
    /// the configured ones, as far as the fence plans in force allow them.
    pub(crate) fn takeover_terms(
        &self,
        ticket: &TicketName,
        running: Option<&Tenancy>,
    ) -> Option<(Span, Takeover)> {
        let configured = self.tickets.get(ticket)?;
        let plans = self.plans(ticket);
        let kept = running.filter(|_| plans.unconfirmed && !planted!(DeputyPlanIgnored));
        if configured.takeover == Takeover::Confirmed
            || (plans.is_void && !planted!(VoidPlanTimed))
            || kept.is_some_and(|t| t.takeover == Takeover::Confirmed)
        {
            return Some((configured.acquire_after, Takeover::Confirmed));
        }
        let kept = kept.map_or(Span::ZERO, |tenancy| tenancy.acquire_after);
        Some((configured.acquire_after.max(plans.need).max(kept), Takeover::Timed))
    }

    /// Whether other sites could take over under `tenancy` while this site's fence plan still runs.
    pub(crate) fn outruns_plans(&self, ticket: &TicketName, tenancy: &Tenancy) -> bool {
        tenancy.takeover == Takeover::Timed && tenancy.acquire_after < self.plans(ticket).need
    }

    /// How long an acceptor guards `tenancy` after its last arrival: (E+A)(1+ρ).
    #[must_use]
    pub fn guard_span(&self, tenancy: &Tenancy) -> Span {
        let lease = if planted!(GuardIgnoresAcquireAfter) { tenancy.expire } else { tenancy.lease() };
        if planted!(GuardIgnoresDrift) {
            return lease;
        }
        self.timing.drift.at_least(lease)
    }

    /// The largest (E+A)(1+ρ) of any ticket configured here.
    #[must_use]
    pub fn longest_guard(&self) -> Span {
        let leased = self.tickets.values().filter(|ticket| ticket.manual.is_none());
        let longest = leased.map(|t| t.expire.plus(t.acquire_after)).max();
        self.timing.drift.at_least(longest.unwrap_or(Span::ZERO))
    }
}
