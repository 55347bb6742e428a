//! Paths that other packages still import.

// BRIDGE: tests/stored.rs imports `sitegate_backend::leases`.
pub use sitegate_backend::leases;
// BRIDGE: src/cli/site/leave.rs imports `sitegate_pacemaker::drain::Node`.
pub use sitegate_pacemaker as pacemaker;

// BRIDGE: src/cli/site/leave/host.rs and crates/fuzzing/src/configuration.rs use `sitegate_fence_config::{Config, load, parse}` and
// `sitegate_fence::accepted::in_force`, with `&sitegate_drivers::registry()`.
#[allow(missing_docs)]
pub mod config {
    use std::path::Path;

    use sitegate_drivers::registry;
    use sitegate_host::diagnostic::{ConfigError, Source};

    pub struct Config(sitegate_fence_config::Config);

    impl Config {
        pub fn load(path: &Path) -> Result<Self, ConfigError> {
            sitegate_fence_config::load(path, &registry()).map(Self)
        }

        pub fn from_source(source: &Source) -> Result<Self, ConfigError> {
            sitegate_fence_config::parse(source, &registry()).map(Self)
        }

        pub fn kept(path: &Path) -> Option<Self> {
            crate::accepted::in_force(path, &registry()).map(Self)
        }
    }

    impl std::ops::Deref for Config {
        type Target = sitegate_fence_config::Config;

        fn deref(&self) -> &Self::Target {
            &self.0
        }
    }
}
