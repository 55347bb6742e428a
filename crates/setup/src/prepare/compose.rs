//! The preparation of a Compose project (docs/containers.md).

use std::io;

use sitegate_backend::config::Config as FenceConfig;
use sitegate_fence::backends::compose::host::{self, State};

use super::change::Change;
use super::plan::Plan;
use super::record::Phase;

mod relocate;

pub(super) fn plan(plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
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
