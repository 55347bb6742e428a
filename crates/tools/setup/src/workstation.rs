//! The formation that a machine without a member remembers.
//!
//! That is the current directory's, if `create` wrote it. Otherwise it is `formation.toml` in the user's
//! configuration: a link to the directory that `create` wrote last, or a copy for a user who has only a
//! certificate.

use std::path::{Path, PathBuf};
use std::{fs, io};

use sitegate_api::ConfigText;
use sitegate_config::{FORMATION_FILE, Formation};
use sitegate_host::diagnostic::Source;
use sitegate_host::{durable, errln};

use crate::own_directory::own_directory;
use crate::pki::SetupDirectory;

/// The directory from `create` that commands use: the `given` one, the current one, or the remembered one.
pub fn setup_directory(given: Option<&Path>) -> Option<SetupDirectory> {
    let linked =
        || Some(SetupDirectory::new(own_directory()?.join(FORMATION_FILE).read_link().ok()?.parent()?));
    let current = || Some(SetupDirectory::new(Path::new("."))).filter(SetupDirectory::is_in_use);
    given.map(SetupDirectory::new).or_else(current).or_else(|| linked().filter(SetupDirectory::is_in_use))
}

/// The formation in `directory`, or else in the user's copy.
pub fn formation(directory: Option<&SetupDirectory>) -> Option<Formation> {
    let copy =
        || Formation::parse_candidate(&Source::read(&own_directory()?.join(FORMATION_FILE)).ok()?).ok();
    directory.and_then(SetupDirectory::last_in_force).or_else(copy)
}

/// Makes `directory` the default for commands that run in other directories.
pub(crate) fn remember(directory: &SetupDirectory) -> io::Result<()> {
    let own = own_directory().ok_or_else(|| io::Error::other("HOME is not set"))?;
    let link = own.join(FORMATION_FILE);
    let target = directory.formation_file().canonicalize()?;
    if link.canonicalize().is_ok_and(|present| present == target) {
        return Ok(());
    }
    fs::create_dir_all(own)?;
    // If the removal fails, creating the link fails too, and reports it.
    let _ = fs::remove_file(&link);
    std::os::unix::fs::symlink(target, link)
}

/// Updates the user's copy of formation.toml, unless that is a link.
pub fn keep_copy(text: &str) {
    let file = own_directory().map(|own| own.join(FORMATION_FILE));
    let is_due =
        |file: &PathBuf| !file.is_symlink() && fs::read_to_string(file).ok().as_deref() != Some(text);
    // The copy is only a convenience, and the user's configuration may be read-only.
    let _ = file.filter(is_due).map(|file| durable::write_with_mode(&file, text.as_bytes(), 0o644));
}

/// Updates the directory's formation.toml to `config`, unless the user has edited it.
pub fn follow(directory: &SetupDirectory, config: &ConfigText) {
    let file = directory.formation_file();
    let is_same = Source::read(&file).is_ok_and(|present| present.text() == config.text);
    // Until the first apply, the member returns only its own file, which may be the older one.
    let is_newer = || {
        let members =
            Formation::parse_candidate(&Source::new(FORMATION_FILE, &*config.text)).ok().map(|it| it.members);
        config.version > 0 || members != directory.formation().ok().map(|it| it.members)
    };
    if is_same || !file.exists() || (directory.is_edited() == Some(false) && is_newer()) {
        match directory.update_formation(&config.text) {
            Ok(true) => errln!("saved the configuration in force as {}", file.display()),
            Ok(false) => {}
            Err(error) => errln!("warning: {} is out of date: {error}", file.display()),
        }
    }
}
