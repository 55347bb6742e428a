//! Tickets that depend on each other.

use std::sync::Arc;

use sitegate_protocol::{Dependencies, Needs, Settings, Table, TicketName, TicketSettings};

use crate::rng::Rng;

/// The most tickets with dependencies in a run, since each stage lengthens the calm phase.
const DEPENDENT_MAX: usize = 4;

/// Makes tickets depend on earlier ones in some formations. It uses its own random stream.
pub(super) fn draw_dependencies(
    seed: u64,
    tickets: &[TicketName],
    settings: &mut Settings,
    editions: &mut [Table<TicketName, Arc<TicketSettings>>],
) {
    let mut rng = Rng::new(seed.rotate_left(48) ^ 0x6465);
    if !rng.percent(40) {
        return;
    }
    let mut critical = Rng::new(seed.rotate_left(40) ^ 0x6372);
    let mut all = Vec::new();
    for (place, ticket) in tickets.iter().enumerate().skip(1).take(DEPENDENT_MAX) {
        let earlier = &tickets[..place];
        let with = rng.percent(60).then(|| rng.pick(earlier).clone());
        let after = Vec::from_iter(rng.percent(50).then(|| rng.pick(earlier).clone()));
        // As in formation.toml, a follower has the terms of its leader.
        if let Some(leader) = &with {
            for terms in editions.iter_mut().chain([&mut settings.tickets]) {
                terms.insert(ticket.clone(), Arc::clone(&terms[leader]));
            }
        }
        let is_critical = with.is_some() && critical.percent(40);
        all.push((ticket.clone(), Needs { with, after, is_critical }));
    }
    settings.dependencies = Arc::new(Dependencies::new(all).expect("each depends only on earlier ones"));
}
