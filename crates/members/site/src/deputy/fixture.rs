//! Fence daemons' answers, for tests.

use sitegate_fence_client::status::{PlanStatus, ResourceState, ResourceStatus, Status};
use sitegate_fence_client::wire::{Activity, Boot, Deadline, Incarnation, Name, Now, Raw, Token};

/// A driver whose resources may run on any node.
pub(super) const CLUSTER_LEVEL: &str = "pacemaker";

pub(super) fn status(now: Now, state: ResourceState, level: &str) -> Status {
    let plan = PlanStatus {
        levels: vec![level.to_owned()],
        within_ms: 0,
        within_all_ms: 0,
        certain: false,
        starts: true,
        stops: true,
    };
    let resource =
        ResourceStatus { name: Name::new("db").unwrap(), cohort: None, state, receipt: None, plan };
    Status {
        protocol: 1,
        version: String::new(),
        boot_id: String::new(),
        now,
        revision: 0,
        site: None,
        containment: String::new(),
        concurrency: 1,
        deputy: false,
        node: None,
        nodes: Vec::new(),
        store_failed: None,
        resources: vec![resource],
    }
}

pub(super) fn armed(token: u64, deadline: Deadline) -> ResourceState {
    let token = Token(token);
    let incarnation = Incarnation(1);
    ResourceState::Armed { token, incarnation, deadline, activity: Activity::Started }
}

pub(super) fn at(ns: u64) -> Now {
    Now { boot: Boot(ns), raw: Raw(ns) }
}
