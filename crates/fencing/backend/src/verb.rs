//! The operations of a back end, as values.

use std::fmt;
use std::time::Duration;

use tokio::time::Instant;

/// A limit divided by this number, and capped by the next constant, is reserved for reporting why the work
/// failed. A program that overruns is killed without a report.
const LAST_WORDS_SHARE: u32 = 10;
const LAST_WORDS_MAX: Duration = Duration::from_millis(300);

/// The exit code of `status` if nothing runs, as with init scripts (LSB, "Init Script Actions").
pub const NOT_RUNNING: u8 = 3;
/// The exit code with which a back end's own helper reports [`Health::Ended`](crate::Health::Ended).
pub const ENDED: u8 = 5;
/// The exit code with which a back end's own helper reports [`Health::Crashed`](crate::Health::Crashed).
pub const CRASHED: u8 = 6;

/// The exit code with which a back end's own helper reports [`Health::Changing`](crate::Health::Changing).
pub const CHANGING: u8 = 4;
/// The exit code with which the test of a back end's own helper reports that the level would prove too little.
pub const UNPROVEN: u8 = 7;
/// The exit code with which the regular test of a back end's own helper reports [`Review::fragile`](crate::Review::fragile).
pub const FRAGILE: u8 = 8;

/// An operation on a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Starts the resource, under a ticket that is held here.
    Start,
    /// Stops the resource gracefully.
    Stop,
    /// Reports whether any part of the resource runs.
    Status,
    /// Reports whether the resource is up, under a ticket that is held here.
    Monitor,
    /// Makes certain that no part of the resource runs.
    Fence,
    /// Reports the effect that a fence would have.
    Test,
}

impl Verb {
    /// All verbs.
    pub const ALL: [Self; 6] =
        [Self::Start, Self::Stop, Self::Status, Self::Monitor, Self::Fence, Self::Test];

    /// The verb's name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Stop => "stop",
            Self::Status => "status",
            Self::Monitor => "monitor",
            Self::Fence => "fence",
            Self::Test => "test",
        }
    }
}

impl fmt::Display for Verb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// When work that may take `within` from now must give up, so that there is time to report why.
pub fn report_by(within: Duration) -> Instant {
    Instant::now() + (within - (within / LAST_WORDS_SHARE).min(LAST_WORDS_MAX))
}
