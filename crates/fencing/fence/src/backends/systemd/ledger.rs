//! Which units a ticket has started, and which of them are not proven stopped: a file per unit in
//! `TICKET.units/`.
//!
//! systemd forgets both. A unit that loses its link to the target while it runs no longer shows as a
//! dependency, and `reset-failed` or garbage collection turns a failed stop into a clean one. The files
//! outlive a level and the daemon, and end with the boot, as everything that the units left behind does.

use std::collections::BTreeMap;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use sitegate_backend::drivers::systemd::kind;
use sitegate_fence_client::wire::Name;
use sitegate_host::durable::{self, DurableError};

use super::error::SystemdError;
use super::members::Unit;
use super::ticket;

/// The recorded state of one unit.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Entry {
    /// The unit was started, and ending its processes stops it.
    Started,
    /// The unit was started, and only its teardown stops it.
    OwesTeardown,
    /// The unit is proven stopped.
    Stopped,
    /// The unit went down without proof, for this reason.
    Unproven(String),
}

impl Entry {
    fn text(&self) -> &str {
        match self {
            Self::Started => "started",
            Self::OwesTeardown => "owes-teardown",
            Self::Stopped => "stopped",
            Self::Unproven(why) => why,
        }
    }

    /// Parses a ledger file. Any unknown text counts as a reason for doubt, so a damaged file proves nothing.
    fn parse(text: &str) -> Self {
        let known =
            [Self::Started, Self::OwesTeardown, Self::Stopped].into_iter().find(|entry| entry.text() == text);
        known.unwrap_or_else(|| Self::Unproven(text.to_owned()))
    }
}

/// The entries of one ticket. Changes reach the files with [`save`](Self::save).
#[derive(Debug, Default)]
pub(super) struct Ledger {
    directory: PathBuf,
    entries: BTreeMap<String, Entry>,
    saved: BTreeMap<String, Entry>,
}

/// A unit that is down, but not proven stopped.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{unit} {why}; clean up after it by hand, then run: systemctl reset-failed '{unit}'; rm '{}'", file.display())]
pub(super) struct NotProven {
    unit: String,
    why: String,
    /// The unit's entry in the ledger.
    file: PathBuf,
}

impl Ledger {
    /// Reads the entries of `ticket`.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub(super) fn load(tickets: &Path, ticket: &Name) -> Result<Self, SystemdError> {
        let directory = tickets.join(format!("{}.units", ticket::instance(ticket)));
        let entries = read(&directory)
            .map_err(|error| SystemdError::Ledger { path: directory.clone(), error: error.into() })?;
        Ok(Self { directory, saved: entries.clone(), entries })
    }

    /// Writes the entries that have changed.
    ///
    /// # Errors
    /// A file cannot be written; the next call tries again.
    pub(super) fn save(&mut self) -> Result<(), SystemdError> {
        if self.entries != self.saved {
            self.write()?;
            self.saved.clone_from(&self.entries);
        }
        Ok(())
    }

    fn write(&self) -> Result<(), DurableError> {
        // Whoever can write here can forge a proof, or have any unit stopped.
        let created = fs::DirBuilder::new().recursive(true).mode(0o755).create(&self.directory);
        created.map_err(DurableError::on("create the directory", &self.directory))?;
        for (name, entry) in self.entries.iter().filter(|(name, entry)| self.saved.get(*name) != Some(entry))
        {
            durable::replace_with_mode(
                &self.directory.join(name),
                format!("{}\n", entry.text()).as_bytes(),
                0o644,
            )?;
        }
        let mut gone = self.saved.keys().filter(|name| !self.entries.contains_key(*name));
        gone.try_for_each(|name| ticket::remove(&self.directory.join(name)))
    }

    /// The units that are not proven stopped.
    pub(super) fn open(&self) -> Vec<String> {
        self.entries
            .iter()
            .filter(|(_, entry)| **entry != Entry::Stopped)
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Whether the ticket has started anything but targets, since its last start.
    pub(super) fn has_workload(&self) -> bool {
        self.entries.keys().any(|name| kind(name) != "target")
    }

    /// Whether a stop command may be running, or still has to run.
    pub(super) fn owes_teardown(&self) -> bool {
        self.entries.values().any(|entry| *entry == Entry::OwesTeardown)
    }

    /// Records that these units are about to be started.
    pub(super) fn begin<'a>(&mut self, units: impl Iterator<Item = &'a Unit>) {
        self.entries.retain(|_, entry| *entry != Entry::Stopped);
        for unit in units.filter(|unit| unit.is_loaded()) {
            if !matches!(self.entries.get(&unit.id), Some(Entry::Unproven(_))) {
                self.started(unit);
            }
        }
    }

    /// Notes a unit that runs. A new run replaces an unproven stop: the teardown of that run decides.
    pub(super) fn observe(&mut self, unit: &Unit) {
        let is_unproven = matches!(self.entries.get(&unit.id), Some(Entry::Unproven(_)));
        if !(unit.is_inactive() || is_unproven && unit.active == "deactivating") {
            self.started(unit);
        }
    }

    fn started(&mut self, unit: &Unit) {
        let owes = match self.entries.get(&unit.id) {
            Some(Entry::OwesTeardown) if !unit.is_inactive() => true,
            Some(Entry::Started) => unit.teardown.is_needed(),
            // Without the unit file, the unit's stop commands are unknown.
            _ => {
                unit.teardown.is_needed()
                    || !unit.is_loaded() && matches!(kind(&unit.id), "service" | "socket")
            }
        };
        self.entries.insert(unit.id.clone(), if owes { Entry::OwesTeardown } else { Entry::Started });
    }

    /// Whether a unit that is down is proven stopped once the stop commands that systemd has skipped succeed.
    pub(super) fn is_due(&self, name: &str, unit: &Unit) -> bool {
        let entry = self.entries.get(name);
        kind(name) == "service"
            && !matches!(entry, Some(Entry::Unproven(_)))
            && unit.teardown.was_skipped(entry == Some(&Entry::OwesTeardown))
    }

    /// Notes how the skipped stop commands of a unit went.
    pub(super) fn conclude(&mut self, name: &str, failure: Option<String>) {
        let unproven = |how| Entry::Unproven(format!("did not stop cleanly after it had failed: {how}"));
        self.entries.insert(name.to_owned(), failure.map_or(Entry::Stopped, unproven));
    }

    /// Decides whether a unit that is down and has no processes is proven stopped, and notes the result.
    pub(super) fn settle(&mut self, name: &str, unit: &Unit) -> Result<(), NotProven> {
        let verified = match self.entries.get(name) {
            Some(Entry::Unproven(why)) if !unit.teardown.kill_is_enough => Err(why.clone()),
            entry => unit.teardown.verify(entry == Some(&Entry::OwesTeardown)).map_err(|why| why.to_string()),
        };
        if let Err(why) = verified {
            self.entries.insert(name.to_owned(), Entry::Unproven(why.clone()));
            return Err(NotProven { unit: name.to_owned(), why, file: self.directory.join(name) });
        }
        self.entries.entry(name.to_owned()).and_modify(|entry| *entry = Entry::Stopped);
        Ok(())
    }
}

