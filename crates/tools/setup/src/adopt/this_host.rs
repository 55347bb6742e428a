//! The real [`Machine`]: this host's files, systemd, workloads and daemons.

use std::cell::{RefCell, RefMut};
use std::io;
use std::path::Path;
use std::time::Duration;

use sitegate_api::Command;
use sitegate_backend::config::{Config as FenceConfig, load};
use sitegate_config::{Configuration, FENCED_FILE, MEMBER_FILE};
use sitegate_fence::backends::registry;
use sitegate_host::diagnostic::Source;
use sitegate_host::modes::PRIVATE_FILE;
use sitegate_protocol::TicketName;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use tokio::time::sleep;

use super::machine::{Done, Gate, Ledger, Machine, Names, News, Progress, Quorum, Services, Systemd, Vote};
use super::own_unit::{TAKE_OVER, WATCH};
use super::quorum::{Tickets, retry};
use super::restore::restore;
use super::service::HandBack;
use super::standing::{Standing, site_with_data};
use super::steps::{self, local, refuse, work_out};
use super::undo::planned;
use super::{boot_order, inquiry, location};
use crate::changes::change::Change;
use crate::changes::errors::Errors;
use crate::changes::host_file::HostFile;
use crate::changes::message::{LiveStep, Reply, Request};
use crate::changes::note::Note;
use crate::changes::record::{Entry, Phase, Record, Recorder};
use crate::fenced_file::{resources, withholding};
use crate::join::{EditMode, edit_site, failed, refresh_agents};
use crate::systemctl::UnitState;
use crate::workload::adoptable::{Expected, LastLease};
use crate::workload::{self, ADOPTABLE, replica};

/// The input of the take-over's unit.
pub(super) const REQUEST: &str = "/run/sitegate-take-over.request";
/// Empty after a success, and otherwise the cause of the failure.
const OUTCOME: &str = "/run/sitegate-take-over.outcome";
/// Exists once the watching unit need not ask the other members any more, which it does only at boot.
pub(super) const ASKED: &str = "/run/sitegate-hand-back.asked";
/// How long `--prepare` leaves the service down without a message from the workstation.
const COMMIT_WITHIN: Duration = Duration::from_secs(30);
/// How long a site may keep acquiring a ticket again, if the quorum returns during an undo.
const WITHHELD_WITHIN: Duration = Duration::from_secs(20);
const POLL_EVERY: Duration = Duration::from_millis(200);

/// The host whose configuration is in `directory`.
pub(super) struct ThisHost<'d> {
    directory: &'d Path,
    /// It is opened when it is first needed, and then keeps its lock.
    record: RefCell<Option<Record>>,
}

impl<'d> ThisHost<'d> {
    pub(super) const fn new(directory: &'d Path) -> Self {
        Self { directory, record: RefCell::new(None) }
    }

    fn record(&self) -> Done<RefMut<'_, Record>> {
        let mut record = self.record.borrow_mut();
        if record.is_none() {
            *record = Some(Record::open(self.directory).map_err(failed)?);
        }
        Ok(RefMut::map(record, |it| it.as_mut().expect("it is open")))
    }

    fn tickets(&self, names: &Names) -> Done<Tickets> {
        Tickets::new(self.directory, names.clone())
    }

    fn file(&self) -> Done<Source> {
        Ok(Source::read(&self.directory.join(FENCED_FILE))?)
    }

    fn plans(&self, tickets: &Names) -> Done<FenceConfig> {
        Ok(resources(&self.file()?, |it| tickets.contains(it))?)
    }

    /// Leaders come before their followers.
    fn in_start_order<'n>(&self, tickets: &'n Names) -> Done<Vec<&'n str>> {
        let dependencies = Configuration::load(self.directory)?.formation.dependencies;
        let mut ordered = Vec::from_iter(tickets.iter().map(String::as_str));
        ordered.sort_by_key(|name| TicketName::new(name).map_or(0, |name| dependencies.depth(&name)));
        Ok(ordered)
    }

    fn set_closed(&self, tickets: &Names, is_closed: bool) -> Done {
        tickets.iter().try_for_each(|it| Note::of(self.directory, it).set_closed(is_closed)).map_err(failed)
    }
}

