//! What a calm formation owes a group with a critical follower.

use sitegate_protocol::{Command, Intent, TicketName};

use crate::clock::SECOND;
use crate::world::World;

impl World {
    /// L2: a group that runs whole stays where it is, although a command has allowed it another move.
    /// L1: once a broken follower has moved it, it returns there after that site's power cut.
    pub(crate) fn test_group(&mut self) {
        let dependencies = self.plan.settings.dependencies.clone();
        let Some(follower) = self.plan.tickets.iter().find(|it| dependencies.needs(it).is_critical).cloned()
        else {
            return;
        };
        let head = dependencies.head(&follower);
        let Some((broken, token)) =
            self.holder(head).filter(|_| self.runs_whole(head) && !self.fails_back(head))
        else {
            return;
        };
        self.command(broken, Command::Resume(head.clone()));
        self.wait(10 * SECOND);
        self.expect_kept(&[(broken, token)], &self.holders(head), "although the group ran whole");

        let Some((_, token)) = self.holder(&follower) else { return };
        self.nodes[broken].broken = Some(follower.clone());
        self.deliver(broken, sitegate_protocol::Event::Unhealthy(follower.clone(), token));
        let site = |world: &Self| world.holder(head).map(|(site, _)| site);
        let has_left = |world: &Self| site(world) != Some(broken) && world.runs_whole(head);
        let within = self.aftermath_within() + 60 * SECOND;
        if self.until(10 * SECOND, has_left)
            && let Some(chosen) =
                site(self).filter(|it| self.may_lose_power(*it) && self.has_moved_itself(*it, head))
        {
            self.power_off(chosen);
            let is_stranded = self.until(2 * self.longest_lease(), |world| site(world) == Some(broken));
            self.boot(chosen);
            if is_stranded && !self.until(within, has_left) {
                let what = format!("{head} stays where {follower} is broken: {}", self.describe_all(head));
                self.checks.violate("L1", self.time, what);
            }
        }
        self.nodes[broken].broken = None;
        self.wait(within);
    }

    /// Whether `head` and its critical followers have started.
    pub(crate) fn runs_whole(&self, head: &TicketName) -> bool {
        let Some(process) = self.holder(head).and_then(|(site, _)| self.nodes[site].process.as_ref()) else {
            return false;
        };
        let member = process.member();
        let has_started = |it| {
            member.holds(it).is_some() && member.ticket_view(it).local.is_some_and(|local| !local.starting)
        };
        self.plan.settings.dependencies.critical_followers(head).iter().chain([head]).all(has_started)
    }

    fn has_moved_itself(&self, site: usize, head: &TicketName) -> bool {
        let intent = self.nodes[site].process.as_ref().and_then(|it| it.member().ticket_view(head).intent);
        intent.is_some_and(|it| Intent::is_automatic_move(&it))
    }
}
