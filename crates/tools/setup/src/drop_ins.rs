//! Installs and removes the drop-ins that keep gated units from starting without their ticket, and the overrides
//! that do so for containers.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use sitegate_backend::config::Config as FenceConfig;
use sitegate_config::FENCED_FILE;
use sitegate_fence::backends::compose;
use sitegate_fence::backends::systemd::drop_in::{UNITS, changes};
use sitegate_host::diagnostic::Source;
use sitegate_host::durable;
use sitegate_host::few::few;
use sitegate_host::modes::{PUBLIC_DIRECTORY, PUBLIC_FILE, ensure_directory};

use crate::changes::note::Note;
use crate::fenced_file::resources;
use crate::systemctl::{is_booted, suffix, systemctl};
use sitegate_terminal::failure::Failure;

/// The drop-ins that differ from what a configuration needs, each with its text or `None`.
#[derive(Debug, Default)]
pub struct DropIns {
    units: Changes,
    projects: Changes,
}

type Changes = BTreeMap<PathBuf, Option<String>>;

impl DropIns {
    /// The drop-ins for `fenced` in `directory`. Only a directory that the shipped units read gets any.
    ///
    /// A withheld plan has none, unless another site may run the service without a lease.
    pub fn of(directory: &Path, fenced: &FenceConfig) -> Self {
        let is_closed = |ticket: &str| Note::of(directory, ticket).is_closed();
        let is_gated =
            |ticket: &str| !fenced.withheld.iter().any(|it| it.as_str() == ticket) || is_closed(ticket);
        let with_closed = (fenced.withheld.iter().any(|it| is_closed(it.as_str())))
            .then(|| resources(&Source::new(directory.join(FENCED_FILE), &*fenced.text), is_gated).ok())
            .flatten();
        let fenced = with_closed.as_ref().unwrap_or(fenced);
        let suffix = suffix(directory).filter(|_| Path::new(UNITS).is_dir());
        let units = suffix.map(|suffix| changes(Path::new(UNITS), &suffix, fenced)).unwrap_or_default();
        Self { units, projects: compose::host::changes(directory, fenced) }
    }

    fn all(&self) -> impl Iterator<Item = (&PathBuf, &Option<String>)> {
        self.units.iter().chain(&self.projects)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all().next().is_none()
    }

    /// The files that are written.
    pub fn written(&self) -> impl Iterator<Item = PathBuf> {
        self.all().filter(|(_, text)| text.is_some()).map(|(file, _)| file.clone())
    }

    /// The files that are removed.
    pub fn removed(&self) -> impl Iterator<Item = PathBuf> {
        self.all().filter(|(_, text)| text.is_none()).map(|(file, _)| file.clone())
    }

    /// The warnings of `sitegate check`.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        let unit = |file: PathBuf| Some(file.parent()?.file_stem()?.to_string_lossy().into_owned());
        let unit = |file: PathBuf| self.units.contains_key(&file).then(|| unit(file))?;
        let lacking = few(self.written().filter(|file| !file.exists()).filter_map(unit));
        let outdated = few(self.written().filter(|file| file.exists()).filter_map(unit));
        let stale = few(self.removed().filter_map(unit));
        [
            (lacking, "can be started without its ticket, for example by a package upgrade"),
            (outdated, "has an outdated drop-in"),
            (stale, "cannot start, although no ticket gates it any more"),
            (few(self.projects.keys().map(|file| file.display())), "is out of date"),
        ]
        .into_iter()
        .filter(|(units, _)| !units.is_empty())
        .map(|(units, what)| format!("{units} {what}: run `sitegate fence drop-ins`"))
    }

    /// Changes the files, and reloads systemd.
    pub fn install(&self) -> Result<(), Failure> {
        for (file, text) in self.all() {
            let directory = file.parent().unwrap_or(Path::new(UNITS));
            let changed = match text {
                Some(text) => ensure_directory(directory, PUBLIC_DIRECTORY).and_then(|_| {
                    durable::write_with_mode(file, text.as_bytes(), PUBLIC_FILE)
                        .map_err(std::io::Error::other)
                }),
                // The directory stays if it has other drop-ins.
                None => fs::remove_file(file).map(|()| drop(fs::remove_dir(directory))),
            };
            changed.map_err(|error| Failure::machine(format!("change {}", file.display()), &error))?;
        }
        if !self.units.is_empty() && is_booted() {
            systemctl(&["daemon-reload"]).map_err(|error| Failure::machine("reload systemd", &error))?;
        }
        Ok(())
    }
}
