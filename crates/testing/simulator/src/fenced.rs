//! A simulated fence daemon: the real deadman with a modelled disk, runtime directory and resources.

mod actions;
mod process;
#[doc(hidden)]
pub mod supervision;

use std::collections::{BTreeMap, VecDeque};

use sitegate_deadman::{Deadman, Leases, Record, RunId, Saved, State, View};
use sitegate_protocol::{FenceReport, Token};
use sitegate_sans_io::FencePump;
use sitegate_sans_io::site::Line;
use sitegate_types::{Incarnation, Name};

use crate::clock::Time;
use crate::fault::Slow;
use crate::fence_request::{Asked, Request};

/// The fencing state of one machine.
#[derive(Default)]
pub struct FenceHost {
    pub pump: Option<FencePump<Asked>>,
    pub generation: u64,
    pub(crate) wake: Option<Time>,
    supervision: Supervision,
    /// The fence daemon's end of the connection to the site pump.
    pub(crate) line: FencedEnd,
    /// The fence daemon is frozen until this time.
    pub frozen_until: Time,
    /// Publishing the leases fails until this time.
    pub unpublished_until: Time,
    /// Withdrawing all leases at once fails until this time.
    pub unwithdrawn_until: Time,
    /// A slowdown of publishing.
    pub slow_runtime: Slow,
    /// The leases after the current or next publication, if it changes more than was requested.
    unpublished: Option<Leases>,
    /// A slowdown of the connection to the member's process.
    pub slow_line: Slow,
    /// The records on disk.
    pub records: BTreeMap<Name, Record>,
    /// Whether the disk is full, so that every write fails.
    pub full: bool,
    /// Records being written, in order.
    unwritten: VecDeque<Vec<(Name, Record)>>,
    written_at: Time,
    /// The leases published in /run during this boot.
    pub(crate) leases: Leases,
    /// The resources that are actually running, with their tokens.
    pub running: BTreeMap<Name, Token>,
    /// The resources that were running when the machine was suspended.
    pub(crate) dormant: BTreeMap<Name, Token>,
    /// Whether the fence daemon was killed while the current plan was running or due.
    interrupted: bool,
    /// Fence plans fail until this time, when an operator clears the obstacle.
    pub(crate) stuck_until: Time,
    /// In a scene: the ticket that only a reset stops. All levels end at once then.
    pub unstoppable: Option<Name>,
    /// Start hooks that have not reached their exec yet. They outlive the fence daemon.
    pub starting: Vec<(RunId, Name, Token)>,
}

impl FenceHost {
    /// The deadman, while the fence daemon is running.
    pub(crate) fn deadman(&self) -> Option<&Deadman> {
        self.pump.as_ref().map(FencePump::deadman)
    }
}

/// The fence daemon's end of its connection to the site pump.
#[derive(Default)]
pub(crate) struct FencedEnd {
    /// The member's process and its connection.
    pub(crate) connected: Option<(u64, Line)>,
    /// The arrival time of the last message in each direction, which keeps messages in order.
    pub(crate) to_fenced: Time,
    pub(crate) from_fenced: Time,
}

/// An event that the fence daemon waits for.
#[derive(Debug)]
pub enum Fencing {
    Wake(Time),
    /// The monitor may have a check to run.
    Check,
    Saved(Vec<Saved>),
    /// A publication or a withdrawal has finished.
    Published,
    Withdrawn,
    Killed(RunId, Name),
    Level(RunId, Name, usize),
    Start(RunId, Name, Token),
    Stop(RunId, Name),
    /// A start hook has ended, with its error if it failed.
    Started(RunId, Name, Option<String>),
    /// A request arrives from one incarnation of the member.
    Asked {
        asker: u64,
        line: Line,
        request: Request,
        incarnation: Incarnation,
    },
}

/// The state of all resources, which the fence daemon sends on every new connection.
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
    /// Findings whose causes are not simulated.
    injected: Vec<sitegate_sans_io::site::SiteFault>,
}
