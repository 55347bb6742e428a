//! Runs a user's formation and records who holds its tickets.

use std::cell::RefCell;
use std::collections::BTreeMap;

use sitegate_protocol::{Command, MemberId, Note, Role, TicketName};

use super::setup::Setup;
use crate::checks::Violation;
use crate::clock::{SECOND, Time};
use crate::rng::Rng;
use crate::world::World;

/// The time allowed for bootstrapping and granting, however bad the network. Tickets that are not held by
/// then are left out.
const READY_WITHIN: Time = 600 * SECOND;
/// Half of the commands that a member accepts at a time, which leaves room for slow ones.
const GRANTS_AT_ONCE: usize = 32;

/// Statistics that every kind of simulation returns.
#[derive(Clone, Debug, Default)]
pub struct Ran {
    /// Simulated time, ns.
    pub simulated_ns: u64,
    /// Events handled.
    pub events: u64,
    /// The violated invariant, if any. A violation invalidates all other results.
    pub violation: Option<Violation>,
}

/// A running simulation of a user's formation.
pub(super) struct Run {
    pub(super) world: World,
    pub(super) rng: Rng,
}

impl Run {
    /// Bootstraps the formation and grants every ticket.
    pub(super) fn begin(setup: &Setup, loss_per_million: u64) -> Self {
        let mut rng = Rng::new(setup.seed);
        let mut world = World::new(setup.plan(&mut rng), false);
        world.calm = true;
        world.noted = Some(Vec::new());
        if loss_per_million > 0 {
            let lots = RefCell::new(Rng::new(rng.next()));
            world.lost = Some(Box::new(move |_, _, _| lots.borrow_mut().per_million(loss_per_million)));
        }
        let mut run = Self { world, rng };
        run.until(|run| (0..run.world.nodes.len()).all(|i| run.world.nodes[i].votes()));
        let tickets: Vec<TicketName> = setup.tickets.keys().cloned().collect();
        for some in tickets.chunks(GRANTS_AT_ONCE) {
            for ticket in some {
                run.grant(ticket, setup);
            }
            run.until(|run| some.iter().all(|ticket| run.world.holder(ticket).is_some()));
        }
        run.notes();
        run
    }

    fn grant(&mut self, ticket: &TicketName, setup: &Setup) {
        let first = setup.tickets[ticket].order.first().copied();
        let site =
            first.or_else(|| setup.members.iter().find(|(_, role)| **role == Role::Site).map(|(id, _)| *id));
        if let Some(site) = site {
            self.world.command(self.index(site), Command::Grant(ticket.clone(), site));
        }
    }

    pub(super) fn pass(&mut self, span: Time) {
        let until = self.world.time + span;
        self.world.run_until(until);
    }

    /// Runs until `holds` is true, for at most [`READY_WITHIN`].
    fn until(&mut self, holds: impl Fn(&Self) -> bool) {
        let until = self.world.time + READY_WITHIN;
        while self.world.time < until && !holds(self) && !self.world.checks.is_violated() {
            self.pass(SECOND / 4);
        }
    }

    /// The notes since the last call.
    pub(super) fn notes(&mut self) -> Vec<(Time, usize, Note)> {
        self.world.noted.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// The holder of each held ticket.
    pub(super) fn holders(&self) -> BTreeMap<TicketName, usize> {
        let tickets = self.world.plan.tickets.iter();
        tickets.filter_map(|ticket| Some((ticket.clone(), self.world.holder(ticket)?.0))).collect()
    }

    /// Runs for at most `within`, and returns when each ticket was acquired by a site other than `lost`.
    pub(super) fn watch(
        &mut self,
        tickets: &[TicketName],
        lost: usize,
        within: Time,
    ) -> BTreeMap<TicketName, Time> {
        let until = self.world.time + within;
        let mut held = BTreeMap::new();
        self.notes();
        while self.world.time < until && held.len() < tickets.len() && !self.world.checks.is_violated() {
            self.pass(SECOND.min(until - self.world.time));
            for (at, site, note) in self.notes() {
                match note {
                    Note::Held(ticket, ..) if site != lost && tickets.contains(&ticket) => {
                        held.entry(ticket).or_insert(at);
                    }
                    _ => {}
                }
            }
        }
        held
    }

    pub(super) fn index(&self, member: MemberId) -> usize {
        self.world.nodes.iter().position(|node| node.id == member).unwrap_or(0)
    }

    pub(super) fn id(&self, index: usize) -> MemberId {
        self.world.nodes[index].id
    }

    pub(super) fn end(&mut self) -> Ran {
        Ran {
            simulated_ns: self.world.time,
            events: self.world.events,
            violation: self.world.checks.take_violation(),
        }
    }
}
