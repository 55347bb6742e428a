//! The seat's pod comes and goes: its first store, and the handover before it leaves its node.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Node, Pod};
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::{Api, Resource};
use serde_json::json;
use sitegate_api::StatusQuery;
use sitegate_backend::drivers::kubernetes::TICKET_KEY;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::hooks::SHARED;
use super::tenures::Tickets;
use super::trouble::{Trouble, request};
use crate::program::Fatal;

/// The names of the chart's objects.
const SET: &str = "sitegate";
const POD: &str = "sitegate-0";
/// This ConfigMap exists once the installation has had a store. The init container has it at the path below.
const HAD_STORE: &str = "sitegate-had-store";
const HAD_STORE_FILE: &str = "/etc/sitegate-had-store/yes";
/// The time limit of the hand-over. The pods' own stop takes up to 45 s, and the chart's grace period is
/// longer than both limits together.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(75);
const PODS_GONE_WITHIN: Duration = Duration::from_secs(30);
/// How long the controller's hook may take to begin. Kubelet begins the hooks of all containers at once, so a
/// later one means that the controller is down.
const BEGINS_WITHIN: Duration = Duration::from_secs(5);
const LEAVES_WITHIN: Duration = Duration::from_secs(140);
/// How long the node's status may lag: the kubelet begins to stop pods while it is still sending it.
const NODE_STATUS_TRAILS: Duration = Duration::from_secs(1);
const LOOK_EVERY: Duration = Duration::from_millis(100);
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Creates the store, unless the installation has had one. A tool that only renders the chart cannot
/// distinguish an installation from an upgrade, and a lost store must not become an empty one.
pub(super) fn init() -> Result<(), Fatal> {
    if Path::new(HAD_STORE_FILE).exists() {
        return Ok(());
    }
    Err(Command::new("/usr/sbin/sitegate").arg("init").exec().into())
}

/// Records that the seat has a store. The record belongs to the StatefulSet, so it goes with the
/// installation.
pub(super) async fn note_store(cluster: kube::Client) {
    let mut trouble = Trouble::new("cannot note that the seat has a store");
    let note = async || {
        let maps = Api::<ConfigMap>::default_namespaced(cluster.clone());
        if request(maps.get_opt(HAD_STORE)).await?.is_none() {
            let owner = request(Api::<StatefulSet>::default_namespaced(cluster.clone()).get(SET))
                .await?
                .owner_ref(&());
            let map = json!({ "metadata": { "name": HAD_STORE, "ownerReferences": [owner] }, "data": { "yes": "" } });
            request(maps.create(&PostParams::default(), &serde_json::from_value(map)?)).await?;
        }
        Ok(())
    };
    while trouble.note(note().await).is_none() {
        sleep(RETRY_AFTER).await;
    }
}

/// Hands the tickets over. Otherwise the nodes would kill their pods at the deadline, and the other site
/// would wait for that.
pub(super) async fn leave(tickets: &Tickets, member: &sitegate_api::Client) -> Result<(), Fatal> {
    File::create(Path::new(SHARED).join("leaving"))?;
    let hand_over = async {
        let cluster = kube::Client::try_default().await?;
        // Whatever ends the pod while the API server is away is no upgrade.
        if is_restart(&cluster).await.unwrap_or(false) {
            sleep(NODE_STATUS_TRAILS).await;
            if is_restart(&cluster).await.unwrap_or(false) {
                return Ok(());
            }
        }
        info!("the seat is leaving its node; handing the tickets over");
        member.set_departing(true).await?;
        let holds_none = async || {
            member
                .status(&StatusQuery::first(1))
                .await
                .is_ok_and(|status| !status.summary.held.contains_key(&status.member))
        };
        until(HAND_OVER_WITHIN, holds_none).await;
        // Kubelet cannot finish deleting the gated pods once the node pods are gone.
        until(PODS_GONE_WITHIN, async || !has_placed_pods(&cluster, tickets).await.unwrap_or(false)).await;
        Ok(())
    };
    let result = hand_over.await;
    File::create(Path::new(SHARED).join("left"))?;
    result
}

pub(super) async fn await_leave() -> Result<(), Fatal> {
    let exists = |name| Path::new(SHARED).join(name).exists();
    if until(BEGINS_WITHIN, async || exists("leaving")).await {
        until(LEAVES_WITHIN, async || exists("left")).await;
    }
    Ok(())
}

/// Stops the seat. It never fails, because that would keep the chart from being uninstalled.
pub(super) async fn retire() -> Result<(), Fatal> {
    let stop = async {
        let cluster = kube::Client::try_default().await?;
        let sets = Api::<StatefulSet>::default_namespaced(cluster.clone());
        let none = json!({ "spec": { "replicas": 0 } });
        request(sets.patch_scale(SET, &PatchParams::default(), &Patch::Merge(none))).await?;
        let pods = Api::<Pod>::default_namespaced(cluster);
        until(LEAVES_WITHIN, async || request(pods.get_opt(POD)).await.is_ok_and(|pod| pod.is_none())).await;
        Ok::<_, Fatal>(())
    };
    stop.await.unwrap_or_else(|error| warn!("cannot stop the seat: {error}"));
    Ok(())
}

/// Whether a new pod will follow on the same node.
async fn is_restart(cluster: &kube::Client) -> Result<bool, Fatal> {
    let pod = request(Api::<Pod>::default_namespaced(cluster.clone()).get(POD)).await?;
    let conditions = pod.status.and_then(|status| status.conditions).unwrap_or_default();
    let is_evicted = conditions.iter().any(|it| it.type_ == "DisruptionTarget" && it.status == "True");
    let node = pod.spec.and_then(|spec| spec.node_name).unwrap_or_default();
    let node = request(Api::<Node>::all(cluster.clone()).get(&node)).await?;
    let set = request(Api::<StatefulSet>::default_namespaced(cluster.clone()).get(SET)).await?;
    Ok(!is_evicted && takes_pods(&node) && set.spec.and_then(|spec| spec.replicas) != Some(0))
}

/// Whether the node still accepts pods. At a graceful shutdown, the kubelet reports its node as not ready at
/// once, but marks a pod as disrupted only after it has ended.
fn takes_pods(node: &Node) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let is_cordoned = node.spec.as_ref().is_some_and(|spec| spec.unschedulable == Some(true));
    !is_cordoned && !conditions.any(|it| it.type_ == "Ready" && it.status != "True")
}

async fn has_placed_pods(cluster: &kube::Client, tickets: &Tickets) -> Result<bool, Fatal> {
    let placed = ListParams::default()
        .labels(TICKET_KEY)
        .fields("spec.nodeName!=,status.phase!=Succeeded,status.phase!=Failed");
    for namespace in tickets.values().flatten().collect::<BTreeSet<_>>() {
        if !request(Api::<Pod>::namespaced(cluster.clone(), namespace).list_metadata(&placed))
            .await?
            .items
            .is_empty()
        {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn until(limit: Duration, holds: impl AsyncFn() -> bool) -> bool {
    let end = Instant::now() + limit;
    while !holds().await {
        if Instant::now() >= end {
            return false;
        }
        sleep(LOOK_EVERY).await;
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_pod_follows_on_a_node_that_is_cordoned_or_shutting_down() {
        let takes = |is_cordoned: bool, ready: &str| {
            let status = json!({ "conditions": [{ "type": "Ready", "status": ready }] });
            takes_pods(
                &serde_json::from_value(
                    json!({ "spec": { "unschedulable": is_cordoned }, "status": status }),
                )
                .unwrap(),
            )
        };
        assert!(takes(false, "True") && !takes(true, "True") && !takes(false, "False"));
    }
}
