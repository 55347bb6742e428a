//! The optional manual ticket of a run.

use std::sync::Arc;

use sitegate_protocol::{Settings, Table, TicketName, TicketSettings, Twice};

use crate::rng::Rng;

/// The parameters of a run's manual ticket.
#[derive(Clone, Debug)]
pub(crate) struct ManualPlan {
    pub(crate) ticket: TicketName,
    /// Whether the ticket is also granted without asking the other sites, so that it may run at two.
    pub(crate) unasked: bool,
    /// Whether one edition of the configuration makes the ticket a leased one.
    pub(crate) turns: bool,
}

/// Adds a manual ticket to some formations. It uses its own random stream.
pub(super) fn draw_manual(
    seed: u64,
    settings: &mut Settings,
    editions: &mut [Table<TicketName, Arc<TicketSettings>>],
) -> Option<ManualPlan> {
    let mut rng = Rng::new(seed.rotate_left(32) ^ 0x6d61);
    let (name, like) = settings.tickets.iter().next().filter(|_| rng.percent(30))?;
    let twice = if rng.percent(70) { Twice::Fence } else { Twice::Alarm };
    let like = Arc::new(TicketSettings { manual: Some(twice), conditions: None, ..(**like).clone() });
    let ticket = TicketName::new("manual").ok()?;
    if let Some(local) = settings.local.get(name).cloned() {
        settings.local.insert(ticket.clone(), local);
    }
    for tickets in editions.iter_mut().chain([&mut settings.tickets]) {
        tickets.insert(ticket.clone(), like.clone());
    }
    let turns = rng.percent(30);
    if let Some(other) = editions.get_mut(1).and_then(|tickets| tickets.get_mut(&ticket)).filter(|_| turns) {
        Arc::make_mut(other).manual = None;
    }
    Some(ManualPlan { ticket, unasked: rng.percent(40), turns })
}
