//! What a member says of itself, from what its parts know.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use litemap::LiteMap;

use super::Member;
use super::peers::Peer;
use super::round::{Aim, Phase};
use super::standing::Standing;
use super::tenure::Progress;
use super::ticket::{Local, Readiness, Stage, State};
use crate::ids::{MemberId, TicketName, Token};
use crate::key::Key;
use crate::ownership::Ownership;
use crate::revision::Revision;
use crate::touched::Touched;
use crate::value::Claim;
use crate::view::{LocalView, PeerView, RoundView, StandingView, TicketView, View};
use sitegate_types::Now;

impl Member {
    /// What this member can say of itself. Costs the same however many tickets there are.
    #[must_use]
    pub fn view(&self) -> View {
        let standby = self.cx.settings.sites().map(|site| (site, self.cx.standby_mode(site))).collect();
        View {
            me: self.cx.me(),
            life: self.cx.life,
            lsn: self.cx.memory.lsn(),
            epoch: self.cx.epoch(),
            standing: self.standing_view(),
            bar: self.pulse.bar(),
            fence_up: self.fence.is_up(),
            peers: self.peers_view(),
            standby,
            registers: self.cx.memory.durable().registers.len(),
            membership: self.cx.memory.durable().membership.clone(),
            obstacle: self.changes.obstacle.clone(),
            revisions: self.revisions(),
            departing: self.cx.departing,
            heartbeats: self.acceptor.support().heartbeats().collect(),
            cohorts: self
                .cx
                .cohorts
                .iter()
                .filter_map(|(id, c)| Some((id, c.countdown.acknowledged()?)))
                .collect(),
        }
    }

    /// All tickets that are configured here or were ever heard of.
    #[must_use]
    pub fn tickets(&self) -> Vec<TicketName> {
        self.cx.known_tickets()
    }

    /// The tickets of which the last event may have changed the view; some more than once.
    pub fn changed(&self) -> impl Iterator<Item = &TicketName> {
        let parts =
            [&self.cx.memory.touched, &self.proposer.touched, &self.acceptor.touched, &self.tickets.touched];
        parts.into_iter().chain([&self.acceptor.support().touched]).flat_map(Touched::one_by_one)
    }

    fn revisions(&self) -> Vec<Arc<Revision>> {
        if self.cx.memory.register(&Revision::CURRENT).is_none() {
            return Vec::new();
        }
        let archived = (1..=Revision::KEPT)
            .filter_map(|slot| self.cx.memory.accepted(&Key::Configuration(slot))?.value.revision());
        let mut all: Vec<Arc<Revision>> = archived.chain(self.cx.revision()).cloned().collect();
        all.sort_unstable_by_key(|revision| revision.version);
        all.dedup_by_key(|revision| revision.version);
        all
    }

    fn standing_view(&self) -> StandingView {
        match &self.cx.standing {
            Standing::Unborn(_) => StandingView::Unborn {
                met: self.cx.memory.durable().met.keys().copied().collect(),
                left_over: self.left_over().cloned().collect(),
            },
            Standing::Recovering(_) | Standing::Over => StandingView::Recovering,
            Standing::Settling { .. } => StandingView::Settling,
            Standing::Voting => StandingView::Voting,
            Standing::Quarantined => StandingView::Quarantined,
            Standing::Retired => StandingView::Retired,
        }
    }

    fn peers_view(&self) -> LiteMap<MemberId, PeerView> {
        let others = self.cx.peers.iter().filter(|(id, _)| *id != self.cx.me());
        let view = |peer: &Peer| PeerView {
            heard: peer.heard.map(|at| at.boot),
            stranger: peer.stranger.is_some(),
            // Its incarnations begin at 2³² times the epoch that readmitted it.
            readmitted: peer.life.is_some_and(|life| life.incarnation.0 >> 32 > 0),
            clock_off: peer.clock_off,
        };
        others.map(|(id, peer)| (id, view(peer))).collect()
    }

