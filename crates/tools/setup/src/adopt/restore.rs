//! Undoes the recorded changes of one attempt at this host.

use std::io;
use std::path::Path;

use sitegate_backend::config::Config as FenceConfig;
use sitegate_config::FENCED_FILE;
use sitegate_fence::backends::registry;
use sitegate_host::diagnostic::Source;

use crate::changes::change::Change;
use crate::changes::errors::Errors;
use crate::changes::record::{Entry, Phase, Record};
use crate::drop_ins::DropIns;
use crate::fenced_file::resources;
use crate::systemctl::systemctl;
use crate::workload::ADOPTABLE;
use crate::workload::adoptable::Adoptable;

/// Call it once the plans are withheld. Each part goes on after a failure of another, since the service may start all
/// the same.
pub(super) fn restore(directory: &Path, record: &mut Record, attempt: &str) -> io::Result<()> {
    let is_meant = |entry: &Entry| entry.attempt == attempt;
    let entries = Vec::from_iter(record.entries.iter().filter(|it| is_meant(it)).rev().cloned());
    if entries.is_empty() {
        return Ok(());
    }
    let for_each_workload =
        |entry: &Entry, part: fn(&dyn Adoptable, &Change, &FenceConfig, bool) -> io::Result<()>| {
            let was_gated = entries.iter().any(|it| it.ticket == entry.ticket && it.change == Change::Plan);
            let fenced = plan_of(directory, &entry.ticket)?;
            ADOPTABLE.iter().try_for_each(|it| part(*it, &entry.change, &fenced, was_gated))
        };
    let of_services = || entries.iter().filter(|it| it.change.path().is_none());
    let mut errors = Errors::default();
    let mut failed = Vec::from_iter(
        of_services().filter(|it| !errors.note(for_each_workload(it, |it, a, b, c| it.begin_undo(a, b, c)))),
    );
    errors.note(record.undo_files(is_meant));
    // The drop-ins also follow from the note of a hand-back.
    if entries.iter().any(|it| matches!(it.change, Change::Removed { .. }))
        && let Ok(fenced) = sitegate_backend::config::load(&directory.join(FENCED_FILE), &registry())
    {
        errors.note(DropIns::of(directory, &fenced).install().map_err(|it| io::Error::other(it.text())));
    }
    if entries.iter().any(|it| it.phase > Phase::Configure) {
        errors.note(systemctl(&["daemon-reload"]).map(drop));
    }
    failed.extend(
        of_services().filter(|it| !errors.note(for_each_workload(it, |it, a, b, c| it.finish_undo(a, b, c)))),
    );
    failed.extend(entries.iter().filter(|it| !errors.note(it.change.discard())));
    // The next undo may stop a service again, so it must also start it again.
    let stays =
        |entry: &Entry| entry.change.path().is_some() || failed.iter().any(|it| it.ticket == entry.ticket);
    record.entries.retain(|it| !is_meant(it) || stays(it));
    errors.note(record.save());
    // A server that sitegate runs already has reloaded the rules that are now undone.
    if let Ok(mut in_force) = sitegate_backend::config::load(&directory.join(FENCED_FILE), &registry()) {
        in_force.resources.retain(|name, _| entries.iter().any(|it| it.ticket == name.as_str()));
        errors.note(ADOPTABLE.iter().try_for_each(|it| it.reload(&in_force)));
    }
    errors.into_result()
}

/// The configuration with only `ticket`. A host that has not joined yet has no resources.
fn plan_of(directory: &Path, ticket: &str) -> io::Result<FenceConfig> {
    let path = directory.join(FENCED_FILE);
    let file = if path.exists() { Source::read(&path) } else { Ok(Source::new(&path, "[resource]\n")) };
    file.and_then(|file| resources(&file, |it| it == ticket))
        .map_err(|error| io::Error::other(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::changes::relocation::Relocation;

    #[test]
    fn a_failed_undo_keeps_its_entry_and_can_be_repeated() {
        let host = tempfile::tempdir().unwrap();
        let [path, target, original] = ["app/data", "volume", "original"].map(|it| host.path().join(it));
        std::fs::create_dir(&original).unwrap();
        let relocation = Relocation { path: path.clone(), target, original, is_copied: true };
        let mut record = Record::open(host.path()).unwrap();
        record.entries.push(Entry {
            ticket: "web".to_owned(),
            attempt: "1".to_owned(),
            phase: Phase::Configure,
            change: Change::Relocated(relocation),
        });
        // The folder cannot return while its parent is missing.
        assert!(restore(host.path(), &mut record, "1").is_err());
        drop(record);
        std::fs::create_dir(host.path().join("app")).unwrap();
        let mut record = Record::open(host.path()).unwrap();
        restore(host.path(), &mut record, "1").unwrap();
        assert!(path.is_dir() && record.entries.is_empty());
    }
}
