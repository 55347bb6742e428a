//! Moves a group once if a critical follower stays down (docs/dev/protocol.md, "Groups").
//!
//! Each essential follower records its state with its head whenever it is driven, so that the head need not
//! visit thousands of followers.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use sitegate_types::{Boot, Now, Span};

use super::site::Site;
use super::takers;
use super::tenure::{Progress, Tenure};
use super::ticket::{Local, Locals, Readiness, State};
use crate::attributes::Occasion;
use crate::ids::{MemberId, TicketName, Token};
use crate::key::Key;
use crate::member::consensus::round::Aim;
use crate::member::context::Context;
use crate::message::RequestId;
use crate::rules::SiteState;
use crate::timer::Soonest;

/// How long a critical follower without a `failover-after` may be down.
const FAILOVER_AFTER_DEFAULT: Span = Span::from_secs(30);
/// How long a group has to run whole before it may move again.
const SETTLED_AFTER: Span = Span::from_secs(600);
/// The shortest and the longest pause between two questions to other sites. Each runs a check there.
const ASK_PAUSES: (Span, Span) = (Span::from_secs(1), Span::from_secs(30));

/// The essential followers under one lease of their head.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Watch {
    token: Token,
    followers: BTreeMap<TicketName, Follower>,
    /// Since when all of them have been running.
    whole_since: Option<Boot>,
    /// The open question whether a site would take the group.
    asked: Option<(MemberId, RequestId)>,
    ask_at: Boot,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Follower {
    running_since: Option<Boot>,
    has_run: bool,
    /// When the current outage has lasted too long. It ends only once the service has run for as long as it may
    /// be down, so that a crash loop is one outage.
    due: Option<Boot>,
    /// Whether the service has failed in this outage, so that the time of a start counts too.
    has_failed: bool,
}

/// A follower's state at this moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    Runs,
    /// It is starting, or waits for the start of another ticket.
    Starts,
    /// It has no lease, although its leader runs. `is_hindered` means that this site cannot acquire one.
    Unheld {
        is_hindered: bool,
    },
    /// Its start has failed, or its service has crashed.
    Failed,
    /// The site has found its service down for long enough.
    Overdue,
}

impl Follower {
    /// This record after the follower has been seen in `condition`. `patience` is its `failover-after`.
    /// `goes_back_after` replaces that for a follower that cannot start after a move.
    fn seen(self, now: Boot, condition: Condition, patience: Span, goes_back_after: Option<Span>) -> Self {
        if condition == Condition::Runs {
            let due = self.due.filter(|_| self.has_failed);
            return Self { running_since: self.running_since.or(Some(now)), has_run: true, due, ..self };
        }
        let has_recovered = self.running_since.is_some_and(|since| now.since(since) >= patience);
        let due = self.due.filter(|_| !has_recovered);
        let has_failed = (self.has_failed && !has_recovered)
            || matches!(condition, Condition::Failed | Condition::Overdue);
        let wait = match condition {
            Condition::Runs | Condition::Starts => None,
            Condition::Overdue => Some(Span::ZERO),
            Condition::Unheld { is_hindered: false } => Some(patience),
            Condition::Unheld { is_hindered: true } | Condition::Failed => {
                Some(goes_back_after.filter(|_| !self.has_run).unwrap_or(patience))
            }
        };
        let due =
            due.filter(|_| has_failed || wait.is_some()).into_iter().chain(wait.map(|it| now.plus(it))).min();
        Self { running_since: None, due, has_failed, ..self }
    }
}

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
    let condition = condition(cx, now, ticket, local, has_leader_started);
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

fn condition(
    cx: &Context,
    now: Now,
    ticket: &TicketName,
    local: &Local,
    has_leader_started: bool,
) -> Condition {
    match &local.state {
        State::Held(tenure) => match tenure.progress {
            Progress::Running => Condition::Runs,
            _ if tenure.is_overdue => Condition::Overdue,
            _ if tenure.has_failed_start => Condition::Failed,
            Progress::Waiting | Progress::Starting => Condition::Starts,
            _ if !has_leader_started => Condition::Starts,
            _ => Condition::Failed,
        },
        State::Arming(_) | State::Resuming { .. } => Condition::Starts,
        _ if !has_leader_started => Condition::Starts,
        _ => {
            let last = cx.ownership(ticket).token();
            let occasion =
                cx.intent(ticket).map_or(Occasion::Takeover, |it| Occasion::of(it, cx.me(), last, false));
            let is_hindered = matches!(local.readiness, Readiness::Failed(_))
                || cx.firm_hindrance(now, ticket, true, occasion).is_some();
            Condition::Unheld { is_hindered }
        }
    }
}

/// The sites that may be asked to take the group of `head`, the best first.
pub(super) fn sites(cx: &Context, now: Now, head: &TicketName, fence_up: bool) -> Vec<MemberId> {
    let rules = cx.rules(now);
    if !rules.may_move_group(head) {
        return Vec::new();
    }
    let mut sites = rules.sites_for_group(head, cx.me(), |_, _| SiteState::default());
    sites.retain(|site| takers::may_hand_over(cx, now, head, *site, fence_up));
    sites
}

impl Watch {
    fn of(head: &mut Local, token: Token) -> &mut Self {
        let watch = &mut head.awaited.get_or_insert_default().group;
        if watch.token != token {
            *watch = Self { token, ..Self::default() };
        }
        watch
    }
}

