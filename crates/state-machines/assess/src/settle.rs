//! Where a ticket runs once everything that is under way has come to rest.

use std::collections::BTreeMap;

use sitegate_mutant::planted;
use sitegate_protocol::{
    GiveUp, Hindrance, Intent, MemberId, NoReceipt, Occasion, Registers, SiteState, Takeover, Tenancy,
    TicketName, Wanted,
};

use crate::facts::Facts;

/// Through how many tickets one answer follows dependencies, so that long chains cost little. Further tickets
/// are judged by themselves.
const FOLLOWED_MAX: usize = 64;

/// Where a ticket runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The holder keeps the ticket.
    Runs(MemberId),
    /// A site acquires the ticket.
    Starts(Start),
    /// No site runs the ticket until something changes.
    Nowhere(Obstacle),
}

/// How a site comes to run a ticket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Start {
    /// The site.
    pub site: MemberId,
    /// The site's rank among the candidates, from 0. Each rank waits a little longer.
    pub rank: u8,
    /// How the ticket becomes free.
    pub route: Route,
    /// Whether the site is not ready. It tries nevertheless, but its start may fail.
    pub is_unready: bool,
    /// A ticket that has to start first.
    pub awaits: Option<TicketName>,
}

/// How a ticket gets to a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    /// The site holds the ticket already.
    Stays,
    /// No site has to give the ticket up.
    Free,
    /// This holder stops the ticket, and gives a receipt.
    Receipt(MemberId),
    /// This holder stops the ticket but lacks the receipts of its nodes, so its lease has to expire.
    Unproven(MemberId),
    /// This holder is lost, and its lease has to expire.
    Lease(MemberId),
    /// This holder is lost, and takeover is `confirmed`.
    Attestation(MemberId),
    /// This holder of a manual ticket is not asked.
    Forced(MemberId),
}

/// Why no site runs a ticket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The ticket is not granted.
    Revoked,
    /// This site runs the service without sitegate.
    HandedBack(MemberId),
    /// The configuration does not have the ticket.
    Dropped,
    /// Only an operator gives a manual ticket to a site.
    Manual,
    /// The ticket is paused.
    Paused,
    /// This holder cannot prove that it has stopped.
    NoReceipt(MemberId, NoReceipt),
    /// The configuration excludes all sites but the lost one.
    NoOtherSite,
    /// The formation has so few voters that it needs this lost one.
    TooFewVoters(MemberId),
    /// This holder is unreachable from here only.
    Relayed(MemberId),
    /// This member has lost quorum, so it cannot know.
    Isolated,
    /// Each remaining site is kept from the ticket, for the given reason.
    Hindered(Vec<(MemberId, Hindrance)>),
    /// The ticket is held with this one, which goes to this site, and that site is hindered.
    Follows(TicketName, MemberId, Box<Hindrance>),
    /// This site is willing, but cannot get the votes of these members.
    NoQuorum(MemberId, Vec<MemberId>),
    /// Another takeover would exceed `takeover-limit`.
    TakeoverLimit,
    /// `successor` takes over once the loss of `holder` is confirmed.
    Unconfirmed {
        /// The lost holder.
        holder: MemberId,
        /// The site that waits.
        successor: MemberId,
    },
    /// The ticket depends on this one, directly or not, which runs nowhere for this reason.
    Waits(TicketName, Box<Obstacle>),
}

/// The future of a lease.
enum Fate {
    Kept,
    Lost,
    GivenUp,
}

/// The outcomes of the tickets that one answer has followed.
type Followed = BTreeMap<TicketName, Option<Outcome>>;

impl Obstacle {
    /// The obstacle itself, or that of the ticket which it waits for.
    pub(crate) fn root(&self) -> &Self {
        if let Self::Waits(_, why) = self { why } else { self }
    }
}

impl Outcome {
    /// The site that runs the ticket in the end.
    #[must_use]
    pub const fn site(&self) -> Option<MemberId> {
        match self {
            Self::Runs(site) | Self::Starts(Start { site, .. }) => Some(*site),
            Self::Nowhere(_) => None,
        }
    }
}

