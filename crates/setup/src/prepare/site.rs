//! A site's part of each stage.

use std::collections::BTreeSet;
use std::path::Path;

use sitegate_backend::config::Config as FenceConfig;
use sitegate_config::FENCED_FILE;
use sitegate_host::diagnostic::Source;
use sitegate_host::modes::{PUBLIC_DIRECTORY, ensure_directory};
use sitegate_postgres::installation::Installation;

use super::change::Change;
use super::message::{Reply, Request, Stage, VERSION};
use super::quorum::{Tickets, site_with_data};
use super::record::{Phase, Record};
use super::steps::{carry_out, refuse, set_withheld, stop_and_gate, work_out};
use super::undo::{Others, forget_recipes, undo};
use super::{location, take_over, unversioned};
use crate::fenced_file::resources;
use crate::join::failed;
use crate::workload;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// Carries out `request` on the host whose configuration is in `directory`.
///
/// # Errors
/// A step fails, or has no effect.
pub async fn on_host(directory: &Path, request: serde_json::Value) -> Result<Reply, Failure> {
    let request = serde_json::from_value(request).ok().filter(|it: &Request| it.version <= VERSION);
    let mut request = request
        .ok_or_else(|| Failure::new(Exit::Refused, "upgrade sitegate here to the workstation's release"))?;
    match request.stage {
        Stage::Configure => ensure_directory(directory, PUBLIC_DIRECTORY).map_err(failed)?,
        Stage::Commit | Stage::Undo => take_over::acknowledge()?,
        _ => {}
    }
    let mut record = Record::open(directory).map_err(failed)?;
    take_over::refuse_unfinished()?;
    if request.version != VERSION {
        return unversioned::on_host(directory, &mut request, &mut record);
    }
    let request = &request;
    let tickets = request.tickets.clone().unwrap_or_default();
    let is_new = |ticket: &str| request.sources.get(ticket).is_some_and(|it| it.is_new);
    match request.stage {
        Stage::Survey => return survey(directory, request, &record).await,
        Stage::Locate => {
            return Ok(Reply {
                locations: location::find(directory, &covered(directory, request)?),
                ..Reply::default()
            });
        }
        Stage::Release => release(directory, &covered(directory, request)?).await?,
        Stage::Configure => {
            // An interrupted run has made some of the changes already. Those from before a removal have served, and stay.
            let served = gated(&record);
            record
                .reassign(&request.attempt, |it| is_new(&it.ticket) && !served.contains(&it.ticket))
                .map_err(failed)?;
            let mut plan = work_out(directory, request)?.0;
            // The other steps depend on the inherited configuration.
            if plan.steps.iter().any(|step| step.phase == Phase::Inherit) {
                carry_out(&mut plan, &mut record, &[Phase::Inherit])?;
                plan = work_out(directory, request)?.0;
            }
            carry_out(&mut plan, &mut record, &[Phase::Configure])?;
        }
        Stage::TryKeys => refuse(&work_out(directory, request)?.0.reply.obstacles)?,
        Stage::TakeOver => take_over::launch(request, record).await?,
        Stage::Commit if tickets.is_subset(&in_force(directory)) => {}
        Stage::Commit => {
            return Err(Failure::new(Exit::Failed, "the take-over has waited too long for the workstation"));
        }
        Stage::Follow | Stage::Stop => drop(stop_and_gate(directory, request, &mut record).await?),
        Stage::Grant => Tickets::new(directory, tickets)?.start().await?,
        Stage::Undo => {
            // The other tickets have served at their source, so their copies here must not start again.
            if record.entries.iter().any(|it| it.attempt == request.attempt && !request.covers(&it.ticket)) {
                record
                    .reassign("", |it| it.attempt == request.attempt && !request.covers(&it.ticket))
                    .map_err(failed)?;
            }
            undo(directory, &mut record, &request.attempt, Others::Unknown).await?;
            return Ok(Reply {
                kept: in_force(directory).into_iter().filter(|it| is_new(it)).collect(),
                ..Reply::default()
            });
        }
    }
    Ok(Reply::default())
}

fn covered(directory: &Path, request: &Request) -> Result<FenceConfig, Failure> {
    Ok(resources(&Source::read(&directory.join(FENCED_FILE))?, |ticket| request.covers(ticket))?)
}

/// Makes this site as it is before its first adoption, so that it cannot get the tickets. Its data stays.
async fn release(directory: &Path, fenced: &FenceConfig) -> Result<(), Failure> {
    set_withheld(directory, fenced, true).await?;
    Installation::all(fenced)
        .and_then(|servers| servers.iter().try_for_each(Installation::let_go))
        .map_err(failed)?;
    refuse(&forget_recipes(fenced))
}

/// The tickets whose plans a set-up command has put in force.
fn gated(record: &Record) -> BTreeSet<String> {
    record.entries.iter().filter(|it| it.change == Change::Plan).map(|it| it.ticket.clone()).collect()
}

fn in_force(directory: &Path) -> BTreeSet<String> {
    let fenced =
        sitegate_backend::config::load(&directory.join(FENCED_FILE), &sitegate_fence::backends::registry());
    fenced.iter().flat_map(|it| it.resources.keys()).map(ToString::to_string).collect()
}

async fn survey(directory: &Path, request: &Request, record: &Record) -> Result<Reply, Failure> {
    let (plan, new) = work_out(directory, request)?;
    let mut reply = plan.listed();
    // Only the second survey is shown.
    if !request.sources.is_empty() {
        reply.notes.extend(workload::advice(&new));
    }
    let services = &mut reply.facts.services;
    let recorded = gated(record);
    let status = async { Tickets::new(directory, services.keys().cloned().collect())?.status().await };
    // A new host has no member yet.
    for ticket in status.await.unwrap_or_default().0 {
        if let Some(gated) = services.get_mut(&ticket.ticket).and_then(|it| it.gated.as_mut()) {
            (gated.site, gated.is_recorded) = (site_with_data(&ticket), recorded.contains(&ticket.ticket));
        }
    }
    Ok(reply)
}
