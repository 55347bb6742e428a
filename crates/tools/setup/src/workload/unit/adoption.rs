//! The adoption of systemd units.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use sitegate_backend::config::Config as FenceConfig;
use sitegate_fence::backends::systemd::drop_in::{self, UNITS};
use sitegate_fence::backends::systemd::host;
use sitegate_host::errln;
use sitegate_host::few::few;
use sitegate_host::modes::{PUBLIC_DIRECTORY, PUBLIC_FILE, ensure_directory};

use super::{names, own};
use crate::changes::change::Change;
use crate::changes::host_file::HostFile;
use crate::changes::plan::Plan;
use crate::changes::record::Phase;
use crate::systemctl::{UnitState, show, start_unit, systemctl};
use crate::workload::adoptable::{Adoptable, BootUnits, Expected, LastLease, Service};

pub(crate) struct Units;

impl Adoptable for Units {
    fn drivers(&self) -> &'static [&'static str] {
        &["systemd"]
    }

    fn plan(&self, plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
        for unit in names(fenced) {
            let state = own::usable(plan, &unit)?;
            own::disable(plan, &unit, &state);
            plan.service().is_running |= state.is_active;
            if state.is_active && !plan.is_gated {
                let mut others = active(&unit, "RequiredBy,BoundBy,ConsistsOf")?;
                others.retain(|other| !other.ends_with(".target"));
                let more = if others.is_empty() {
                    String::new()
                } else {
                    format!(", and with it {}", few(others.iter()))
                };
                if !others.is_empty() {
                    plan.note(format!(
                        "a move stops {} with {unit}, and starts only what has a ticket at the other site",
                        few(others.iter())
                    ));
                }
                plan.step(Phase::Stop, format!("stop {unit}{more}"), move |host| {
                    host.announce(Change::Stopped([vec![unit.clone()], others].concat()))?;
                    systemctl(&["stop", "--", &unit]).map(drop)
                });
            }
        }
        Ok(())
    }

    fn finish_undo(&self, change: &Change, _fenced: &FenceConfig, _was_gated: bool) -> io::Result<()> {
        stopped(change).iter().try_for_each(|unit| start_unit("start", unit))
    }

    fn survey_hand_back(&self, service: &Service<'_>) -> io::Result<Vec<String>> {
        Ok(names(service.fenced).iter().map(|unit| format!("restart {unit}, and enable it")).collect())
    }

    fn finish_hand_back(&self, service: &Service<'_>, lease: Option<LastLease<'_>>) -> io::Result<()> {
        for unit in names(service.fenced) {
            if let Some(lease) = lease {
                let members = show(&unit, "ConsistsOf,BoundBy,Triggers")?;
                members
                    .iter()
                    .chain([&unit])
                    .try_for_each(|unit| keep_environment(unit, service.ticket, lease))?;
            }
            own::hand_back(&unit, lease.is_some())?;
        }
        Ok(())
    }

    fn list_boot_units(&self, service: &Service<'_>, units: &mut BootUnits) -> io::Result<()> {
        units.own.extend(drop_in::gated_units(service.fenced));
        Ok(())
    }

    /// The drop-ins keep the units from starting, and the level covers a stop that fails.
    fn stop(&self, service: &Service<'_>) -> io::Result<()> {
        host::stop(service.fenced).or(Ok(()))
    }

    fn fence(&self, fenced: &FenceConfig) -> io::Result<()> {
        host::fence(fenced)
    }

    fn prove(&self, service: &Service<'_>, expected: Expected) -> io::Result<()> {
        let gated = names(service.fenced);
        let ran = BTreeSet::from_iter(service.changes.iter().flat_map(stopped));
        for unit in ran.iter().filter(|unit| !gated.contains(**unit)) {
            // The user may have removed it since, or given it a ticket that another site holds.
            if UnitState::of(unit)?.is_loaded {
                start_unit("start", unit)?;
                (show(unit, "ConditionResult")? == ["yes"]).then(|| keeps_running(unit)).transpose()?;
            }
        }
        gated
            .iter()
            .filter(|unit| expected == Expected::Serving || ran.contains(unit))
            .try_for_each(|it| keeps_running(it))
    }
}

/// The units that `change` has stopped.
fn stopped(change: &Change) -> &[String] {
    if let Change::Stopped(units) = change { units } else { &[] }
}

/// A successful start hides a unit that systemd keeps restarting.
fn keeps_running(unit: &str) -> io::Result<()> {
    let is_down = |it: &String| {
        it.starts_with("auto-restart")
            || ["failed", "dead"].contains(&&**it)
            || it.parse().is_ok_and(|count: u32| count > 1)
    };
    if show(unit, "SubState,NRestarts")?.iter().any(is_down) {
        return Err(io::Error::other(format!("{unit} does not keep running; see `journalctl -u {unit}`")));
    }
    Ok(())
}

/// The running units that have one of the `relations` to `unit`.
fn active(unit: &str, relations: &str) -> io::Result<Vec<String>> {
    let related = BTreeSet::from_iter(show(unit, relations)?);
    Ok(related.into_iter().filter(|other| UnitState::of(other).is_ok_and(|it| it.is_active)).collect())
}

/// Gives a unit that reads the ticket's environment file the last values. The file overrides them if the ticket returns.
fn keep_environment(unit: &str, ticket: &str, LastLease { site, token }: LastLease<'_>) -> io::Result<()> {
    let own = format!("/run/sitegate/tickets/{}.env", ticket.replace('/', ":"));
    let listed = systemctl(&["show", "--value", "--property=EnvironmentFiles", "--", unit])?;
    let files = Vec::from_iter(listed.lines().filter_map(|line| line.rsplit_once(" (ignore_errors=")));
    if files.iter().all(|(path, _)| *path != own) {
        return Ok(());
    }
    let mut text = format!(
        "# The unit reads the environment of a ticket that sitegate has handed back.\n[Service]\n\
         Environment=SITEGATE_TICKET={ticket} SITEGATE_TOKEN={token} SITEGATE_SITE={site}\nEnvironmentFile=\n"
    );
    for (path, is_optional) in files {
        text += &format!(
            "EnvironmentFile={}{}\n",
            if path == own || is_optional == "yes)" { "-" } else { "" },
            path.replace('%', "%%")
        );
    }
    // It sorts after the drop-ins whose list it replaces.
    let file = PathBuf::from(format!("{UNITS}/{unit}.d/zz-handed-back.conf"));
    ensure_directory(&file.with_file_name(""), PUBLIC_DIRECTORY)?;
    errln!("{unit} now gets the ticket's variables from {}", file.display());
    HostFile::of_root(file).write(text.as_bytes(), PUBLIC_FILE)
}
