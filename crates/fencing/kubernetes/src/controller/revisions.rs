//! Finds waiting pods of an old version. A rollout proceeds only as pods become ready, which gated ones never
//! do.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::apps::v1::{ReplicaSet, StatefulSet};
use k8s_openapi::api::batch::v1::{CronJob, Job, JobSpec};
use k8s_openapi::api::core::v1::Pod;
use kube::api::DeleteParams;
use kube::{Api, ResourceExt};
use tracing::info;

use super::trouble::request;
use crate::program::Fatal;

/// The controller that has made a pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    StatefulSet { name: String, revision: String },
    ReplicaSet(String),
    Job(String),
}

impl Owner {
    pub(super) fn of(pod: &Pod) -> Option<Self> {
        let owner = pod.owner_references().iter().find(|owner| owner.controller == Some(true))?;
        let name = owner.name.clone();
        match &*owner.kind {
            "StatefulSet" => Some(Self::StatefulSet {
                name,
                revision: pod.labels().get("controller-revision-hash")?.clone(),
            }),
            "ReplicaSet" => Some(Self::ReplicaSet(name)),
            "Job" => Some(Self::Job(name)),
            _ => None,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Outdated {
    /// The owners that make current pods once their old ones are deleted.
    pub(super) replaceable: BTreeSet<Owner>,
    /// The owners that would only make old pods again, while a newer ReplicaSet has pods too.
    pub(super) superseded: BTreeSet<Owner>,
}

/// Reviews the `owners` of waiting pods, and deletes the Jobs among them whose CronJob has changed.
pub(super) async fn review(
    cluster: &kube::Client,
    namespace: &str,
    owners: BTreeSet<&Owner>,
) -> Result<Outdated, Fatal> {
    let mut outdated = Outdated::default();
    let mut deployments = BTreeMap::<String, BTreeMap<u64, &Owner>>::new();
    for owner in owners {
        match owner {
            Owner::StatefulSet { name, revision } => {
                let set =
                    request(Api::<StatefulSet>::namespaced(cluster.clone(), namespace).get_opt(name)).await?;
                let is_old = set.and_then(rolled_out_revision).is_some_and(|newest| newest != *revision);
                outdated.replaceable.extend(is_old.then(|| owner.clone()));
            }
            Owner::ReplicaSet(name) => {
                let set =
                    request(Api::<ReplicaSet>::namespaced(cluster.clone(), namespace).get_opt(name)).await?;
                if let Some((deployment, revision)) = set.as_ref().and_then(revision_of) {
                    deployments.entry(deployment).or_default().insert(revision, owner);
                }
            }
            Owner::Job(name) => review_job(cluster, namespace, name).await?,
        }
    }
    outdated
        .superseded
        .extend(deployments.values().flat_map(|sets| sets.values().rev().skip(1).map(|it| (*it).clone())));
    Ok(outdated)
}

/// The revision that all pods of `set` are to have, unless its owner stages the rollout.
fn rolled_out_revision(set: StatefulSet) -> Option<String> {
    let strategy = set.spec?.update_strategy.unwrap_or_default();
    let is_staged = strategy.type_.as_deref() == Some("OnDelete")
        || strategy.rolling_update.and_then(|update| update.partition).is_some_and(|first| first > 0);
    set.status?.update_revision.filter(|_| !is_staged)
}

/// The Deployment of a `ReplicaSet`, and which of its revisions the set is.
fn revision_of(set: &ReplicaSet) -> Option<(String, u64)> {
    Some((
        set.owner_references().first()?.uid.clone(),
        set.annotations().get("deployment.kubernetes.io/revision")?.parse().ok()?,
    ))
}

/// Deletes a waiting Job whose CronJob has changed, because it keeps a CronJob with `Forbid` from making a
/// current one.
async fn review_job(cluster: &kube::Client, namespace: &str, name: &str) -> Result<(), Fatal> {
    let jobs = Api::<Job>::namespaced(cluster.clone(), namespace);
    let Some(job) = request(jobs.get_opt(name)).await? else { return Ok(()) };
    let Some(owner) = job.owner_references().iter().find(|owner| owner.kind == "CronJob") else {
        return Ok(());
    };
    let schedule =
        request(Api::<CronJob>::namespaced(cluster.clone(), namespace).get_opt(&owner.name)).await?;
    let version =
        |spec: JobSpec| spec.template.spec.map(|pod| (pod.containers, pod.init_containers, pod.volumes));
    let current = schedule.and_then(|it| it.spec?.job_template.spec).and_then(version);
    if current.is_some() && current != job.spec.and_then(version) {
        request(jobs.delete(name, &DeleteParams::background())).await?;
        info!(job = name, "deleted a waiting Job of an old revision");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_partition_or_on_delete_stages_a_rollout() {
        let newest = |strategy| {
            let spec = json!({ "selector": {}, "template": {}, "updateStrategy": strategy });
            rolled_out_revision(
                serde_json::from_value(
                    json!({ "spec": spec, "status": { "replicas": 1, "updateRevision": "b" } }),
                )
                .unwrap(),
            )
        };
        assert_eq!(newest(json!({ "type": "RollingUpdate" })).unwrap(), "b");
        assert_eq!(
            newest(json!({ "type": "OnDelete" })).or(newest(json!({ "rollingUpdate": { "partition": 1 } }))),
            None
        );
    }
}
