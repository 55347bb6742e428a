//! Works out a site's steps, and carries them out.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use sitegate_backend::config::{Config as FenceConfig, parse};
use sitegate_config::{FENCED_FILE, Local, MEMBER_FILE};
use sitegate_fence::backends::registry;
use sitegate_host::diagnostic::Source;
use sitegate_member::store;

use super::location::moves_to;
use crate::changes::host_file::{HostFile, plain};
use crate::changes::message::{Gated, Occasion, Reply, Request, Stage};
use crate::changes::moves::Moves;
use crate::changes::note::Note;
use crate::changes::plan::{Plan, Step};
use crate::changes::record::{Phase, Record, Recorder};
use crate::fenced_file::{self, each, resources};
use crate::join::Write;
use crate::systemctl::systemctl;
use crate::workload::{self, ADOPTABLE};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The steps that the host with the configuration in `directory` lacks, and the resources that it does not gate yet.
pub(super) fn work_out<'r>(
    directory: &Path,
    request: &'r Request,
) -> Result<(Plan<'r>, FenceConfig), Failure> {
    let path = directory.join(FENCED_FILE);
    let offered = request
        .fenced
        .as_ref()
        .map_or_else(|| Source::read(&path), |text| Ok(Source::new(&path, &**text)))?;
    let mut fenced = resources(&offered, |ticket| request.covers(ticket))?;
    let (mut gated, mut moves) = (BTreeSet::new(), Moves::default());
    let all = resources(&offered, |_| true)?;
    let (mut replicated, mut subvolumes) = (all.replicated(), subvolumes_of(&all));
    if let Ok(own) = Source::read(&path) {
        let in_force = parse(&own, &registry())?;
        replicated.append(&mut in_force.replicated());
        subvolumes.append(&mut subvolumes_of(&in_force));
        if in_force.socket.exists()
            || local(directory).is_ok_and(|it| it.state_dir.join(store::FILE).exists())
        {
            gated.extend(in_force.resources.keys().map(ToString::to_string));
        }
        // The survey describes the site as it will be after its release.
        if (request.occasion, request.stage) == (Occasion::HandedBack, Stage::Survey) {
            gated.clear();
        }
        moves = moves_to(&request.directories, &fenced);
        moves.0.retain(|ticket, _| !gated.contains(ticket));
        // The user may have edited the host's own tables.
        let mut edited = resources(&moves.applied(&own)?, |_| true)?.resources;
        edited.retain(|name, _| fenced.resources.contains_key(name));
        fenced.resources.append(&mut edited);
    }
    // Only `ticket adopt` may take a service that is handed back.
    let untouchable = if request.is_again() { BTreeSet::new() } else { Note::tickets(directory) };
    gated.extend(untouchable.iter().cloned());
    let mut plan = Plan {
        request,
        ticket: String::new(),
        is_gated: false,
        moves,
        replicated,
        subvolumes,
        reply: Reply::default(),
        steps: Vec::new(),
    };
    for ticket in fenced.resources.keys().filter(|_| request.is_again()) {
        let note = Note::of(directory, ticket.as_str());
        if note.is_started() {
            plan.ticket = ticket.to_string();
            plan.step(Phase::Stop, String::new(), move |host| {
                host.remove_file(&HostFile::of_root(note.started))
            });
        }
    }
    let mut ask = |part: &dyn Fn(&mut Plan<'_>, &FenceConfig) -> io::Result<()>| {
        for (ticket, one) in each(&fenced) {
            ticket.clone_into(&mut plan.ticket);
            plan.is_gated = gated.contains(ticket);
            plan.service().gated = plan.is_gated.then(Gated::default);
            part(&mut plan, &one).unwrap_or_else(|error| plan.obstacle(error));
        }
    };
    ask(&others);
    for workload in ADOPTABLE {
        ask(&|plan, one| workload.plan(plan, one));
    }
    plan.steps.retain(|step| step.phase != Phase::Disable || !untouchable.contains(&step.ticket));
    fenced.resources.retain(|name, _| !gated.contains(name.as_str()));
    Ok((plan, fenced))
}

fn subvolumes_of(fenced: &FenceConfig) -> BTreeMap<String, PathBuf> {
    ADOPTABLE.iter().flat_map(|it| it.subvolumes(fenced)).collect()
}

