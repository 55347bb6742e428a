//! Builds the views of a member and of its tickets.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use litemap::LiteMap;

use super::consensus::proposer::Proposer;
use super::consensus::round::{Aim, Phase};
use super::context::Context;
use super::leases::tenure::Progress;
use super::leases::ticket::{Local, Locals, Readiness, Stage, State};
use super::membership::bootstrap;
use super::peers::Peer;
use super::standing::Standing;
use crate::attributes::Attributes;
use crate::ids::{MemberId, TicketName};
use crate::key::Key;
use crate::note::GiveUp;
use crate::ownership::Ownership;
use crate::revision::Revision;
use crate::value::Claim;
use crate::view::{
    CheckState, LocalState, LocalView, PeerView, RoundAim, RoundView, StandingView, TicketView,
};

pub(super) fn standing(cx: &Context, tickets: &Locals) -> StandingView {
    match &cx.standing {
        Standing::Bootstrapping(_) => StandingView::Bootstrapping {
            met: cx.memory.durable().met.keys().copied().collect(),
            left_over: bootstrap::left_over(cx, tickets).cloned().collect(),
        },
        Standing::Recovering(_) | Standing::Over => StandingView::Recovering,
        Standing::Settling { .. } => StandingView::Settling,
        Standing::Voting => StandingView::Voting,
        Standing::Quarantined => StandingView::Quarantined,
        Standing::Retired => StandingView::Retired,
    }
}

pub(super) fn peers(cx: &Context) -> LiteMap<MemberId, PeerView> {
    let others = cx.peers.iter().filter(|(id, _)| *id != cx.me());
    let view = |peer: &Peer| PeerView {
        heard: peer.heard.map(|at| at.boot),
        unknown_identity: peer.unknown.is_some(),
        // A readmitted member's incarnations begin at 2³² times the epoch that readmitted it.
        readmitted: peer.life.is_some_and(|life| life.incarnation.0 >> 32 > 0),
        clock_off: peer.clock_off,
    };
    others.map(|(id, peer)| (id, view(peer))).collect()
}

pub(super) fn revisions(cx: &Context) -> Vec<Arc<Revision>> {
    if cx.memory.register(&Revision::CURRENT).is_none() {
        return Vec::new();
    }
    let archived = (1..=Revision::KEPT)
        .filter_map(|slot| cx.memory.accepted(&Key::Configuration(slot))?.value.revision());
    let mut all: Vec<Arc<Revision>> = archived.chain(cx.revision()).cloned().collect();
    all.sort_unstable_by_key(|revision| revision.version);
    all.dedup_by_key(|revision| revision.version);
    all
}

pub(super) fn manual_ticket(cx: &Context, tickets: &Locals, ticket: &TicketName) -> TicketView {
    let claims: Vec<(MemberId, Claim)> = cx.claimants(ticket).map(|(site, claim)| (site, *claim)).collect();
    let newest = claims.iter().max_by_key(|(_, claim)| claim.token);
    let ownership = newest.map_or(Ownership::NEVER, |(site, claim)| Ownership::Held(claim.tenancy(*site)));
    let local = cx.is_site().then(|| {
        let (state, token) =
            tickets.get(ticket).map_or((LocalState::Idle, None), |local| local.manual.stage.shown());
        LocalView { state, token, cohort: None, deadline: None, ..local(cx, tickets, ticket) }
    });
    TicketView {
        listed: true,
        ownership,
        chosen: true,
        intent: None,
        attributes: all_attributes(cx, ticket),
        guard: None,
        parked: Vec::new(),
        local: local.map(Box::new),
        round: None,
        claims,
    }
}