pub(super) fn note_asked() -> Done {
    HostFile::of_root(ASKED).write(b"", PRIVATE_FILE).map_err(failed)
}

impl Machine for ThisHost<'_> {
    fn say(&self, text: &str) {
        sitegate_host::errln!("{text}");
    }
}

impl Quorum for ThisHost<'_> {
    fn site(&self) -> Done<String> {
        Ok(local(self.directory)?.name.to_string())
    }

    async fn standings(&self, tickets: &Names) -> Done<Vec<Standing>> {
        Ok(self.tickets(tickets)?.own().await?.iter().map(Standing::from).collect())
    }

    async fn is_removed(&self) -> Done<bool> {
        self.tickets(&Names::new())?.is_removed().await
    }

    async fn ask_members(&self, tickets: &Names) -> Done<News> {
        inquiry::ask_members(self.directory, tickets).await
    }

    async fn vote(&self, tickets: &Names, vote: Vote<'_>) -> Done {
        let tickets = self.tickets(tickets)?;
        let command = match vote {
            Vote::HandBack(reason) => return tickets.hand_back(reason).await,
            Vote::KeepHandBack => Command::HandBack,
            Vote::Revoke => Command::Revoke,
            Vote::Suspend => Command::SuspendHandBack,
            Vote::EndHandBack => Command::EndHandBack,
        };
        tickets.obtain(command).await
    }

    async fn reserve(&self, tickets: &Names, request: &Request) -> Done {
        self.tickets(tickets)?.reserve(request).await
    }

    async fn prefer_own_data(&self, tickets: &Names, is_forgotten: bool) -> Done {
        self.tickets(tickets)?.prefer_own_data(is_forgotten).await
    }

    async fn grant(&self, tickets: &Names) -> Done {
        self.tickets(tickets)?.start().await
    }
}

