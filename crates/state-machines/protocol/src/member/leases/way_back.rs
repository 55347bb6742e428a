//! Undoes a move whose start has failed, where an `auto` prerequisite keeps the last holder from taking over
//! (docs/dev/protocol.md, "Voluntary stops").

use sitegate_types::Now;

use super::tenure::Tenure;
use crate::attributes::Occasion;
use crate::ids::{MemberId, TicketName};
use crate::key::Key;
use crate::member::conditions::could_take;
use crate::member::context::Context;
use crate::rules::SiteState;
use crate::value::Intent;

/// The site to which this holder should move `ticket` back. That site loses no data, because the service has
/// not started since it stopped there.
pub(super) fn target(cx: &Context, now: Now, ticket: &TicketName, tenure: &Tenure) -> Option<MemberId> {
    let last = tenure.unstarted_since.filter(|_| tenure.has_failed_start)?;
    // The move back is not undone in turn.
    let intent = cx.intent(ticket).filter(|it| !it.paused && it.reason != Intent::MOVED_BACK)?;
    let others = || cx.settings.sites().filter(|site| *site != cx.me());
    let site = others().find(|site| intent.displaces(*site, last))?;
    // A start that writes attributes under its token knows best whether it has changed the data.
    let is_kept_by_holders = |site| {
        let accepted = cx.memory.accepted(&Key::Attributes(ticket.clone(), site));
        accepted.and_then(|it| it.value.writers()?.token).is_some()
    };
    let is_barred = cx.settings.dependencies.leader(ticket).is_some()
        || cx.settings.sites().any(is_kept_by_holders)
        || cx.rules(now).hindrance(ticket, site, SiteState::default(), Occasion::Granted).is_some();
    (!is_barred && !others().any(|other| could_take(cx, now, ticket, other))).then_some(site)
}
