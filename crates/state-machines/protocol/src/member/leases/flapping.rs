//! Slows down a ticket that keeps failing (docs/dev/protocol.md, "Flapping").

use sitegate_mutant::planted;
use sitegate_types::{Boot, Now, Span};

use crate::ids::{TicketName, Token};
use crate::member::context::Context;
use crate::ownership::Takeovers;

/// The pause after a site's first hand-over for a failed start, which doubles with each further one, and the
/// longest pause.
const RETREAT_PAUSES: (Span, Span) = (Span::from_secs(10), Span::from_secs(300));

/// A hand-over after a failed start. It is no takeover, so that a service which is broken everywhere does not
/// use up `takeover-limit`. Growing pauses limit these instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Retreat {
    /// The lease that was given up.
    pub(crate) token: Token,
    /// The version of the intent. A command ends the pause.
    under: u64,
    at: Boot,
    pause: Span,
}

impl Retreat {
    pub(crate) fn after(last: Option<&Self>, now: Now, token: Token, under: u64) -> Self {
        let (first, longest) = RETREAT_PAUSES;
        let pause = last.filter(|it| it.under == under).map_or(first, |it| it.pause.times(2).min(longest));
        Self { token, under, at: now.boot, pause }
    }

    /// Whether it is too early for another, under this `version` of the intent.
    pub(crate) fn is_recent(&self, now: Now, version: u64) -> bool {
        self.under == version && now.boot < self.at.plus(self.pause)
    }
}

/// Whether another takeover would exceed the limit, as far as this member knows.
pub(crate) fn is_at_limit(cx: &Context, ticket: &TicketName) -> bool {
    let version = cx.intent(ticket).map_or(0, |intent| intent.version);
    cx.ownership(ticket).takeovers().under(version).count >= cx.settings.takeover_limit(ticket)
}

/// Whether this site may take its own lost ticket back without a count. At the limit, the count costs no failover any
/// more, and only slows a loop of crashes down.
pub(crate) fn is_return_free(cx: &Context, ticket: &TicketName, has_failed: bool) -> bool {
    !has_failed && !is_at_limit(cx, ticket)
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
