//! Tests with a formation of real daemons on loopback.

mod api;
mod attributes;
mod config;
mod dashboard;
mod dependencies;
mod drill;
mod fence_agent;
mod guided;
mod history;
mod hooks;
mod members;
mod on_call;
mod recover;
mod replication;
mod stops;
