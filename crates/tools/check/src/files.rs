//! Finding and parsing the files of one host.

use std::path::Path;

use sitegate_backend::Registry;
use sitegate_backend::config::Config as FenceConfig;
use sitegate_config::{
    Committed, Effective, FENCED_FILE, FORMATION_FILE, Formation, Local, MEMBER_FILE, Outdated, committed_of,
    directory_of,
};
use sitegate_host::diagnostic::{ConfigError, Diagnostics, Source};

/// The configuration of one host.
pub(crate) struct Files {
    pub(crate) formation: Formation,
    pub(crate) local: Option<Local>,
    /// The committed state that overrides formation.toml on this host.
    pub(crate) committed: Committed,
    pub(crate) outdated: Option<Outdated>,
    pub(crate) fence: Option<(FenceConfig, Source)>,
}

impl Files {
    /// Loads a directory. Given a file, it loads the directory around it, with that file in place of the one
    /// of its kind: a draft such as `formation.toml.new` is checked against the other two. Only such a draft
    /// is taken as written, whatever the quorum has committed.
    pub(crate) fn load(path: &Path, backends: &Registry) -> Result<Self, ConfigError> {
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
        let mut found = Diagnostics::new();
        let [local, fence] = [MEMBER_FILE, FENCED_FILE].map(read);
        let member_file = local.as_ref().ok().and_then(Option::as_ref);
        let committed = member_file.and_then(|file| found.take(committed_of(file))).unwrap_or_default();
        let written = read(FORMATION_FILE).map(|file| file.expect("this file is required"));
        let is_candidate =
            committed.is_changed() && draft.as_ref().is_some_and(|it| kind_of(it) == FORMATION_FILE);
        let effective = found.take(if is_candidate {
            written.and_then(|file| {
                Ok(Effective {
                    formation: Formation::parse_candidate(&file)?,
                    text: file.text().into(),
                    outdated: None,
                })
            })
        } else {
            Effective::of(written, &committed)
        });
        let fenced = fence.as_ref().ok().and_then(Option::as_ref);
        let local = found.take(local).flatten().and_then(|file| {
            found.take(match &effective {
                Some(effective) if !is_candidate => effective.local(&file, fenced, &committed),
                _ => Local::parse_beside(&file, effective.as_ref().map(|it| &it.formation), fenced),
            })
        });
        let fence = found.take(fence).flatten();
        let fence = fence
            .and_then(|file| Some((found.take(sitegate_backend::config::parse(&file, backends))?, file)));
        let Effective { formation, outdated, .. } = found.finish(effective)?;
        Ok(Self { formation, local, committed, outdated, fence })
    }
}

/// Reads a file if it exists. A dangling symbolic link counts as a file that cannot be read.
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
