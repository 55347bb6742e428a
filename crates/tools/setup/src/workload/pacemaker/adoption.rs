//! Resources of a Pacemaker cluster, which are adopted and handed back while they run.

use std::collections::BTreeMap;
use std::io;

use sitegate_backend::config::Config as FenceConfig;
use sitegate_pacemaker::adoption::{self, Subject};

use crate::changes::message::{Live, LiveStep, Stage};
use crate::changes::plan::Plan;
use crate::workload::adoptable::{Adoptable, Expected, Service};

pub(crate) struct Pacemaker;

fn subject(fenced: &FenceConfig, resource: Option<&str>) -> Option<Subject> {
    let ticket = fenced.cluster_tickets("pacemaker").into_values().next()?;
    Some(Subject { ticket: ticket.to_string(), resource: resource.map(str::to_owned) })
}

impl Adoptable for Pacemaker {
    fn plan(&self, plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
        let request = plan.request;
        let asked =
            request.live.get(&plan.ticket).filter(|_| request.stage == Stage::Survey && !request.is_further);
        let Some(subject) = asked.and_then(|resource| subject(fenced, resource.as_deref())) else {
            return Ok(());
        };
        let found = adoption::survey(&subject, plan.is_gated)?;
        plan.service().is_running = found.is_active;
        plan.service().live = Some(Live { is_shielded: found.is_shielded, hosts: found.nodes });
        plan.reply.steps.extend(found.steps);
        found.warnings.iter().for_each(|warning| plan.note(format!("at {}, {warning}", request.site)));
        found.obstacles.iter().for_each(|obstacle| plan.obstacle(obstacle));
        Ok(())
    }

    fn stop(&self, service: &Service<'_>) -> io::Result<()> {
        self.fence(service.fenced)
    }

    fn fence(&self, fenced: &FenceConfig) -> io::Result<()> {
        subject(fenced, None).map_or(Ok(()), |Subject { ticket, .. }| {
            Err(io::Error::other(format!("only a lease can stop the resources of {ticket}")))
        })
    }

    fn prove(&self, service: &Service<'_>, expected: Expected) -> io::Result<()> {
        let gated = subject(service.fenced, None).filter(|_| expected == Expected::Serving);
        gated.map_or(Ok(()), |subject| adoption::prove(&subject.ticket))
    }

    fn is_live(&self, fenced: &FenceConfig) -> bool {
        subject(fenced, None).is_some()
    }

    fn live_step(
        &self,
        step: LiveStep,
        fenced: &FenceConfig,
        name: Option<&str>,
        in_force: bool,
    ) -> io::Result<BTreeMap<String, String>> {
        let Some(subject) = subject(fenced, name) else { return Ok(BTreeMap::new()) };
        let is_first = !in_force && matches!(step, LiveStep::Shield | LiveStep::Gate);
        let attributes = if is_first { adoption::attributes(&subject.ticket)? } else { BTreeMap::new() };
        match step {
            LiveStep::Shield => adoption::shield(&subject.ticket, in_force),
            LiveStep::Gate => adoption::gate(&subject, in_force),
            LiveStep::Ungate => adoption::ungate(&subject.ticket),
            LiveStep::Untie => adoption::untie(&subject.ticket),
            LiveStep::TryUngate => adoption::try_ungate(&subject.ticket),
        }
        .map(|()| attributes)
    }
}
