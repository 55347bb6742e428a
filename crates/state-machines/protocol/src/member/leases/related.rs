//! The state of a ticket's dependencies and dependents at this site (docs/dev/protocol.md, "Dependencies").

use alloc::collections::BTreeSet;
use alloc::sync::Arc;

use sitegate_mutant::planted;
use sitegate_types::{Boot, Deadline, Now, Raw, Span};

use super::awaited::{Awaited, Inquiry, Presence};
use super::deadlines;
use super::group;
use super::tenure::Progress;
use super::ticket::{Local, Locals, Stage, State};
use crate::ids::{MemberId, Nonce, TicketName, Token};
use crate::member::context::Context;
use crate::message::Body;
use crate::ownership::Takeover;
use crate::timer::Soonest;
use crate::value::Intent;

/// A deadline after any clock reading.
const UNBOUNDED: Deadline = Deadline { boot: Boot(u64::MAX), raw: Raw(u64::MAX) };

/// A snapshot of the related tickets, taken while a site drives one ticket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Related {
    /// The state of the ticket's leader at this site, if it has one.
    pub(crate) leader: Option<Presence>,
    /// The latest deadline that the leaders allow; `None` if one of them has no lease here.
    pub(crate) latest: Option<Deadline>,
    /// Whether no follower can be running here. This is computed only while the ticket waits for that.
    pub(crate) followers_stopped: bool,
    was_waiting: bool,
    after: Started,
    /// When `after` will change without any new event.
    changes_at: Option<Boot>,
    /// Whether `after` was read, and so has to be kept up to date.
    is_consulted: bool,
}

/// Whether the tickets of `after` have started, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Started {
    Yes,
    /// An answer may be in transit.
    Unknown,
    No,
}

impl Related {
    /// The snapshot for a ticket without dependencies or dependents.
    pub(crate) const NONE: Self = Self {
        leader: None,
        latest: Some(UNBOUNDED),
        followers_stopped: true,
        was_waiting: false,
        after: Started::Yes,
        changes_at: None,
        is_consulted: false,
    };

    pub(crate) fn of(cx: &Context, tickets: &mut Locals, now: Now, ticket: &TicketName) -> Self {
        let dependencies = &cx.settings.dependencies;
        if !dependencies.involves(ticket) {
            return Self::NONE;
        }
        let needs = dependencies.needs(ticket);
        let was_waiting = tickets.get(ticket).is_some_and(waits_for_followers);
        let mut related = Self {
            was_waiting,
            leader: needs.with.as_ref().map(|leader| presence(cx, tickets, now, leader)),
            latest: within_leaders(cx, tickets, ticket, UNBOUNDED),
            followers_stopped: dependencies.followers(ticket).is_empty()
                || (was_waiting && have_followers_stopped(cx, tickets, ticket)),
            ..Self::NONE
        };
        for needed in needs.after.iter().filter(|_| !planted!(AfterIgnored)) {
            let (started, changes_at) = has_started(cx, tickets, now, needed);
            related.after = related.after.max(started);
            related.changes_at = related.changes_at.into_iter().chain(changes_at).min();
        }
        related
    }

    /// Whether the ticket has no leader, or one that runs here.
    pub(crate) fn has_leader_started(&self) -> bool {
        self.leader.is_none_or(|leader| leader == Presence::Running)
    }

    /// Whether the tickets of `after` have started. Their holders are asked afterwards, if necessary.
    pub(crate) fn consult(&mut self, soonest: &mut Soonest) -> Started {
        self.is_consulted = true;
        self.changes_at.into_iter().for_each(|at| soonest.boot(at));
        self.after
    }