    /// What this member can say of one ticket.
    #[must_use]
    pub fn ticket_view(&self, ticket: &TicketName) -> TicketView {
        if self.cx.settings.is_manual(ticket) {
            return self.manual_view(ticket);
        }
        TicketView {
            listed: self.cx.settings.tickets.contains_key(ticket),
            ownership: self.cx.ownership(ticket).clone(),
            chosen: self.cx.is_chosen(&Key::Ownership(ticket.clone())),
            intent: self.cx.shared_intent(ticket),
            attributes: self.cx.all_attributes(ticket),
            guard: self.acceptor.support().guard_view(ticket),
            parked: self.acceptor.parked(ticket).collect(),
            local: self.cx.is_site().then(|| Box::new(self.local_view(ticket))),
            round: self.round_view(ticket).map(Box::new),
            claims: Vec::new(),
        }
    }

    fn manual_view(&self, ticket: &TicketName) -> TicketView {
        let claims: Vec<(MemberId, Claim)> =
            self.cx.claimants(ticket).map(|(site, claim)| (site, *claim)).collect();
        let newest = claims.iter().max_by_key(|(_, claim)| claim.token);
        let ownership =
            newest.map_or(Ownership::NEVER, |(site, claim)| Ownership::Held(claim.tenancy(*site)));
        let local = self.cx.is_site().then(|| {
            let (state, token) =
                self.tickets.get(ticket).map_or(("idle", None), |local| local.manual.stage.shown());
            LocalView { state, token, cohort: None, deadline: None, ..self.local_view(ticket) }
        });
        TicketView {
            listed: true,
            ownership,
            chosen: true,
            intent: None,
            attributes: self.cx.all_attributes(ticket),
            guard: None,
            parked: Vec::new(),
            local: local.map(Box::new),
            round: None,
            claims,
        }
    }

    /// The tenure of `ticket` that this member guards or guarded last, and when it was renewed last: what its guard counts
    /// from. For the journal.
    #[must_use]
    pub fn last_renewal(&self, ticket: &TicketName) -> Option<(Token, Now)> {
        self.acceptor.last_renewal(ticket)
    }

    fn local_view(&self, ticket: &TicketName) -> LocalView {
        let empty = Local::default();
        let local = self.tickets.get(ticket).unwrap_or(&empty);
        let (state, token) = match &local.state {
            State::Idle => ("idle", None),
            State::Resuming { token, .. } => ("resuming", Some(*token)),
            State::Arming(tenure) => ("arming", Some(tenure.terms.token)),
            State::Held(tenure) => ("held", Some(tenure.terms.token)),
            State::Leaving(tenure, _, Stage::Stopping) => ("stopping", Some(tenure.terms.token)),
            State::Leaving(tenure, _, Stage::Fencing) => ("fencing", Some(tenure.terms.token)),
            State::Fencing { token, .. } => ("fencing", Some(*token)),
            State::Stopped { token, .. } => ("stopped", Some(*token)),
        };
        let cohort = local.state.tenure().and_then(|tenure| tenure.cohort);
        let own = local.state.tenure().filter(|_| cohort.is_none());
        LocalView {
            state,
            token,
            starting: local.state.tenure().is_some_and(|tenure| tenure.progress != Progress::Running),
            deadline: own.and_then(|tenure| tenure.countdown.acknowledged()),
            cohort,
            configured: self.cx.is_configured(ticket),
            resting: local.resting.is_some(),
            check: match local.readiness {
                Readiness::Unknown if self.cx.check(ticket).is_none() => "none",
                Readiness::Unknown => "unknown",
                Readiness::Checking(_) => "running",
                Readiness::Passed(_) => "passed",
                Readiness::Failed(_) => "failed",
            },
        }
    }

    fn round_view(&self, ticket: &TicketName) -> Option<RoundView> {
        let round = self.proposer.round_for(ticket)?;
        let (agreed, accepting) = match &round.phase {
            Phase::Preparing(promises) => (promises.0.keys().copied().collect(), false),
            Phase::Accepting { votes, .. } => (votes.by.keys().copied().collect(), true),
        };
        Some(RoundView {
            ballot: round.ballot,
            aim: match round.aim {
                Aim::Acquire => "acquire",
                Aim::Renew => "renew",
                Aim::Resume => "resume",
                Aim::Release(_) => "release",
                Aim::Settle => "settle",
                Aim::Command(_)
                | Aim::Grant(_)
                | Aim::Complete
                | Aim::Flap
                | Aim::Failback(..)
                | Aim::Members
                | Aim::PauseAfterRecovery => "wish",
            },
            agreed,
            accepting,
            leased: round.leased.clone(),
        })
    }
}
