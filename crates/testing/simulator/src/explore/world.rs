//! The definition of a small world: its members, clock rates, fault budget and length.

use std::collections::BTreeMap;
use std::sync::Arc;

use sitegate_deadman::Schedule;
use sitegate_protocol::{
    Boot, Command, Deadline, Drift, LocalTicket, MemberChange, MemberId, MemberRequest, MemberStatus,
    Membership, Now, Profile, Raw, Role, Settings, Span, Table, Takeover, TicketName, TicketSettings, Timing,
};

use crate::node::machine_name;
use crate::script::{db, member};

/// Clock units per tick without drift. The protocol's times are in these units, since it never depends on
/// real seconds.
pub(crate) const UNITS: u64 = 10;
/// ρ: 20 %, so that one tick is 8 units of the slowest clock, and 12 of the fastest.
const DRIFT_PPM: u32 = 200_000;
/// E: five ticks. E(1−ρ) is exactly five ticks of the slowest clock.
const EXPIRE: u64 = 50;
/// A: two ticks. (E+A)(1+ρ) is exactly seven ticks of the fastest clock.
pub(crate) const ACQUIRE_AFTER: u64 = 20;

/// A kind of fault. Each kind has its own budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fault {
    /// A frame is lost.
    Drop,
    /// A frame is delayed: it arrives at the start of any later tick, or never.
    Straggle,
    /// A frame is duplicated: it arrives now, and again at the start of any later tick, or never.
    Copy,
    /// The member's process is killed before a commit, between the commit and its effects, or after them. It
    /// restarts at the start of any later tick, or never.
    Kill,
    /// The machine loses power: its resource stops too, and the next start is unproven.
    Power,
    /// One member is cut off, in one direction or both, until any later tick, or for good.
    Cut,
    /// The member's process pauses for a tick: its timers fire late, and its frames wait.
    Pause,
    /// A commit lasts until the next tick. Heartbeats and their acks are handled meanwhile.
    SlowCommit,
    /// The fence daemon is killed and restarts.
    KillFenced,
}

/// How many times each fault may occur.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Budget([u8; 9]);

impl Budget {
    /// A budget that allows only these faults, each the given number of times.
    #[must_use]
    pub fn of(faults: &[(Fault, u8)]) -> Self {
        let mut budget = Self::default();
        for (fault, times) in faults {
            budget.0[*fault as usize] = *times;
        }
        budget
    }

    pub(crate) const fn none() -> Self {
        Self([0; 9])
    }

    /// How many more times `fault` may occur.
    #[must_use]
    pub const fn left(self, fault: Fault) -> u8 {
        self.0[fault as usize]
    }

    pub(crate) const fn spend(&mut self, fault: Fault) {
        self.0[fault as usize] -= 1;
    }
}

/// The initial state. All members are bootstrapped, vote, and know that site 1 is the preferred site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begin {
    /// The ticket was just granted to site 1, which is asking for promises.
    Granted,
    /// Site 1 holds the ticket and runs its resources.
    Held,
}

/// A planted breach of the protocol's assumptions, which must lead to a violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// A killed process restarts with the disk of the initial state, and the start claims to be proven.
    OldDisk,
    /// Effects are released before their commit is on disk.
    EffectsFirst,
    /// The fence plan takes twice as long as A allows.
    LateFence,
}

/// A membership change, by machine index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// This machine is not a member at first, and starts when the exploration begins.
    Add(usize),
    /// This member is removed.
    Remove(usize),
}

/// A small world. [`worlds()`](super::worlds()) lists those that are explored.
#[derive(Clone, Debug)]
pub struct World {
    /// The world's name on the command line.
    pub name: &'static str,
    /// The world's purpose.
    pub about: &'static str,
    /// The members, numbered from 1.
    pub roles: Vec<Role>,
    /// The units per tick of each member's boot clock and raw clock.
    pub rates: Vec<[u64; 2]>,
    /// The initial state.
    pub begin: Begin,
    /// How many ticks to explore.
    pub ticks: u16,
    /// The faults that may occur.
    pub budget: Budget,
    /// A command that is issued once, at the start of any tick, and the member that receives it.
    pub command: Option<(usize, Command)>,
    /// Membership changes that site 2 is asked for at the start. Without faults they must finish in time.
    pub changes: Vec<Change>,
    /// When another site may take over.
    pub takeover: Takeover,
    /// The holder's behaviour without a quorum.
    pub without_quorum: sitegate_protocol::WithoutQuorum,
    /// The planted breach, if any.
    pub planted: Option<Planted>,
}

impl World {
    pub(crate) fn n(&self) -> usize {
        self.roles.len()
    }

    /// Whether machine `i` is a member from the bootstrap on.
    pub(crate) fn is_founder(&self, i: usize) -> bool {
        !self.changes.contains(&Change::Add(i))
    }

