//! Tests with a formation of real daemons on loopback.

mod api;
mod config;
mod formation;
mod members;
mod recover;
