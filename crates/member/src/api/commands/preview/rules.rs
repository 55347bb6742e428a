//! The protocol's rules for `grant` and `move` (docs/dev/protocol.md, "Desired state"), applied to a snapshot.

use std::collections::BTreeSet;

use sitegate_assess::Snapshot;
use sitegate_protocol::{
    Applicant, Command, CommandRefusal, Dependencies, Intent, MemberId, Occasion, Settings, StandbyMode,
    StandingView, Takeover, TicketName, TicketView, Wanted,
};

use crate::api::conditions::applicant;

/// How a ticket would get to its new site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Route {
    /// The site already holds the ticket.
    Stays,
    /// No site has to give the ticket up.
    Free,
    /// This holder would hand the ticket over.
    From(MemberId),
    /// This holder is unreachable, and its lease has to expire.
    AfterLease(MemberId),
    /// This holder is unreachable, and takeover is `confirmed`.
    AfterReceipt(MemberId),
    /// This holder of a manual ticket would not be asked.
    Forced(MemberId),
}

pub(super) struct Rules<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) settings: &'a Settings,
    pub(super) unreachable: BTreeSet<MemberId>,
    /// The tickets that the same request gives to the site before this one.
    pub(super) arriving: BTreeSet<TicketName>,
}

impl Rules<'_> {
    /// What `command` would do, unless the new site declines the ticket for a reason that only that site knows.
    pub(super) fn route(&self, command: &Command) -> Result<Route, CommandRefusal> {
        let (Command::Grant(ticket, site)
        | Command::GrantUnasked(ticket, site)
        | Command::Move(ticket, site)) = command
        else {
            unreachable!("only grants and moves have dry runs")
        };
        let is_manual = self.settings.is_manual(ticket);
        if self.snapshot.view.standing != StandingView::Voting {
            return Err(CommandRefusal::NotVoting);
        }
        if matches!(command, Command::GrantUnasked(..)) && !is_manual {
            return Err(CommandRefusal::NotManual);
        }
        if !self.settings.is_site(*site) {
            return Err(CommandRefusal::NotASite(*site));
        }
        let view = self.snapshot.ticket(ticket).ok_or(CommandRefusal::NoSuchTicket)?;
        self.check_leader(ticket, *site)?;
        if view.intent.as_ref().is_some_and(|intent| intent.paused) {
            return Err(CommandRefusal::Paused);
        }
        self.check_site(ticket, view, *site)?;
        if is_manual { self.manual(command, view, *site) } else { self.leased(command, view, *site) }
    }

    fn check_leader(&self, ticket: &TicketName, site: MemberId) -> Result<(), CommandRefusal> {
        let leader = self.settings.dependencies.leaders(ticket).last();
        let kept = leader.filter(|leader| !self.arriving.contains(*leader)).and_then(|leader| {
            let view = self.snapshot.ticket(leader)?;
            let holder = Dependencies::kept_elsewhere(&view.ownership, view.intent.as_deref(), site)?;
            Some(CommandRefusal::Follows(leader.clone(), holder))
        });
        kept.map_or(Ok(()), Err)
    }

    fn check_site(
        &self,
        ticket: &TicketName,
        view: &TicketView,
        site: MemberId,
    ) -> Result<(), CommandRefusal> {
        let member = &self.snapshot.view;
        let stands_by = member.standby.get(&site).is_some_and(|mode| *mode != StandbyMode::Online)
            || member.membership.as_ref().is_some_and(|membership| !membership.lets_acquire(site));
        let applicant = Applicant { stands_by, ..applicant(view, site) };
        if let Some(why) = self.settings.conditions(ticket).unfit(applicant, Occasion::Granted) {
            return Err(why.refusal(site));
        }
        if self.unreachable.contains(&site) {
            return Err(CommandRefusal::Unreachable(site));
        }
        Ok(())
    }

    fn leased(&self, command: &Command, view: &TicketView, site: MemberId) -> Result<Route, CommandRefusal> {
        let intent = view.intent.as_deref().cloned().unwrap_or_else(Intent::initial);
        let is_move = matches!(command, Command::Move(..));
        if is_move && intent.wanted == Wanted::Revoked {
            return Err(CommandRefusal::Revoked);
        }
        let follows =
            command.ticket().is_some_and(|ticket| self.settings.dependencies.leader(ticket).is_some());
        let Some(tenancy) = view.ownership.held() else {
            let is_under_way = follows || intent.wanted.preferred() == Some(Some(site));
            return if is_move && !is_under_way { Err(CommandRefusal::NotHeld) } else { Ok(Route::Free) };
        };
        let holder = tenancy.site;
        let is_leaving = intent.wanted == Wanted::Revoked || intent.vacate >= Some(tenancy.token);
        match tenancy.takeover {
            _ if intent.attests(tenancy.token) => Ok(Route::Free),
            _ if holder == site && !is_leaving => Ok(Route::Stays),
            _ if !is_move && !is_leaving && !follows => Err(CommandRefusal::HeldElsewhere(holder)),
            _ if !self.unreachable.contains(&holder) => Ok(Route::From(holder)),
            Takeover::Timed => Ok(Route::AfterLease(holder)),
            Takeover::Confirmed => Ok(Route::AfterReceipt(holder)),
        }
    }

    fn manual(&self, command: &Command, view: &TicketView, site: MemberId) -> Result<Route, CommandRefusal> {
        let other_holder = view.claims.iter().map(|(holder, _)| *holder).find(|holder| *holder != site);
        let holder = view.ownership.held().map(|tenancy| tenancy.site);
        let silent = self.settings.sites().find(|site| self.unreachable.contains(site));
        match (command, other_holder, silent) {
            (_, None, _) if holder == Some(site) => Ok(Route::Stays),
            (Command::GrantUnasked(..), other, _) => Ok(other.map_or(Route::Free, Route::Forced)),
            (Command::Move(..), None, _) => Err(CommandRefusal::NotHeld),
            (Command::Move(..), _, Some(silent)) => Err(CommandRefusal::Unreachable(silent)),
            (Command::Move(..), Some(other), None) if holder != Some(site) => Ok(Route::From(other)),
            (_, Some(other), _) => Err(CommandRefusal::ClaimedBy(other)),
            (_, None, Some(silent)) => Err(CommandRefusal::Unanswered(silent)),
            (_, None, None) => Ok(Route::Free),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use sitegate_protocol::{Ownership, Tenancy, Token};

    use super::*;
    use crate::example;

    #[test]
    fn an_unreachable_holder_is_waited_for_until_it_is_attested_dead() {
        let settings = crate::state::settings::settings(&example::configuration("tiebreak", ""), None);
        let [paris, lyon] = [1, 2].map(|id| MemberId::new(id).unwrap());
        let db = TicketName::new("db").unwrap();
        let route = |takeover, attested, command: fn(TicketName, MemberId) -> Command| {
            let wanted = Wanted::Managed { preferred: Some(paris) };
            let intent = Some(Arc::new(Intent { version: 1, wanted, attested, ..Intent::initial() }));
            let ownership = Ownership::Held(Tenancy { takeover, ..example::tenancy() });
            let mut snapshot = example::snapshot(&[]);
            snapshot.put(&db, TicketView { intent, ownership, ..example::ticket_view() }, false);
            Rules {
                snapshot: &snapshot,
                settings: &settings,
                unreachable: [paris].into(),
                arriving: [].into(),
            }
            .route(&command(db.clone(), lyon))
        };
        assert_eq!(route(Takeover::Timed, None, Command::Move), Ok(Route::AfterLease(paris)));
        assert_eq!(route(Takeover::Confirmed, None, Command::Move), Ok(Route::AfterReceipt(paris)));
        assert_eq!(route(Takeover::Timed, None, Command::Grant), Err(CommandRefusal::HeldElsewhere(paris)));
        assert_eq!(route(Takeover::Confirmed, Some(Token(257)), Command::Grant), Ok(Route::Free));
    }
}
