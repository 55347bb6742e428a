//! Changes of the members and the configuration, with real daemons on loopback (docs/operations.md).

mod config;
mod formation;
mod members;
mod recover;
