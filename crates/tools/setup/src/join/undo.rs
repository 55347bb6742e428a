//! Removes the member that a failed `create` has put on a new host, so that a corrected command can start over.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use sitegate_backend::config::load;
use sitegate_config::{FENCED_FILE, Local, MEMBER_FILE};
use sitegate_fence::backends::registry;
use sitegate_host::diagnostic::Source;

use super::error::{failed, refused};
use super::units;
use sitegate_terminal::failure::Failure;

/// Stops the daemons, and deletes their state and the files that `join` has `written`.
///
/// # Errors
/// The site has a plan in force, or a file cannot be removed.
pub fn run(directory: &Path, written: &[PathBuf]) -> Result<(), Failure> {
    let mut state = Vec::new();
    if let Ok(local) = Source::read(&directory.join(MEMBER_FILE)).and_then(|file| Local::parse(&file, None)) {
        state.extend([local.state_dir, local.socket.with_file_name("")]);
    }
    if directory.join(FENCED_FILE).exists() {
        let fenced = load(&directory.join(FENCED_FILE), &registry())?;
        if !fenced.resources.is_empty() {
            return Err(refused("this site gates services", "see \"Uninstall\" in docs/install.md"));
        }
        state.extend([fenced.state_dir, fenced.runtime_dir]);
    }
    units::stop_all(directory)?;
    // Only a conflict stops these two. Without a plan, they have nothing to guard or to hand over.
    let conflict = "--property=Conflicts=sitegate-guard.service sitegate-handover.service";
    let order = conflict.replace("Conflicts", "After");
    Command::new("systemd-run")
        .args(["--quiet", "--wait", "--collect", conflict, &order, "true"])
        .output()
        .map_err(failed)?;

    state.retain(|path| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("sitegate")));
    let contents = state.iter().flat_map(fs::read_dir).flatten().flatten().map(|entry| entry.path());
    let files = written.iter().flat_map(|path| [path.clone(), path.with_added_extension("old")]);
    contents
        .chain(files)
        .chain([directory.join(".fenced.toml.last-used")])
        .try_for_each(|path| remove(&path))
        .map_err(failed)?;
    // A mount point stays, as does a directory with other files.
    state.into_iter().chain([directory.join("pki")]).for_each(|path| drop(fs::remove_dir(path)));
    Ok(())
}

/// Removes a file or a tree, if it exists.
fn remove(path: &Path) -> io::Result<()> {
    match path.symlink_metadata() {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(_) => Ok(()),
    }
}
