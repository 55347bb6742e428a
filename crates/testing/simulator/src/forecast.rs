//! Simulations for a user's formation: how long failovers take, how often packet loss alone costs a ticket,
//! and the effect of each single failure. The caller supplies the formation, timers and network. Clocks run
//! within ±ρ, and the seed decides the timing within a heartbeat period. The observer checks these runs like
//! any other.

mod setup;
mod watch;

use std::collections::BTreeMap;

use sitegate_protocol::{MemberId, Note, TicketName};

use crate::clock::{SECOND, Time};
use watch::Run;

pub use setup::Setup;
pub use watch::Ran;

/// The result for one ticket whose holder lost power.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failover {
    /// The ticket's name.
    pub ticket: TicketName,
    /// Nanoseconds from the power loss until another site held the ticket. `None` if that took over four
    /// times the expected maximum.
    pub took_ns: Option<u64>,
}

/// A permanent failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// A member loses power.
    Member(MemberId),
    /// Two members lose power at once.
    Members(MemberId, MemberId),
    /// The link between two members is cut.
    Link(MemberId, MemberId),
}

/// The effect of a failure on a ticket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The holder keeps the ticket.
    Stays(MemberId),
    /// Another site takes over after a gap.
    Moves {
        /// The new holder.
        to: MemberId,
        /// Nanoseconds without a holder.
        unheld_ns: u64,
    },
    /// No site takes over.
    Unheld,
    /// The ticket had no holder before the failure.
    NeverHeld,
}

/// Cuts one holder's power at a random moment, and measures the failover of its tickets.
#[must_use]
pub fn failover(setup: &Setup) -> (Vec<Failover>, Ran) {
    let mut run = Run::begin(setup, setup.loss_per_million);
    let holders: Vec<usize> = run.holders().into_values().collect();
    let mut failovers = Vec::new();
    if let Some(&lost) = holders.get(run.rng.index(holders.len())) {
        let wait = run.rng.range(0, setup.timing.heartbeat.as_nanos());
        run.pass(wait);
        // Tickets that have moved away meanwhile are not affected.
        let held: Vec<TicketName> =
            run.holders().into_iter().filter(|(_, site)| *site == lost).map(|(ticket, _)| ticket).collect();
        let since = run.world.time;
        run.world.power_off(lost);
        run.world.dead = Some(lost);
        let taken = run.watch(&held, lost, 4 * setup.lease());
        failovers = held
            .into_iter()
            .map(|ticket| Failover { took_ns: taken.get(&ticket).map(|at| at - since), ticket })
            .collect();
    }
    (failovers, run.end())
}

/// Runs for `seconds` with packet loss as the only fault. Returns how often each ticket was lost.
#[must_use]
pub fn endure(setup: &Setup, seconds: u64) -> (BTreeMap<TicketName, u64>, Ran) {
    let mut run = Run::begin(setup, setup.loss_per_million);
    let mut lost: BTreeMap<TicketName, u64> = setup.tickets.keys().map(|name| (name.clone(), 0)).collect();
    let until = run.world.time + seconds * SECOND;
    while run.world.time < until && !run.world.checks.is_violated() {
        run.pass((until - run.world.time).min(60 * SECOND));
        for (_, _, note) in run.notes() {
            if let Note::Lost(ticket, _) = note {
                *lost.entry(ticket).or_default() += 1;
            }
        }
    }
    (lost, run.end())
}

/// Simulates one failure, without packet loss.
#[must_use]
pub fn outage(setup: &Setup, failure: Failure) -> (BTreeMap<TicketName, Outcome>, Ran) {
    let mut run = Run::begin(setup, 0);
    run.pass(setup.timing.heartbeat.as_nanos());
    let before = run.holders();
    let since = run.world.time;
    failure.strike(&mut run);
    let mut lost_at = BTreeMap::new();
    let mut held_at = BTreeMap::new();
    run.pass(4 * setup.lease());
    for (at, site, note) in run.notes() {
        match note {
            Note::Lost(ticket, _) if before.get(&ticket) == Some(&site) => {
                lost_at.entry(ticket).or_insert(at);
            }
            Note::Held(ticket, ..) => {
                held_at.entry(ticket).or_insert(at);
            }
            _ => {}
        }
    }
    let after = run.holders();
    let outcome = |ticket: &TicketName| {
        let (Some(from), to) = (before.get(ticket), after.get(ticket)) else { return Outcome::NeverHeld };
        match (to, held_at.get(ticket)) {
            (Some(to), None) if to == from => Outcome::Stays(run.id(*to)),
            (Some(to), Some(at)) => {
                let gone = lost_at.get(ticket).copied().unwrap_or(since);
                Outcome::Moves { to: run.id(*to), unheld_ns: at.saturating_sub(gone) }
            }
            _ => Outcome::Unheld,
        }
    };
    let outcomes = setup.tickets.keys().map(|ticket| (ticket.clone(), outcome(ticket))).collect();
    (outcomes, run.end())
}

impl Failure {
    /// Injects the failure.
    fn strike(self, run: &mut Run) {
        match self {
            Self::Member(member) => run.world.power_off(run.index(member)),
            Self::Members(one, other) => {
                run.world.power_off(run.index(one));
                run.world.power_off(run.index(other));
            }
            Self::Link(one, other) => {
                let one = run.index(one);
                let other = run.index(other);
                run.world.network.cut(one, other, Time::MAX);
                run.world.network.cut(other, one, Time::MAX);
            }
        }
    }
}
