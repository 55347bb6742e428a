//! Tracks the critical followers that may move a group (docs/dev/protocol.md, "Groups").
//!
//! Each essential follower records its state with its head whenever it is driven, so that the head need not
//! visit thousands of followers.

use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Now, Span};

use super::takers;
use super::tenure::Progress;
use super::ticket::{Local, Locals, Readiness, State};
use super::watch::{Condition, Follower, Watch};
use crate::attributes::Occasion;
use crate::ids::{MemberId, TicketName, Token};
use crate::member::context::Context;
use crate::rules::SiteState;

/// How long a critical follower without a `failover-after` may be down.
const FAILOVER_AFTER_DEFAULT: Span = Span::from_secs(30);

/// Records the state of `ticket` with its head, if it is an essential follower. Call it after driving the ticket.
pub(super) fn report(
    cx: &mut Context,
    tickets: &mut Locals,
    now: Now,
    ticket: &TicketName,
    has_leader_started: bool,
) {
    let dependencies = &cx.settings.dependencies;
    let may_be_essential =
        dependencies.needs(ticket).is_critical || !dependencies.critical_followers(ticket).is_empty();
    let Some(head) = dependencies.leaders(ticket).last().filter(|_| may_be_essential).cloned() else {
        return;
    };
    let Some(State::Held(led)) = tickets.get(&head).map(|local| &local.state) else { return };
    let token = led.terms.token;
    let Some(local) = tickets.get(ticket) else { return };
    // An essential ticket that has to start first has its own time limit. This ticket's limit begins after that start.
    let is_awaited = |needed: &TicketName| {
        let runs =
            |it: &Local| matches!(&it.state, State::Held(tenure) if tenure.progress == Progress::Running);
        *dependencies.head(needed) == head
            && cx.rules(now).is_essential(needed)
            && !tickets.get(needed).is_some_and(runs)
    };
    let may_start = has_leader_started && !dependencies.needs(ticket).after.iter().any(is_awaited);
    let condition = condition(cx, now, ticket, local, may_start);
    let counts = led.progress == Progress::Running && cx.rules(now).is_essential(ticket);
    let patience = cx.settings.local.get(ticket).and_then(|it| it.failover_after);
    // The attributes that the last holder has written may still be on their way.
    let grace = if condition == Condition::Failed { Span::ZERO } else { cx.asks_again() };
    let goes_back_after = cx.rules(now).moved_from(&head, cx.me()).map(|_| grace);

    let watch = Watch::of(tickets.or_default(&head), token);
    let before = watch.followers.get(ticket).copied();
    let known = before.unwrap_or_default();
    let after = if counts {
        known.seen(now.boot, condition, patience.unwrap_or(FAILOVER_AFTER_DEFAULT), goes_back_after)
    } else {
        Follower { has_run: known.has_run, ..Follower::default() }
    };
    watch.followers.insert(ticket.clone(), after);
    if before != Some(after) || !counts {
        cx.drive_soon(now, &head);
    }
}

fn condition(cx: &Context, now: Now, ticket: &TicketName, local: &Local, may_start: bool) -> Condition {
    match &local.state {
        State::Held(tenure) => match tenure.progress {
            Progress::Running => Condition::Runs,
            _ if tenure.is_overdue => Condition::Overdue,
            _ if tenure.has_failed_start => Condition::Failed,
            Progress::Waiting | Progress::Starting => Condition::Starts,
            _ if !may_start => Condition::Starts,
            _ => Condition::Failed,
        },
        State::Arming(_) | State::Resuming { .. } => Condition::Starts,
        _ if !may_start => Condition::Starts,
        _ => {
            let last = cx.ownership(ticket).token();
            let occasion =
                cx.intent(ticket).map_or(Occasion::Takeover, |it| Occasion::of(it, cx.me(), last, false));
            let is_hindered = matches!(local.readiness, Readiness::Failed(_))
                || cx.firm_hindrance(now, ticket, true, occasion).is_some();
            // Every other site would have to wait for that lease too.
            let awaits_lease = cx.ownership(ticket).held().is_some_and(|it| it.site != cx.me());
            if awaits_lease && !is_hindered && !planted!(OldLeaseMovesGroup) {
                Condition::Starts
            } else {
                Condition::Unheld { is_hindered }
            }
        }
    }
}

/// The sites that may be asked to take the group of `head`, in which the followers `down` do not run. The best comes first.
pub(super) fn sites(
    cx: &Context,
    now: Now,
    head: &TicketName,
    fence_up: bool,
    down: &[TicketName],
) -> Vec<MemberId> {
    let rules = cx.rules(now);
    if !rules.may_move_group(head) {
        return Vec::new();
    }
    let mut sites = rules.sites_for_group(head, cx.me(), |_, _| SiteState::default());
    sites.retain(|site| takers::may_hand_over(cx, now, head, *site, fence_up, down));
    sites
}

impl Watch {
    pub(super) fn of(head: &mut Local, token: Token) -> &mut Self {
        let watch = &mut head.awaited.get_or_insert_default().group;
        if watch.token != token {
            *watch = Self { token, ..Self::default() };
        }
        watch
    }
}