    /// The command that requests `change`.
    pub(crate) fn command_for(&self, change: Change) -> Command {
        let profile =
            |i: usize| Profile { name: machine_name(i), role: self.roles[i], addresses: Vec::new() };
        let change = match change {
            Change::Add(i) => MemberChange::Add(profile(i), Some(id(i))),
            Change::Remove(i) => MemberChange::Remove(id(i)),
        };
        let listed = (0..self.n()).filter(|i| self.is_founder(*i)).map(|i| (id(i), profile(i))).collect();
        Command::Members(Box::new(MemberRequest { change, listed, dry_run: false }))
    }

    /// Whether `membership` is the result of the world's changes.
    pub(crate) fn is_result(&self, membership: &Membership) -> bool {
        let expected = |i: usize| (!self.changes.contains(&Change::Remove(i))).then_some(MemberStatus::Voter);
        membership.is_settled() && (0..self.n()).all(|i| membership.status(id(i)) == expected(i))
    }

    pub(crate) fn is_site(&self, i: usize) -> bool {
        self.roles[i] == Role::Site
    }

    /// Both clocks of member `i` at `tick`. Every clock has a different origin.
    pub(crate) fn now(&self, i: usize, tick: u16) -> Now {
        let [boot, raw] = self.rates[i];
        let base = 1000 * (i as u64 + 1);
        Now { boot: Boot(base + boot * u64::from(tick)), raw: Raw(7 * base + raw * u64::from(tick)) }
    }

    /// Whether `deadline` of member `i`, plus `after` units of true time, is at or before `tick`.
    pub(crate) fn is_over(&self, i: usize, deadline: Deadline, after: u64, tick: u16) -> bool {
        let now = self.now(i, tick);
        let zero = self.now(i, 0);
        let [boot, raw] = self.rates[i];
        // Both sides are multiplied by the clock's rate and the units per tick, to stay in integers.
        let over = |deadline: u64, zero: u64, now: u64, rate: u64| {
            (deadline.saturating_sub(zero)) * UNITS + after * rate <= (now - zero) * UNITS
        };
        over(deadline.boot.0, zero.boot.0, now.boot.0, boot)
            || over(deadline.raw.0, zero.raw.0, now.raw.0, raw)
    }

    /// The most ticks that a kill may take by the clocks of member `i`.
    pub(crate) fn kill_ticks(&self, i: usize) -> u16 {
        let fastest = self.rates[i].into_iter().max().unwrap_or(UNITS);
        u16::try_from(self.kill_within() / fastest).unwrap_or(u16::MAX)
    }

    /// A(1−ρ): the limit that inequality 2 of docs/dev/protocol.md sets for a plan.
    fn kill_within(&self) -> u64 {
        let allowed = drift().at_most(Span::from_nanos(ACQUIRE_AFTER)).as_nanos();
        if self.planted == Some(Planted::LateFence) { 2 * allowed } else { allowed }
    }

    pub(crate) fn schedule(&self) -> Schedule {
        Schedule { kill_within_ns: self.kill_within(), level_within_ns: Vec::new() }
    }

    pub(crate) fn settings(&self, i: usize) -> Settings {
        let listed = (0..self.n()).filter(|j| self.is_founder(*j) || !self.is_founder(i));
        let members: BTreeMap<MemberId, Role> = listed.map(|j| (id(j), self.roles[j])).collect();
        let ticket = Arc::new(TicketSettings {
            expire: Span::from_nanos(EXPIRE),
            acquire_after: Span::from_nanos(ACQUIRE_AFTER),
            takeover: self.takeover,
            order: vec![member(1), member(2)],
            without_quorum: self.without_quorum,
            failback: false,
            takeover_limit: 3,
            conditions: None,
            manual: None,
        });
        let local = LocalTicket {
            check: None,
            check_repeats: false,
            check_hold: Span::from_nanos(EXPIRE),
            failover_after: None,
            plans: sitegate_protocol::Plans { is_local: true, ..Default::default() },
        };
        let local: Table<TicketName, LocalTicket> =
            if self.is_site(i) { Table::from([(db(), local)]) } else { Table::new() };
        Settings {
            me: id(i),
            members,
            timing: Timing {
                heartbeat: Span::from_nanos(2 * UNITS),
                drift: drift(),
                rtt_max: Span::from_nanos(UNITS),
                commit_max: Span::ZERO,
                recovery_wait: Span::from_nanos(UNITS),
            },
            membership: None,
            dependencies: Arc::default(),
            version: 0,
            trust_disk: false,
            tickets: Table::from([(db(), ticket)]),
            local,
        }
    }
}

pub(crate) fn drift() -> Drift {
    Drift::from_ppm(DRIFT_PPM).unwrap_or_else(|| unreachable!("below half"))
}

/// The ID of the member with zero-based index `i`.
pub(crate) fn id(i: usize) -> MemberId {
    member(u8::try_from(i + 1).unwrap_or(u8::MAX))
}
