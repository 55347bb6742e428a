//! The empty roll with which the seat of a site of several nodes starts.

use std::path::Path;

use sitegate_config::{Configuration, FENCED_FILE, directory_of};
use sitegate_fence::backends::nodes::file::RollFiles;
use sitegate_host::causes::with_causes;
use sitegate_host::errln;
use sitegate_member::store::FILE;

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// Creates the empty roll. Call this before the store is created: a member with a store but no roll has lost
/// its roll, and must not get an empty one.
pub fn create_for_new_member(path: &Path, member: &Configuration) -> Result<(), Failure> {
    let file = directory_of(path).join(FENCED_FILE);
    // `check` and the daemons report what is wrong with the file.
    let Ok(fenced) = sitegate_backend::config::load(&file, &sitegate_backend::drivers::registry()) else {
        return Ok(());
    };
    let on_nodes: Vec<_> =
        fenced.resources.iter().filter(|(_, resource)| resource.plan.waits_for_nodes()).collect();
    if on_nodes.is_empty() || member.local.state_dir.join(FILE).exists() {
        return Ok(());
    }
    let is_manual = |name| member.formation.tickets.get(name).is_some_and(|terms| terms.manual.is_some());
    // This may be a reinstalled seat. Leases on its nodes expire while it doubts its new roll, but a manual
    // ticket does not.
    if let Some((name, _)) = on_nodes.into_iter().find(|(name, _)| is_manual(*name)) {
        errln!(
            "warning: a node may still run the manual ticket {name} from an earlier installation, so this site gives no receipts yet\n\
             hint: once every node is in contact or off, run `sitegate fence attest-nodes --all`"
        );
        return Ok(());
    }
    RollFiles::of(&fenced).create().map_err(|error| Failure::new(Exit::Failed, with_causes(&error)))
}
