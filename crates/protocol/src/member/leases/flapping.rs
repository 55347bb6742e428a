//! Applies `takeover-limit` to a ticket that keeps failing (docs/dev/protocol.md, "Flapping").

use sitegate_mutant::planted;

use crate::ids::TicketName;
use crate::member::context::Context;
use crate::ownership::Takeovers;

/// Whether another takeover would exceed the limit, as far as this member knows.
pub(crate) fn is_at_limit(cx: &Context, ticket: &TicketName) -> bool {
    let version = cx.intent(ticket).map_or(0, |intent| intent.version);
    cx.ownership(ticket).takeovers().under(version).count >= cx.settings.takeover_limit(ticket)
}

/// The count of takeovers under intent `version` after a lease has ended. If that end `counts` for nothing,
/// it also causes no delay.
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
    Takeovers { count: before.under(version).count.min(cx.settings.takeover_limit(ticket)), under: version }
}