impl Facts<'_> {
    /// Where `ticket` runs once everything that is under way has come to rest.
    #[must_use]
    pub fn settle(&self, ticket: &TicketName) -> Outcome {
        self.outcome(ticket, &mut Followed::new())
    }

    fn outcome(&self, ticket: &TicketName, followed: &mut Followed) -> Outcome {
        let is_claimed = self.ticket(ticket).is_some_and(|it| !it.view.claims.is_empty());
        let outcome = match self.settings.tickets.get(ticket) {
            None => Err(Obstacle::Dropped),
            Some(terms) if terms.manual.is_some() || is_claimed => self.settle_manual(ticket, is_claimed),
            Some(_) => self.settle_leased(ticket, followed),
        };
        outcome.unwrap_or_else(Outcome::Nowhere)
    }

    /// The outcome of a ticket that another depends on; `None` beyond [`FOLLOWED_MAX`], unless it is revoked
    /// or paused.
    fn needed(&self, ticket: &TicketName, followed: &mut Followed) -> Option<Outcome> {
        if let Some(known) = followed.get(ticket) {
            return known.clone();
        }
        if followed.len() >= FOLLOWED_MAX {
            let is_free = self.ownership(ticket).held().is_none();
            return self.wanted(ticket).err().filter(|_| is_free).map(Outcome::Nowhere);
        }
        followed.insert(ticket.clone(), None);
        let outcome = Some(self.outcome(ticket, followed));
        followed.insert(ticket.clone(), outcome.clone());
        outcome
    }

    /// The desired state, if it lets a site acquire the ticket.
    fn wanted(&self, ticket: &TicketName) -> Result<&Intent, Obstacle> {
        if let Some(state) = self.intent(ticket).and_then(Intent::handed_back) {
            return Err(Obstacle::HandedBack(state.to));
        }
        let intent =
            self.intent(ticket).filter(|it| it.wanted != Wanted::Revoked).ok_or(Obstacle::Revoked)?;
        if intent.paused { Err(Obstacle::Paused) } else { Ok(intent) }
    }

    fn settle_manual(&self, ticket: &TicketName, is_claimed: bool) -> Result<Outcome, Obstacle> {
        let holder = self.ownership(ticket).held().map(|tenancy| tenancy.site);
        if let Some(&site) = self.claims.get(ticket).filter(|site| holder != Some(**site)) {
            if let Some((holder, why)) =
                holder.and_then(|it| Some((it, self.state(it, ticket).no_receipt()?)))
            {
                return Err(Obstacle::NoReceipt(holder, why));
            }
            let route = holder.map_or(Route::Free, Route::Receipt);
            return Ok(Outcome::Starts(Start { site, rank: 0, route, is_unready: false, awaits: None }));
        }
        let holder = holder.ok_or(Obstacle::Revoked)?;
        let state = self.state(holder, ticket);
        let keeps = is_claimed
            && !state.is_unreachable
            && self.rules().reason_to_disclaim(ticket, holder, state).is_none();
        if keeps { Ok(Outcome::Runs(holder)) } else { Err(Obstacle::Manual) }
    }

    fn settle_leased(&self, ticket: &TicketName, followed: &mut Followed) -> Result<Outcome, Obstacle> {
        let needs = self.settings.dependencies.needs(ticket);
        let leader = needs.with.as_ref().and_then(|leader| Some((leader, self.needed(leader, followed)?)));
        let lease = self
            .ownership(ticket)
            .held()
            .map(|it| (it, self.fate(ticket, it, leader.as_ref().map(|(_, led)| led))));
        let route = match lease {
            Some((tenancy, Fate::Kept)) => return Ok(Outcome::Runs(tenancy.site)),
            Some((tenancy, Fate::GivenUp)) => self.hand_over(ticket, tenancy),
            Some((tenancy, Fate::Lost)) if !self.is_attested(ticket, tenancy) => {
                Ok(Route::Lease(tenancy.site))
            }
            _ => Ok(Route::Free),
        };
        let intent = self.wanted(ticket)?;
        let route = route?;
        let (site, rank) = match &leader {
            Some((leader, led)) => self.follow(ticket, intent, leader, led)?,
            None => self.candidate(ticket, intent, route)?,
        };
        if let (Route::Lease(holder) | Route::Unproven(holder), Some((tenancy, _))) = (route, &lease) {
            // A follower changes sites only with its leader, whose own count ends any loop.
            if leader.is_none()
                && self.settings.takeover_delay(ticket, tenancy.takeovers.another(intent.version)).is_some()
            {
                return Err(Obstacle::TakeoverLimit);
            }
            if tenancy.needs_confirmation(Some(intent)) || planted!(ForecastAwaitsAttestation) {
                return Err(Obstacle::Unconfirmed { holder, successor: site });
            }
        }
        let mut awaits = None;
        for needed in needs.all() {
            match self.needed(needed, followed) {
                Some(Outcome::Nowhere(why)) => return Err(waits_for(needed, &why)),
                Some(Outcome::Starts(_)) => awaits = awaits.or(Some(needed)),
                Some(Outcome::Runs(_)) | None => {}
            }
        }
        let has_unready_leader = matches!(leader, Some((_, Outcome::Starts(Start { is_unready: true, .. }))));
        let is_unready = self.state(site, ticket).is_unready || has_unready_leader;
        Ok(Outcome::Starts(Start { site, rank, route, is_unready, awaits: awaits.cloned() }))
    }

    fn is_attested(&self, ticket: &TicketName, tenancy: &Tenancy) -> bool {
        self.intent(ticket).is_some_and(|intent| intent.attests(tenancy.token))
    }

    /// The future of the lease `tenancy`, given the outcome of the ticket's `leader`.
    fn fate(&self, ticket: &TicketName, tenancy: &Tenancy, leader: Option<&Outcome>) -> Fate {
        let holder = tenancy.site;
        let state = self.state(tenancy.site, ticket);
        let is_suspended = self.prospects.member(holder).is_some_and(|it| it.is_silent);
        // A member without quorum cannot know whether another member has one.
        let lacks_quorum =
            !self.has_quorum(holder) && (self.prospects.has_quorum || holder == self.settings.me);
        let is_unrenewed = tenancy.has_deadline && (is_suspended || state.cannot_commit || lacks_quorum);
        if state.is_unreachable || is_unrenewed || self.is_attested(ticket, tenancy) {
            Fate::Lost
        } else if leader.is_some_and(|leader| *leader != Outcome::Runs(holder))
            || self.reason_to_leave(ticket).is_some()
        {
            Fate::GivenUp
        } else {
            Fate::Kept
        }
    }

    /// Why the holder of a leased `ticket` gives it up, its leader aside.
    #[must_use]
    pub fn reason_to_leave(&self, ticket: &TicketName) -> Option<GiveUp> {
        let &Tenancy { site, token, .. } = self.ownership(ticket).held()?;
        self.rules().reason_to_leave(ticket, site, token, self.state(site, ticket))
    }

    /// How `site` frees `ticket`, if it holds the ticket and is giving it up.
    pub(crate) fn release_by(&self, ticket: &TicketName, site: MemberId) -> Option<Result<Route, Obstacle>> {
        let tenancy = self.ownership(ticket).held().filter(|it| it.site == site)?;
        let leader = self.settings.dependencies.needs(ticket).with.as_ref().map(|it| self.settle(it));
        matches!(self.fate(ticket, tenancy, leader.as_ref()), Fate::GivenUp)
            .then(|| self.hand_over(ticket, tenancy))
    }

    /// How a holder that gives `ticket` up frees it. The release waits for the receipts of the followers too.
    fn hand_over(&self, ticket: &TicketName, tenancy: &Tenancy) -> Result<Route, Obstacle> {
        let holder = tenancy.site;
        let is_there = |name: &&TicketName| self.ownership(name).held().is_some_and(|it| it.site == holder);
        let stopped = self.settings.dependencies.with_followers(ticket).filter(is_there);
        match stopped.filter_map(|name| self.state(holder, name).no_receipt()).min() {
            None => Ok(Route::Receipt(holder)),
            Some(NoReceipt::Nodes) if tenancy.takeover == Takeover::Timed => Ok(Route::Unproven(holder)),
            Some(why) => Err(Obstacle::NoReceipt(holder, why)),
        }
    }

    /// The site and rank of a follower: those of its `leader`, whose outcome is `led`.
    fn follow(
        &self,
        ticket: &TicketName,
        intent: &Intent,
        leader: &TicketName,
        led: &Outcome,
    ) -> Result<(MemberId, u8), Obstacle> {
        let (site, rank) = match led {
            Outcome::Runs(site) => (*site, 0),
            Outcome::Starts(start) => (start.site, start.rank),
            Outcome::Nowhere(why) => return Err(waits_for(leader, why)),
        };
        let is_pinned = self
            .settings
            .sites()
            .filter(|site| !self.settings.excludes(ticket, *site))
            .all(|it| Some(it) == self.lost);
        match self.firm_hindrance(ticket, intent, site) {
            Some(_) if is_pinned => Err(Obstacle::NoOtherSite),
            Some(why) => Err(Obstacle::Follows(leader.clone(), site, Box::new(why))),
            None if !self.has_quorum(site) => Err(self.no_quorum(site, None)),
            None => Ok((site, rank)),
        }
    }

    fn firm_hindrance(&self, ticket: &TicketName, intent: &Intent, site: MemberId) -> Option<Hindrance> {
        let occasion = Occasion::of(intent, site, self.ownership(ticket).token(), self.rests(site, ticket));
        self.hindrance(ticket, site, occasion).filter(Hindrance::is_firm)
    }

    /// The site that acquires a ticket without a leader, and its rank.
    fn candidate(
        &self,
        ticket: &TicketName,
        intent: &Intent,
        route: Route,
    ) -> Result<(MemberId, u8), Obstacle> {
        let gone = match route {
            Route::Lease(holder) | Route::Unproven(holder) => Some(holder),
            _ => None,
        };
        let sites = || self.settings.sites().filter(move |site| Some(*site) != gone);
        let allowed = || sites().filter(|site| gone.is_none() || !self.settings.excludes(ticket, *site));
        if let Route::Lease(holder) = route {
            if allowed().next().is_none() {
                return Err(Obstacle::NoOtherSite);
            }
            if self.settings.voters().filter(|voter| *voter != holder).count() < self.settings.majority() {
                return Err(Obstacle::TooFewVoters(holder));
            }
            if self.prospects.member(holder).is_some_and(|it| it.is_relayed) {
                return Err(Obstacle::Relayed(holder));
            }
        }
        if !self.prospects.has_quorum {
            return Err(Obstacle::Isolated);
        }
        let hindrance = |site| self.firm_hindrance(ticket, intent, site);
        let preferred = intent.wanted.preferred().flatten();
        let ranked = allowed().filter(|site| hindrance(*site).is_none());
        let ranked = ranked.map(|site| {
            let returns = intent.displaces(site, self.ownership(ticket).token())
                && preferred.and_then(hindrance).is_some_and(|why| why != Hindrance::Unreachable);
            let splits_group = self.rules().splits_group(ticket, site, |name| self.state(site, name));
            let state =
                SiteState { is_resting: self.rests(site, ticket), splits_group, ..self.state(site, ticket) };
            (site, self.rules().rank(ticket, preferred, site, state, returns))
        });
        match ranked.min_by_key(|(site, rank)| (!self.has_quorum(*site), *rank)) {
            None => {
                Err(Obstacle::Hindered(allowed().filter_map(|site| Some((site, hindrance(site)?))).collect()))
            }
            Some((site, _)) if !self.has_quorum(site) => Err(self.no_quorum(site, gone)),
            Some(best) => Ok(best),
        }
    }

    fn no_quorum(&self, site: MemberId, holder: Option<MemberId>) -> Obstacle {
        let lost = self.lost.or(holder.filter(|holder| !self.has_quorum(*holder) && *holder != site));
        let missing = self.prospects.member(site).into_iter().flat_map(|it| &it.missing_votes);
        Obstacle::NoQuorum(
            site,
            lost.into_iter().chain(missing.copied().filter(|it| Some(*it) != lost)).collect(),
        )
    }
}

/// The obstacle of a ticket that needs `needed`. It names the ticket at the root of a chain.
fn waits_for(needed: &TicketName, why: &Obstacle) -> Obstacle {
    match why {
        Obstacle::Waits(..) | Obstacle::Isolated => why.clone(),
        _ => Obstacle::Waits(needed.clone(), Box::new(why.clone())),
    }
}
