//! The rules for a *group*: a ticket without a leader, which is its *head*, and all that follow it
//! (docs/dev/protocol.md, "Groups").

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::cell::LazyCell;

use sitegate_mutant::planted;

use super::{Rules, SiteState};
use crate::attributes::Occasion;
use crate::ids::{Ballot, MemberId, TicketName};

impl<'r> Rules<'r> {
    /// Whether the follower `ticket` should run once its head does: neither it nor a leader in between is
    /// revoked or paused.
    #[must_use]
    pub fn should_follow(self, ticket: &TicketName) -> bool {
        let dependencies = &self.settings().dependencies;
        let chain = dependencies.leaders(ticket).chain([ticket]);
        chain.filter(|name| dependencies.leader(name).is_some()).all(|name| self.may_be_acquired(name))
    }

    fn may_be_acquired(self, ticket: &TicketName) -> bool {
        self.registers.intent(ticket).is_some_and(|it| !it.wanted.forbids_leases() && !it.paused)
    }

    /// Whether `ticket` is a critical follower that should run, or leads one.
    #[must_use]
    pub fn is_essential(self, ticket: &TicketName) -> bool {
        let dependencies = &self.settings().dependencies;
        let itself = dependencies.needs(ticket).is_critical.then_some(ticket);
        itself.into_iter().chain(dependencies.critical_followers(ticket)).any(|it| self.should_follow(it))
    }

    /// The tickets that have to start at the new site if `holder` gives `ticket` up: the ticket itself, the
    /// followers that run with it, and the essential ones.
    pub fn group(self, ticket: &'r TicketName, holder: MemberId) -> impl Iterator<Item = &'r TicketName> {
        let is_held = move |name| self.registers.ownership(name).held().is_some_and(|it| it.site == holder);
        let all = self.settings().dependencies.with_followers(ticket);
        all.filter(move |name| *name == ticket || is_held(name) || self.is_essential(name))
    }

    /// Whether `after` would let the group of `ticket` start at `site`. Each ticket that it comes after needs a
    /// lease, or must be able to get one after the move: as a follower that cannot run at `holder`, or as another
    /// ticket that waits for one of the followers which are `down`.
    #[must_use]
    pub fn is_after_met(
        self,
        ticket: &'r TicketName,
        (holder, site): (MemberId, MemberId),
        down: &[TicketName],
    ) -> bool {
        let settings = self.settings();
        let dependencies = &settings.dependencies;
        let holder_of = |name| self.registers.ownership(name).held().map(|it| it.site);
        let admits = |name, site| {
            !settings.excludes(name, site) && self.unmet(name, site, Occasion::Takeover).is_none()
        };
        let waiting = LazyCell::new(|| dependencies.all_dependents(down));
        let has_site = |name| {
            if dependencies.leaders(name).any(|it| it == ticket) {
                return admits(name, site);
            }
            let fixed = holder_of(dependencies.head(name));
            let mut sites = settings.sites().filter(|it| fixed.is_none_or(|fixed| fixed == *it));
            waiting.contains(name) && sites.any(|it| admits(name, it))
        };
        let mut seen = BTreeSet::new();
        let mut open =
            Vec::from_iter(self.group(ticket, holder).flat_map(|it| &dependencies.needs(it).after));
        while let Some(name) = open.pop() {
            if holder_of(name).is_none() && seen.insert(name) {
                if !self.may_be_acquired(name) || !has_site(name) {
                    return false;
                }
                open.extend(dependencies.needs(name).all());
            }
        }
        true
    }

    /// The sites to which the group of `head` could move from `holder` without a loss, the best first. The site
    /// that the last move has left comes before the others.
    #[must_use]
    pub fn sites_for_group(
        self,
        head: &'r TicketName,
        holder: MemberId,
        state: impl Fn(MemberId, &TicketName) -> SiteState,
    ) -> Vec<MemberId> {
        let could_run = |site| {
            self.group(head, holder).all(|name| {
                self.may_be_acquired(name)
                    && self.hindrance(name, site, state(site, name), Occasion::Takeover).is_none()
            })
        };
        let settings = self.settings();
        let mut sites = Vec::from_iter(settings.sites().filter(|site| *site != holder && could_run(*site)));
        sites.sort_by_key(|site| settings.rank(head, self.moved_from(head, holder), *site));
        sites
    }

    /// The site that the last move of `head` has left, unless that is `holder`.
    pub(crate) fn moved_from(self, head: &TicketName, holder: MemberId) -> Option<MemberId> {
        let vacated = self.registers.intent(head)?.vacated()?;
        MemberId::new(Ballot::of(vacated).member()).filter(|site| *site != holder)
    }

    /// Whether a critical follower that stays down may move the group of `head`. It never leaves the site that
    /// the last such move has chosen, since the way back would look just as good, unless it is split there.
    #[must_use]
    pub fn may_move_group(self, head: &TicketName) -> bool {
        let holder = self.registers.ownership(head).held().map(|it| it.site);
        self.registers.intent(head).is_some_and(|it| {
            !holder.map_or_else(|| it.is_automatic_move(), |site| it.has_moved_group_to(site))
                || self.is_split(head)
                || planted!(GroupBounces)
        })
    }

    /// Whether an essential follower of `head` runs nowhere, and fails a prerequisite at the holder of `head`.
    #[must_use]
    pub fn is_split(self, head: &TicketName) -> bool {
        let is_unheld = |name: &TicketName| self.registers.ownership(name).held().is_none();
        let holder = self.registers.ownership(head).held().map(|it| it.site);
        holder.is_some_and(|site| self.followers_unmet(head, site).any(is_unheld))
            && !planted!(SplitGroupStays)
    }

    /// The essential followers of `head` that fail a prerequisite at `site`.
    pub(crate) fn followers_unmet<'a>(
        self,
        head: &'a TicketName,
        site: MemberId,
    ) -> impl Iterator<Item = &'a TicketName>
    where
        'r: 'a,
    {
        let dependencies = &self.settings().dependencies;
        let has_critical = !dependencies.critical_followers(head).is_empty();
        let followers = dependencies.with_followers(head).skip(1).take_while(move |_| has_critical);
        followers.filter(move |name| {
            self.unmet(name, site, Occasion::Takeover).is_some() && self.is_essential(name)
        })
    }

    /// Whether an essential follower of `head` may fail to start at `site`, while a third site could run them
    /// all. Only the registers are known of the other sites.
    #[must_use]
    pub fn splits_group(
        self,
        head: &'r TicketName,
        site: MemberId,
        state: impl Fn(&TicketName) -> SiteState,
    ) -> bool {
        let settings = self.settings();
        if settings.dependencies.critical_followers(head).is_empty() {
            return false;
        }
        let essential = || settings.dependencies.with_followers(head).filter(|name| self.is_essential(name));
        // A follower's check may need its leader.
        let could_start = |name, site, state: SiteState| {
            let state = SiteState { fails_check: false, ..state };
            !state.has_failed_start && self.hindrance(name, site, state, Occasion::Takeover).is_none()
        };
        let last = Ballot::of(self.registers.ownership(head).token());
        let mut others = settings.sites().filter(|other| *other != site && !last.is_of(*other));
        !essential().skip(1).all(|name| could_start(name, site, state(name)))
            && others.any(|other| essential().all(|name| could_start(name, other, SiteState::default())))
    }
}
