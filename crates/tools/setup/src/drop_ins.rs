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
    /// A withheld plan has none, unless another site may run the service without a lease. A project that is handed back
    /// keeps its override, so that Docker starts its containers at boot only once the other members have been asked.
    pub fn of(directory: &Path, fenced: &FenceConfig) -> Self {
        let with_withheld = |selected: &dyn Fn(Note) -> bool| {
            let is_added = |ticket: &str| selected(Note::of(directory, ticket));
            let is_gated =
                |ticket: &str| !fenced.withheld.iter().any(|it| it.as_str() == ticket) || is_added(ticket);
            (fenced.withheld.iter().any(|it| is_added(it.as_str())))
                .then(|| resources(&Source::new(directory.join(FENCED_FILE), &*fenced.text), is_gated).ok())
                .flatten()
        };
        let closed = with_withheld(&|note| note.is_closed());
        let noted = with_withheld(&|note| note.is_closed() || note.port().is_some());
        let suffix = suffix(directory).filter(|_| Path::new(UNITS).is_dir());
        let units =
            suffix.map(|suffix| changes(Path::new(UNITS), &suffix, closed.as_ref().unwrap_or(fenced)));
        let projects = compose::host::changes(directory, noted.as_ref().unwrap_or(fenced));
        Self { units: units.unwrap_or_default(), projects }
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
