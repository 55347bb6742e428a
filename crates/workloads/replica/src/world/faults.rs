//! The faults of the world.

/// The turns for which a host stays down that never returns.
pub(super) const FOR_GOOD: u32 = 1000;
/// The turns after which the other site has taken over.
const LATE: u32 = 8;
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disk {
    Whole,
    Forgets,
    Missing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Crash {
        site: usize,
        turns: u32,
        disk: Disk,
    },
    Full(usize),
    /// Of the link for the data. Both sites keep their quorum.
    Cut,
    InterruptedCopy,
}

const fn crash(site: usize, turns: u32, disk: Disk) -> Fault {
    Fault::Crash { site, turns, disk }
}

pub(super) const FAULTS: [Fault; 16] = [
    crash(0, 1, Disk::Whole),
    crash(0, 1, Disk::Forgets),
    crash(0, 1, Disk::Missing),
    crash(0, LATE, Disk::Whole),
    crash(0, LATE, Disk::Forgets),
    crash(0, FOR_GOOD, Disk::Whole),
    crash(1, 1, Disk::Whole),
    crash(1, 1, Disk::Forgets),
    crash(1, 1, Disk::Missing),
    crash(1, LATE, Disk::Whole),
    crash(1, LATE, Disk::Forgets),
    crash(1, FOR_GOOD, Disk::Whole),
    Fault::Full(0),
    Fault::Full(1),
    Fault::Cut,
    Fault::InterruptedCopy,
];
