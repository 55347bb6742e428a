//! Shell scripts that act as fence agents in tests.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use sitegate_backend::drivers::agent::Agent;
use sitegate_test_support::programs;

/// An agent without options, and with a short pause between retries.
pub(crate) fn agent(name: &str, plugs: &[&str]) -> Agent {
    Agent {
        name: name.to_owned(),
        options: BTreeMap::new(),
        options_file: None,
        environment_file: None,
        plugs: plugs.iter().map(|&plug| plug.to_owned()).collect(),
        plug_option: "plug".to_owned(),
        retry_after: Duration::from_millis(100),
        attempt_within: Duration::from_secs(20),
    }
}

/// Writes an executable shell script.
pub(crate) fn script(dir: &Path, name: &str, body: &str) -> String {
    programs::script(&dir.join(name), body)
}