pub(super) fn local(cx: &Context, tickets: &Locals, ticket: &TicketName) -> LocalView {
    let empty = Local::default();
    let local = tickets.get(ticket).unwrap_or(&empty);
    let (state, token) = match &local.state {
        State::Idle if local.lapsed => (LocalState::Stopped, local.receipt),
        State::Idle => (LocalState::Idle, None),
        State::Resuming { token, .. } => (LocalState::Resuming, Some(*token)),
        State::Arming(tenure) => (LocalState::Arming, Some(tenure.terms.token)),
        State::Held(tenure) => (LocalState::Held, Some(tenure.terms.token)),
        State::Leaving(tenure, _, Stage::Draining | Stage::Stopping) => {
            (LocalState::Stopping, Some(tenure.terms.token))
        }
        State::Leaving(tenure, _, Stage::Fencing) => (LocalState::Fencing, Some(tenure.terms.token)),
        State::Fencing { token, .. } => (LocalState::Fencing, Some(*token)),
        State::Stopped { token, .. } => (LocalState::Stopped, Some(*token)),
    };
    let cohort = local.state.tenure().and_then(|tenure| tenure.cohort);
    let own = local.state.tenure().filter(|_| cohort.is_none());
    let mut group = cx.settings.dependencies.leaders(ticket).filter_map(|it| tickets.get(it)).chain([local]);
    let has_failed = |it: &Local| match &it.state {
        State::Leaving(_, why, _) => *why == GiveUp::Unhealthy,
        State::Held(tenure) => matches!(tenure.progress, Progress::Draining | Progress::Restarting),
        _ => false,
    };
    let is_stopping = matches!(local.state, State::Leaving(..)) || has_failed(local);
    LocalView {
        state,
        token,
        starting: local.state.tenure().is_some_and(|tenure| tenure.progress != Progress::Running),
        stalled: local
            .state
            .tenure()
            .is_some_and(|tenure| matches!(tenure.progress, Progress::Waiting | Progress::Unfit(_))),
        takes_back: matches!(local.state, State::Idle) && local.lapsed,
        stops_after_failure: is_stopping && group.any(has_failed),
        renews_itself: local.state.tenure().is_some_and(|tenure| tenure.renews_itself),
        drill: local.drill.is_some(),
        deadline: own.and_then(|tenure| tenure.countdown.acknowledged()),
        cohort,
        evicted: local.manual.is_evicted,
        resting: local.resting.is_some(),
        check: match local.readiness {
            Readiness::Unknown if cx.check(ticket).is_none() => CheckState::None,
            Readiness::Unknown => CheckState::Unknown,
            Readiness::Checking(_) => CheckState::Running,
            Readiness::Passed(_) => CheckState::Passed,
            Readiness::Failed(_) => CheckState::Failed,
        },
    }
}

pub(super) fn round(proposer: &Proposer, ticket: &TicketName) -> Option<RoundView> {
    let round = proposer.round_for(ticket)?;
    let (agreed, accepting) = match &round.phase {
        Phase::Preparing(promises) => (promises.0.keys().copied().collect(), false),
        Phase::Accepting { votes, .. } => (votes.by.keys().copied().collect(), true),
    };
    Some(RoundView {
        ballot: round.ballot,
        aim: match round.aim {
            Aim::Acquire => RoundAim::Acquire,
            Aim::Renew => RoundAim::Renew,
            Aim::Resume => RoundAim::Resume,
            Aim::Release(_) => RoundAim::Release,
            Aim::Settle => RoundAim::Settle,
            Aim::Command(_)
            | Aim::Grant(_)
            | Aim::Complete
            | Aim::Failback(..)
            | Aim::MoveBack(..)
            | Aim::MoveGroup(..)
            | Aim::KeepGroupWhole(..)
            | Aim::SettleGroup(_)
            | Aim::Members
            | Aim::PauseAfterRecovery => RoundAim::DesiredState,
        },
        agreed,
        accepting,
        leased: round.leased.clone(),
    })
}

/// The attributes of `ticket` at every site that has any.
pub(super) fn all_attributes(cx: &Context, ticket: &TicketName) -> Vec<(MemberId, Arc<Attributes>)> {
    if !cx.memory.has_attributes() {
        return Vec::new();
    }
    let printed = |&site| Some((site, Arc::clone(cx.attributes(ticket, site)?)));
    cx.settings.members.keys().filter_map(printed).collect()
}
