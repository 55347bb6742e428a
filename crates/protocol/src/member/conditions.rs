//! Whether a site may have a ticket, by configuration and by what is said about the ticket there (docs/dev/protocol.md, "Attributes").

use sitegate_mutant::planted;
use sitegate_types::{Boot, Now, Span};

use super::context::Context;
use crate::attributes::{Applicant, Attribute, Attributes, Date, Occasion, Prerequisite, Unfit};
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
    lacking(cx, now, ticket, attributes(cx, ticket, site), occasion)
}

/// The same where `said` is what is said there.
pub(super) fn lacking<'c>(
    cx: &'c Context,
    now: Now,
    ticket: &TicketName,
    said: Option<&'c Attributes>,
    occasion: Occasion,
) -> Option<Lack<'c>> {
    cx.settings.conditions(ticket).unmet(occasion, said, today(cx, now))
}

/// Why `site` may not have `ticket` on that occasion, as far as this member knows.
pub(super) fn unfit<'c>(
    cx: &'c Context,
    now: Now,
    ticket: &TicketName,
    site: MemberId,
    stands_by: bool,
    occasion: Occasion,
) -> Option<Unfit<'c>> {
    let attributes = attributes(cx, ticket, site);
    cx.settings
        .conditions(ticket)
        .unfit(Applicant { site, stands_by, attributes, today: today(cx, now) }, occasion)
}

fn attributes<'c>(cx: &'c Context, ticket: &TicketName, site: MemberId) -> Option<&'c Attributes> {
    // Mostly there are no prerequisites, and this is asked often.
    cx.settings.prerequisites(ticket).first()?;
    cx.attributes(ticket, site).map(|said| &**said)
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
    let left =
        asked(cx, ticket, attributes(cx, ticket, site), occasion).filter_map(|(prerequisite, attribute)| {
            let over = attribute?.at.0.checked_add(prerequisite.max_age?.as_millis())?;
            over.checked_sub(today.0)
        });
    left.min().map(|ms| now.boot.plus(Span::from_millis(ms + 1)))
}

/// Whether `site` might take `ticket` over, as far as this member knows.
pub(super) fn could_take(cx: &Context, now: Now, ticket: &TicketName, site: MemberId) -> bool {
    let is_paused = cx.intent(ticket).is_some_and(|intent| intent.paused) && !planted!(PausedHandedOver);
    // A site on standby says so when it is asked.
    !is_paused && unfit(cx, now, ticket, site, false, Occasion::Takeover).is_none()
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
