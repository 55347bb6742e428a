//! A site's part of each stage.

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

use super::machine::{Done, Gate, Machine, Vote};
use super::take_over::{refuse_unfinished, stop_and_gate};
use super::undo::{Others, left_by_interrupted_run, undo};
use crate::changes::message::{Reply, Request, Stage};
use crate::changes::record::Entry;
use crate::workload::adoptable::Expected;

pub(super) async fn carry_out(machine: &impl Machine, request: &Request) -> Done<Reply> {
    if matches!(request.stage, Stage::Commit | Stage::Undo) {
        machine.acknowledge()?;
    }
    let entries = machine.entries()?;
    refuse_unfinished(machine)?;
    let tickets = request.tickets.clone().unwrap_or_default();
    let is_new = |ticket: &str| request.sources.get(ticket).is_some_and(|it| it.is_new);
    match request.stage {
        Stage::Survey => return machine.survey(request).await,
        Stage::Locate => return machine.locate(request),
        // The site is then as before its first adoption, except that nothing can start. Its data stays.
        Stage::Release => {
            machine.set_gate(&tickets, Gate::Closed).await?;
            machine.forget(&tickets)?;
        }
        Stage::Configure => {
            let resumed = left_by_interrupted_run(&entries, request);
            machine.reassign(&request.attempt, &|it| is_new(&it.ticket) && resumed.contains(&it.ticket))?;
            machine.configure(request)?;
        }
        Stage::TryKeys => machine.try_keys(request)?,
        Stage::TakeOver => machine.launch_take_over(request).await?,
        Stage::Commit if tickets.is_subset(&machine.in_force()) => {}
        Stage::Commit => {
            return Err(Failure::new(Exit::Failed, "the take-over has waited too long for the workstation"));
        }
        Stage::Follow => stop_and_gate(machine, request).await?,
        Stage::Grant => machine.grant(&tickets).await?,
        Stage::Prove => {
            machine.grant(&tickets).await?;
            machine.prove(&tickets, &[], Expected::Serving)?;
        }
        Stage::Live(step) => machine.live_step(step, request).await?,
        Stage::Withhold => machine.withdraw(&(&tickets & &machine.in_force()), true).await?,
        Stage::Withdraw => {
            // Without a quorum, each host ends its own leases.
            let is_revoked = !request.is_further && machine.vote(&tickets, Vote::Revoke).await.is_ok();
            machine.withdraw(&(&tickets & &machine.in_force()), is_revoked).await?;
        }
        Stage::Undo => {
            // The other tickets have served at their source, so their copies here must not start again.
            let has_served = |it: &Entry| it.attempt == request.attempt && !request.covers(&it.ticket);
            if entries.iter().any(has_served) {
                machine.reassign("", &has_served)?;
            }
            undo(machine, &request.attempt, Others::Unknown).await?;
            let kept = machine.in_force().into_iter().filter(|it| is_new(it)).collect();
            return Ok(Reply { kept, ..Reply::default() });
        }
    }
    Ok(Reply::default())
}
