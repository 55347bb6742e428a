//! Returns one ticket's service at this host to its own units, temporarily or permanently.

use std::path::{Path, PathBuf};
use std::{fs, io};

use sitegate_backend::config::{Config as FenceConfig, Resource, parse};
use sitegate_config::FENCED_FILE;
use sitegate_fence::backends::registry;
use sitegate_host::diagnostic::Source;
use sitegate_host::{durable, errln};
use sitegate_replica::recipe::levels;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

use super::location::moves_made;
use crate::changes::change::Change;
use crate::changes::errors::Errors;
use crate::changes::leftovers;
use crate::changes::note::Note;
use crate::changes::record::{Entry, Phase, Record};
use crate::fenced_file::{each, resources};
use crate::join::{failed, refresh_agents};
use crate::systemctl::systemctl;
use crate::workload::ADOPTABLE;
use crate::workload::adoptable::{Adoptable, BootUnits, Expected, LastLease, Service};
use crate::workload::replica::Recipes;

/// The back ends that start no service.
const SERVICELESS: [&str; 4] = ["reboot", "watchdog", "dns", "announce"];

/// The service of one ticket.
pub(crate) struct HandBack {
    directory: PathBuf,
    pub(super) ticket: String,
    /// fenced.toml with the ticket. A copy is kept until the end, so that an interrupted command can be repeated.
    file: Source,
    copy: PathBuf,
    /// Its configuration, with only that ticket.
    pub(super) fenced: FenceConfig,
}

impl HandBack {
    /// The service, whether or not it could be handed back.
    pub(super) fn of(directory: &Path, ticket: &str) -> Result<Self, Failure> {
        let copy = directory.join(format!("hand-back-{}.toml", ticket.replace('/', ":")));
        let file = Source::read(&if copy.exists() { copy.clone() } else { directory.join(FENCED_FILE) })?;
        let file = moves_made(directory, &resources(&file, |name| name == ticket)?).applied(&file)?;
        let fenced = resources(&file, |name| name == ticket)?;
        Ok(Self { directory: directory.into(), ticket: ticket.to_owned(), file, copy, fenced })
    }

    /// The service and the changes of a hand-back; `None` if this site has removed the ticket, or never had it. Fails if
    /// nothing could run the service without sitegate, or if this site `is_holder` and could not.
    pub(crate) fn survey(
        directory: &Path,
        ticket: &str,
        entries: &[Entry],
        is_holder: bool,
    ) -> Result<Option<(Self, Vec<String>)>, Failure> {
        let found = Self::of(directory, ticket)?;
        let service = found.with(entries);
        // An interrupted adoption has withheld its plan without ever taking the service.
        // A live service has been handed back before its plan goes.
        let is_untouched = (!service.changes.is_empty()
            || ADOPTABLE.iter().any(|it| it.is_live(&found.fenced)))
            && !service.changes.contains(&Change::Plan)
            && Note::of(directory, ticket).port().is_none()
            && parse(&found.file, &registry())?.withheld.iter().any(|name| name.as_str() == ticket);
        if is_untouched || found.fenced.resources.is_empty() {
            return Ok(None);
        }
        let refuse =
            |why: String| Failure::new(Exit::Refused, format!("{ticket} cannot be handed back: {why}"));
        if let Some(why) = ADOPTABLE.iter().filter(|_| is_holder).find_map(|it| it.why_spoilt(&found.fenced))
        {
            return Err(refuse(why));
        }
        let is_known = |name: &&str| {
            SERVICELESS.contains(name) || ADOPTABLE.iter().any(|it| it.drivers().contains(name))
        };
        let drivers = Vec::from_iter(
            found.fenced.resources.values().flat_map(Resource::drivers).map(|it| it.descriptor().name),
        );
        let changes = match drivers.into_iter().find(|name| !is_known(name)) {
            Some(name) => Err(io::Error::other(format!("it uses the back end {name}"))),
            None => {
                ADOPTABLE.iter().rev().map(|it| it.survey_hand_back(&service)).collect::<io::Result<Vec<_>>>()
            }
        };
        let hint = "revoke the ticket, remove it without --hand-back, and start the service yourself";
        let changes = changes.map_err(|why| refuse(why.to_string()).hint(hint))?.concat();
        Ok(Some((found, changes)))
    }

