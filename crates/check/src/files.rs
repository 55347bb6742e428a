//! Finding and parsing the files of one host.

use std::path::Path;

use sitegate_fence::config::Config as FenceConfig;
use sitegate_host::diagnostic::{ConfigError, Problems, Source};
use sitegate_member::config::{FENCED_FILE, FORMATION_FILE, Formation, Local, MEMBER_FILE, directory_of};

/// The configuration of one host.
pub(crate) struct Files {
    pub(crate) formation: Formation,
    pub(crate) local: Option<Local>,
    pub(crate) fence: Option<(FenceConfig, Source)>,
}

impl Files {
    /// Loads a directory. Given a file, it loads the directory around it, with that file in place of the one of its kind: a draft
    /// such as `formation.toml.new` is checked against the other two.
    pub(crate) fn load(path: &Path) -> Result<Self, ConfigError> {
        let is_draft = directory_of(path) == path && path.exists() && !path.is_dir();
        let draft = is_draft.then(|| Source::read(path)).transpose()?;
        let directory = path.parent().filter(|_| is_draft).unwrap_or_else(|| directory_of(path));
        let read = |name: &str| match draft.as_ref().filter(|draft| kind_of(draft) == name) {
            Some(draft) => Ok(Some(draft.clone())),
            // A file that is required, or that was asked for by name, must be there.
            None if name == FORMATION_FILE || path.ends_with(name) => {
                Source::read(&directory.join(name)).map(Some)
            }
            None => read_if_there(&directory.join(name)),
        };
        let mut found = Problems::new();
        let [formation, local, fence] =
            [FORMATION_FILE, MEMBER_FILE, FENCED_FILE].map(|name| found.take(read(name)).flatten());
        let formation = formation.and_then(|file| found.take(Formation::parse(&file)));
        let local = local.and_then(|file| found.take(Local::parse(&file, formation.as_ref())));
        let fence = fence.and_then(|file| Some((found.take(FenceConfig::from_source(&file))?, file)));
        found.finish(formation.map(|formation| Self { formation, local, fence }))
    }
}

/// A dangling symbolic link counts as a file that is there and cannot be read.
pub(crate) fn read_if_there(file: &Path) -> Result<Option<Source>, ConfigError> {
    file.symlink_metadata().is_ok().then(|| Source::read(file)).transpose()
}

/// Which of the three files `source` is, judging by a table that only that file has.
fn kind_of(source: &Source) -> &'static str {
    let has = |heading| source.text().lines().any(|line| line.trim_start().starts_with(heading));
    if has("[resource") {
        FENCED_FILE
    } else if has("[tls") {
        MEMBER_FILE
    } else {
        FORMATION_FILE
    }
}
