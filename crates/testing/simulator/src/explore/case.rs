//! A row of the table of worlds, and its expected size.

use sitegate_protocol::{Command, Role, StandbyMode, Takeover, WithoutQuorum};

use super::world::{Begin, Budget, Change, Fault, World};
use crate::script::{db, member};

/// Where a world is explored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Size {
    /// The tests explore the world, in a few seconds.
    Small,
    /// Only `sitegate-explorer` explores the world.
    Large,
}

/// A world with its expected counts.
#[derive(Clone, Debug)]
pub struct Case<W> {
    /// The world.
    pub world: W,
    /// Whether the tests explore the world too.
    pub size: Size,
    /// The number of distinct states. A change of the explored code may change it, and must then update it.
    pub states: u64,
    /// How many transitions lead from one to another.
    pub transitions: u64,
}

/// A line of the table: each fault may happen once.
pub(super) struct Row {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    pub(super) members: &'static [Role],
    pub(super) begin: Begin,
    pub(super) ticks: u16,
    pub(super) faults: &'static [Fault],
    pub(super) twist: Twist,
    pub(super) size: Size,
    pub(super) states: u64,
    pub(super) transitions: u64,
}

/// A way in which a world differs from most.
#[derive(Clone, Copy)]
pub(super) enum Twist {
    AsEver,
    Rates([[u64; 2]; 3]),
    Confirmed,
    /// Site 1 runs alone because site 2 is on standby, and site 2 is then put online.
    Alone,
    Revoke,
    Move,
    Standby,
    Changes(&'static [Change]),
}

/// Clocks at the edges of ±ρ, and a true one.
pub(super) const SLOW: [u64; 2] = [8, 8];
const TRUE: [u64; 2] = [10, 10];
pub(super) const FAST: [u64; 2] = [12, 12];
/// The worst rates: a holder whose clock is slow, and acceptors whose clocks are fast.
const WORST: [[u64; 2]; 4] = [SLOW, FAST, FAST, TRUE];

pub(super) const TWO_AND_ONE: &[Role] = &[Role::Site, Role::Site, Role::Arbitrator];
pub(super) const THREE_SITES: &[Role] = &[Role::Site, Role::Site, Role::Site];
pub(super) const TWO_AND_TWO: &[Role] = &[Role::Site, Role::Site, Role::Arbitrator, Role::Arbitrator];

impl Row {
    pub(super) fn case(&self) -> Case<World> {
        let world = World {
            name: self.name,
            about: self.about,
            ..of(self.members, self.begin, self.ticks, self.faults)
        };
        let commanded = |command| World { command: Some((2, command)), ..world.clone() };
        let world = match self.twist {
            Twist::AsEver => world,
            Twist::Rates(rates) => World { rates: rates.to_vec(), ..world },
            Twist::Confirmed => World { takeover: Takeover::Confirmed, ..world },
            Twist::Alone => World {
                without_quorum: WithoutQuorum::RunIfAlone,
                ..commanded(Command::Standby(member(2), StandbyMode::Online))
            },
            Twist::Revoke => commanded(Command::Revoke(db())),
            Twist::Move => commanded(Command::Move(db(), member(2))),
            Twist::Standby => commanded(Command::Standby(member(1), StandbyMode::Vacate)),
            Twist::Changes(changes) => World { changes: changes.to_vec(), ..world },
        };
        Case { world, size: self.size, states: self.states, transitions: self.transitions }
    }
}

/// A world of these members with the worst clocks, in which each of these faults may happen once.
pub(super) fn of(roles: &[Role], begin: Begin, ticks: u16, faults: &[Fault]) -> World {
    let once: Vec<(Fault, u8)> = faults.iter().map(|fault| (*fault, 1)).collect();
    World {
        name: "",
        about: "",
        roles: roles.to_vec(),
        rates: WORST[..roles.len()].to_vec(),
        begin,
        ticks,
        budget: Budget::of(&once),
        command: None,
        changes: Vec::new(),
        takeover: Takeover::Timed,
        without_quorum: WithoutQuorum::Stop,
        planted: None,
    }
}