fn read(directory: &Path) -> io::Result<BTreeMap<String, Entry>> {
    let files = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
        files => files?,
    };
    let mut entries = BTreeMap::new();
    for file in files {
        let file = file?;
        let name = file.file_name().to_string_lossy().into_owned();
        // A write that was interrupted leaves NAME.new.
        if kind(&name) != "new" {
            entries.insert(name, Entry::parse(fs::read_to_string(file.path())?.trim_end()));
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::super::teardown::tests::with;
    use super::super::teardown::{Outcome, Teardown};
    use super::*;

    const VIP: &str = "vip.service";

    fn vip(load: &str, active: &str, teardown: Teardown) -> Unit {
        Unit {
            id: VIP.to_owned(),
            load: load.to_owned(),
            active: active.to_owned(),
            teardown,
            ..Unit::default()
        }
    }

    fn fresh(active: &str) -> Unit {
        vip("loaded", active, with("ExecStop", Outcome::Unrecorded))
    }

    #[test]
    fn a_failed_stop_is_remembered_until_the_unit_runs_again_or_its_file_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let load = || Ledger::load(dir.path(), &Name::new("a/db").unwrap()).unwrap();
        let mut first = load();
        first.begin([fresh("inactive")].iter());
        assert!(first.owes_teardown());
        let broken =
            vip("loaded", "failed", with("ExecStop", Outcome::Failed("exited with code 1".to_owned())));
        let error = first.settle(VIP, &broken).unwrap_err();
        first.save().unwrap();
        let file = dir.path().join("a:db.units").join(VIP);
        assert!(error.to_string().ends_with(&format!("rm '{}'", file.display())), "{error}");

        let mut second = load();
        second.begin([fresh("inactive")].iter());
        assert_eq!(
            second.settle(VIP, &fresh("inactive")),
            Err(error),
            "after reset-failed and garbage collection"
        );
        second.observe(&fresh("active"));
        assert_eq!(
            second.settle(VIP, &vip("loaded", "inactive", with("ExecStop", Outcome::Succeeded))),
            Ok(())
        );
        assert!(second.open().is_empty() && second.has_workload());

        fs::write(&file, "sta").unwrap();
        assert!(load().settle(VIP, &fresh("inactive")).is_err(), "a damaged file");
        fs::rename(&file, file.with_extension("service.new")).unwrap();
        assert_eq!(load().settle(VIP, &fresh("inactive")), Ok(()));
    }

    #[test]
    fn vanished_unit_is_proven_only_without_known_stop_commands() {
        let gone = |active| vip("not-found", active, Teardown::default());
        let plain = vip("loaded", "inactive", Teardown::default());
        for (at_start, proven) in [(Some(plain), true), (Some(fresh("inactive")), false), (None, false)] {
            let mut ledger = Ledger::default();
            ledger.begin(at_start.iter());
            ledger.observe(&gone("active"));
            assert_eq!(ledger.open(), [VIP]);
            assert_eq!(ledger.settle(VIP, &gone("inactive")).is_ok(), proven, "{at_start:?}");
        }
    }

    #[test]
    fn start_clears_proven_stops() {
        let dir = tempfile::tempdir().unwrap();
        let load = || Ledger::load(dir.path(), &Name::new("db").unwrap()).unwrap();
        let mut ledger = load();
        ledger.observe(&fresh("active"));
        ledger.settle(VIP, &fresh("inactive")).unwrap();
        ledger.save().unwrap();
        assert!(load().has_workload());
        ledger.begin([].iter());
        ledger.save().unwrap();
        assert!(!load().has_workload());
    }
}
