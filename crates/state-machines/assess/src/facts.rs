//! The facts from which the place of every ticket follows, and the changes that can be tried on them.

use std::collections::{BTreeMap, BTreeSet};

use sitegate_protocol::{
    Attributes, Hindrance, Intent, MemberId, NoReceipt, Occasion, Ownership, Registers, Rules, Settings,
    SiteState, StandbyMode, StandingView, TicketName, TicketRefusal,
};

use crate::prospects::Prospects;
use crate::snapshot::{Snapshot, Ticket};

/// One member's knowledge of the formation, perhaps with changes that have not happened.
#[derive(Clone, Debug)]
pub struct Facts<'f> {
    pub(crate) prospects: &'f Prospects,
    pub(crate) snapshot: &'f Snapshot,
    pub(crate) settings: &'f Settings,
    pub(crate) lost: Option<MemberId>,
    standby: Option<(MemberId, StandbyMode)>,
    read: Option<(&'f TicketName, &'f Ticket)>,
    /// The checks that have just failed. If this is set, all others count as passed.
    failed_checks: Option<BTreeSet<(MemberId, TicketName)>>,
    /// A site that counts as up, online and done with its fences, whatever its last report says.
    recovered: Option<MemberId>,
    /// Whether a command may give a ticket to a site that is not ready.
    pub(crate) is_forced: bool,
    /// The desired states that commands would write.
    pub(crate) intents: BTreeMap<TicketName, Intent>,
    /// The manual tickets that commands would give to a site.
    pub(crate) claims: BTreeMap<TicketName, MemberId>,
}

