//! Undoes the changes of a set-up command that has failed, from the host's record.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::time::Duration;

use sitegate_api::Command;
use sitegate_backend::config::Config as FenceConfig;
use sitegate_config::FENCED_FILE;
use sitegate_fence::backends::compose;
use sitegate_host::diagnostic::Source;
use sitegate_host::errln;
use sitegate_postgres::installation::Installation;
use sitegate_replica::recipe::levels;

use super::change::Change;
use super::mariadb;
use super::quorum::{Tickets, retry};
use super::record::{Entry, Phase, Record};
use super::steps::set_withheld;
use crate::fenced_file::resources;
use crate::join::failed;
use crate::systemctl::systemctl;
use crate::workload::replica;
use sitegate_terminal::failure::Failure;

/// How long a site may keep acquiring a ticket again, if the quorum returns during the undo.
const WITHHELD_WITHIN: Duration = Duration::from_secs(20);

/// What is known of the other sites' plans.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Others {
    /// They have never been in force, so no other site can have been given the tickets.
    Withheld,
    /// Only the quorum can tell that no other site runs the services.
    Unknown,
}

/// Undoes the changes of `attempt`. A change whose undo fails stays in the record, so that the undo can be repeated.
pub(super) async fn undo(
    directory: &Path,
    record: &mut Record,
    attempt: &str,
    others: Others,
) -> Result<(), Failure> {
    let is_meant = |entry: &Entry| entry.attempt == attempt;
    let entries = Vec::from_iter(record.entries.iter().filter(|it| is_meant(it)).rev().cloned());
    let file = || Source::read(&directory.join(FENCED_FILE));
    let gated = BTreeSet::from_iter(
        entries.iter().filter(|it| it.change == Change::Plan).map(|it| it.ticket.clone()),
    );
    let mut errors = Vec::new();
    if !gated.is_empty() {
        let fenced = resources(&file()?, |ticket| gated.contains(ticket))?;
        let was_handed_back = entries.iter().any(|it| matches!(it.change, Change::Removed { .. }));
        let command = if was_handed_back { Command::HandBack } else { Command::Revoke };
        withdraw(directory, &fenced, &Tickets::new(directory, gated.clone())?, command, others).await?;
        errors = forget_recipes(&fenced);
    }
    // Each part goes on after a failure of another, since the service may start all the same.
    let mut note = |result: io::Result<()>| result.map_err(|error| errors.push(error.to_string())).is_ok();
    let mut services = Vec::new();
    let mut failed_entries = Vec::new();
    for entry in entries.iter().filter(|it| it.change.path().is_none() && it.change != Change::Plan) {
        if let Change::Relocated(relocation) = &entry.change {
            // An earlier undo may have started the project.
            let project =
                relocation.is_in_use().then(|| resources(&file()?, |it| it == entry.ticket)).transpose()?;
            if !note(project.iter().try_for_each(compose::host::stop).and_then(|()| relocation.undo())) {
                // The next undo stops the project again, so it must also start it again.
                let is_project =
                    |it: &&Entry| it.ticket == entry.ticket && matches!(it.change, Change::Containers(_));
                failed_entries.extend(entries.iter().filter(is_project).chain([entry]));
            }
            continue;
        }
        let is_server = !matches!(entry.change, Change::Stopped(_));
        let fenced = is_server.then(|| resources(&file()?, |ticket| ticket == entry.ticket)).transpose()?;
        let mut service = Service { entry, fenced, has_accounts: gated.contains(&entry.ticket) };
        if !note(service.let_go()) {
            failed_entries.push(entry);
        }
        services.push(service);
    }
    note(record.undo_files(is_meant));
    if entries.iter().any(|it| it.phase > Phase::Configure) {
        note(systemctl(&["daemon-reload"]).map(drop));
    }
    failed_entries.extend(services.iter().filter(|service| !note(service.start())).map(|it| it.entry));
    for entry in &entries {
        let discarded = match &entry.change {
            Change::Relocated(relocation) => relocation.discard(),
            // It may have held such a copy.
            Change::Directory(_) => entry.change.undo_file(),
            _ => continue,
        };
        if !note(discarded) {
            failed_entries.push(entry);
        }
    }
    record.entries.retain(|it| !is_meant(it) || it.change.path().is_some() || failed_entries.contains(&it));
    if !entries.is_empty() {
        note(record.save());
    }
    // A server that sitegate runs already has reloaded the rules that are now undone.
    let in_force =
        sitegate_backend::config::load(&directory.join(FENCED_FILE), &sitegate_fence::backends::registry());
    for mut fenced in in_force.into_iter().filter(|_| !entries.is_empty()) {
        fenced.resources.retain(|name, _| entries.iter().any(|it| it.ticket == name.as_str()));
        note(
            Installation::all(&fenced).and_then(|servers| servers.iter().try_for_each(Installation::reload)),
        );
    }
    if errors.is_empty() { Ok(()) } else { Err(failed(io::Error::other(errors.join("; ")))) }
}

