//! Moves a group once if a critical follower stays down, and keeps it whole (docs/dev/protocol.md, "Groups").

use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Boot, Now, Span};

use super::Site;
use crate::attributes::Occasion;
use crate::ids::{MemberId, TicketName, Token};
use crate::key::Key;
use crate::member::consensus::round::Aim;
use crate::member::leases::group::sites;
use crate::member::leases::takers;
use crate::member::leases::tenure::{Progress, Tenure};
use crate::member::leases::ticket::Local;
use crate::member::leases::watch::{Follower, Watch};
use crate::message::RequestId;
use crate::timer::Soonest;
use crate::value::Intent;

/// How long a group has to run whole before it may move again.
const SETTLED_AFTER: Span = Span::from_secs(600);
/// The shortest and the longest pause between two questions to other sites. Each runs a check there.
const ASK_PAUSES: (Span, Span) = (Span::from_secs(1), Span::from_secs(30));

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
        let due = due.or((planted!(HealthyGroupMoves) && may_move).then_some(now.boot));
        let is_whole = may_move && missing().next().is_none();
        watch.whole_since = is_whole.then(|| watch.whole_since.unwrap_or(now.boot));
        let whole_since = watch.whole_since;
        watch.asked.take_if(|_| due.is_none_or(|due| now.boot < due));
        let moved = self.cx.intent(head).filter(|it| it.is_automatic_move()).map(|it| it.version);
        if moved.is_none() {
            local.awaited.get_or_insert_default().returns.clear();
        }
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
        let aim = version.map(Aim::SettleGroup).or_else(|| {
            let site = self.willing_site(now, head, local, (token, at))?;
            let version = self.cx.intent(head)?.version;
            let is_split = self.cx.rules(now).is_split(head);
            Some(if is_split {
                Aim::KeepGroupWhole(site, token, version)
            } else {
                Aim::MoveGroup(site, token)
            })
        });
        if let Some(aim) = aim {
            self.proposer.begin(self.cx, now, &Key::Intent(head.clone()), 0, aim);
        }
    }

    /// The other site to which `head` is being moved, if its followers could run there.
    pub(super) fn able_target(&self, now: Now, head: &TicketName) -> Option<MemberId> {
        let target = self.cx.intent(head)?.wanted.preferred()?.filter(|site| *site != self.cx.me())?;
        self.cx.rules(now).followers_unmet(head, target).next().is_none().then_some(target)
    }

    /// Turns a move around whose target has lost a follower's prerequisite while the followers stopped. Returns
    /// whether the head has to wait for that.
    pub(super) fn keep_group_whole(
        &mut self,
        now: Now,
        head: &TicketName,
        tenure: &Tenure,
        soonest: &mut Soonest,
    ) -> bool {
        let Some(target) = tenure.target.filter(|_| self.related.followers_stopped) else { return false };
        let (me, rules) = (self.cx.me(), self.cx.rules(now));
        let is_current = |it: &&Intent| !it.paused && it.wanted.preferred() == Some(Some(target));
        let Some(version) = self.cx.intent(head).filter(is_current).map(|it| it.version) else {
            return false;
        };
        let splits = |site| rules.followers_unmet(head, site).next().is_some();
        let may_stay = !splits(me)
            && !self.cx.departs()
            && self.cx.firm_hindrance(now, head, self.fence_up, Occasion::Granted).is_none();
        if !splits(target) || !may_stay || planted!(LeaderLeavesFollower) {
            return false;
        }
        let aim = Aim::KeepGroupWhole(me, tenure.terms.token, version);
        self.proposer.begin(self.cx, now, &Key::Intent(head.clone()), 0, aim);
        soonest.boot(now.boot.plus(self.cx.settings.timing.retry()));
        true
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
        let followers = Watch::of(local, token).followers.iter();
        let down = Vec::from_iter(followers.filter(|(_, it)| it.is_down()).map(|(name, _)| name.clone()));
        let mut sites = sites(self.cx, now, head, self.fence_up, &down);
        // A site that keeps handing the group back gets it again only after it has restarted.
        let life = |site| Some(self.cx.peers.get(site)?.life?.nonce);
        let returns = &local.awaited.get_or_insert_default().returns;
        let is_split = self.cx.rules(now).is_split(head);
        sites.retain(|site| {
            is_split || returns.get(site).is_none_or(|(then, under)| *then != life(*site) || *under == token)
        });
        let &mut Watch { asked, ask_at, .. } = Watch::of(local, token);
        let has_agreed = |(site, id): &(MemberId, RequestId)| {
            sites.contains(site)
                && local.poll.as_ref().is_some_and(|poll| poll.id == *id && poll.has_agreed(*site))
        };
        if let Some((site, _)) = asked.filter(has_agreed) {
            if self.cx.intent(head).is_some_and(Intent::is_automatic_move) {
                local.awaited.get_or_insert_default().returns.insert(site, (life(site), token));
            }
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
