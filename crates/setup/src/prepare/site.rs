//! A site's part of `--prepare`.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use sitegate_backend::config::{Config as FenceConfig, parse};
use sitegate_config::FENCED_FILE;
use sitegate_fence::backends::registry;
use sitegate_host::diagnostic::Source;

use super::message::{Reply, Request, Stage};
use super::plan::{Plan, Step};
use super::{mariadb, postgres, ssh_access};
use crate::systemctl::UnitState;
use crate::workload;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// Carries out `request` on the host whose configuration is in `directory`.
///
/// # Errors
/// A step fails, or has no effect.
pub fn on_host(directory: &Path, request: &Request) -> Result<Reply, Failure> {
    let path = directory.join(FENCED_FILE);
    let present = Source::read(&path).and_then(|file| parse(&file, &registry()));
    let in_use = present
        .as_ref()
        .ok()
        .filter(|it| it.socket.exists())
        .map(|it| BTreeSet::from_iter(it.resources.keys().cloned()));
    let fenced =
        request.fenced.as_ref().map_or(present, |text| parse(&Source::new(&path, &**text), &registry()))?;
    let empty = FenceConfig { resources: std::collections::BTreeMap::new(), ..fenced.clone() };
    let make = || {
        let mut plan = Plan {
            request,
            is_in_use: false,
            replaced: BTreeSet::new(),
            reply: Reply::default(),
            steps: Vec::new(),
        };
        // Services stop before the databases that they use.
        for part in [units, others, ssh_access::files, mariadb::plan, postgres::plan] {
            for (name, resource) in &fenced.resources {
                plan.is_in_use = in_use.as_ref().is_some_and(|names| names.contains(name));
                let one =
                    FenceConfig { resources: [(name.clone(), resource.clone())].into(), ..empty.clone() };
                let failure = part(&mut plan, &one).err();
                plan.reply.needs.extend(failure.map(|error| format!("ticket {name}: {error}")));
            }
        }
        plan
    };
    let mut plan = make();
    if request.stage == Stage::Plan {
        plan.reply.steps = plan.steps.into_iter().map(|step| step.text).collect();
        return Ok(plan.reply);
    }
    let refuse = |causes: Vec<String>| {
        if causes.is_empty() { Ok(()) } else { Err(Failure::new(Exit::Refused, causes.join("\n"))) }
    };
    refuse(plan.reply.needs)?;
    for Step { text, work, .. } in plan.steps.into_iter().filter(|step| step.stage == request.stage) {
        work().map_err(|error| Failure::machine(text, &error))?;
    }
    if request.stage == Stage::Configure {
        let left = make().steps.into_iter().filter(|step| step.stage == Stage::Configure);
        let left = left.map(|step| format!("another file overrides the step to {}", step.text));
        let mut staying = fenced.clone();
        staying.resources.retain(|name, _| !plan.replaced.contains(name.as_str()));
        refuse(left.chain(workload::obstacles(&staying, false)).collect())?;
    }
    Ok(Reply::default())
}

fn units(plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
    for unit in workload::unit::names(fenced) {
        let state = UnitState::of(&unit)?;
        if !state.is_loaded {
            return Err(io::Error::other(format!("{unit} is missing or masked: install it")));
        }
        if state.is_enabled {
            plan.systemctl(Stage::Configure, "disable", &unit);
        }
        if state.is_active && !plan.is_in_use {
            plan.systemctl(Stage::Stop, "stop", &unit);
        }
    }
    Ok(())
}

/// The kinds of workload that the user has to prepare.
fn others(plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
    let kinds = workload::KINDS.iter().filter(|kind| kind.flag != "unit" && !kind.replicates);
    let obstacles = Vec::from_iter(kinds.flat_map(|kind| (kind.obstacles)(fenced, !plan.is_in_use)));
    if obstacles.is_empty() { Ok(()) } else { Err(io::Error::other(obstacles.join("; "))) }
}
