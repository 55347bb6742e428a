//! What a new configuration does to the tickets that are held.

use sitegate_api::RefusalCode;
use sitegate_assess::{Outlook, Snapshot, Ticket};
use sitegate_config::{Formation, Member};
use sitegate_host::clock::unix_ms;
use sitegate_host::few::few;
use sitegate_protocol::{Date, Occasion, StandbyMode, TicketName};

use super::Candidate;
use crate::api::series::{Series, Stop};
use crate::api::state::Observed;

/// Why a holder would stop a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Cause {
    #[error("the ticket is dropped")]
    Dropped,
    #[error("`manual` changes")]
    Manual,
    #[error("`never` excludes the holder")]
    Excluded,
    #[error("the holder does not meet a prerequisite")]
    Unmet,
    #[error("the holder does not have the ticket that `with` names")]
    Apart,
}

impl Candidate {
    /// Refuses a text after which a held ticket would run nowhere: that must not happen by accident, as in a rollback. Notes the
    /// tickets that would move.
    pub(super) async fn spares_held_tickets(&self, series: &Series, observed: &Observed) -> Result<(), Stop> {
        let configuration = series.api.shared.configuration.get();
        let outlook = series.api.monitor.outlook();
        let [before, after] = [&configuration.formation, &self.formation].map(|formation| Rules {
            formation,
            snapshot: &observed.snapshot,
            outlook: outlook.as_deref(),
            today: Date(unix_ms()),
        });
        let members = series.api.members(observed);
        let is_silent =
            |site: &Member| members.iter().any(|it| it.id == site.member_id().get() && !it.reachable);
        let (mut moved, mut stopped, mut unaffected) = (Vec::new(), Vec::new(), Vec::new());
        for (name, old) in &before.formation.tickets {
            let Some(ticket) = observed.snapshot.tickets.get(name) else { continue };
            let Some(holder) = before.holder(name) else { continue };
            let runs_on = ticket.has_no_deadline() && is_silent(holder);
            if runs_on && after.formation.tickets.get(name) != Some(old) {
                unaffected.push(format!("{name} at {}", holder.name));
            }
            let cause = match after.formation.tickets.get(name) {
                None => Some(Cause::Dropped),
                Some(new) if new.manual.is_some() != old.manual.is_some() => Some(Cause::Manual),
                // One that is on its way out already is not this text's doing.
                Some(_) if before.evicts(holder, name, Occasion::Held).is_some() => None,
                Some(_) => after.evicts(holder, name, Occasion::Held),
            };
            let Some(cause) = cause else { continue };
            let moves = !matches!(cause, Cause::Dropped | Cause::Manual) && after.has_site(name, ticket);
            let what = format!("{name} at {} ({cause}", holder.name);
            match (moves, after.awaited(name)) {
                (true, None) if runs_on => {}
                (true, None) => moved.push(format!("{what})")),
                (true, Some(needed)) => {
                    stopped.push(format!("{what}, and another site would wait for {needed})"));
                }
                (false, _) => stopped.push(format!("{what})")),
            }
        }
        if !unaffected.is_empty() {
            let held = few(unaffected.iter());
            series
                .note(format!("these tickets may keep running under the old configuration until their holders are reachable, because they need no quorum: {held}"))
                .await;
        }
        if !stopped.is_empty() {
            let text = format!(
                "this configuration would stop the resources of held tickets: {}",
                few(stopped.iter())
            );
            if !self.force {
                return Err(Stop::refused(
                    RefusalCode::HoldsTickets,
                    text,
                    "revoke them first, or add --force",
                ));
            }
            series.note(text).await;
        }
        if !moved.is_empty() {
            series
                .note(format!("this configuration stops, and moves to another site: {}", few(moved.iter())))
                .await;
        }
        Ok(())
    }
}

/// One configuration, applied to the tickets as they stand.
struct Rules<'r> {
    formation: &'r Formation,
    snapshot: &'r Snapshot,
    outlook: Option<&'r Outlook>,
    today: Date,
}

impl Rules<'_> {
    fn holder(&self, name: &TicketName) -> Option<&Member> {
        let holder = self.snapshot.holder(self.snapshot.tickets.get(name)?)?;
        self.formation.sites().find(|site| site.member_id() == holder)
    }

    /// Why `site` may not have the ticket on this occasion.
    fn evicts(&self, site: &Member, name: &TicketName, occasion: Occasion) -> Option<Cause> {
        let (terms, view) = (self.formation.tickets.get(name)?, self.snapshot.ticket(name)?);
        let attributes = view.attributes_at(site.member_id());
        let is_unmet =
            terms.prerequisites.iter().any(|it| it.is_unmet(occasion, attributes, Some(self.today)));
        let is_apart = |leader| self.holder(leader).is_none_or(|holder| holder.id != site.id);
        [
            (terms.never.contains(&site.name), Cause::Excluded),
            (is_unmet, Cause::Unmet),
            (terms.needs.with.as_ref().is_some_and(is_apart), Cause::Apart),
        ]
        .into_iter()
        .find_map(|(holds, cause)| holds.then_some(cause))
    }

    /// A ticket of `after` that no site is going to start. None of those is manual.
    fn awaited(&self, name: &TicketName) -> Option<&TicketName> {
        let after = &self.formation.tickets.get(name)?.needs.after;
        after.iter().find(|needed| self.snapshot.is_out(needed, false))
    }

    /// Whether any site may take the ticket over, and could do so now.
    fn has_site(&self, name: &TicketName, ticket: &Ticket) -> bool {
        let is_leased = self.formation.tickets.get(name).is_some_and(|terms| terms.manual.is_none());
        let is_able = |site| {
            self.snapshot.view.standby.get(&site).is_none_or(|mode| *mode == StandbyMode::Online)
                && self.outlook.is_none_or(|outlook| outlook.why_all_refused(site).is_none())
        };
        let may = |site: &Member| {
            is_able(site.member_id()) && self.evicts(site, name, Occasion::Takeover).is_none()
        };
        is_leased && !ticket.is_paused() && self.formation.sites().any(may)
    }
}
