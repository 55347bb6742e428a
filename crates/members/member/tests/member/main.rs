//! The integration tests of `sitegate-member`. Tests that take more than about two seconds are in modules
//! named `slow`.

mod config;
mod disk;
mod events;
mod golden;
mod members;
mod names;
mod network;
mod notes;
mod port;
mod problems;
mod service;
mod startup;
mod storage;
// The fuzz targets share this module's certificate authority.
#[path = "../support/mod.rs"]
mod support;
mod tls;

#[test]
#[ignore = "only for the daemons that the tests start"]
fn daemon() {
    support::formation::enter();
}
