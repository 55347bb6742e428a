//! The plan of a resource that was armed or being fenced when it vanished from `fenced.toml`. Its real plan
//! is unknown, so this one fails with an explanation until the resource is put back.

use std::sync::Arc;
use std::time::Duration;

use sitegate_backend::config::{Level, Plan, Resource};
use sitegate_backend::{
    Attempt, Backend, BackendError, BoxFuture, Descriptor, Driver, Keys, Machine, Outcome, Reported, Settings,
};
use sitegate_fence_client::status::Found;

/// How long reporting the failure may take.
const WITHIN: Duration = Duration::from_secs(1);

/// A resource that has only the failing plan.
pub(crate) fn resource() -> Resource {
    let level = Level { driver: Driver::new(Arc::new(Removed), Removed), within: WITHIN };
    Resource {
        start: None,
        announcements: Vec::new(),
        stop: None,
        status: None,
        failover_after: None,
        join: None,
        same_files: [].into(),
        accepted: [].into(),
        plan: Plan { levels: vec![level] },
    }
}

/// Whether `plan` is the failing plan of a removed resource. Any other plan is better.
pub(crate) fn is_removed(plan: &Plan) -> bool {
    plan.drivers().any(|driver| driver.settings::<Removed>().is_some())
}

#[derive(Clone, Debug, PartialEq)]
struct Removed;

impl Settings for Removed {
    const DESCRIPTOR: Descriptor = Descriptor::new("removed", &[]);

    fn level(keys: &mut Keys<'_>, _within: Option<Duration>) -> Result<(Self, Duration), Reported> {
        Err(keys.refuse("this driver cannot be configured", "choose another"))
    }

    fn subject(&self) -> String {
        String::new()
    }
}

impl Backend for Removed {
    type Settings = Self;

    fn fence(&self, _level: &Self, _attempt: Attempt, _machine: &mut dyn Machine) -> Outcome<String> {
        Box::pin(async {
            Err(BackendError::other(
                "the resource is no longer in fenced.toml: put it back and reload sitegate-fenced",
            ))
        })
    }

    fn test(&self, _level: &Self, _attempt: Attempt) -> BoxFuture<Found> {
        Box::pin(async { Found::Failed { why: "the resource is no longer in fenced.toml".to_owned() } })
    }
}
