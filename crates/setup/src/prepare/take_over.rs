//! The part of a set-up command in which the service is down. It runs as a unit at the site with the data.
//!
//! The request is in `/run`, and the unit's first process consumes it. So after a crash or a reboot the unit finds none,
//! and undoes the attempt. While the unit's file exists, the other sites' plans stay withheld.

use std::io;
use std::path::Path;
use std::time::Duration;

use sitegate_api::Command;
use sitegate_host::modes::PRIVATE_FILE;
use tokio::time::sleep;

use super::host_file::HostFile;
use super::message::Request;
use super::own_unit::OwnUnit;
use super::quorum::{Tickets, retry};
use super::record::Record;
use super::steps::stop_and_gate;
use super::undo::{Others, undo};
use crate::join::failed;
use crate::systemctl::{UnitState, show};
use crate::workload;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

const UNIT: &str = "sitegate-take-over.service";
const REQUEST: &str = "/run/sitegate-take-over.request";
/// Empty after a success, and otherwise the cause of the failure.
const OUTCOME: &str = "/run/sitegate-take-over.outcome";
/// How long `--prepare` leaves the service down without word from the workstation.
const COMMIT_WITHIN: Duration = Duration::from_secs(30);
const POLL_EVERY: Duration = Duration::from_millis(200);

/// Starts the unit, and waits for its outcome. The unit gets the lock of `record`.
pub(super) async fn launch(request: &Request, record: Record) -> Result<(), Failure> {
    let outcome = HostFile::of_root(OUTCOME);
    let start = || {
        outcome.remove()?;
        HostFile::of_root(REQUEST).write(&serde_json::to_vec(request)?, PRIVATE_FILE)?;
        let arguments = format!("take-over {}", request.attempt);
        OwnUnit(UNIT).start("take services over, or give them back", &arguments, "Restart=on-abnormal")
    };
    start().inspect_err(|_| drop(remove_unit())).map_err(failed)?;
    drop(record);
    while !outcome.path.exists() && UnitState::of(UNIT).map_err(failed)?.is_active {
        sleep(POLL_EVERY).await;
    }
    match outcome.read().map_err(failed)? {
        Some(cause) if cause.is_empty() => Ok(()),
        Some(cause) => Err(Failure::new(Exit::Failed, String::from_utf8_lossy(&cause))),
        None => Err(Failure::new(
            Exit::Failed,
            format!("the take-over was interrupted; see `journalctl -u {UNIT}`"),
        )),
    }
}

/// Tells the unit that the workstation has its outcome.
pub(super) fn acknowledge() -> Result<(), Failure> {
    HostFile::of_root(OUTCOME).remove().map_err(failed)
}

/// Fails while a take-over may still undo itself. Call it with the record's lock.
pub(crate) fn refuse_unfinished() -> Result<(), Failure> {
    if !OwnUnit(UNIT).exists() {
        return Ok(());
    }
    let text = format!(
        "a take-over is not undone yet, so THE SERVICE MAY BE DOWN: see `journalctl -u {UNIT}` there, \
         remove the cause, and run `systemctl start {UNIT}`"
    );
    Err(Failure::new(Exit::Refused, text))
}

/// The unit's program.
///
/// # Errors
/// The undo fails. The unit then stays, and tries again at the next boot.
pub async fn run(directory: &Path, attempt: &str) -> Result<(), Failure> {
    let mut record = Record::open(directory).map_err(failed)?;
    let Err(failure) = take_over(directory, &mut record).await else { return remove_unit().map_err(failed) };
    sitegate_host::errln!("{}; undoing the changes", failure.text());
    // The undo matters more than its report.
    let _ = HostFile::of_root(OUTCOME).write(failure.text().as_bytes(), PRIVATE_FILE);
    undo(directory, &mut record, attempt, Others::Withheld).await?;
    remove_unit().map_err(failed)
}

async fn take_over(directory: &Path, record: &mut Record) -> Result<(), Failure> {
    let [file, outcome] = [REQUEST, OUTCOME].map(HostFile::of_root);
    let text = file.text().and_then(|text| file.remove().map(|()| text)).map_err(failed)?;
    let request: Request = serde_json::from_str(&text)
        .map_err(|_| Failure::new(Exit::Failed, "the take-over was interrupted"))?;
    let tickets = Tickets::new(directory, request.tickets.clone().unwrap_or_default())?;
    tickets.reserve(&request).await?;
    let fenced = stop_and_gate(directory, &request, record).await?;
    if !request.adopts {
        outcome.write(b"", PRIVATE_FILE).map_err(failed)?;
        let gone = || Failure::new(Exit::Failed, "the workstation has gone away");
        return retry(COMMIT_WITHIN, async || if outcome.path.exists() { Err(gone()) } else { Ok(()) }).await;
    }
    if request.is_again() {
        tickets.obtain(Command::EndHandBack).await?;
    }
    tickets.start().await?;
    // The monitor needs two checks to notice a crash, and overlooks a unit that systemd keeps restarting.
    for unit in workload::unit::names(&fenced) {
        let state = show(&unit, "SubState,NRestarts").map_err(failed)?;
        if state.iter().any(|it| {
            it.starts_with("auto-restart")
                || ["failed", "dead"].contains(&&**it)
                || it.parse().is_ok_and(|count: u32| count > 1)
        }) {
            return Err(Failure::new(
                Exit::Failed,
                format!("{unit} does not keep running; see `journalctl -u {unit}`"),
            ));
        }
    }
    record
        .reassign("", |entry| request.covers(&entry.ticket))
        .and_then(|()| outcome.write(b"", PRIVATE_FILE))
        .map_err(failed)
}

fn remove_unit() -> io::Result<()> {
    HostFile::of_root(REQUEST).remove().and_then(|()| OwnUnit(UNIT).remove())
}
