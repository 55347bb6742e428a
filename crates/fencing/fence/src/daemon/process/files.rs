//! Corrects the modes of files that an earlier release created under its umask.

use sitegate_backend::config::Config;
use sitegate_host::modes::{PRIVATE_FILE, PUBLIC_DIRECTORY, PUBLIC_FILE, correct, correct_directory};

/// The files by name, because the configured directories may also hold files that are not ours.
const PUBLIC_IN_RUNTIME_DIR: [&str; 6] =
    ["leases", "containment-id", "cgroup-parents", "joined", "seat", "restarted"];
const PUBLIC_IN_STATE_DIR: [&str; 3] = ["containment-id", "site", "deputy"];
/// Receipts quote the output of fence commands, and commands may hold passwords.
const PRIVATE_IN_STATE_DIR: [&str; 3] = ["journal", "journal.corrupt", "in-force"];

pub(crate) fn correct_modes(config: &Config) {
    for (directory, names, mode) in [
        (&config.runtime_dir, &PUBLIC_IN_RUNTIME_DIR[..], PUBLIC_FILE),
        (&config.state_dir, &PUBLIC_IN_STATE_DIR, PUBLIC_FILE),
        (&config.state_dir, &PRIVATE_IN_STATE_DIR, PRIVATE_FILE),
    ] {
        names.iter().for_each(|name| correct(&directory.join(name), mode));
    }
    correct_directory(&config.runtime_dir.join("leases.d"), PUBLIC_DIRECTORY, PUBLIC_FILE);
}