/// The kinds of workload that the user has to prepare.
fn others(plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
    let kinds = workload::KINDS
        .iter()
        .filter(|kind| !kind.is_adoptable && !plan.request.live.contains_key(&plan.ticket));
    let obstacles = Vec::from_iter(kinds.flat_map(|kind| (kind.obstacles)(fenced, !plan.is_gated)));
    if obstacles.is_empty() { Ok(()) } else { Err(io::Error::other(obstacles.join("; "))) }
}

pub(super) fn local(directory: &Path) -> Result<Local, Failure> {
    Ok(Local::parse(&Source::read(&directory.join(MEMBER_FILE))?, None)?)
}

pub(super) fn refuse(obstacles: &[String]) -> Result<(), Failure> {
    if obstacles.is_empty() { Ok(()) } else { Err(Failure::new(Exit::Refused, obstacles.join("\n"))) }
}

/// Carries out the steps of one `phase`, in the order in which they were planned.
pub(super) fn carry_out(plan: &mut Plan<'_>, record: &mut Record, phase: Phase) -> Result<(), Failure> {
    refuse(&plan.reply.obstacles)?;
    for Step { ticket, text, work, .. } in plan.steps.extract_if(.., |step| step.phase == phase) {
        work(&mut Recorder { record, ticket: &ticket, attempt: &plan.request.attempt, phase }).map_err(
            |error| {
                Failure::machine(if text.is_empty() { format!("prepare {ticket}") } else { text }, &error)
            },
        )?;
    }
    Ok(())
}

/// Makes the last changes before the stop of the `new` resources, checks their effect, and returns the remaining steps.
fn restrict<'r>(
    directory: &Path,
    mut plan: Plan<'r>,
    record: &mut Record,
    new: &FenceConfig,
) -> Result<Plan<'r>, Failure> {
    carry_out(&mut plan, record, Phase::Restrict)?;
    carry_out(&mut plan, record, Phase::Disable)?;
    systemctl(&["daemon-reload"]).map_err(|error| Failure::machine("reload systemd", &error))?;
    let (plan, _) = work_out(directory, plan.request)?;
    let left = plan.steps.iter().filter(|step| step.phase != Phase::Stop);
    let left = left.map(|step| format!("another file overrides the step to {}", step.text));
    refuse(&Vec::from_iter(left.chain(workload::obstacles(new, false)))).map(|()| plan)
}

/// Makes the changes that affect neither the running services nor the next boot.
pub(super) fn configure(directory: &Path, request: &Request, record: &mut Record) -> Result<(), Failure> {
    let mut plan = work_out(directory, request)?.0;
    // The other steps depend on the inherited configuration.
    if plan.steps.iter().any(|step| step.phase == Phase::Inherit) {
        carry_out(&mut plan, record, Phase::Inherit)?;
        plan = work_out(directory, request)?.0;
    }
    carry_out(&mut plan, record, Phase::Configure)
}

/// Takes the services from their own units. Nothing stops before all checks have passed. Returns the tickets whose plans
/// are withheld.
pub(super) fn stop_own(
    directory: &Path,
    request: &Request,
    record: &mut Record,
) -> Result<BTreeSet<String>, Failure> {
    let (plan, new) = work_out(directory, request)?;
    if plan.steps.is_empty() && new.resources.is_empty() {
        return Ok(BTreeSet::new());
    }
    plan.moves.store(directory, record)?;
    // A new member's host has no files yet, and gets the keys with its bundle.
    let path = directory.join(FENCED_FILE);
    let has_files = path.exists();
    let before = if has_files { Source::read(&path)? } else { Source::new(&path, &*new.text) };
    let file = fenced_file::with_keys(&before, &plan.reply.keys)?;
    if has_files && file.text() != before.text() {
        let written = Write::over(&before, file.text().to_owned()).carry_out();
        written.map_err(|error| Failure::machine("complete the plans", &plain(error)))?;
    }
    let tickets = BTreeSet::from_iter(new.resources.keys().map(ToString::to_string));
    let new = resources(&file, |ticket| tickets.contains(ticket))?;

    carry_out(&mut restrict(directory, plan, record, &new)?, record, Phase::Stop)?;
    Ok(if parse(&file, &registry())?.withheld.is_empty() { BTreeSet::new() } else { tickets })
}
