//! A rehearsed failover: the holder stops renewing one ticket, and withholds its release
//! (docs/dev/protocol.md, "Drills").

use alloc::sync::Arc;

use sitegate_mutant::planted;
use sitegate_types::{Now, Span};

use super::deadlines;
use super::tenure::Progress;
use super::ticket::{Local, State};
use crate::ids::{TicketName, Token};
use crate::member::context::Context;
use crate::note::Note;
use crate::ownership::Takeover;
use crate::timer::Soonest;

/// How long past the worst-case failover time the holder waits before it takes the ticket back.
const PATIENCE: Span = Span::from_secs(10);

/// Begins or cancels a drill of the lease with this `token`.
pub(crate) fn set(
    cx: &mut Context,
    now: Now,
    ticket: &TicketName,
    local: &mut Local,
    token: Token,
    on: bool,
) {
    cx.drive_soon(now, ticket);
    if !on {
        return cancel(cx, ticket, local);
    }
    let State::Held(tenure) = &mut local.state else { return };
    let terms = &tenure.terms;
    if local.drill.is_none() && terms.token == token && terms.takeover == Takeover::Timed {
        let last_rank = cx.settings.sites().count();
        let tickets = cx.settings.tickets.len();
        let bound =
            cx.settings.timing.failover_max(terms.expire, terms.acquire_after, false, last_rank, tickets);
        local.drill = Some((token, now.boot.plus(bound).plus(PATIENCE)));
        tenure.is_forgone = true;
        local.poll = None;
        deadlines::leave_cohort(cx, ticket, tenure);
        note_group(cx, ticket, token, Note::DrillBegan);
    }
}

/// Ends the drill once another site has the ticket. Cancels it when its time is up, or anything unexpected
/// happens.
pub(crate) fn step(
    cx: &mut Context,
    now: Now,
    ticket: &TicketName,
    local: &mut Local,
    has_successor: bool,
    soonest: &mut Soonest,
) {
    let Some((token, until)) = local.drill else { return };
    if cx.ownership(ticket).token() != token {
        local.drill = None;
        return;
    }
    let is_on_course = match &local.state {
        State::Held(tenure) => {
            tenure.progress == Progress::Running && tenure.terms.takeover == Takeover::Timed
        }
        State::Fencing { .. } | State::Stopped { .. } => true,
        _ => false,
    };
    let is_complete = cx.settings.members.keys().all(|member| !cx.is_lately_unheard(now, *member));
    let is_due = now.boot >= until && !planted!(DrillNeverEnds);
    if is_due || !is_on_course || !is_complete || !has_successor || !local.waiters.is_empty() {
        return cancel(cx, ticket, local);
    }
    soonest.boot(now.boot.plus(cx.settings.timing.heartbeat.divided(2)));
}

/// Cancels the drill, if there is one, because the service has not stopped.
pub(crate) fn fail(cx: &mut Context, now: Now, ticket: &TicketName, local: &mut Local) {
    if let Some((token, _)) = local.drill.filter(|_| !planted!(FailedDrillGoesOn)) {
        local.failed_drill = Some(token);
        set(cx, now, ticket, local, token, false);
    }
}

/// Cancels the drill. A lease that still runs is proposed again, and one that has ended is taken back.
fn cancel(cx: &mut Context, ticket: &TicketName, local: &mut Local) {
    let Some((token, _)) = local.drill.take() else { return };
    if let Some(tenure) = local.state.tenure_mut() {
        tenure.interrupt();
    }
    note_group(cx, ticket, token, Note::DrillCancelled);
}

/// Notes a step of the drill for its ticket, and for the followers whose leases end with that ticket's.
fn note_group(cx: &mut Context, ticket: &TicketName, token: Token, note: fn(TicketName, Token) -> Note) {
    cx.note(note(ticket.clone(), token));
    let settings = Arc::clone(&cx.settings);
    for follower in settings.dependencies.with_followers(ticket).skip(1) {
        if let Some(token) =
            cx.ownership(follower).held().filter(|it| it.site == settings.me).map(|it| it.token)
        {
            cx.note(note(follower.clone(), token));
        }
    }
}