impl Site<'_> {
    /// Moves the group of `head` when that is due, and allows another move once the group has run whole.
    pub(super) fn step_group(
        &mut self,
        now: Now,
        head: &TicketName,
        tenure: &Tenure,
        local: &mut Local,
        soonest: &mut Soonest,
    ) {
        if self.related.leader.is_some() || self.cx.settings.dependencies.critical_followers(head).is_empty()
        {
            return;
        }
        let may_move = tenure.progress == Progress::Running && local.drill.is_none();
        let watch = Watch::of(local, tenure.terms.token);
        let rules = self.cx.rules(now);
        let is_missing =
            |(name, it): &(&TicketName, &Follower)| it.running_since.is_none() && rules.is_essential(name);
        let missing = || watch.followers.iter().filter(is_missing);
        let due = missing().filter_map(|(_, follower)| follower.due).min().filter(|_| may_move);
        let is_whole = may_move && missing().next().is_none();
        watch.whole_since = is_whole.then(|| watch.whole_since.unwrap_or(now.boot));
        let whole_since = watch.whole_since;
        watch.asked.take_if(|_| due.is_none_or(|due| now.boot < due));
        let moved = self.cx.intent(head).filter(|it| it.is_automatic_move()).map(|it| it.version);
        let (at, version) = match (due, whole_since.zip(moved)) {
            (Some(due), _) if rules.may_move_group(head) => (due, None),
            (_, Some((since, version))) => (since.plus(SETTLED_AFTER), Some(version)),
            _ => return,
        };
        if now.boot < at {
            return soonest.boot(at);
        }
        soonest.boot(now.boot.plus(self.cx.settings.timing.heartbeat.min(ASK_PAUSES.0)));
        let token = tenure.terms.token;
        let aim = version
            .map(Aim::SettleGroup)
            .or_else(|| Some(Aim::MoveGroup(self.willing_site(now, head, local, (token, at))?, token)));
        if let Some(aim) = aim {
            self.proposer.begin(self.cx, now, &Key::Intent(head.clone()), 0, aim);
        }
    }

    /// The site that has agreed to take the group, whose move has been `due` since then. Without one, asks the
    /// sites in turn, with growing pauses.
    fn willing_site(
        &mut self,
        now: Now,
        head: &TicketName,
        local: &mut Local,
        (token, due): (Token, Boot),
    ) -> Option<MemberId> {
        let sites = sites(self.cx, now, head, self.fence_up);
        let &mut Watch { asked, ask_at, .. } = Watch::of(local, token);
        let has_agreed = |(site, id): &(MemberId, RequestId)| {
            sites.contains(site)
                && local.poll.as_ref().is_some_and(|poll| poll.id == *id && poll.has_agreed(*site))
        };
        if let Some((site, _)) = asked.filter(has_agreed) {
            return Some(site);
        }
        let is_open = |(site, id): &(MemberId, RequestId)| {
            local
                .poll
                .as_ref()
                .is_some_and(|poll| poll.id == *id && poll.answers_of(*site).flatten().next().is_none())
        };
        // The other site's check may be as slow as this one's.
        let wait = asked.filter(is_open).map_or(Span::ZERO, |_| self.cx.check_within(head));
        if now.boot < ask_at.plus(wait) {
            return None;
        }
        let last = asked.and_then(|(site, _)| sites.iter().position(|it| *it == site));
        let site = *last.and_then(|last| sites.get(last + 1)).or(sites.first())?;
        let id = takers::ask(self.cx, now, head, local, site);
        let pause =
            now.boot.since(due).divided(4).clamp(ASK_PAUSES.0, ASK_PAUSES.1).max(self.cx.asks_again());
        let watch = Watch::of(local, token);
        (watch.asked, watch.ask_at) = (Some((site, id)), now.boot.plus(pause));
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second at which a follower with a `failover-after` of 5 s is first due. Each letter is a second: runs,
    /// starts, unheld, hindered, failed, or overdue.
    fn due_at(seconds: &str, goes_back_after: Option<Span>) -> Option<u64> {
        let mut follower = Follower::default();
        let is_due = |(second, letter): &(u64, char)| {
            let condition = match letter {
                'r' => Condition::Runs,
                's' => Condition::Starts,
                'u' => Condition::Unheld { is_hindered: false },
                'h' => Condition::Unheld { is_hindered: true },
                'f' => Condition::Failed,
                _ => Condition::Overdue,
            };
            let now = Boot(1).plus(Span::from_secs(*second));
            follower = follower.seen(now, condition, Span::from_secs(5), goes_back_after);
            follower.running_since.is_none() && follower.due.is_some_and(|due| due <= now)
        };
        (0..).zip(seconds.chars()).find(is_due).map(|(second, _)| second)
    }

    #[test]
    fn follower_is_due_once_its_outage_has_lasted() {
        for (seconds, expected) in [
            ("ussssssssr", None),
            ("uuuuuuu", Some(5)),
            ("usfsfsfs", Some(7)),
            ("rfsrrrrrrfs", None),
            ("rfsrfsrfs", Some(7)),
            ("rro", Some(2)),
        ] {
            assert_eq!(due_at(seconds, None), expected, "{seconds}");
        }
    }

    #[test]
    fn group_goes_back_at_once_only_if_follower_has_not_run_since_the_move() {
        for (seconds, expected) in [("usf", Some(2)), ("h", Some(0)), ("usrfs", None), ("uuss", None)] {
            assert_eq!(due_at(seconds, Some(Span::ZERO)), expected, "{seconds}");
        }
    }
}