    fn with(&self, entries: &[Entry]) -> Service<'_> {
        let own = entries.iter().filter(|it| it.ticket == self.ticket);
        Service {
            ticket: &self.ticket,
            fenced: &self.fenced,
            changes: own.map(|it| it.change.clone()).collect(),
        }
    }

    /// Call it before the ticket leaves fenced.toml.
    pub(crate) fn remember(&self) -> Result<(), Failure> {
        let written = durable::write_with_mode(&self.copy, self.file.text().as_bytes(), 0o600);
        written.map_err(|error| Failure::machine("keep the ticket's settings", &io::Error::other(error)))
    }

    /// Call it once the fence daemon has let go of the ticket. Only the site at which the service runs on has a `lease`.
    pub(crate) fn carry_out(&self, lease: Option<LastLease<'_>>) -> Result<(), Failure> {
        refresh_agents(&self.directory, &self.fenced)?;
        let done = Note::of(&self.directory, &self.ticket)
            .remove()
            .and_then(|()| self.work(lease))
            .and_then(|()| fs::remove_file(&self.copy));
        done.map_err(|error| Failure::machine("hand the service back", &error))
    }

    fn work(&self, lease: Option<LastLease<'_>>) -> io::Result<()> {
        let is_holder = lease.is_some();
        let mut record = Record::open(&self.directory)?;
        let is_recorded = self.with(&record.entries).changes.contains(&Change::Plan);
        let mut credentials = credentials(&self.fenced)?;
        let shared = pass_on_shared(&self.directory, &mut record, &self.ticket)?;
        credentials.retain(|path| !shared.contains(path));
        let entries = record.entries.clone();
        let service = self.with(&entries);
        ADOPTABLE.iter().try_for_each(|it| it.begin_hand_back(&service, is_holder))?;

        let is_due = |entry: &Entry| match &entry.change {
            // Keep the directory: the application uses it.
            Change::Directory(path) if levels(&self.fenced).contains_key(&**path) => false,
            _ => {
                self.may_undo(entry) && entry.phase != if is_holder { Phase::Inherit } else { Phase::Disable }
            }
        };
        // The recipe still needs its password. The service starts even if a file cannot be restored.
        let mut restored = record
            .undo_files(|it| is_due(it) && !credentials.iter().any(|path| it.change.path() == Some(path)));
        if !is_recorded || ADOPTABLE.iter().any(|it| it.has_copied_settings(&service)) {
            restored = restored.and(ADOPTABLE.iter().try_for_each(|it| it.remove_settings(&self.fenced)));
        }
        finish(&service, lease)?;
        is_holder.then(|| self.prove(&entries, Expected::Serving)).transpose()?;
        restored.and(record.undo_files(is_due))?;
        for path in credentials.iter().filter(|_| !is_recorded) {
            leftovers::remove_credential(path, &self.directory)?;
        }
        record.entries.retain(|it| it.ticket != self.ticket);
        record.save()
    }

    /// Gives the service to its own units for a while, once its plan is withheld. The settings for the network and for
    /// replication stay, because clients may rely on them by now.
    pub(super) fn lend(&self, record: &mut Record, lease: LastLease<'_>) -> io::Result<()> {
        let service = self.with(&record.entries);
        ADOPTABLE.iter().try_for_each(|it| it.begin_hand_back(&service, true))?;
        // A workload edits its own lines.
        let is_due = |it: &Entry| {
            self.may_undo(it) && it.phase > Phase::Configure && !matches!(it.change, Change::Lines { .. })
        };
        let restored = record.undo_files(is_due).and(record.save());
        let forget = |_: &_| drop(Recipes.forget(&self.fenced));
        finish(&service, Some(lease)).inspect_err(forget).and(restored)
    }

    /// The units that start the service at boot while it is lent.
    pub(super) fn boot_units(&self, entries: &[Entry]) -> io::Result<BootUnits> {
        let (service, mut units) = (self.with(entries), BootUnits::default());
        ADOPTABLE.iter().try_for_each(|it| it.list_boot_units(&service, &mut units)).map(|()| units)
    }

    /// Stops the service that was [lent](Self::lend), and fences it as its plan says.
    pub(super) fn stop(&self, entries: &[Entry]) -> io::Result<()> {
        let service = self.with(entries);
        let stops = Errors::from_iter(ADOPTABLE.iter().map(|it| it.stop(&service)));
        Errors::from_iter(ADOPTABLE.iter().map(|it| it.fence(&self.fenced)))
            .into_result()
            .and(stops.into_result())
    }

    pub(super) fn prove(&self, entries: &[Entry], expected: Expected) -> io::Result<()> {
        let service = self.with(entries);
        ADOPTABLE.iter().rev().try_for_each(|it| it.prove(&service, expected))
    }

    /// Masks and the notes of earlier hand-backs are not restored.
    fn may_undo(&self, entry: &Entry) -> bool {
        let is_mask =
            matches!(&entry.change, Change::Link { target, .. } if target == Path::new("/dev/null"));
        entry.ticket == self.ticket && !is_mask && !matches!(entry.change, Change::Removed { .. })
    }
}

fn finish(service: &Service<'_>, lease: Option<LastLease<'_>>) -> io::Result<()> {
    systemctl(&["daemon-reload"])?;
    ADOPTABLE.iter().rev().try_for_each(|it| it.finish_hand_back(service, lease))
}

fn credentials(fenced: &FenceConfig) -> io::Result<Vec<PathBuf>> {
    ADOPTABLE.iter().map(|it| it.credentials(fenced)).collect::<io::Result<Vec<_>>>().map(|all| all.concat())
}

/// Undoes what an interrupted command has configured for a ticket whose plan is withheld. It starts nothing.
pub(crate) fn forget_withheld(directory: &Path, ticket: &str) -> Result<(), Failure> {
    let mut record = Record::open(directory).map_err(failed)?;
    pass_on_shared(directory, &mut record, ticket).map_err(failed)?;
    if record.entries.iter().any(|it| it.ticket == ticket && it.phase > Phase::Configure) {
        errln!(
            "warning: the service of {ticket} stays disabled here; the file {}/prepared lists the changes",
            directory.display()
        );
        return Ok(());
    }
    record.undo_files(|it| it.ticket == ticket).and_then(|()| record.save()).map_err(failed)
}

/// Assigns credentials that other tickets use too to one of those tickets, and returns all shared credentials.
fn pass_on_shared(directory: &Path, record: &mut Record, ticket: &str) -> io::Result<Vec<PathBuf>> {
    let staying =
        Source::read(&directory.join(FENCED_FILE)).and_then(|file| resources(&file, |name| name != ticket));
    let mut shared = Vec::new();
    for (other, fenced) in each(&staying.map_err(|error| io::Error::other(error.to_string()))?) {
        for path in credentials(&fenced)? {
            let entries =
                record.entries.iter_mut().filter(|it| it.ticket == ticket && it.change.path() == Some(&path));
            entries.for_each(|entry| other.clone_into(&mut entry.ticket));
            shared.push(path);
        }
    }
    Ok(shared)
}
