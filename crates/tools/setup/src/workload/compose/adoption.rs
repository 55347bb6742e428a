//! The adoption of a Compose project (docs/containers.md).

use std::io;

use sitegate_backend::config::Config as FenceConfig;
use sitegate_fence::backends::compose::host::{self, State};

use super::relocate;
use crate::changes::change::Change;
use crate::changes::plan::Plan;
use crate::changes::record::Phase;
use crate::workload::adoptable::{Adoptable, BootUnits, Expected, LastLease, Service};

pub(crate) struct Compose;

impl Adoptable for Compose {
    fn drivers(&self) -> &'static [&'static str] {
        &["compose"]
    }

    fn plan(&self, plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
        plan_project(plan, fenced)
    }

    fn begin_undo(&self, change: &Change, fenced: &FenceConfig, was_gated: bool) -> io::Result<()> {
        let Change::Relocated(relocation) = change else { return Ok(()) };
        // An earlier undo may have started the project.
        relocation.is_in_use().then(|| host::stop(fenced)).transpose()?;
        relocation.undo(was_gated)
    }

    fn finish_undo(&self, change: &Change, fenced: &FenceConfig, _was_gated: bool) -> io::Result<()> {
        if let Change::Containers(state) = change { state.restore(fenced) } else { Ok(()) }
    }

    fn survey_hand_back(&self, service: &Service<'_>) -> io::Result<Vec<String>> {
        Ok(host::files(service.fenced)
            .iter()
            .map(|it| format!("create the containers of {} again", it.display()))
            .collect())
    }

    /// The other sites' containers keep the mount that cannot be satisfied.
    fn finish_hand_back(&self, service: &Service<'_>, lease: Option<LastLease<'_>>) -> io::Result<()> {
        if lease.is_some() { host::start(service.fenced) } else { Ok(()) }
    }

    fn list_boot_units(&self, service: &Service<'_>, units: &mut BootUnits) -> io::Result<()> {
        units.shared.extend(service.fenced.uses("compose").then_some("docker.service"));
        Ok(())
    }

    fn admit_at_boot(&self, fenced: &FenceConfig) -> io::Result<()> {
        host::admit(fenced)
    }

    fn stop(&self, service: &Service<'_>) -> io::Result<()> {
        host::stop(service.fenced)
    }

    fn fence(&self, fenced: &FenceConfig) -> io::Result<()> {
        host::fence(fenced)
    }

    fn prove(&self, service: &Service<'_>, expected: Expected) -> io::Result<()> {
        let has_run =
            service.changes.iter().any(|it| matches!(it, Change::Containers(state) if state.is_running));
        let is_due = service.fenced.uses("compose") && (expected == Expected::Serving || has_run);
        if is_due && !State::of(service.fenced)?.is_running {
            return Err(io::Error::other("no container runs; see `docker compose logs`"));
        }
        Ok(())
    }
}

fn plan_project(plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
    let relocated = relocate::plan(plan, fenced)?;
    if !relocated.arrives
        && let Some(obstacle) = host::obstacles(fenced, false).pop()
    {
        return Err(io::Error::other(obstacle));
    }
    if plan.is_gated || !fenced.uses("compose") {
        return Ok(());
    }
    let (state, request) = (State::of(fenced)?, plan.request);
    plan.service().is_running |= state.is_running;
    let is_source = request.sources.get(&plan.ticket).is_some_and(|it| it.site == request.site);
    // Otherwise both are only noted, when the plan comes into force.
    if is_source && (request.adopts || state.is_running) {
        host::differences(fenced).iter().for_each(|text| plan.obstacle(text));
    }
    if is_source && request.adopts && !request.is_again() {
        host::unreplicated(fenced, &plan.replicated).iter().for_each(|text| plan.obstacle(text));
    }
    if is_source {
        host::sockets(fenced).into_iter().for_each(|text| plan.note(text));
    }
    if state != State::default() {
        let fenced = fenced.clone();
        plan.step(
            Phase::Stop,
            format!("stop the containers of {}, which their next start creates again", plan.ticket),
            move |recorder| {
                recorder.announce(Change::Containers(state))?;
                host::stop(&fenced)
            },
        );
    }
    relocated.finish(plan);
    Ok(())
}
