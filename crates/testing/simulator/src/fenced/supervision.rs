//! The fence daemon's monitor and findings. Only services that have died are monitored, so healthy ones cost
//! a run nothing.

use sitegate_deadman::ActionError;
use sitegate_deadman::State;
use sitegate_protocol::NoReceipt;
use sitegate_sans_io::monitor::{Liveness, Terms};
use sitegate_sans_io::site::SiteFault;
use sitegate_types::{Activity, Health, Name, Notice, Span};

use super::{Fencing, Supervision};
use crate::fence_request::Message;
use crate::world::{Happening, World};

pub const TERMS: Terms = Terms {
    every: Span::from_secs(1),
    start_within: Span::from_secs(2),
    failover_after: Some(Span::from_secs(3)),
};

impl World {
    /// A service that has started at `i` dies. False if there is none.
    pub fn kill_service(&mut self, i: usize) -> bool {
        let started = |(name, view): (&Name, sitegate_deadman::View<'_>)| match view.state {
            State::Armed { token, activity: Activity::Started, .. } => Some((name.clone(), token)),
            _ => None,
        };
        let services: Vec<_> =
            self.nodes[i].fence.deadman().iter().flat_map(|it| it.views()).filter_map(started).collect();
        if services.is_empty() {
            return false;
        }
        let (name, token) = self.rng.pick(&services);
        let now = self.nodes[i].now(self.time).boot;
        self.nodes[i].fence.supervision.monitor.watch(name, *token, now);
        self.check_service(i);
        true
    }

    /// Runs the next check, if it is due.
    pub(super) fn check_service(&mut self, i: usize) {
        let now = self.nodes[i].now(self.time).boot;
        if let Some(check) = self.nodes[i].fence.supervision.monitor.begin(now) {
            let result = match if self.calm { 9 } else { self.rng.range(0, 10) } {
                0 => Ok(Health::Up),
                1 => Ok(Health::Changing(String::new())),
                2 => Ok(Health::Ended(String::new())),
                3 => Err(String::new()),
                _ => Ok(Health::Down(String::new())),
            };
            let supervision = &mut self.nodes[i].fence.supervision;
            match supervision.monitor.end(now, &check, (result.map_err(ActionError::new), false), TERMS) {
                Some(Liveness::Up) => self.forget_service(i, &check.resource),
                Some(Liveness::Down { is_due: true, .. })
                    if !supervision.failovers.contains_key(&check.resource) =>
                {
                    supervision.failovers.insert(check.resource, check.token);
                    self.coverage.met("fence", &"FailoverDue");
                    self.report_findings(i);
                }
                _ => {}
            }
        }
        let node = &self.nodes[i];
        if let Some(due) = node.fence.supervision.monitor.due() {
            let at = node.clocks.boot.when(due.0).max(self.time + 1);
            let generation = node.fence.generation;
            self.schedule(at, Happening::Fenced { node: i, generation, fencing: Fencing::Check });
        }
    }

    /// Stops monitoring a service that has recovered or is being stopped.
    pub(crate) fn forget_service(&mut self, i: usize, name: &Name) {
        let supervision = &mut self.nodes[i].fence.supervision;
        supervision.monitor.forget(name);
        if supervision.failovers.remove(name).is_some() {
            self.report_findings(i);
        }
    }

    pub(super) fn announce_reset(&mut self, i: usize, name: Name) {
        self.coverage.met("fence", &"ResetDue");
        self.nodes[i].fence.supervision.resets.insert(name);
        self.report_findings(i);
    }

    pub(super) fn supervise(&mut self, i: usize, notice: &Notice) {
        match notice {
            Notice::Fencing { resource, token, .. } => {
                self.forget_service(i, resource);
                if self.injected_plan_fault(i, resource) == Some(NoReceipt::Nodes) {
                    let awaits = SiteFault::AwaitsExpiry(resource.clone(), *token);
                    self.nodes[i].fence.supervision.injected.push(awaits);
                    self.report_findings(i);
                }
            }
            Notice::Receipt(_) | Notice::FenceFailed { .. }
                if self.nodes[i].fence.supervision.resets.remove(notice.resource()) =>
            {
                self.report_findings(i);
            }
            _ => {}
        }
    }

    /// The fence daemon's current findings.
    pub(crate) fn findings(&self, i: usize) -> Vec<SiteFault> {
        let Supervision { failovers, resets, injected, .. } = &self.nodes[i].fence.supervision;
        let failovers = failovers.iter().map(|(name, token)| SiteFault::FailoverDue(name.clone(), *token));
        failovers.chain(resets.first().map(|_| SiteFault::ResetDue)).chain(injected.clone()).collect()
    }

    /// Replaces the injected findings of `i`.
    pub fn inject_findings(&mut self, i: usize, findings: Vec<SiteFault>) {
        if self.nodes[i].fence.supervision.injected != findings {
            self.nodes[i].fence.supervision.injected = findings;
            self.report_findings(i);
        }
    }

    /// Why every level for `name` fails at `i`. The kill that opens the plan still ends the service.
    pub(crate) fn injected_plan_fault(&self, i: usize, name: &Name) -> Option<NoReceipt> {
        self.nodes[i].fence.supervision.injected.iter().find_map(|fault| match fault {
            SiteFault::NoReceipt(ticket, why) if ticket == name => Some(*why),
            _ => None,
        })
    }

    fn report_findings(&mut self, i: usize) {
        self.tell_site_pump(i, Message::Found(self.findings(i)));
    }
}
