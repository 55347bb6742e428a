//! The kinds of simulated faults, and how often each is drawn.

mod administrator;
mod disks;
mod seat;

mod inject;
mod site;

use crate::clock::Time;
use crate::plan::Theme;

/// A simulated fault.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    /// Draws and injects the next fault.
    Next,
    /// `kill -9` of a member.
    Kill,
    /// A member's process is stopped (`SIGSTOP`), and continues later.
    Freeze,
    /// A machine is suspended.
    Suspend,
    /// A clock of a machine changes its rate.
    Drift,
    /// A machine loses power.
    Power,
    /// All machines lose power.
    Blackout,
    /// One member can no longer receive, or no longer send.
    CutOff,
    /// Some links are cut, each in one direction.
    Cuts,
    /// `kill -9` of a fence daemon.
    KillFenced,
    /// A fence daemon's process is stopped, and continues before its next deadline.
    FreezeFenced,
    /// The connection between the two daemons of a site breaks.
    BreakLine,
    /// Publishing the leases fails for a while.
    Unpublished,
    /// Publishing the leases is slow for a while.
    SlowRuntime,
    /// The connection between the two daemons of a site is slow.
    SlowLine,
    /// A machine's disk is slow. Writes may outlast a heartbeat period, a retry or a lease.
    SlowDisk,
    /// Start hooks, stop hooks and checks of a site fail.
    Ill,
    /// A health check has failed too often.
    Unhealthy,
    /// A service dies while its site holds the ticket.
    ServiceDies,
    /// All levels of a site's fence plans fail.
    Stuck,
    /// An administrator edits and reloads the configuration of one member.
    Reload,
    /// The client of a pending command disconnects.
    Abandon,
    /// A member's daemon suspects that its machine was restored from a snapshot.
    Suspect,
    /// A disk is backed up.
    Image,
    /// A disk is rolled back or wiped.
    Disk,
    /// A machine is cloned.
    Clone,
    /// The cluster node that runs a site's member dies, and another node takes over.
    Seat,
    /// An administrator removes members from formation.toml on some machines, and restarts them.
    EditMembers,
    /// A fence daemon gets a longer or a shorter plan, regardless of formation.toml.
    Replan,
    /// A deputy is cut off for a while, and keeps its current deadlines and plan.
    DeafDeputy,
    /// An administrator starts or cancels a drill.
    Drill,
}

/// A delayed consequence of an administrator's action.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Sequel {
    /// This machine's member list is corrected.
    RestoreMembers(usize),
    /// This site's deputy reconnects.
    DeputyHears(usize),
    /// A command times out, and the opposite command is issued.
    Reverse(sitegate_protocol::CommandId),
    /// The members or the configuration are changed.
    Reshape,
    /// A ticket is forgotten, or purged through the member that was asked to forget it.
    Purge(Option<usize>),
    /// This machine's daemon applies this edition of the configuration, as this committed version.
    Apply(usize, usize, u64),
}

/// A temporary slowdown of some operation.
#[derive(Clone, Copy, Debug, Default)]
pub struct Slow {
    pub until: Time,
    pub takes: Time,
}

impl Slow {
    /// The operation's duration at `time`, or `None` if the slowdown is over.
    pub(crate) fn at(self, time: Time) -> Option<Time> {
        (time < self.until).then_some(self.takes)
    }
}

/// The relative frequency of each fault.
const WEIGHTS: [(u64, Fault); 30] = [
    (18, Fault::Kill),
    (12, Fault::Freeze),
    (5, Fault::Suspend),
    (5, Fault::Drift),
    (9, Fault::Power),
    (5, Fault::Blackout),
    (14, Fault::CutOff),
    (14, Fault::Cuts),
    (8, Fault::KillFenced),
    (4, Fault::FreezeFenced),
    (3, Fault::BreakLine),
    (3, Fault::Unpublished),
    (3, Fault::SlowRuntime),
    (2, Fault::SlowLine),
    (4, Fault::SlowDisk),
    (3, Fault::Ill),
    (8, Fault::Unhealthy),
    (4, Fault::ServiceDies),
    (3, Fault::Stuck),
    (4, Fault::Reload),
    (2, Fault::Abandon),
    (4, Fault::Suspect),
    (3, Fault::Image),
    (4, Fault::Disk),
    (2, Fault::Clone),
    (4, Fault::Seat),
    (2, Fault::EditMembers),
    (4, Fault::Replan),
    (3, Fault::DeafDeputy),
    (6, Fault::Drill),
];

/// The factor by which `theme` raises the frequency of `fault`.
const fn emphasis(theme: Theme, fault: Fault) -> u64 {
    match (theme, fault) {
        (Theme::Memory, Fault::Image | Fault::Disk | Fault::Seat) => 8,
        (Theme::Memory, Fault::Kill | Fault::Power | Fault::Blackout | Fault::Suspect) => 2,
        (Theme::Fencing, Fault::KillFenced | Fault::Stuck | Fault::SlowLine | Fault::SlowDisk) => 6,
        (Theme::Fencing, Fault::FreezeFenced | Fault::BreakLine) => 6,
        (Theme::Fencing, Fault::Unpublished | Fault::SlowRuntime) => 6,
        (Theme::Fencing, Fault::Freeze | Fault::Kill | Fault::Ill) => 2,
        (Theme::Leases, Fault::Drift | Fault::Reload | Fault::Replan | Fault::DeafDeputy) => 6,
        (Theme::Leases, Fault::Freeze | Fault::CutOff | Fault::Cuts | Fault::SlowDisk) => 2,
        (Theme::DesiredStates, Fault::Abandon) => 8,
        (Theme::DesiredStates, Fault::Kill | Fault::CutOff | Fault::Cuts) => 2,
        _ => 1,
    }
}
