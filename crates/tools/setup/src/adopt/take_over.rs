//! The part of a set-up command in which the service is down. It runs as a unit at the site with the data.
//!
//! The unit's first process consumes the request. So after a crash or a reboot the unit finds none, and undoes the
//! attempt. While the unit exists, the other sites' plans stay withheld.

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

use super::machine::{Done, Gate, Machine, Vote};
use super::own_unit::TAKE_OVER;
use super::undo::{Others, undo};
use crate::changes::message::Request;
use crate::workload::adoptable::Expected;

/// Fails while a take-over may still undo itself.
pub(super) fn refuse_unfinished(machine: &impl Machine) -> Done {
    if !machine.is_taking_over() {
        return Ok(());
    }
    let unit = TAKE_OVER.0;
    let text = format!(
        "a take-over is not undone yet, so THE SERVICE MAY BE DOWN: see `journalctl -u {unit}` there, \
         remove the cause, and run `systemctl start {unit}`"
    );
    Err(Failure::new(Exit::Refused, text))
}

/// The unit's work. If the undo fails, the unit stays, and tries again at the next boot.
pub(super) async fn run(machine: &impl Machine, attempt: &str, request: Option<Request>) -> Done {
    let taken = match request {
        Some(request) => take_over(machine, &request).await,
        None => Err(Failure::new(Exit::Failed, "the take-over was interrupted")),
    };
    if let Err(failure) = taken {
        machine.say(&format!("{}; undoing the changes", failure.text()));
        // Undo even if the report fails.
        let _ = machine.report(Some(&failure));
        undo(machine, attempt, Others::Withheld).await?;
    }
    machine.end_take_over()
}

async fn take_over(machine: &impl Machine, request: &Request) -> Done {
    let tickets = request.tickets.clone().unwrap_or_default();
    machine.reserve(&tickets, request).await?;
    stop_and_gate(machine, request).await?;
    if !request.adopts {
        machine.report(None)?;
        return machine.await_acknowledgement().await;
    }
    if request.is_again() {
        machine.vote(&tickets, Vote::EndHandBack).await?;
    }
    machine.grant(&tickets).await?;
    let mut entries = machine.entries()?;
    entries.retain(|it| it.attempt == request.attempt);
    machine.prove(&tickets, &entries, Expected::Serving)?;
    machine.reassign("", &|entry| request.covers(&entry.ticket))?;
    machine.report(None)
}

/// Takes the services from their own units, and puts their plans in force.
pub(super) async fn stop_and_gate(machine: &impl Machine, request: &Request) -> Done {
    let due = machine.stop_own(request)?;
    if due.is_empty() {
        return Ok(());
    }
    // Only the workstation can undo a live service, because that needs all hosts of its site.
    let recorded = due.iter().filter(|it| !request.live.contains_key(*it)).cloned().collect();
    machine.record_plans(&recorded, &request.attempt)?;
    machine.set_gate(&due, Gate::InForce).await
}
