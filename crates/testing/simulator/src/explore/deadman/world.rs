//! A world of the deadman: its resources, their plans, and how often each fault may happen.

use std::collections::BTreeMap;

use sitegate_deadman::{RETRY_PAUSE_NS, Schedule};
use sitegate_types::{Boot, Deadline, Incarnation, Name, Now, Raw, Token};

/// How far both clocks advance in one tick.
const TICK_NS: u64 = 1_000_000_000;
/// How long a kill may take, and a level, in ticks.
pub(super) const LIMIT: u16 = 1;
/// How long a plan rests that has failed, in ticks.
pub(super) const PAUSE: u16 = 2;
const _: () = assert!(RETRY_PAUSE_NS == PAUSE as u64 * TICK_NS);
/// The deadlines that a client requests, in ticks ahead on each clock. Each clock is the first to reach one
/// of them.
pub(super) const AHEAD: [[u16; 2]; 2] = [[2, 3], [4, 1]];
/// The tokens that the client uses.
pub(super) const TOKENS: [Token; 2] = [Token(1), Token(2)];
/// The client's incarnations. Resources that are armed at the beginning were armed by the newer one.
pub(super) const INCARNATIONS: [Incarnation; 2] = [Incarnation(1), Incarnation(2)];

/// Where an exploration begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// Nothing is armed, and nothing ever was.
    Unarmed,
    /// Everything is armed with the smaller token, until the first of the deadlines, and start hooks are on
    /// their way to their exec.
    Starting,
    /// Everything is armed as in `Starting`, and runs.
    Running,
}

/// A deliberate break of the deadman's assumptions, so that a violation must be found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// The deadman is called a tick late.
    LateTimer,
    /// Programs do not check their lease.
    BlindExec,
    /// Kills report success and end nothing.
    IdleKill,
}

/// A small world of the deadman. [`worlds()`](super::worlds()) has those that are explored.
#[derive(Clone, Debug)]
pub struct DeadmanWorld {
    /// The world's name on the command line.
    pub name: &'static str,
    /// A description of the world.
    pub about: &'static str,
    /// How many resources there are. One plan runs its levels at a time.
    pub resources: usize,
    /// How many levels each plan has; without any, the kill is all there is.
    pub levels: usize,
    /// The initial state.
    pub start: Start,
    /// The number of ticks to explore.
    pub ticks: u16,
    /// How many requests of a client are not refused.
    pub requests: u8,
    /// How often a kill or a level fails, hangs, or leaves something running.
    pub faults: u8,
    /// How often the daemon is killed, or the machine loses its power.
    pub deaths: u8,
    /// The assumption that is broken on purpose, if any.
    pub planted: Option<Planted>,
}

impl DeadmanWorld {
    pub(super) fn names(&self) -> impl Iterator<Item = Name> {
        let name = |name: &str| Name::new(name).unwrap_or_else(|_| unreachable!("it is one"));
        ["a", "b"].into_iter().take(self.resources).map(name)
    }

    pub(super) fn schedules(&self) -> BTreeMap<Name, Schedule> {
        let limit = u64::from(LIMIT) * TICK_NS;
        let schedule = Schedule { kill_within_ns: limit, level_within_ns: vec![limit; self.levels] };
        self.names().map(|name| (name, schedule.clone())).collect()
    }

    /// The longest from a deadline to a receipt, in ticks: a kill, and the levels of all plans one after the
    /// other, each with a kill.
    pub(super) fn plan(&self) -> u16 {
        let levels = u16::try_from(self.levels * self.resources).unwrap_or(u16::MAX);
        LIMIT + levels * 2 * LIMIT
    }
}

/// Both clocks at `tick`. They have different offsets, and the same rate.
pub(super) fn now(tick: u16) -> Now {
    let Deadline { boot, raw } = deadline(tick, [0, 0]);
    Now { boot, raw }
}

/// The deadline that lies so many ticks ahead on each clock.
pub(super) fn deadline(tick: u16, ahead: [u16; 2]) -> Deadline {
    let at = |base: u64, ahead: u16| (base + u64::from(tick + ahead)) * TICK_NS;
    Deadline { boot: Boot(at(1000, ahead[0])), raw: Raw(at(7000, ahead[1])) }
}