impl Services for ThisHost<'_> {
    fn in_force(&self) -> Names {
        let fenced = load(&self.directory.join(FENCED_FILE), &registry());
        fenced.iter().flat_map(|it| it.resources.keys()).map(ToString::to_string).collect()
    }

    /// The drop-ins follow from the plans and from the mark of a closed gate, so that mark comes first and goes last.
    async fn set_gate(&self, tickets: &Names, gate: Gate) -> Done {
        if gate != Gate::InForce {
            self.set_closed(tickets, gate == Gate::Closed)?;
        }
        let file = withholding(&self.file()?, gate != Gate::InForce, |ticket| tickets.contains(ticket))?;
        edit_site(self.directory, &Source::read(&self.directory.join(MEMBER_FILE))?, &file, EditMode::Edit)
            .await?;
        match gate {
            Gate::InForce => self.set_closed(tickets, false),
            Gate::Closed | Gate::Open => refresh_agents(self.directory, &self.plans(tickets)?),
        }
    }

    async fn withdraw(&self, tickets: &Names, is_confirmed: bool) -> Done {
        let withdraw = async || {
            if !is_confirmed {
                self.tickets(tickets)?.fence_here().await?;
            }
            self.set_gate(tickets, Gate::Open).await
        };
        if tickets.is_empty() { Ok(()) } else { retry(WITHHELD_WITHIN, withdraw).await }
    }

    async fn survey(&self, request: &Request) -> Done<Reply> {
        let (plan, new) = work_out(self.directory, request)?;
        let mut reply = plan.listed();
        // Only the second survey is shown.
        if !request.sources.is_empty() {
            reply.notes.extend(workload::advice(&new));
        }
        let services = &mut reply.facts.services;
        let recorded = planned(&self.entries()?);
        let status = async { self.tickets(&services.keys().cloned().collect())?.status().await };
        // A new host has no member yet.
        for ticket in status.await.unwrap_or_default().0 {
            if let Some(gated) = services.get_mut(&ticket.ticket).and_then(|it| it.gated.as_mut()) {
                (gated.site, gated.is_recorded) =
                    (site_with_data(&ticket), recorded.contains(&ticket.ticket));
            }
        }
        Ok(reply)
    }

    fn locate(&self, request: &Request) -> Done<Reply> {
        let fenced = resources(&self.file()?, |ticket| request.covers(ticket))?;
        Ok(Reply { locations: location::find(self.directory, &fenced), ..Reply::default() })
    }

    fn configure(&self, request: &Request) -> Done {
        steps::configure(self.directory, request, &mut *self.record()?)
    }

    fn try_keys(&self, request: &Request) -> Done {
        refuse(&work_out(self.directory, request)?.0.reply.obstacles)
    }

    fn stop_own(&self, request: &Request) -> Done<Names> {
        steps::stop_own(self.directory, request, &mut *self.record()?)
    }

    fn forget(&self, tickets: &Names) -> Done {
        let fenced = self.plans(tickets)?;
        Errors::from_iter(ADOPTABLE.iter().map(|it| it.forget(&fenced))).into_result().map_err(failed)
    }

    fn restore(&self, attempt: &str) -> Done {
        restore(self.directory, &mut *self.record()?, attempt).map_err(failed)
    }

    fn survey_hand_back(&self, tickets: &Names) -> Done<Vec<(String, Vec<String>)>> {
        let entries = self.entries()?;
        let survey = |ticket: &str| {
            let why = match HandBack::survey(self.directory, ticket, &entries, true)? {
                Some((service, changes)) if !replica::has_own_recipe(&service.fenced) => {
                    return Ok((service.ticket, changes));
                }
                Some(_) => "has a recipe of your own, which sitegate could not adopt again",
                None => "is not set up here",
            };
            Err(Failure::new(Exit::Refused, format!("{ticket} {why}")))
        };
        self.in_start_order(tickets)?.into_iter().map(survey).collect()
    }

    fn lend(&self, ticket: &str, lease: LastLease<'_>) -> Done {
        let lent = HandBack::of(self.directory, ticket)?.lend(&mut *self.record()?, lease);
        lent.map_err(|error| Failure::machine(format!("start {ticket}"), &error))
    }

    fn tend_lent(&self, tickets: &Names) {
        if let Ok(fenced) = self.plans(tickets) {
            ADOPTABLE.iter().for_each(|it| it.tend(&fenced));
        }
    }

    fn stop_lent(&self, tickets: &Names) -> Done {
        // Once the servers have stopped, their new directories cannot be found.
        let ordered = self.in_start_order(tickets)?.into_iter().rev();
        let services = ordered.map(|it| HandBack::of(self.directory, it)).collect::<Done<Vec<_>>>()?;
        let moves = location::moves_made(self.directory, &self.plans(tickets)?);
        let mut result = self.record().and_then(|mut record| moves.store(self.directory, &mut record));
        let entries = self.entries().unwrap_or_default();
        for service in services {
            let stopped = service.stop(&entries);
            result = result
                .and(stopped.map_err(|error| Failure::machine(format!("stop {}", service.ticket), &error)));
        }
        result
    }

    async fn live_step(&self, step: LiveStep, request: &Request) -> Done {
        let (in_force, plans) = (self.in_force(), resources(&self.file()?, |it| request.covers(it))?);
        for (ticket, plan) in crate::fenced_file::each(&plans) {
            let name = request.live.get(ticket).and_then(Option::as_deref);
            for workload in ADOPTABLE {
                let taken = workload.live_step(step, &plan, name, in_force.contains(ticket));
                let attributes = taken
                    .map_err(|error| Failure::machine(format!("change the gate of {ticket}"), &error))?;
                self.tickets(&Names::new())?.carry_over(ticket, &attributes).await?;
            }
        }
        Ok(())
    }

    fn prove(&self, tickets: &Names, entries: &[Entry], expected: Expected) -> Done {
        // A new member's host has no plans yet.
        let has_plans = !tickets.is_empty() && self.directory.join(FENCED_FILE).exists();
        for ticket in if has_plans { self.in_start_order(tickets)? } else { Vec::new() } {
            HandBack::of(self.directory, ticket)?
                .prove(entries, expected)
                .map_err(|it| Failure::new(Exit::Failed, it.to_string()))?;
        }
        Ok(())
    }
}

