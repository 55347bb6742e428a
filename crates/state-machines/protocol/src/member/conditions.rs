//! Prerequisites over time, and which other sites might take a ticket (docs/dev/protocol.md, "Attributes").

use sitegate_mutant::planted;
use sitegate_types::{Boot, Now, Span};

use super::context::Context;
use crate::attributes::Occasion;
use crate::ids::{MemberId, TicketName};
use crate::rules::{Hindrance, SiteState};

/// When the next attribute at `site` will exceed its `max-age`.
pub(super) fn ages_at(
    cx: &Context,
    now: Now,
    ticket: &TicketName,
    site: MemberId,
    occasion: Occasion,
) -> Option<Boot> {
    let today = cx.rules(now).today?;
    let asked = cx.settings.prerequisites(ticket).iter().filter(|asked| asked.applies(occasion));
    let left = asked.filter_map(|asked| {
        let attribute = cx.attributes(ticket, site)?.of.get(&asked.name)?;
        attribute.at.0.checked_add(asked.max_age?.as_millis())?.checked_sub(today.0)
    });
    left.min().map(|ms| now.boot.plus(Span::from_millis(ms + 1)))
}

/// Whether the registers would let another `site` take `ticket` over. Only that site knows its other
/// hindrances, so it must still be asked.
pub(super) fn could_take(cx: &Context, now: Now, ticket: &TicketName, site: MemberId) -> bool {
    let is_paused = cx.intent(ticket).is_some_and(|intent| intent.paused) && !planted!(PausedHandedOver);
    // This member may not know yet that a standby has ended.
    let rules = cx.rules(now);
    !is_paused
        && match rules.hindrance(ticket, site, SiteState::default(), Occasion::Takeover) {
            Some(Hindrance::Standby) => rules.unmet(ticket, site, Occasion::Takeover).is_none(),
            hindrance => hindrance.is_none(),
        }
}
