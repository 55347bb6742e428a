//! The status of one ticket.

use std::collections::BTreeSet;
use std::sync::Arc;

use sitegate_api::{LeasedStatus, LocalStatus, RoundStatus, TicketStatus, Wanted};
use sitegate_assess::{Change, Outlook, Ticket};
use sitegate_protocol::{
    CheckState, FreeReason, LocalState, Ownership, RoundAim, Settings, Span, Takeover, TicketName,
};

use super::conditions::attributes;
use super::refusal::unwilling;
use super::state::Observed;
use crate::state::settings::Names;

/// The context from which a ticket's status is made.
pub(super) struct Context<'c> {
    pub(super) names: &'c Names,
    pub(super) settings: &'c Settings,
    /// Tickets that nothing fences here.
    pub(super) unfenced: &'c BTreeSet<TicketName>,
    /// The output of the ticket's last failed `before-acquire` check.
    pub(super) failed_check: Option<String>,
    pub(super) outlook: Option<Arc<Outlook>>,
    pub(super) observed: &'c Observed,
}

pub(super) fn ticket_status(name: &TicketName, ticket: &Ticket, context: &Context<'_>) -> TicketStatus {
    let Context { names, observed, .. } = context;
    let view = &ticket.view;
    let member = &observed.snapshot.view;
    let left = |guard| member.remaining(guard, observed.now);
    let intent = view.intent.as_ref().filter(|intent| intent.version > 0);
    let held = view.ownership.held();
    let configured = context.settings.tickets.get(name);
    let needs = context.settings.dependencies.needs(name);
    let manual = context.settings.is_manual(name);
    let (wanted, preferred) = match intent.map(|intent| intent.wanted.preferred()) {
        _ if manual => (Wanted::Manual, None),
        None => (Wanted::Unset, None),
        Some(None) => (Wanted::Revoked, None),
        Some(Some(preferred)) => (Wanted::Managed, preferred),
    };
    let takeover = held.map(|t| t.takeover).or(configured.map(|t| t.takeover)).unwrap_or(Takeover::Timed);
    let expire = held.map(|t| t.expire).or(configured.map(|t| t.expire)).unwrap_or_default();
    let acquire_after =
        held.map(|t| t.acquire_after).or(configured.map(|t| t.acquire_after)).unwrap_or_default();
    let facts =
        context.outlook.as_ref().map(|it| it.facts(&observed.snapshot).with(Change::Read(name, ticket)));
    TicketStatus {
        ticket: name.to_string(),
        listed: view.listed,
        wanted,
        preferred: preferred.map(|site| names.name(site)),
        paused: intent.is_some_and(|intent| intent.paused),
        handed_back: ticket
            .handed_back()
            .map(|it| sitegate_api::HandedBack { site: names.name(it.to), stopped: it.is_stopped }),
        unmanaged: ticket.is_unmanaged(),
        attested: intent.is_some_and(|intent| intent.attests(view.ownership.token())),
        intent_version: intent.map_or(0, |intent| intent.version),
        intent_by: intent.map(|intent| intent.author.who.clone()).unwrap_or_default(),
        intent_reason: intent.map(|intent| intent.reason.clone()).unwrap_or_default(),
        holder: observed.snapshot.holder(ticket).map(|site| names.name(site)),
        lost_holder: observed.snapshot.lost_holder(ticket).map(|site| names.name(site)),
        holders: view.claims.iter().map(|(site, _)| names.name(*site)).collect(),
        token: view.ownership.token().0,
        proof: proof(&view.ownership),
        takeovers: ticket.takeovers(),
        takeover: match takeover {
            _ if manual => sitegate_api::Takeover::Manual,
            Takeover::Timed => sitegate_api::Takeover::Timed,
            Takeover::Confirmed => sitegate_api::Takeover::Confirmed,
        },
        no_deadline: ticket.has_no_deadline(),
        expire_ms: expire.as_millis(),
        acquire_after_ms: acquire_after.as_millis(),
        chosen: view.chosen,
        guard_remaining_ms: view.guard.as_ref().and_then(left).map(Span::as_millis),
        parked: names.list(&view.parked),
        local: view.local.as_ref().map(|local| LocalStatus {
            state: local_state(local.state),
            token: local.token.map(|token| token.0),
            starting: local.starting,
            remaining_ms: member.deadline(local).map(|deadline| deadline.remaining(observed.now).as_millis()),
            refusal: facts
                .as_ref()
                .and_then(|facts| facts.own_refusal(name))
                .map(|why| unwilling(why).to_owned()),
            check: check_state(local.check),
            check_failed: context.failed_check.clone().filter(|_| local.check == CheckState::Failed),
            fence_failing: ticket.failing,
            unfenced: context.unfenced.contains(name),
            drill: local.drill,
            stops_after_failure: local.stops_after_failure,
        }),
        attributes: attributes(view, names),
        with: needs.with.as_ref().map(ToString::to_string),
        critical: needs.is_critical,
        moves_group_to: facts
            .as_ref()
            .and_then(|facts| facts.moves_group_to(name))
            .map(|site| names.name(site)),
        after: needs.after.iter().map(ToString::to_string).collect(),
        service: context.outlook.as_ref().and_then(|outlook| outlook.service(name, ticket)),
        condition: context
            .outlook
            .as_ref()
            .zip(facts.as_ref())
            .and_then(|(it, facts)| it.condition(facts, name)),
        forecast: facts.and_then(|facts| facts.forecast(name, observed.now)),
        round: view.round.as_ref().map(|round| RoundStatus {
            aim: aim(round.aim),
            ballot: round.ballot.to_string(),
            accepting: round.accepting,
            agreed: names.list(&round.agreed),
            leased: round
                .leased
                .iter()
                .map(|(by, (holder, until))| LeasedStatus {
                    by: names.name(*by),
                    holder: names.name(*holder),
                    remaining_ms: until.since(observed.now.boot).as_millis(),
                })
                .collect(),
        }),
    }
}

