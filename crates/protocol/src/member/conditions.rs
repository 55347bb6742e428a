//! Whether a site may have a ticket, by configuration and by what is said about the ticket there (docs/dev/protocol.md, "Attributes").

use sitegate_mutant::planted;
use sitegate_types::{Boot, Now, Span};

use super::context::Context;
use crate::attributes::{Attribute, Attributes, Date, Occasion, Prerequisite};
use crate::ids::{MemberId, TicketName};

/// A prerequisite, and the attribute that it asks for, if that is set.
type Lack<'c> = (&'c Prerequisite, Option<&'c Attribute>);

/// What `site` lacks to have `ticket` on that occasion, as far as this member knows.
pub(super) fn unmet<'c>(
    cx: &'c Context,
    now: Now,
    ticket: &TicketName,
    site: MemberId,
    occasion: Occasion,
) -> Option<Lack<'c>> {
    let prerequisites = cx.settings.prerequisites(ticket);
    // Mostly there are none, and this is asked often.
    let said = if prerequisites.is_empty() { None } else { cx.attributes(ticket, site) };
    lacking(cx, now, ticket, said.map(|said| &**said), occasion)
}

/// The same where `said` is what is said there.
pub(super) fn lacking<'c>(
    cx: &'c Context,
    now: Now,
    ticket: &TicketName,
    said: Option<&'c Attributes>,
    occasion: Occasion,
) -> Option<Lack<'c>> {
    let today = today(cx, now);
    asked(cx, ticket, said, occasion)
        .find(|(prerequisite, attribute)| !prerequisite.is_met(*attribute, today))
}

/// When something that is young enough now will have become too old.
pub(super) fn ages_at(
    cx: &Context,
    now: Now,
    ticket: &TicketName,
    site: MemberId,
    occasion: Occasion,
) -> Option<Boot> {
    let today = today(cx, now)?;
    let said = cx.attributes(ticket, site).map(|said| &**said);
    let left = asked(cx, ticket, said, occasion).filter_map(|(prerequisite, attribute)| {
        let over = attribute?.at.0.checked_add(prerequisite.max_age?.as_millis())?;
        over.checked_sub(today.0)
    });
    left.min().map(|ms| now.boot.plus(Span::from_millis(ms + 1)))
}

/// Whether `site` might take `ticket` over, as far as this member knows.
pub(super) fn could_take(cx: &Context, now: Now, ticket: &TicketName, site: MemberId) -> bool {
    let is_paused = cx.intent(ticket).is_some_and(|intent| intent.paused) && !planted!(PausedHandedOver);
    !is_paused
        && !cx.settings.excludes(ticket, site)
        && unmet(cx, now, ticket, site, Occasion::Takeover).is_none()
}

pub(super) fn asked<'c>(
    cx: &'c Context,
    ticket: &TicketName,
    said: Option<&'c Attributes>,
    occasion: Occasion,
) -> impl Iterator<Item = Lack<'c>> {
    let asked = cx.settings.prerequisites(ticket).iter().filter(move |asked| asked.applies(occasion));
    asked.map(move |asked| (asked, said.and_then(|said| said.of.get(&asked.name))))
}

fn today(cx: &Context, now: Now) -> Option<Date> {
    let Date(began) = cx.boot_began?;
    Some(Date(began.saturating_add(now.boot.0 / 1_000_000)))
}
