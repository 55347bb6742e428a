//! The fence plans in force at all nodes of a site. A node may have missed a reload, so each deputy compares
//! its plans with those of the active node, and sends the result with its requests.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use sitegate_backend::{Entry, Reach};
use sitegate_fence_client::status::{PlanStatus, Resetting, ResourceStatus, Status};
use sitegate_fence_client::wire::Name;
use sitegate_member::state::settings::Fencing;

use crate::nodes::deputies::{Deputies, PlanReport};

/// The header that carries a [`PlanReport`]. A query parameter would not do, because the last release refuses
/// unknown ones.
pub(crate) const HEADER: &str = "sitegate-plans";
/// The drivers whose resources may run on other nodes, each with its reach.
static WIDE_DRIVERS: LazyLock<Vec<(&str, Reach)>> = LazyLock::new(|| {
    let backends = sitegate_backend::drivers::registry();
    let descriptors = backends.entries().map(Entry::descriptor);
    descriptors
        .map(|backend| (backend.name, backend.reach))
        .filter(|(_, reach)| matches!(reach, Reach::Cluster | Reach::Nodes))
        .collect()
});

fn reaches(resource: &ResourceStatus, reach: Reach) -> bool {
    resource.plan.levels.iter().any(|level| WIDE_DRIVERS.contains(&(level.as_str(), reach)))
}

/// The resources whose back ends catch up before a hand-over.
pub(crate) fn replicas(status: &Status) -> BTreeSet<Name> {
    let backends = sitegate_backend::drivers::registry();
    let drivers = Vec::from_iter(
        backends.entries().map(Entry::descriptor).filter(|it| it.catches_up).map(|it| it.name),
    );
    let is_replica = |resource: &&ResourceStatus| {
        resource.plan.levels.iter().flat_map(|level| level.split('+')).any(|driver| drivers.contains(&driver))
    };
    status.resources.iter().filter(is_replica).map(|resource| resource.name.clone()).collect()
}

/// Whether the resource may run on any node of the cluster.
pub(crate) fn spans_cluster(resource: &&ResourceStatus) -> bool {
    reaches(resource, Reach::Cluster)
}

fn worst_cases(status: &Status) -> BTreeMap<&Name, Duration> {
    status
        .resources
        .iter()
        .filter(spans_cluster)
        .map(|resource| (&resource.name, status.worst_case(resource)))
        .collect()
}

/// Nodes of different versions may hash differently: then a deputy's plans count as unconfirmed.
fn digest(worst_cases: &BTreeMap<&Name, Duration>) -> u64 {
    let mut hasher = DefaultHasher::new();
    worst_cases.iter().for_each(|(name, within)| (name.as_str(), within).hash(&mut hasher));
    hasher.finish()
}

/// The header's value, from a deputy whose fence daemon has the status `mine`.
pub(crate) fn report(seat: &Status, mine: &Status) -> String {
    let theirs = worst_cases(seat);
    let longer = |(name, within): (&Name, Duration)| Some(within.saturating_sub(*theirs.get(name)?));
    let excess = worst_cases(mine).into_iter().filter_map(longer).max().unwrap_or_default();
    format!("{:x} {}", digest(&theirs), excess.as_millis())
}

/// A plan of the seat that spans the cluster, and that a deputy whose fence daemon has the status `mine` lacks.
pub(crate) fn lacking(seat: &Status, mine: &Status) -> Option<Name> {
    let own = worst_cases(mine);
    worst_cases(seat).into_keys().find(|name| !own.contains_key(name)).cloned()
}

/// Reads the header's value.
pub(crate) fn parse(text: &str) -> Option<PlanReport> {
    let (digest, ms) = text.split_once(' ')?;
    let excess = Duration::from_millis(ms.parse::<u32>().ok()?.into());
    Some(PlanReport { compared_with: u64::from_str_radix(digest, 16).ok()?, excess })
}

/// The plans in force at this site, by ticket.
pub(crate) fn in_force(status: &Status, deputies: &Deputies) -> BTreeMap<Name, Fencing> {
    let own = digest(&worst_cases(status));
    let others = status.nodes.iter().filter(|node| Some(*node) != status.node.as_ref());
    let current = |node: &String| deputies.plans(node).filter(|report| report.compared_with == own);
    let reports: Vec<Option<PlanReport>> = others.map(current).collect();
    let excess = reports.iter().flatten().map(|report| report.excess).max().unwrap_or_default();
    let unconfirmed = reports.contains(&None);
    let fencing = |resource: &ResourceStatus| match status.worst_case(resource) {
        within if spans_cluster(&resource) => Fencing {
            within: within + excess,
            unconfirmed,
            is_local: false,
            is_void: false,
            failover_after: None,
        },
        within => Fencing {
            within,
            unconfirmed: false,
            is_void: false,
            failover_after: None,
            is_local: status.nodes.len() < 2 && !reaches(resource, Reach::Nodes),
        },
    };
    // A removed resource that is only listed until its last fence cannot be acquired.
    let known = status
        .resources
        .iter()
        .filter(|resource| resource.plan.levels.iter().all(|level| level != "removed"));
    known.map(|resource| (resource.name.clone(), fencing(resource))).collect()
}

/// The tickets whose plan can reset this host, each with a clause that describes when.
pub(crate) fn resetting(status: &Status) -> BTreeMap<Name, Arc<str>> {
    let when = |plan: &PlanStatus| Resetting::of(plan.levels.len(), plan.certain);
    status
        .resources
        .iter()
        .filter_map(|it| Some((it.name.clone(), when(&it.plan)?.to_string().into())))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn status(node: &str, within_ms: u64) -> Status {
        let plan = json!({
            "levels": ["pacemaker"], "within_ms": within_ms, "within_all_ms": within_ms,
            "certain": true, "starts": true, "stops": true,
        });
        let status = json!({
            "protocol": 1, "version": "", "boot_id": node, "now": { "boot_ns": 0, "raw_ns": 0 }, "containment": "tree",
            "concurrency": 1, "node": node, "nodes": ["paris1", "paris2"],
            "resources": [{ "name": "db", "state": "unarmed", "plan": plan }],
        });
        serde_json::from_value(status).unwrap()
    }

    #[test]
    fn a_deputy_that_has_missed_a_shorter_plan_keeps_the_longer_one_in_force() {
        let deputies = Deputies::default();
        let long = status("paris1", 9000);
        let short = status("paris1", 2000);
        let of = |seat: &Status| {
            in_force(seat, &deputies).into_values().map(|f| (f.within.as_secs(), f.unconfirmed)).next()
        };
        let ask = |seat: &Status, ms| {
            deputies.ask("paris2", true, parse(&report(seat, &status("paris2", ms))), None);
        };
        assert_eq!(of(&long), Some((9, true)));
        ask(&long, 9000);
        assert_eq!((of(&long), of(&short)), (Some((9, false)), Some((2, true))));
        ask(&short, 9000);
        assert_eq!(of(&short), Some((9, false)));
        ask(&short, 2000);
        assert_eq!(of(&short), Some((2, false)));
    }
}
