//! The way out for a follower that does not run: a move of its group, by an operator or by the holder.

use sitegate_protocol::{MemberId, Occasion, Registers, SiteState, TicketName};

use crate::facts::Facts;
use crate::settle::{Obstacle, Outcome};

impl<'f> Facts<'f> {
    /// The followers of `ticket` that should start once it runs at `site`. Those that the configuration or an
    /// operator keeps from starting there are left out.
    pub fn awaited_followers(
        &self,
        ticket: &'f TicketName,
        site: MemberId,
    ) -> impl Iterator<Item = &'f TicketName> {
        let dependencies = &self.settings.dependencies;
        let is_kept_away = move |name: &TicketName| {
            let needs_free_ticket =
                |it: &TicketName| self.ownership(it).held().is_none() && !self.is_granted(it);
            self.settings.excludes(name, site) || dependencies.needs(name).after.iter().any(needs_free_ticket)
        };
        dependencies.with_followers(ticket).skip(1).filter(move |name| {
            self.rules().should_follow(name) && !dependencies.leaders(name).chain([*name]).any(is_kept_away)
        })
    }

    fn is_granted(&self, name: &TicketName) -> bool {
        self.ticket(name).is_some_and(|ticket| ticket.is_granted() && !ticket.is_paused())
    }

    /// Why no site runs a ticket, in words.
    #[must_use]
    pub fn describe(&self, obstacle: &Obstacle) -> String {
        self.prospects.describe(obstacle)
    }

    /// The best site that could run `follower` and the rest of its group, if the group moved there now.
    fn site_for(&self, follower: &TicketName) -> Option<MemberId> {
        let head = self.settings.dependencies.leaders(follower).last()?;
        let Outcome::Runs(holder) = self.settle(head) else { return None };
        let rules = self.rules();
        // A follower's check may need its leader.
        let state = |site, name: &TicketName| {
            let state = self.state(site, name);
            SiteState { fails_check: state.fails_check && name == head, ..state }
        };
        let could_start = |site: &MemberId| {
            rules.hindrance(follower, *site, state(*site, follower), Occasion::Takeover).is_none()
        };
        let can_leave = rules.group(head, holder).all(|name| self.state(holder, name).no_receipt().is_none());
        let sites = rules.sites_for_group(head, holder, state).into_iter();
        sites
            .filter(could_start)
            .filter(|site| rules.is_after_met(head, (holder, *site), core::slice::from_ref(follower)))
            .find(|site| can_leave && self.has_quorum(*site) && rules.should_follow(follower))
    }

    /// The site to which the holder moves the group if `follower` stays down.
    #[must_use]
    pub fn moves_group_to(&self, follower: &TicketName) -> Option<MemberId> {
        let head = self.settings.dependencies.leaders(follower).last()?;
        let rules = self.rules();
        (rules.is_essential(follower) && rules.may_move_group(head))
            .then(|| self.site_for(follower))?
            .filter(|site| !self.rests(*site, head))
    }

    /// The cure for a follower that does not run, as the end of a sentence; empty if no move would help.
    #[must_use]
    pub fn cure(&self, follower: &TicketName) -> String {
        let Some(site) = self.site_for(follower) else { return String::new() };
        let head = self.settings.dependencies.head(follower);
        let name = self.prospects.name(site);
        let command = format!("`sitegate move {head} --to {name}`");
        if self.moves_group_to(follower).is_some() {
            format!(
                "; if it stays down, {head} moves to {name} with its followers, and {command} does that now"
            )
        } else if self.rules().is_essential(follower) && !self.rules().may_move_group(head) {
            format!("; its group has moved once already, and {command} would move it again")
        } else {
            format!("; {command} would start it there")
        }
    }
}
