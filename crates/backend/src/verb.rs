//! The operations of a back end, as values.

use std::fmt;
use std::time::Duration;

use tokio::time::Instant;

/// Which part of a limit is left for telling why it was not kept, and the most of that: who overruns is killed without a word.
const LAST_WORDS_SHARE: u32 = 10;
const LAST_WORDS_MAX: Duration = Duration::from_millis(300);

/// What a `status` exits with if nothing runs, as init scripts do (LSB, "Init Script Actions").
pub const NOT_RUNNING: u8 = 3;
/// The exit code with which a back end's own helper reports [`Health::Ended`](crate::Health::Ended).
pub const ENDED: u8 = 5;

/// An operation on a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Start it, under a ticket that is held here.
    Start,
    /// Stop it gracefully.
    Stop,
    /// Tell whether anything of it runs.
    Status,
    /// Tell whether it is up, under a ticket that is held here.
    Monitor,
    /// Make certain that nothing of it runs.
    Fence,
    /// Tell what a fence would do.
    Test,
}

impl Verb {
    /// All verbs.
    pub const ALL: [Self; 6] =
        [Self::Start, Self::Stop, Self::Status, Self::Monitor, Self::Fence, Self::Test];

    /// As a word.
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
