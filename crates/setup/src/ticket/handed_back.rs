//! A host to which a group is handed back for a while (docs/backups.md).
//!
//! The host writes its notes and installs its unit before it asks the quorum. The unit then finishes an interrupted start,
//! and stops the services as soon as the local member knows that they are wanted elsewhere. Both take one lock.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sitegate_api::postgres::{IN_SYNC, InSync};
use sitegate_api::{Command, TicketStatus};
use sitegate_backend::config::{Config as FenceConfig, load};
use sitegate_backend::drivers::replica::BUILT_IN;
use sitegate_config::{Configuration, FENCED_FILE};
use sitegate_fence::backends::registry;
use sitegate_host::diagnostic::Source;
use sitegate_host::errln;
use sitegate_host::few::few;
use sitegate_host::lock::Locked;
use sitegate_postgres::installation::Installation;
use sitegate_protocol::TicketName;
use sitegate_replica::recipe::levels;
use sitegate_replica::store::value;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use tokio::time::sleep;

use super::hand_back::{HandBack, LastLease};
use crate::fenced_file::resources;
use crate::join::failed;
use crate::prepare::location::Moves;
use crate::prepare::note::Note;
use crate::prepare::own_unit::OwnUnit;
use crate::prepare::quorum::Tickets;
use crate::prepare::record::Record;
use crate::prepare::steps::set_withheld;
use crate::prepare::take_over::refuse_unfinished;

const UNIT: OwnUnit = OwnUnit("sitegate-hand-back.service");
const LOCK: &str = "/run/sitegate-hand-back.lock";
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The input of `sitegate on-host hand-back`.
#[derive(Debug, Serialize, Deserialize)]
pub struct Order {
    /// What the host is to do.
    pub action: Action,
    /// The group.
    pub tickets: BTreeSet<String>,
    /// The reason for the history.
    pub reason: Option<String>,
}

/// What a host can do with a group. Each can be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Fail unless the host could run the services without sitegate.
    Check,
    /// Run them so, if the host's data is in sync.
    Start,
    /// Run them so, because the user has chosen the host's data.
    Insist,
    /// Stop them, so that another site may.
    Stop,
}

impl Order {
    /// Carries the order out on the host whose configuration is in `directory`.
    ///
    /// # Errors
    /// The quorum refuses, or a service does not start or stop.
    pub async fn on_host(&self, directory: &Path) -> Result<(), Failure> {
        let _lock = lock()?;
        refuse_unfinished()?;
        let group = Group::find(directory, &self.tickets)?;
        match self.action {
            Action::Check => Ok(()),
            Action::Start | Action::Insist => {
                group.note().map_err(failed)?;
                let description = "stop handed-back services when another site takes over";
                UNIT.start(description, "watch-hand-back", "Restart=on-failure\nRestartSec=3")
                    .map_err(failed)?;
                group.start(self.reason.as_deref(), self.action == Action::Insist).await
            }
            Action::Stop => {
                // Without a quorum, the stop would buy nothing.
                group.tickets.obtain(Command::HandBack).await?;
                group.stop().await?;
                group.tickets.obtain(Command::SuspendHandBack).await
            }
        }
    }
}

fn lock() -> Result<Locked, Failure> {
    let file = File::options().create(true).append(true).mode(0o600).open(LOCK).map_err(failed)?;
    file.lock().map(|()| Locked(file)).map_err(failed)
}

fn plans(directory: &Path, tickets: &BTreeSet<String>) -> Result<FenceConfig, Failure> {
    Ok(resources(&Source::read(&directory.join(FENCED_FILE))?, |it| tickets.contains(it))?)
}

struct Group<'d> {
    directory: &'d Path,
    tickets: Tickets,
    fenced: FenceConfig,
    /// In the order of their start.
    services: Vec<(TicketName, Note, HandBack)>,
}

impl<'d> Group<'d> {
    fn find(directory: &'d Path, names: &BTreeSet<String>) -> Result<Self, Failure> {
        let refuse = |text| Failure::new(Exit::Refused, text);
        let fenced = plans(directory, names)?;
        if let Some((name, _)) = levels(&fenced).values().find(|(_, it)| !BUILT_IN.contains(&&*it.recipe)) {
            return Err(refuse(format!(
                "{name} has a recipe of your own, which sitegate could not adopt again"
            )));
        }
        let mut services = Vec::new();
        for name in names {
            let service = HandBack::find(directory, name)?
                .ok_or_else(|| refuse(format!("{name} is not set up here")))?;
            services.extend(TicketName::new(name).map(|ticket| (ticket, Note::of(directory, name), service)));
        }
        let dependencies = Configuration::load(directory)?.formation.dependencies;
        services.sort_by_key(|(name, ..)| dependencies.depth(name));
        Ok(Self { directory, tickets: Tickets::new(directory, names.clone())?, fenced, services })
    }

    fn note(&self) -> std::io::Result<()> {
        for (_, note, service) in self.services.iter().filter(|(_, note, _)| note.port().is_none()) {
            let servers = Installation::all(&service.fenced)?;
            note.write(&servers.first().and_then(|it| it.setting("port").ok()).unwrap_or_default())?;
        }
        Ok(())
    }

