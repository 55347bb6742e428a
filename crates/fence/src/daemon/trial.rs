//! `test`: what every level would fence by is looked at, and nothing is fenced.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use sitegate_deadman::State;
use sitegate_fence_client::request::Reply;
use sitegate_fence_client::status::{TestedLevel, TestedResource};
use sitegate_fence_client::wire::{Name, Reason, Refusal, Token};
use sitegate_host::clock::boot_ns;
use tokio::sync::{Semaphore, oneshot};

use super::asker::Asker;
use super::core::Core;
use super::ends::{Done, tell};
use super::status::milliseconds;
use crate::drivers::driver::Attempt;
use crate::leases;
use crate::pacemaker::Cluster;
use crate::plan::{Level, Plan};
use crate::programs::{Environment, Programs, Role, limit_from};

/// How many levels are tested at once: no more than a small machine can do beside its work.
const AT_ONCE: usize = 4;

/// What a test needs of the daemon, in a task of its own.
#[derive(Clone, Debug)]
struct Trial {
    programs: Programs,
    cluster: Cluster,
    site: Option<Name>,
    /// Whether something is armed or being fenced.
    armed: bool,
    /// The resources that are armed.
    held: Arc<BTreeSet<Name>>,
    room: Arc<Semaphore>,
}

impl Core {
    /// Tests the plan of one resource or of all. One test at a time: it is for people.
    pub(super) fn test(&mut self, asker: Asker, resource: Option<&Name>) {
        if resource.is_some_and(|name| !self.plans.config.resources.contains_key(name)) {
            return self.reply(asker, &Reply::refused(Refusal::UnknownResource));
        }
        let Ok(place) = Arc::clone(&self.looks.testing).try_acquire_owned() else {
            let why = "another test runs: wait for its end".to_owned();
            return self.reply(asker, &Reply::Error { why });
        };
        if let Some(connected) = self.sessions.get_mut(asker.client) {
            connected.testing = true;
        }
        let held = self.pump.deadman().views().filter(|(_, view)| matches!(view.state, State::Armed { .. }));
        let trial = Trial {
            held: Arc::new(held.map(|(name, _)| name.clone()).collect()),
            programs: self.runs.programs.clone(),
            cluster: self.cluster.clone(),
            site: self.site.get(),
            armed: !self.is_idle(),
            room: Arc::new(Semaphore::new(AT_ONCE)),
        };
        let plans: Vec<(Name, Plan, u64)> = self
            .plans
            .config
            .resources
            .iter()
            .filter(|(name, _)| resource.is_none_or(|wanted| wanted == *name))
            .map(|(name, resource)| {
                (
                    name.clone(),
                    resource.plan.clone(),
                    milliseconds(self.plans.config.plan_within(&resource.plan)),
                )
            })
            .collect();
        let all = self.plans.config.all_fenced_within(None);
        let done = self.runs.done.clone();
        tokio::spawn(async move {
            let begun: Vec<_> = plans
                .into_iter()
                .map(|(name, plan, within_ms)| (trial.begin(&name, &plan), name, within_ms))
                .collect();
            let mut resources = Vec::new();
            for (tests, name, within_ms) in begun {
                let mut tested =
                    TestedResource { name, within_ms, within_all_ms: milliseconds(all), levels: vec![] };
                for test in tests {
                    // A test is not cancelled, and has no bug that ends it.
                    tested.levels.extend(test.await);
                }
                resources.push(tested);
            }
            tell(&done, Done::Tested(asker, resources)).await;
            drop(place);
        });
    }

    pub(super) fn tested(&mut self, asker: Asker, resources: Vec<TestedResource>) {
        if let Some(connected) = self.sessions.get_mut(asker.client) {
            connected.testing = false;
        }
        self.reply(asker, &Reply::Tested { resources });
    }
}

impl Trial {
    /// Starts the tests of a plan's levels.
    fn begin(&self, name: &Name, plan: &Plan) -> Vec<tokio::task::JoinHandle<TestedLevel>> {
        let test = |(number, level): (usize, &Level)| {
            let (trial, name, level) = (self.clone(), name.clone(), level.clone());
            tokio::spawn(async move { trial.test(name, number, level).await })
        };
        plan.levels.iter().enumerate().map(test).collect()
    }

    async fn test(&self, resource: Name, number: usize, level: Level) -> TestedLevel {
        // It is never closed.
        let _place = self.room.acquire().await;
        let (began, run) = (Instant::now(), boot_ns());
        let reason = Reason::new("test").expect("a word is a reason");
        let deadline = limit_from(leases::now(), level.within);
        // The other end is here: nobody gives it up.
        let (_cancel, cancel) = oneshot::channel();
        let attempt = Attempt {
            is_armed: self.held.contains(&resource),
            resource,
            token: Token(0),
            run,
            role: Role::trial(run, u32::try_from(number).unwrap_or(u32::MAX)),
            within: level.within,
            environment: Environment { site: self.site.clone(), reason, deadline },
            programs: self.programs.clone(),
            cluster: self.cluster.clone(),
            cancel,
        };
        let found = level.driver.as_driver().test(attempt, self.armed).await;
        TestedLevel {
            driver: level.driver.name().to_owned(),
            within_ms: milliseconds(level.within),
            took_ms: milliseconds(began.elapsed()),
            found,
        }
    }
}