pub(super) const fn proof(ownership: &Ownership) -> Option<sitegate_api::FreeReason> {
    match ownership {
        Ownership::Held(_) => None,
        Ownership::Free { proof, .. } => Some(match proof {
            FreeReason::Never => sitegate_api::FreeReason::Never,
            FreeReason::Receipt => sitegate_api::FreeReason::Receipt,
            FreeReason::Waited => sitegate_api::FreeReason::Waited,
            FreeReason::Attested => sitegate_api::FreeReason::Attested,
        }),
    }
}

const fn local_state(state: LocalState) -> sitegate_api::LocalState {
    match state {
        LocalState::Idle => sitegate_api::LocalState::Idle,
        LocalState::Asking => sitegate_api::LocalState::Asking,
        LocalState::Resuming => sitegate_api::LocalState::Resuming,
        LocalState::Arming => sitegate_api::LocalState::Arming,
        LocalState::Held => sitegate_api::LocalState::Held,
        LocalState::Stopping => sitegate_api::LocalState::Stopping,
        LocalState::Fencing => sitegate_api::LocalState::Fencing,
        LocalState::Stopped => sitegate_api::LocalState::Stopped,
    }
}

const fn check_state(state: CheckState) -> sitegate_api::CheckState {
    match state {
        CheckState::None => sitegate_api::CheckState::None,
        CheckState::Unknown => sitegate_api::CheckState::Unknown,
        CheckState::Running => sitegate_api::CheckState::Running,
        CheckState::Passed => sitegate_api::CheckState::Passed,
        CheckState::Failed => sitegate_api::CheckState::Failed,
    }
}

const fn aim(aim: RoundAim) -> sitegate_api::Aim {
    match aim {
        RoundAim::Acquire => sitegate_api::Aim::Acquire,
        RoundAim::Renew => sitegate_api::Aim::Renew,
        RoundAim::Resume => sitegate_api::Aim::Resume,
        RoundAim::Release => sitegate_api::Aim::Release,
        RoundAim::Settle => sitegate_api::Aim::Settle,
        RoundAim::DesiredState => sitegate_api::Aim::Wish,
    }
}