    /// A service that fails is handed back all the same, since it may be the one to restore.
    async fn start(&self, reason: Option<&str>, insists: bool) -> Result<(), Failure> {
        let pending = Vec::from_iter(self.services.iter().filter(|(_, note, _)| !note.is_started()));
        let forget = |failure: Failure| {
            pending.iter().try_for_each(|(_, note, _)| note.remove()).map_or_else(failed, |()| failure)
        };
        let handed = self.tickets.hand_back(reason).await;
        let (site, tickets) = (self.tickets.local.name.as_str(), self.tickets.own().await?);
        // After a timeout, the command may still take effect.
        let is_begun = tickets.iter().any(|it| it.handed_back.as_ref().is_some_and(|it| it.site == site));
        handed.map_err(
            |failure| if failure.exit == Exit::Refused && !is_begun { forget(failure) } else { failure },
        )?;
        if pending.is_empty() {
            return Ok(());
        }
        let is_stale =
            |it: &&TicketStatus| value(it, site, IN_SYNC).is_some_and(|mark| mark != InSync::Yes.as_str());
        if let Some(TicketStatus { ticket, .. }) = tickets.iter().find(is_stale).filter(|_| !insists) {
            let text = format!(
                "{ticket} is STOPPED, and {site} is not in sync; run `sitegate ticket adopt {ticket} --data-from SITE`"
            );
            return Err(forget(Failure::new(Exit::Failed, text)));
        }
        set_withheld(self.directory, &self.fenced, true).await?;
        let mut errors = Vec::new();
        for (name, note, service) in pending {
            let token = tickets.iter().find(|it| it.ticket == name.as_str()).map_or(0, |it| it.token);
            errors.extend(
                service
                    .lend(LastLease { site, token })
                    .err()
                    .map(|error| format!("{name} is handed back, but does not run: {error}")),
            );
            note.set_started(true).map_err(failed)?;
        }
        if errors.is_empty() { Ok(()) } else { Err(Failure::new(Exit::Failed, errors.join("\n"))) }
    }

    /// Stops all that it can, also on a full disk.
    async fn stop(&self) -> Result<(), Failure> {
        let notes = || self.services.iter().map(|(_, note, _)| note);
        let mut result = notes().try_for_each(|note| note.set_started(false)).map_err(failed);
        result = result.and(set_withheld(self.directory, &self.fenced, true).await);
        let store = |mut record| Moves::made(self.directory, &self.fenced).store(self.directory, &mut record);
        result = result.and(Record::open(self.directory).map_err(failed).and_then(store));
        for (name, _, service) in self.services.iter().rev() {
            result =
                result.and(service.stop().map_err(|error| Failure::machine(format!("stop {name}"), &error)));
        }
        result.and_then(|()| notes().try_for_each(Note::remove).map_err(failed))
    }
}

/// What `site` has to do about a ticket of which it has a note, if the service `is_started` or not.
fn duty(ticket: &TicketStatus, site: &str, is_started: bool) -> Option<Action> {
    match &ticket.handed_back {
        _ if !ticket.listed => None,
        Some(state) if state.site != site || state.stopped => Some(Action::Stop),
        Some(_) => (!is_started && ticket.holder.is_none()).then_some(Action::Start),
        // An undo without a quorum leaves the ticket revoked, or granted to this site.
        None => ticket
            .holder
            .as_ref()
            .or(ticket.preferred.as_ref())
            .filter(|it| *it != site)
            .map(|_| Action::Stop),
    }
}

/// The unit's program. It ends with the last note.
///
/// # Errors
/// A service does not stop. systemd then runs this again.
pub async fn watch(directory: &Path) -> Result<(), Failure> {
    loop {
        sleep(LOOK_EVERY).await;
        let _lock = lock()?;
        // A take-over removes the notes, and its undo brings them back.
        if refuse_unfinished().is_err() {
            continue;
        }
        let noted = Note::tickets(directory);
        if noted.is_empty() {
            return UNIT.remove().map_err(failed);
        }
        for server in Installation::all(&plans(directory, &noted)?).unwrap_or_default() {
            // The restore may still be at work.
            let _ = server.stop_waiting_for_standby();
        }
        let tickets = Tickets::new(directory, noted)?;
        let Ok(status) = tickets.own().await else { continue };
        let due = |action| {
            let is_due = |it: &&TicketStatus| {
                duty(it, tickets.local.name.as_str(), Note::of(directory, &it.ticket).is_started())
                    == Some(action)
            };
            BTreeSet::from_iter(status.iter().filter(is_due).map(|it| it.ticket.clone()))
        };
        let (mut lost, unfinished) = (due(Action::Stop), due(Action::Start));
        if !lost.is_empty() {
            // With its plan in force, a service is the fence daemon's.
            let in_force = load(&directory.join(FENCED_FILE), &registry())?.resources;
            for name in in_force.keys().filter(|name| lost.remove(name.as_str())) {
                Note::of(directory, name.as_str()).remove().map_err(failed)?;
            }
            errln!("stopping {}: another site may take over", few(lost.iter()));
            Group::find(directory, &lost)?.stop().await?;
        } else if !unfinished.is_empty() && status.iter().all(|it| it.holder.is_none()) {
            Group::find(directory, &unfinished)?.start(None, false).await?;
        }
    }
}
