//! The mark of a site that has handed its tickets over because it is going down.
//!
//! It is a file in the runtime directory, so it outlives a restart of `sitegated`, and neither a reboot nor a
//! power loss.

use std::path::Path;

use sitegate_host::durable::{self, DurableError};

const FILE: &str = "departing";

/// Whether `sitegated` on this host must start as a site that takes no tickets. On a node, the mark is beside
/// the fence daemon's socket, and keeps the deputy from enrolling.
pub(crate) fn is_marked(runtime_dir: &Path) -> bool {
    runtime_dir.join(FILE).exists()
}

/// Sets or clears the mark.
///
/// # Errors
/// If the runtime directory cannot be written.
pub fn mark(runtime_dir: &Path, departing: bool) -> Result<(), DurableError> {
    let file = runtime_dir.join(FILE);
    if departing == file.exists() || !runtime_dir.exists() {
        return Ok(());
    }
    if departing {
        durable::replace(&file, b"")
    } else {
        std::fs::remove_file(&file).map_err(DurableError::on("remove", &file))
    }
}
