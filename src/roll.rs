//! The empty roll with which the seat of a site of several nodes begins.

use std::path::Path;

use sitegate_fence::backends::nodes::file::RollFiles;
use sitegate_member::config::{Configuration, FENCED_FILE, directory_of};
use sitegate_member::store::FILE;

use crate::terminal::exit::Exit;
use crate::terminal::failure::{Failure, with_causes};

/// Call it before the store is created. A member that has a store and no roll has lost its roll, and must not get an empty one.
pub(crate) fn create_for_new_member(path: &Path, member: &Configuration) -> Result<(), Failure> {
    let file = directory_of(path).join(FENCED_FILE);
    // `check` and the daemons report what is wrong with the file.
    let Ok(fenced) = sitegate_fence_config::load(&file, &sitegate_drivers::registry()) else { return Ok(()) };
    let has_nodes = fenced.resources.values().any(|resource| resource.plan.waits_for_nodes());
    if !has_nodes || member.local.state_dir.join(FILE).exists() {
        return Ok(());
    }
    RollFiles::of(&fenced).create().map_err(|error| Failure::new(Exit::Failed, with_causes(&error)))
}
