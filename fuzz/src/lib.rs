//! The fuzz targets (docs/dev/testing.md, "Fuzzing"). For each source of untrusted bytes, a function takes
//! any input and panics on a bug.
//!
//! The programs in `fuzz/fuzz_targets` run these functions under libFuzzer, and are built only with the
//! feature `libfuzzer`. `corpus.rs` replays `fuzz/corpus` through the same functions with every `cargo test`.

pub mod api;
pub mod booth;
pub mod caller;
pub mod configuration;
#[cfg(test)]
mod corpus;
mod fixture;
pub mod frame;
pub mod handshake;
pub mod journal;
pub mod lines;
pub mod members;
pub mod store;

/// The longest useful input, in bytes.
pub const INPUT_BYTES_MAX: usize = 4096;

/// A fuzz target: one source of untrusted bytes.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The name in `cargo xtask fuzz NAME`.
    pub name: &'static str,
    /// Takes any bytes, and panics on a bug.
    pub run: fn(&[u8]),
    /// Inputs that real programs would send, each with a name.
    pub seeds: fn() -> Vec<(String, Vec<u8>)>,
}

/// All fuzz targets.
pub const TARGETS: [Target; 10] = [
    Target { name: "api", run: api::run, seeds: api::seeds },
    Target { name: "booth", run: booth::run, seeds: booth::seeds },
    Target { name: "caller", run: caller::run, seeds: caller::seeds },
    Target { name: "configuration", run: configuration::run, seeds: configuration::seeds },
    Target { name: "frame", run: frame::run, seeds: frame::seeds },
    Target { name: "handshake", run: handshake::run, seeds: handshake::seeds },
    Target { name: "journal", run: journal::run, seeds: journal::seeds },
    Target { name: "lines", run: lines::run, seeds: lines::seeds },
    Target { name: "members", run: members::run, seeds: members::seeds },
    Target { name: "store", run: store::run, seeds: store::seeds },
];
