//! Shared helpers of the tests with whole members: a CA, a formation on loopback, its processes, and a
//! client.

#![allow(unreachable_pub, reason = "a module of tests is exported to nobody")]

pub mod authority;
pub mod fence;
pub mod formation;

pub use sitegate_test_support::http;
pub use sitegate_test_support::wait::{comes_true, wait_for};
