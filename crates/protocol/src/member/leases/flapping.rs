//! What `takeover-limit` does to a ticket that keeps failing (docs/dev/protocol.md, "Flapping").

use sitegate_mutant::planted;
use sitegate_types::Span;

use crate::ids::TicketName;
use crate::member::context::Context;
use crate::ownership::Takeovers;

/// The wait of the first acquisition beyond the limit, which doubles with each further one, and the longest.
const DELAYS: (Span, Span) = (Span::from_secs(10), Span::from_secs(600));

fn limit(cx: &Context, ticket: &TicketName) -> u32 {
    cx.settings
        .tickets
        .get(ticket)
        .filter(|_| !planted!(FlapsForEver))
        .map_or(u32::MAX, |terms| terms.takeover_limit)
}

/// Whether another takeover would exceed the limit, as far as this member knows.
pub(crate) fn is_at_limit(cx: &Context, ticket: &TicketName) -> bool {
    let version = cx.intent(ticket).map_or(0, |intent| intent.version);
    cx.ownership(ticket).takeovers().under(version).count >= limit(cx, ticket)
}

/// How long an acquisition waits that would make it so many; `None` within the limit.
pub(crate) fn delay(cx: &Context, ticket: &TicketName, takeovers: Takeovers) -> Option<Span> {
    let doublings = takeovers.count.checked_sub(limit(cx, ticket))?.checked_sub(1)?;
    Some(DELAYS.0.times(1 << doublings.min(8)).min(DELAYS.1))
}

/// The takeovers under intent `version` after the end of a tenure. One that `counts` for nothing delays nobody.
pub(crate) fn after(
    cx: &Context,
    ticket: &TicketName,
    before: Takeovers,
    version: u64,
    counts: bool,
) -> Takeovers {
    if counts || planted!(BlipCountsAsTakeover) {
        return before.another(version);
    }
    Takeovers { count: before.under(version).count.min(limit(cx, ticket)), under: version }
}