    /// Runs after `ticket` was driven: wakes the tickets that wait for its changes, and exchanges
    /// `StartedAsk` and `Started` with other sites.
    pub(crate) fn follow_up(
        self,
        cx: &mut Context,
        tickets: &mut Locals,
        now: Now,
        ticket: &TicketName,
        soonest: &mut Soonest,
    ) {
        let is_asked_about = tickets.get(ticket).is_some_and(|local| local.awaited.is_some());
        if !is_asked_about && !cx.settings.dependencies.involves(ticket) {
            return;
        }
        let dependencies = Arc::clone(&cx.settings.dependencies);
        for needed in dependencies.needs(ticket).after.iter().filter(|_| self.is_consulted) {
            inquire(cx, tickets, now, needed, ticket);
        }
        let waits = |ticket: &TicketName| tickets.get(ticket).is_some_and(waits_for_followers);
        for leader in dependencies.leaders(ticket).filter(|leader| waits(leader)) {
            if !may_run(cx, tickets, ticket, Excused { silence: true, stopped: true }) {
                cx.drive_soon(now, leader);
            }
        }
        if waits(ticket) && !self.was_waiting {
            soonest.boot(now.boot); // its followers may have stopped already
        }
        group::report(cx, tickets, now, ticket, self.has_leader_started());
        if is_asked_about || !dependencies.dependents(ticket).is_empty() {
            serve_dependents(cx, tickets, now, ticket, soonest);
        }
    }
}

// `with`: a follower's lease lies within its leader's.

/// Shortens `deadline` so that the fencing of `ticket` ends before another site can take over one of its
/// leaders. `None` if a leader has no lease here.
pub(crate) fn within_leaders(
    cx: &Context,
    tickets: &Locals,
    ticket: &TicketName,
    deadline: Deadline,
) -> Option<Deadline> {
    let tenure_of = |ticket| tickets.get(ticket)?.state.tenure();
    let mut leaders = cx.settings.dependencies.leaders(ticket).filter(|_| !planted!(FollowerOutlivesLeader));
    leaders.try_fold(deadline, |deadline, leader| {
        let tenure = tenure_of(leader)?;
        // Until a majority's next acks arrive, the leader has only the deadline that it was last given.
        let end = deadlines::lease_end(cx, leader, tenure)
            .unwrap_or_else(|| cx.cohorts.countdown(tenure).ordered());
        // After a reload, the leader's lease may still have a shorter `acquire-after` than the follower
        // needs.
        let own = cx.settings.takeover_terms(ticket, tenure_of(ticket).map(|own| &own.terms));
        let longer = own.map_or(Span::ZERO, |(own, _)| own.minus(tenure.terms.acquire_after));
        let raw = Raw(end.raw.0.saturating_sub(longer.as_nanos()));
        Some(deadline.earlier(Deadline { boot: end.boot.minus(longer), raw }))
    })
}

fn presence(cx: &Context, tickets: &Locals, now: Now, ticket: &TicketName) -> Presence {
    let Some(local) = tickets.get(ticket) else { return Presence::Absent };
    match &local.state {
        State::Idle if local.report.is_some() => Presence::Resuming,
        State::Idle => Presence::Absent,
        State::Resuming { .. } => Presence::Resuming,
        State::Arming(_) => Presence::Starting,
        State::Held(tenure) if cx.cohorts.countdown(tenure).deadline().has_passed(now) => Presence::Lost,
        State::Held(tenure) => match tenure.progress {
            Progress::Running => Presence::Running,
            Progress::Waiting | Progress::Starting | Progress::Asking { .. } => Presence::Starting,
            Progress::Draining | Progress::Restarting | Progress::Unfit(_) => Presence::Restarting,
            Progress::GivingUp => Presence::Stopping,
        },
        State::Leaving(..) => Presence::Stopping,
        State::Fencing { .. } | State::Stopped { .. } => Presence::Lost,
    }
}

/// Whether the ticket's next step must wait until its followers have stopped.
fn waits_for_followers(local: &Local) -> bool {
    match &local.state {
        State::Held(tenure) => tenure.progress == Progress::Draining,
        state => matches!(state, State::Leaving(.., Stage::Draining) | State::Stopped { .. }),
    }
}

