//! Counts the protocol's costs: one-way trips and commits in sequence, frames, and the effect of 10 000
//! tickets (docs/dev/benchmarks.md, "Counted"). Two runs that differ in only one delay show how often it counts.

use sitegate_protocol::{Command, Note, TicketName};

use crate::clock::{MS, SECOND, Time};
use crate::script::{LYON, PARIS, Stage, TIEBREAK, member, plan, without_check};

/// How often each delay counts in an exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cost {
    /// Messages one way, one after the other.
    pub one_way: u64,
    /// Commits, one after the other.
    pub commits: u64,
}

/// The traffic of one heartbeat period in an idle formation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pulse {
    /// Frames of the whole formation.
    pub frames: u64,
    /// Commits of the whole formation.
    pub commits: u64,
}

/// The cost of a failover of many tickets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mass {
    /// Tickets that the other site holds in the end.
    pub held: u64,
    /// The new holder's commits from the lease's expiry until it holds the last ticket.
    pub commits: u64,
    /// From the first ticket held to the last, in true time.
    pub spread_ms: u64,
}

const ONE_WAY: Time = 5 * MS;
const COMMIT: Time = MS;

/// The cost from a grant at its own site until the ticket is acquired there.
#[must_use]
pub fn grant() -> Cost {
    count(|one_way, commit| {
        let (given, noted) = granted(PARIS, one_way, commit);
        at(&noted, PARIS, |note| matches!(note, Note::Acquired(..))) - given
    })
}

/// The cost of a grant that is given to another member.
#[must_use]
pub fn grant_elsewhere() -> Cost {
    count(|one_way, commit| {
        let (given, noted) = granted(LYON, one_way, commit);
        at(&noted, PARIS, |note| matches!(note, Note::Acquired(..))) - given
    })
}

/// The cost from the lease's expiry at the arbitrator until another site has acquired the ticket.
#[must_use]
pub fn failover() -> Cost {
    count(|one_way, commit| {
        let mut stage = Stage::of(plan(tickets(1), one_way, commit));
        stage.run(2 * SECOND);
        stage.world.command(PARIS, Command::Grant(tickets(1).remove(0), member(1)));
        stage.run(SECOND);
        stage.world.noted = Some(Vec::new());
        stage.world.power_off(PARIS);
        stage.run(SECOND);
        let over = stage.world.guard_over(TIEBREAK, &tickets(1)[0]);
        stage.run(12 * SECOND);
        let noted = stage.world.noted.take().unwrap_or_default();
        at(&noted, LYON, |note| matches!(note, Note::Acquired(..))) - over
    })
}

/// One heartbeat period of three members, one of which holds `n` tickets.
#[must_use]
pub fn pulse(n: usize) -> Pulse {
    let mut stage = Stage::of(plan(tickets(n), ONE_WAY, COMMIT));
    grant_all(&mut stage, n);
    let frames = stage.world.frames;
    let commits = stage.world.commits;
    stage.run(10 * SECOND);
    Pulse { frames: (stage.world.frames - frames) / 10, commits: (stage.world.commits - commits) / 10 }
}

/// The cost of the failover after the holder of `n` tickets loses power.
#[must_use]
pub fn mass_failover(n: usize) -> Mass {
    let mut stage = Stage::of(plan(tickets(n), ONE_WAY, COMMIT));
    grant_all(&mut stage, n);
    stage.world.noted = Some(Vec::new());
    stage.world.power_off(PARIS);
    stage.run(6 * SECOND);
    let lsn = stage.world.nodes[LYON].disk.lsn;
    stage.run(6 * SECOND);
    let noted = stage.world.noted.take().unwrap_or_default();
    let held: Vec<Time> = noted
        .iter()
        .filter(|(_, i, n)| *i == LYON && matches!(n, Note::Held(..)))
        .map(|(t, ..)| *t)
        .collect();
    let spread = held.iter().max().copied().unwrap_or(0) - held.iter().min().copied().unwrap_or(0);
    Mass { held: held.len() as u64, commits: stage.world.nodes[LYON].disk.lsn - lsn, spread_ms: spread / MS }
}

fn grant_all(stage: &mut Stage, n: usize) {
    stage.run(2 * SECOND);
    for ticket in tickets(n) {
        stage.world.command(PARIS, Command::Grant(ticket, member(1)));
        stage.run(100 * MS);
    }
    stage.run(30 * SECOND);
}

/// Grants a ticket without a check to paris, by a command at `node`. Returns the time of the command, and the
/// members' notes.
fn granted(node: usize, one_way: Time, commit: Time) -> (Time, Vec<(Time, usize, Note)>) {
    let mut stage = Stage::of(without_check(plan(tickets(1), one_way, commit)));
    stage.run(2 * SECOND);
    stage.world.noted = Some(Vec::new());
    let given = stage.world.time;
    stage.world.command(node, Command::Grant(tickets(1).remove(0), member(1)));
    stage.run(SECOND);
    (given, stage.world.noted.take().unwrap_or_default())
}

/// Compares runs with a longer trip, and with a longer commit, to a plain one.
fn count(span: impl Fn(Time, Time) -> Time) -> Cost {
    const MORE: Time = MS;
    let plain = span(ONE_WAY, COMMIT);
    let rounded = |longer: Time| (longer.saturating_sub(plain) + MORE / 2) / MORE;
    Cost { one_way: rounded(span(ONE_WAY + MORE, COMMIT)), commits: rounded(span(ONE_WAY, COMMIT + MORE)) }
}

fn at(noted: &[(Time, usize, Note)], node: usize, is: impl Fn(&Note) -> bool) -> Time {
    noted.iter().find(|(_, i, note)| *i == node && is(note)).map_or(0, |(time, ..)| *time)
}

fn tickets(n: usize) -> Vec<TicketName> {
    (0..n).filter_map(|i| TicketName::new(&format!("t{i}")).ok()).collect()
}