/// Forgets the recipes' servers, and neither starts nor stops them. Returns the errors.
pub(crate) fn forget_recipes(fenced: &FenceConfig) -> Vec<String> {
    replica::of_each(fenced, async |server| {
        Vec::from_iter(server.let_go().await.err().map(|it| it.to_string()))
    })
}

/// Ends the tickets' leases by `command`, and withholds their plans again.
async fn withdraw(
    directory: &Path,
    fenced: &FenceConfig,
    tickets: &Tickets,
    command: Command,
    others: Others,
) -> Result<(), Failure> {
    let revoked = tickets.obtain(command).await;
    match &revoked {
        Err(failure) if others == Others::Withheld => {
            errln!("cannot revoke the tickets, so they are only fenced here: {}", failure.text());
        }
        revoked => revoked.clone()?,
    }
    retry(WITHHELD_WITHIN, async || {
        if revoked.is_err() {
            tickets.fence_here().await?;
        }
        set_withheld(directory, fenced, true).await
    })
    .await
}

/// A service that was stopped.
struct Service<'a> {
    entry: &'a Entry,
    /// The resource of a database or a project.
    fenced: Option<FenceConfig>,
    /// Whether an agent may have added accounts to it.
    has_accounts: bool,
}

impl Service<'_> {
    fn postgres(&self) -> io::Result<Option<Installation>> {
        Ok(self.fenced.as_ref().map(Installation::all).transpose()?.unwrap_or_default().pop())
    }

    /// Removes what PostgreSQL's agent has added, while the server still has sitegate's settings.
    fn let_go(&mut self) -> io::Result<()> {
        let (Change::Postgres { was_primary, settings, .. }, Some(server), true) =
            (&self.entry.change, self.postgres()?, self.has_accounts)
        else {
            return Ok(());
        };
        server.let_go()?;
        self.has_accounts = *was_primary && server.make_ordinary_offline().is_err();
        server.restore_settings(settings)
    }

    fn start(&self) -> io::Result<()> {
        match (&self.entry.change, self.postgres()?) {
            (Change::Stopped(units), _) => units.iter().try_for_each(|unit| start_unit("start", unit)),
            (Change::Containers(state), _) => self.fenced.iter().try_for_each(|fenced| state.restore(fenced)),
            (Change::Postgres { unit, was_running: true, .. }, Some(server)) => {
                if !server.is_running() {
                    unit.as_ref().map_or_else(|| server.start(""), |unit| start_unit("restart", unit))?;
                }
                if self.has_accounts { server.make_ordinary() } else { Ok(()) }
            }
            (Change::Mariadb { unit, was_running }, _) => {
                let mut servers = self.fenced.iter().flat_map(levels).filter(|_| self.has_accounts);
                was_running.then(|| start_unit("restart", unit)).transpose()?;
                if let Err(error) =
                    servers.try_for_each(|(_, (_, options))| mariadb::accounts::remove(options))
                {
                    errln!(
                        "warning: MariaDB may still have the accounts sitegate and sitegate_agent: {error}"
                    );
                }
                if *was_running { Ok(()) } else { systemctl(&["stop", "--", unit]).map(drop) }
            }
            _ => Ok(()),
        }
    }
}

/// Starts or restarts a unit, even if its failed starts have reached systemd's limit.
pub(crate) fn start_unit(verb: &str, unit: &str) -> io::Result<()> {
    // This fails for a unit that is not loaded, and so has not failed.
    let _ = systemctl(&["reset-failed", "--", unit]);
    systemctl(&[verb, "--", unit]).map(drop)
}

#[cfg(test)]
mod tests {
    use super::super::relocation::Relocation;
    use super::*;

    #[tokio::test]
    async fn a_failed_undo_keeps_its_entry_and_can_be_repeated() {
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
        assert!(undo(host.path(), &mut record, "1", Others::Withheld).await.is_err());
        drop(record);
        std::fs::create_dir(host.path().join("app")).unwrap();
        let mut record = Record::open(host.path()).unwrap();
        undo(host.path(), &mut record, "1", Others::Withheld).await.unwrap();
        assert!(path.is_dir() && record.entries.is_empty());
    }
}
