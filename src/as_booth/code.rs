//! The exit codes of booth's programs.

/// Success.
pub(super) const OK: u8 = 0;
/// Any failure, including an invalid command line.
pub(super) const FAILED: u8 = 1;
/// No daemon runs here.
pub(super) const NOT_RUNNING: u8 = 7;
