//! A fence daemon around the real deadman: its disk, its runtime directory, and what runs under it.

mod actions;
mod process;
pub(crate) mod supervision;

use std::collections::{BTreeMap, VecDeque};

use sitegate_deadman::{Deadman, Leases, Record, RunId, Saved, State, View};
use sitegate_protocol::{FenceReport, Token};
use sitegate_sans_io::FencePump;
use sitegate_sans_io::site::Line;
use sitegate_types::{Incarnation, Name};

use crate::clock::Time;
use crate::fault::Slow;
use crate::fence_request::{Asked, Request};

/// What belongs to fencing on one machine.
#[derive(Default)]
pub(crate) struct FenceHost {
    pub(crate) pump: Option<FencePump<Asked>>,
    pub(crate) generation: u64,
    pub(crate) wake: Option<Time>,
    supervision: Supervision,
    /// Its end of the line to the member's site pump.
    pub(crate) line: FencedEnd,
    /// Its process is stopped until then.
    pub(crate) frozen_until: Time,
    /// The leases cannot be published before that.
    pub(crate) unpublished_until: Time,
    /// Nor withdrawn all at once.
    pub(crate) unwithdrawn_until: Time,
    /// Publishing takes unusually long.
    pub(crate) slow_runtime: Slow,
    /// What the publication under way, or the next one, will make of the leases, if that is more than it was asked for.
    unpublished: Option<Leases>,
    /// The line to the member's process is slow, for a while.
    pub(crate) slow_line: Slow,
    /// Durable.
    pub(crate) records: BTreeMap<Name, Record>,
    /// Its disk is full: nothing more can be written.
    pub(crate) full: bool,
    /// On their way to the disk, in their order.
    unwritten: VecDeque<Vec<(Name, Record)>>,
    written_at: Time,
    /// In /run, of this boot.
    pub(crate) leases: Leases,
    /// What runs in truth, under which token.
    pub(crate) running: BTreeMap<Name, Token>,
    /// What ran when the machine was suspended.
    pub(crate) dormant: BTreeMap<Name, Token>,
    /// The fence daemon was killed in the middle of the plan that runs, or of one that is due.
    interrupted: bool,
    /// Plans fail, for a while, until somebody looks after what they should end.
    pub(crate) stuck_until: Time,
    /// In a scene: the ticket that only a reset stops. All levels end at once then.
    pub(crate) unstoppable: Option<Name>,
    /// Start hooks that have not come to their exec yet: they outlive the fence daemon.
    pub(crate) starting: Vec<(RunId, Name, Token)>,
}

impl FenceHost {
    /// How everything stands, while it runs.
    pub(crate) fn deadman(&self) -> Option<&Deadman> {
        self.pump.as_ref().map(FencePump::deadman)
    }
}

/// The fence daemon's end of its line to the member's site pump.
#[derive(Default)]
pub(crate) struct FencedEnd {
    /// The member's process and its connection.
    pub(crate) connected: Option<(u64, Line)>,
    /// When the last message of each direction arrives: none overtakes another.
    pub(crate) to_fenced: Time,
    pub(crate) from_fenced: Time,
}

/// What the fence daemon waits for.
#[derive(Debug)]
pub(crate) enum Fencing {
    Wake(Time),
    /// The monitor may have a check to run.
    Check,
    Saved(Vec<Saved>),
    /// A publication has ended, or a withdrawal.
    Published,
    Withdrawn,
    Killed(RunId, Name),
    Level(RunId, Name, usize),
    Start(RunId, Name, Token),
    Stop(RunId, Name),
    /// A start hook has ended, and why it failed.
    Started(RunId, Name, Option<String>),
    /// A member's process asks for something on its line, in an incarnation.
    Asked {
        asker: u64,
        line: Line,
        request: Request,
        incarnation: Incarnation,
    },
}

/// How all resources stand, as the fence daemon says at every connection.
pub(crate) fn reports(deadman: &Deadman) -> Vec<FenceReport> {
    deadman.views().map(|(name, view)| report(name, &view)).collect()
}

fn report(name: &Name, view: &View<'_>) -> FenceReport {
    let ticket = name.clone();
    let (armed, fencing) = match &view.state {
        State::Unarmed | State::Arming { .. } => (None, None),
        State::Armed { token, deadline, .. } => (Some((*token, *deadline)), None),
        State::Fencing { token, .. } => (None, Some(*token)),
    };
    FenceReport { ticket, armed, fencing, receipt: view.receipt.as_ref().map(|r| r.token) }
}

/// The monitor and the findings of one process of the fence daemon.
#[derive(Default)]
struct Supervision {
    monitor: sitegate_sans_io::monitor::Monitor,
    failovers: BTreeMap<Name, Token>,
    resets: std::collections::BTreeSet<Name>,
}
