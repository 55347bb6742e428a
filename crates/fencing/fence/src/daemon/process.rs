//! The daemon as a process: its start, its files and its signals.

pub(super) mod error;
pub(super) mod files;
pub(super) mod open_files;
pub(super) mod setup;
pub(super) mod signals;