fn have_followers_stopped(cx: &Context, tickets: &mut Locals, ticket: &TicketName) -> bool {
    let followers = cx.settings.dependencies.followers(ticket);
    let first = awaited(tickets, ticket).follower.min(followers.len());
    let mut places = (first..followers.len()).chain(0..first);
    let state = tickets.get(ticket).map(|local| &local.state);
    let excused = Excused {
        silence: matches!(state, Some(State::Leaving(tenure, ..)) if tenure.terms.takeover == Takeover::Timed),
        stopped: matches!(state, Some(State::Held(_))),
    };
    let running = places.find(|&place| may_run(cx, tickets, &followers[place], excused));
    awaited(tickets, ticket).follower = running.unwrap_or(0);
    running.is_none()
}

/// The followers that a leader need not wait for, although they have no receipt.
#[derive(Clone, Copy)]
struct Excused {
    /// Those that only silent nodes may run. A timed leader releases nothing then, and its lease outlasts theirs.
    silence: bool,
    /// Those that have stopped under their lease. That is enough for a restart at this site.
    stopped: bool,
}

/// Whether anything of `ticket` or of its followers may run here.
fn may_run(cx: &Context, tickets: &Locals, ticket: &TicketName, excused: Excused) -> bool {
    let itself = tickets.get(ticket).is_some_and(|local| match local.state {
        State::Idle => local.report.as_ref().is_some_and(|it| it.armed.is_some() || it.fencing.is_some()),
        State::Stopped { .. } => false,
        State::Held(ref tenure) => !(excused.stopped && tenure.has_stopped),
        State::Fencing { .. } | State::Leaving(.., Stage::Fencing) if excused.silence => {
            cx.reviews.of(ticket).awaits_expiry != Some(cx.ownership(ticket).token())
        }
        _ => true,
    });
    let followers = cx.settings.dependencies.followers(ticket);
    itself || followers.iter().any(|follower| may_run(cx, tickets, follower, excused))
}

// `after`: the holder of a ticket is asked whether it has started.

/// Whether `ticket` has started at some site, and when that answer will change without any new event.
fn has_started(cx: &Context, tickets: &Locals, now: Now, ticket: &TicketName) -> (Started, Option<Boot>) {
    if presence(cx, tickets, now, ticket) == Presence::Running {
        return (Started::Yes, None);
    }
    if holder_elsewhere(cx, ticket).is_none() {
        return (Started::No, None);
    }
    let lifetime = cx.settings.timing.answer_lifetime();
    if let Some(age) = answer_age(cx, tickets, now, ticket).filter(|age| *age < lifetime) {
        let next = if age < lifetime.divided(2) { lifetime.divided(2) } else { lifetime };
        return (Started::Yes, Some(now.boot.plus(next.minus(age))));
    }
    let inquiry = tickets.get(ticket).and_then(|local| local.awaited.as_ref()?.inquiry.as_ref());
    let overdue = inquiry.map_or(now.boot, |inquiry| inquiry.since).plus(cx.asks_again());
    if now.boot < overdue { (Started::Unknown, Some(overdue)) } else { (Started::No, None) }
}

fn holder_elsewhere(cx: &Context, ticket: &TicketName) -> Option<(MemberId, Token)> {
    let tenancy = cx.ownership(ticket).held()?;
    (tenancy.site != cx.me() && cx.settings.is_site(tenancy.site)).then_some((tenancy.site, tenancy.token))
}

/// The age of the current holder's answer that `ticket` has started, counted from the question.
fn answer_age(cx: &Context, tickets: &Locals, now: Now, ticket: &TicketName) -> Option<Span> {
    let (asked, token) = tickets.get(ticket)?.awaited.as_ref()?.answer?;
    if planted!(StartedForEver) {
        return Some(Span::ZERO);
    }
    (token >= cx.ownership(ticket).token()).then(|| now.since_at_most(asked))
}

