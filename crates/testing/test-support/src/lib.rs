//! Helpers that the tests of several packages share. They panic where a test should fail, and are part of no
//! program.

#![allow(
    missing_docs,
    clippy::missing_panics_doc,
    clippy::must_use_candidate,
    reason = "only tests call this"
)]

pub mod fence_site;
pub mod formation;
pub mod http;
pub mod manual;
pub mod port;
pub mod process;
pub mod programs;
pub mod proxy;
pub mod terms;
pub mod wait;