impl Ledger for ThisHost<'_> {
    fn entries(&self) -> Done<Vec<Entry>> {
        Ok(self.record()?.entries.clone())
    }

    fn reassign(&self, attempt: &str, selected: &dyn Fn(&Entry) -> bool) -> Done {
        self.record()?.reassign(attempt, selected).map_err(failed)
    }

    fn record_plans(&self, tickets: &Names, attempt: &str) -> Done {
        let record = &mut *self.record()?;
        let announce =
            |ticket: &String| Recorder { record, ticket, attempt, phase: Phase::Stop }.announce(Change::Plan);
        tickets.iter().try_for_each(announce).map_err(|error| Failure::machine("record a change", &error))
    }

    fn noted(&self) -> Names {
        Note::tickets(self.directory)
    }

    fn note(&self, ticket: &str) -> Option<Progress> {
        let note = Note::of(self.directory, ticket);
        note.port().map(|_| if note.is_started() { Progress::Started } else { Progress::Pending })
    }

    fn set_note(&self, ticket: &str, progress: Option<Progress>) -> Done {
        let note = Note::of(self.directory, ticket);
        let Some(progress) = progress else { return note.remove().map_err(failed) };
        if note.port().is_none() {
            let fenced = self.plans(&[ticket.to_owned()].into())?;
            note.write(&ADOPTABLE.iter().find_map(|it| it.port(&fenced)).unwrap_or_default())
                .map_err(failed)?;
        }
        note.set_started(progress == Progress::Started).map_err(failed)
    }
}

impl Systemd for ThisHost<'_> {
    fn is_taking_over(&self) -> bool {
        TAKE_OVER.exists()
    }

    async fn launch_take_over(&self, request: &Request) -> Done {
        let outcome = HostFile::of_root(OUTCOME);
        let start = || -> io::Result<()> {
            outcome.remove()?;
            HostFile::of_root(REQUEST).write(&serde_json::to_vec(request)?, PRIVATE_FILE)?;
            let arguments = format!("take-over {}", request.attempt);
            TAKE_OVER.start(
                "take services over, or give them back",
                &arguments,
                "Type=exec\nRestart=on-abnormal",
            )
        };
        start().inspect_err(|_| drop(self.end_take_over())).map_err(failed)?;
        // Release the record's lock, which the unit needs.
        self.record.take();
        while !outcome.path.exists() && UnitState::of(TAKE_OVER.0).map_err(failed)?.is_active {
            sleep(POLL_EVERY).await;
        }
        let interrupted =
            || format!("the take-over was interrupted; see `journalctl -u {}`", TAKE_OVER.0).into_bytes();
        let cause = outcome.read().map_err(failed)?.unwrap_or_else(interrupted);
        if cause.is_empty() {
            Ok(())
        } else {
            Err(Failure::new(Exit::Failed, String::from_utf8_lossy(&cause)))
        }
    }

    fn report(&self, failure: Option<&Failure>) -> Done {
        HostFile::of_root(OUTCOME)
            .write(failure.map_or("", Failure::text).as_bytes(), PRIVATE_FILE)
            .map_err(failed)
    }

    fn acknowledge(&self) -> Done {
        HostFile::of_root(OUTCOME).remove().map_err(failed)
    }

    async fn await_acknowledgement(&self) -> Done {
        let gone = || Failure::new(Exit::Failed, "the workstation has gone away");
        retry(COMMIT_WITHIN, async || if Path::new(OUTCOME).exists() { Err(gone()) } else { Ok(()) }).await
    }

    fn end_take_over(&self) -> Done {
        HostFile::of_root(REQUEST).remove().and_then(|()| TAKE_OVER.remove()).map_err(failed)
    }

    fn start_watch(&self) -> Done {
        let description = "stop handed-back services when another site takes over";
        note_asked()?;
        WATCH
            .start(description, "watch-hand-back", "Type=notify\nRestart=on-failure\nRestartSec=3")
            .map_err(failed)
    }

    fn order_boot(&self, tickets: &Names) -> Done {
        let entries = self.entries()?;
        tickets.iter().try_for_each(|ticket| {
            let units = HandBack::of(self.directory, ticket)?.boot_units(&entries);
            let ordered = units.and_then(|units| boot_order::set(ticket, &units));
            ordered.map_err(|error| Failure::machine(format!("make {ticket} wait at boot"), &error))
        })
    }

    fn decide_boot(&self, ticket: &str, may_start: bool) -> Done {
        if !may_start {
            return boot_order::cancel(ticket).map_err(failed);
        }
        let fenced = self.plans(&[ticket.to_owned()].into())?;
        ADOPTABLE.iter().try_for_each(|it| it.admit_at_boot(&fenced)).map_err(failed)
    }
}