/// Schedules a question to the holder of `needed`, unless its last answer is still valid for a while.
fn inquire(cx: &mut Context, tickets: &mut Locals, now: Now, needed: &TicketName, waiting: &TicketName) {
    let renew_after = cx.settings.timing.answer_lifetime().divided(2);
    let is_fresh = answer_age(cx, tickets, now, needed).is_some_and(|age| age < renew_after);
    if is_fresh || holder_elsewhere(cx, needed).is_none() {
        return;
    }
    let inquiry = awaited(tickets, needed).inquiry.get_or_insert_with(|| {
        cx.drive_soon(now, needed);
        Inquiry { since: now.boot, sent: None, waiting: BTreeSet::new() }
    });
    inquiry.waiting.insert(waiting.clone());
}

fn serve_dependents(
    cx: &mut Context,
    tickets: &mut Locals,
    now: Now,
    ticket: &TicketName,
    soonest: &mut Soonest,
) {
    let presence = presence(cx, tickets, now, ticket);
    let own = tickets.get(ticket).and_then(|local| local.state.tenure()).map(|tenure| tenure.terms.token);
    let awaited = awaited(tickets, ticket);
    let seen = Some((presence, cx.ownership(ticket).held().map(|tenancy| tenancy.token)));
    let skips_stop = cx.intent(ticket).is_some_and(Intent::skips_stop);
    if core::mem::replace(&mut awaited.skips_stop, skips_stop) != skips_stop {
        for follower in Arc::clone(&cx.settings.dependencies).with_followers(ticket).skip(1) {
            cx.drive_soon(now, follower);
        }
    }
    if core::mem::replace(&mut awaited.seen, seen) != seen {
        for dependent in Arc::clone(&cx.settings.dependencies).dependents(ticket) {
            cx.drive_soon(now, dependent);
        }
    }
    if let Some(token) = own.filter(|_| presence == Presence::Running || planted!(HeldCountsAsStarted)) {
        for (site, (nonce, asked)) in core::mem::take(&mut awaited.askers) {
            cx.reply(site, nonce, Body::Started { ticket: ticket.clone(), asked, token });
        }
    }
    let (Some(inquiry), Some((holder, token))) = (&mut awaited.inquiry, holder_elsewhere(cx, ticket)) else {
        awaited.inquiry = None;
        return;
    };
    let pause = cx.settings.timing.heartbeat;
    let recent = inquiry.sent.filter(|(at, about)| *about == token && now.boot < at.plus(pause));
    if recent.is_none() {
        cx.send(holder, Body::StartedAsk { ticket: ticket.clone(), asked: now });
    }
    let (at, _) = *inquiry.sent.insert(recent.unwrap_or((now.boot, token)));
    soonest.boot(at.plus(pause));
}

/// Handles another site's request to be notified once `ticket` has started here.
pub(crate) fn on_ask(
    cx: &mut Context,
    tickets: &mut Locals,
    now: Now,
    (from, nonce): (MemberId, Nonce),
    ticket: &TicketName,
    asked: Now,
) {
    if cx.is_site() && cx.knows_ticket(ticket) {
        awaited(tickets, ticket).askers.insert(from, (nonce, asked));
        cx.drive_soon(now, ticket);
    }
}

/// Handles the holder's answer to the question sent at `asked`: `ticket` has started under `token`.
pub(crate) fn on_answer(
    cx: &mut Context,
    tickets: &mut Locals,
    now: Now,
    ticket: &TicketName,
    asked: Now,
    token: Token,
) {
    let Some(awaited) = tickets.get_mut(ticket).and_then(|local| local.awaited.as_mut()) else { return };
    awaited.answer = awaited.answer.max(Some((asked.min(now), token)));
    for waiting in awaited.inquiry.take().into_iter().flat_map(|inquiry| inquiry.waiting) {
        cx.drive_soon(now, &waiting);
    }
}

fn awaited<'l>(tickets: &'l mut Locals, ticket: &TicketName) -> &'l mut Awaited {
    tickets.or_default(ticket).awaited.get_or_insert_default()
}