/// A change that can be tried on [`Facts`]. Grants and moves can be refused, so [`Facts::give`] tries those.
#[derive(Clone, Debug)]
pub enum Change<'f> {
    /// A member loses power.
    Lost(MemberId),
    /// A site overcomes all that keeps it from answering, or from taking any ticket at all.
    Recovered(MemberId),
    /// An operator changes the standby mode of a site.
    Standby(MemberId, StandbyMode),
    /// An operator revokes a leased ticket.
    Revoked(&'f TicketName),
    /// Whether the operator has passed `--force`.
    Forced(bool),
    /// These settings come into force.
    Settings(&'f Settings),
    /// A quorum knows more about this ticket than the snapshot does.
    Read(&'f TicketName, &'f Ticket),
    /// The `before-acquire` checks have been run again, and only these have failed.
    Checked(BTreeSet<(MemberId, TicketName)>),
}

impl<'f> Facts<'f> {
    /// The current facts, without any hypothetical change.
    #[must_use]
    pub fn new(prospects: &'f Prospects, snapshot: &'f Snapshot) -> Self {
        Self {
            prospects,
            snapshot,
            settings: &prospects.settings,
            lost: None,
            standby: None,
            read: None,
            failed_checks: None,
            recovered: None,
            is_forced: false,
            intents: BTreeMap::new(),
            claims: BTreeMap::new(),
        }
    }

    /// The facts after `change`.
    #[must_use]
    pub fn with(mut self, change: Change<'f>) -> Self {
        match change {
            Change::Lost(member) => self.lost = Some(member),
            Change::Recovered(site) => {
                self.recovered = Some(site);
                self.standby = Some((site, StandbyMode::Online));
            }
            Change::Standby(site, mode) => self.standby = Some((site, mode)),
            Change::Revoked(ticket) => drop(self.intents.insert(ticket.clone(), Intent::initial())),
            Change::Forced(is_forced) => self.is_forced = is_forced,
            Change::Settings(settings) => self.settings = settings,
            Change::Read(name, ticket) => self.read = Some((name, ticket)),
            Change::Checked(failed) => self.failed_checks = Some(failed),
        }
        self
    }

    /// The protocol's rules, applied to these facts.
    #[must_use]
    pub fn rules(&self) -> Rules<'_> {
        Rules { registers: self, today: Some(self.prospects.today) }
    }

    /// Why `site` could not start `ticket` on this `occasion`.
    #[must_use]
    pub fn hindrance(&self, ticket: &TicketName, site: MemberId, occasion: Occasion) -> Option<Hindrance> {
        self.rules().hindrance(ticket, site, self.state(site, ticket), occasion)
    }

    /// Why this member would refuse `ticket` if it were asked, its prerequisites and its check aside. Its own
    /// state is newer than its last report.
    #[must_use]
    pub fn own_refusal(&self, ticket: &TicketName) -> Option<TicketRefusal> {
        let view = &self.snapshot.view;
        let local = self.ticket(ticket)?.view.local.as_ref()?;
        let state = SiteState {
            lacks_vote: view.standing != StandingView::Voting,
            has_departed: view.departing,
            lacks_fence: !view.fence_up,
            lacks_plan: !self.settings.local.contains_key(ticket),
            ..SiteState::default()
        };
        let hindrance = self.rules().hindrance(ticket, view.me, state, Occasion::Held);
        let hindrance = hindrance.filter(|why| why.is_firm() || !self.is_forced);
        let refusal = hindrance.map(|why| why.refusal()).filter(|why| *why != TicketRefusal::Unmet);
        refusal.or(local.resting.then_some(TicketRefusal::Resting))
    }

    /// Why this site could not prove that it has stopped `ticket` and its followers. Its own state is newer
    /// than its last report.
    #[must_use]
    pub fn own_lack_of_receipt(&self, ticket: &TicketName) -> Option<NoReceipt> {
        let view = &self.snapshot.view;
        let is_here = |name: &&TicketName| self.ownership(name).held().is_some_and(|it| it.site == view.me);
        let group = self.settings.dependencies.with_followers(ticket).filter(is_here);
        group.filter_map(|name| SiteState::reviewed(self.settings, &view.reviews, name).no_receipt()).min()
    }

    pub(crate) fn ticket(&self, name: &TicketName) -> Option<&'f Ticket> {
        let read = self.read.filter(|(read, _)| *read == name).map(|(_, ticket)| ticket);
        read.or_else(|| self.snapshot.tickets.get(name).map(|ticket| &**ticket))
    }

    /// The state of `site`, by its last report.
    pub(crate) fn state(&self, site: MemberId, ticket: &TicketName) -> SiteState {
        let Some(member) = self.prospects.member(site).filter(|_| self.lost != Some(site)) else {
            return SiteState { is_unreachable: true, ..SiteState::default() };
        };
        // A report has nothing about a ticket that the site is excluded from, or that its configuration does
        // not have yet.
        let in_force = &self.prospects.settings;
        let is_reported = in_force.tickets.contains_key(ticket) && !in_force.excludes(ticket, site);
        let state = if is_reported { member.state_for(ticket) } else { member.state };
        let mut state = state.with_attributes(self.attributes_at(ticket, site));
        if self.recovered == Some(site) {
            state = SiteState {
                is_unreachable: false,
                lacks_vote: false,
                cannot_commit: false,
                has_departed: false,
                lacks_fence: false,
                has_stuck_fence: false,
                ..state
            };
        }
        match &self.failed_checks {
            Some(failed) => SiteState { fails_check: failed.contains(&(site, ticket.clone())), ..state },
            None => state,
        }
    }

    /// Whether `site` rests after a failure of `ticket`. Any command for the ticket ends a rest.
    pub(crate) fn rests(&self, site: MemberId, ticket: &TicketName) -> bool {
        !self.intents.contains_key(ticket) && self.prospects.member(site).is_some_and(|it| it.rests(ticket))
    }

    /// Whether `site` could get the votes of a quorum.
    pub(crate) fn has_quorum(&self, site: MemberId) -> bool {
        let lost = self.lost.filter(|lost| self.settings.voters().any(|voter| voter == *lost));
        self.recovered == Some(site) || self.prospects.member(site).is_some_and(|it| it.has_quorum(lost))
    }
}

impl Registers for Facts<'_> {
    fn settings(&self) -> &Settings {
        self.settings
    }

    fn ownership(&self, ticket: &TicketName) -> &Ownership {
        self.ticket(ticket).map_or(&Ownership::NEVER, |ticket| &ticket.view.ownership)
    }

    fn intent(&self, ticket: &TicketName) -> Option<&Intent> {
        self.intents.get(ticket).or_else(|| self.ticket(ticket)?.view.intent.as_deref())
    }

    fn attributes_at(&self, ticket: &TicketName, site: MemberId) -> Option<&Attributes> {
        self.ticket(ticket)?.view.attributes_at(site)
    }

    fn standby_mode(&self, site: MemberId) -> StandbyMode {
        let changed = self.standby.filter(|(changed, _)| *changed == site).map(|(_, mode)| mode);
        changed.or_else(|| Some(self.prospects.member(site)?.standby)).unwrap_or(StandbyMode::Online)
    }
}
