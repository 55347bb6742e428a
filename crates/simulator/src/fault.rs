//! What goes wrong, and how long.

mod administrator;
mod disks;
mod seat;

mod inject;
mod site;

use crate::clock::Time;
use crate::plan::Theme;

/// One thing that goes wrong.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    /// Draws the next fault and strikes.
    Next,
    /// `kill -9` of a member.
    Kill,
    /// A member's process is stopped (`SIGSTOP`), and goes on later.
    Freeze,
    /// A machine is suspended.
    Suspend,
    /// A clock of a machine changes its rate.
    Drift,
    /// A machine without power.
    Power,
    /// All machines without power.
    Blackout,
    /// One member hears nobody, or nobody hears it.
    CutOff,
    /// Some directions of some links.
    Cuts,
    /// `kill -9` of a fence daemon.
    KillFenced,
    /// A fence daemon's process is stopped, and goes on before any of its deadlines.
    FreezeFenced,
    /// The connection between the two daemons of a site breaks.
    BreakLine,
    /// The leases cannot be published, for a while.
    Unpublished,
    /// Publishing them takes long, for a while.
    SlowRuntime,
    /// The line between the two daemons of a site is slow.
    SlowLine,
    /// The disk of a machine is slow: longer than heartbeats, than repetitions, than a lease.
    SlowDisk,
    /// Start hooks, stop hooks and checks of a site fail.
    Ill,
    /// A health check has failed too often.
    Unhealthy,
    /// A service dies under its ticket.
    ServiceDies,
    /// All levels of a site's fence plans fail.
    Stuck,
    /// An administrator edits the configuration of one member and has it read.
    Reload,
    /// Whoever gave a command goes away.
    Abandon,
    /// A member's shell suspects that its machine was put back in time.
    Suspect,
    /// Somebody takes a backup of a disk.
    Image,
    /// A disk is put back in time, or lost.
    Disk,
    /// A machine is cloned.
    Clone,
    /// The node of a site's cluster that has the member dies, and another one takes its place.
    Seat,
    /// An administrator removes members from formation.toml on some machines, and restarts them.
    EditMembers,
    /// A fence daemon gets a longer or a shorter plan, whatever formation.toml says.
    Replan,
    /// A deputy hears nothing for a while, and keeps the deadlines and the plan that it has.
    DeafDeputy,
    /// An administrator rehearses the loss of a tenure, or cancels that.
    Drill,
}

/// What follows from an administrator's action after a while.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Sequel {
    /// The member list of this machine is put right.
    RestoreMembers(usize),
    /// The deputy of this site hears again.
    DeputyHears(usize),
    /// A command times out, and its opposite is given.
    Reverse(sitegate_protocol::CommandId),
    /// The members or the configuration are changed.
    Reshape,
    /// A ticket is forgotten, or purged through the member that was asked to forget it.
    Purge(Option<usize>),
    /// This machine's daemon puts this edition of the configuration into force, as this committed version.
    Apply(usize, usize, u64),
}

/// Something takes unusually long, for a while.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Slow {
    pub(crate) until: Time,
    pub(crate) takes: Time,
}

impl Slow {
    /// How long it takes at `time`, if that is not as usual.
    pub(crate) fn at(self, time: Time) -> Option<Time> {
        (time < self.until).then_some(self.takes)
    }
}

/// How often each strikes.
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

/// How many times as often a theme has it strike.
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
        (Theme::Wishes, Fault::Abandon) => 8,
        (Theme::Wishes, Fault::Kill | Fault::CutOff | Fault::Cuts) => 2,
        _ => 1,
    }
}
