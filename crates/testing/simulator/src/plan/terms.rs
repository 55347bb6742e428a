//! The terms of tickets, and how they change in a run.

use std::sync::Arc;

use sitegate_protocol::{Settings, Span, Table, TicketName, TicketSettings};

use crate::rng::Rng;

/// The most distinct sets of lease terms in a run.
pub(crate) const KINDS_MAX: usize = 12;

/// Terms for each of `tickets`. Beyond [`KINDS_MAX`] they repeat, as in a real formation: only tickets with
/// the same E form cohorts.
pub(super) fn draw_terms(
    tickets: &[TicketName],
    draw: impl FnMut(&TicketName) -> TicketSettings,
) -> Table<TicketName, Arc<TicketSettings>> {
    let kinds: Vec<_> = tickets.iter().take(KINDS_MAX).map(draw).map(Arc::new).collect();
    let mut terms: Table<_, _> = tickets.iter().cloned().zip(kinds.into_iter().cycle()).collect();
    terms.tidy();
    terms
}

/// Draws editions of the configuration with longer and shorter timers.
pub(super) fn draw_editions(
    rng: &mut Rng,
    tickets: &[TicketName],
    settings: &Settings,
) -> Vec<Table<TicketName, Arc<TicketSettings>>> {
    let first = settings.tickets.clone();
    let mut edition = || {
        let change = |ticket: &TicketSettings, rng: &mut Rng| TicketSettings {
            expire: ticket.expire.plus(Span::from_millis(rng.range(0, 4000))),
            acquire_after: ticket.acquire_after.plus(Span::from_millis(rng.range(0, 2000))),
            ..ticket.clone()
        };
        let kinds: Table<_, _> = tickets.iter().take(KINDS_MAX).map(|name| (name, &first[name])).collect();
        let changed: Table<_, _> =
            kinds.into_iter().map(|(name, terms)| (name, change(terms, rng))).collect();
        draw_terms(tickets, |name| changed[&name].clone())
    };
    vec![first.clone(), edition(), edition()]
}
