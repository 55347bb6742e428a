//! The daemon's status, for clients.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem;
use std::time::Duration;

use sitegate_backend::config::{Config, Level};
use sitegate_backend::leases;
use sitegate_deadman::{State, View};
use sitegate_fence_client::request::PROTOCOL_VERSION;
use sitegate_fence_client::status::{Deadlines, PlanStatus, ResourceStatus, Status, Watched};
use sitegate_fence_client::wire::{Boot, Deadline, Name, Raw};

use crate::daemon::host::machine::Machine;
use crate::daemon::host::site_name::SiteName;
use crate::daemon::pump::Pump;

/// The parts of the daemon that a status is made from.
pub(crate) struct StatusSource<'a> {
    pub(crate) pump: &'a Pump,
    pub(crate) config: &'a Config,
    pub(crate) machine: &'a Machine,
    pub(crate) site: &'a SiteName,
    /// The name of the kind of containment.
    pub(crate) containment: &'a str,
}

impl StatusSource<'_> {
    pub(crate) fn status(&self) -> Status {
        let all = self.config.all_fenced_within(None);
        let roster = &self.config.roster;
        let resources = self.pump.deadman().views().map(|(name, view)| self.resource(name, view, all));
        Status {
            protocol: PROTOCOL_VERSION,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            boot_id: self.machine.boot_id.clone(),
            now: leases::now(),
            revision: self.deadlines().revision,
            site: self.site.get(),
            containment: self.containment.to_owned(),
            concurrency: self.config.concurrency.get(),
            deputy: !self.machine.role.is_seat,
            node: roster.is_shared().then(|| roster.here.clone()),
            nodes: roster.nodes.clone(),
            store_failed: self.pump.store_failed().cloned(),
            resources: resources.collect(),
        }
    }

    /// The deadlines, which the other nodes of a cluster poll several times a second.
    pub(crate) fn deadlines(&self) -> Deadlines {
        const SHARED: Deadline = Deadline { boot: Boot(0), raw: Raw(0) };
        let mut hasher = DefaultHasher::new();
        let mut cohorts = BTreeMap::new();
        let deadman = self.pump.deadman();
        (self.machine.role.is_seat, self.config.all_fenced_within(None)).hash(&mut hasher);
        for (name, View { mut state, .. }) in deadman.views() {
            let cohort = deadman.cohort_of(name);
            if let (State::Armed { deadline, .. }, Some(id)) = (&mut state, cohort) {
                cohorts.insert(id, mem::replace(deadline, SHARED));
            }
            let plan = &self.config.resources[name].plan;
            (name, state, cohort, plan.spans_cluster(), self.config.plan_within(plan)).hash(&mut hasher);
        }
        let boot_id = self.machine.boot_id.clone();
        let now = leases::now();
        let revision = hasher.finish();
        Deadlines { boot_id, now, revision, cohorts: cohorts.into_iter().collect() }
    }

    /// The state of one resource, if it exists.
    pub(crate) fn watched(&self, name: &Name) -> Option<Watched> {
        let resource = self.resource(name, self.pump.view(name)?, self.config.all_fenced_within(None));
        let join = self.config.resources[name].join.as_ref();
        Some(Watched {
            now: leases::now(),
            resource,
            join_within_ms: join.map(|join| milliseconds(join.within)),
        })
    }

    fn resource(&self, name: &Name, view: View<'_>, all: Duration) -> ResourceStatus {
        ResourceStatus {
            name: name.clone(),
            cohort: self.pump.deadman().cohort_of(name),
            state: view.state,
            receipt: view.receipt.cloned(),
            plan: plan(self.config, name, all),
        }
    }
}

fn plan(config: &Config, name: &Name, all: Duration) -> PlanStatus {
    let resource = &config.resources[name];
    PlanStatus {
        levels: resource.plan.levels.iter().map(Level::name).collect(),
        within_ms: milliseconds(config.plan_within(&resource.plan)),
        within_all_ms: milliseconds(all),
        certain: resource.plan.certain(),
        starts: resource.start.is_some(),
        stops: resource.stop.is_some(),
    }
}

pub(crate) fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
