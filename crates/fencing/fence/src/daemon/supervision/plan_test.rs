//! `sitegate fence test`: has each level check whether it would work, and fences nothing.

use std::sync::Arc;
use std::time::Instant;

use sitegate_backend::Verb;
use sitegate_backend::config::{Config, Level};
use sitegate_backend::program::Role;
use sitegate_deadman::State;
use sitegate_fence_client::status::{TestedLevel, TestedResource};
use sitegate_fence_client::wire::Name;
use sitegate_host::clock::boot_ns;
use tokio::sync::Semaphore;

use crate::daemon::pump::{Pump, is_idle};
use crate::daemon::socket::status::milliseconds;
use crate::daemon::work::launcher::Launcher;

/// How many levels are tested at once: no more than a small machine can do beside its work.
const AT_ONCE: usize = 4;

/// Tests the plan of `only`, or all plans, as they are now. Nothing runs until the future is polled.
pub(crate) fn test_plans(
    config: &Config,
    pump: &Pump,
    launcher: &Launcher,
    only: Option<&Name>,
) -> impl Future<Output = Vec<TestedResource>> + Send + use<> {
    let room = Arc::new(Semaphore::new(AT_ONCE));
    let host_is_armed = !is_idle(pump);
    let within_all_ms = milliseconds(config.all_fenced_within(None));
    let mut plans = Vec::new();
    for (name, resource) in config.resources.iter().filter(|(name, _)| only.is_none_or(|only| only == *name))
    {
        let is_armed = pump.view(name).is_some_and(|view| matches!(view.state, State::Armed { .. }));
        let test = |(number, level): (u32, &Level)| LevelTest {
            launcher: launcher.clone(),
            room: Arc::clone(&room),
            resource: name.clone(),
            number,
            level: level.clone(),
            is_armed,
            host_is_armed,
        };
        let tests: Vec<LevelTest> = (0..).zip(&resource.plan.levels).map(test).collect();
        let within_ms = milliseconds(config.plan_within(&resource.plan));
        plans.push((
            TestedResource { name: name.clone(), within_ms, within_all_ms, levels: Vec::new() },
            tests,
        ));
    }
    async move {
        let spawn = |tests: Vec<LevelTest>| {
            tests.into_iter().map(|test| tokio::spawn(test.run())).collect::<Vec<_>>()
        };
        let begun: Vec<_> = plans.into_iter().map(|(tested, tests)| (tested, spawn(tests))).collect();
        let mut resources = Vec::new();
        for (mut tested, tests) in begun {
            for test in tests {
                // A test is never cancelled, so only a panic could lose its result.
                tested.levels.extend(test.await);
            }
            resources.push(tested);
        }
        resources
    }
}

struct LevelTest {
    launcher: Launcher,
    room: Arc<Semaphore>,
    resource: Name,
    /// The level's number, from 0.
    number: u32,
    level: Level,
    is_armed: bool,
    host_is_armed: bool,
}

impl LevelTest {
    async fn run(self) -> TestedLevel {
        let Self { launcher, room, resource, number, level, is_armed, host_is_armed } = self;
        // The semaphore is never closed.
        let _place = room.acquire().await;
        let began = Instant::now();
        let run = boot_ns();
        let (mut attempt, _never_cancelled) =
            launcher.attempt(Verb::Test, resource, run, Role::trial(run, number), level.within);
        attempt.is_armed = is_armed;
        attempt.host_is_armed = host_is_armed;
        let found = level.driver.test(attempt).await;
        TestedLevel {
            driver: level.name(),
            within_ms: milliseconds(level.within),
            took_ms: milliseconds(began.elapsed()),
            found,
        }
    }
}
