//! Whether the drivers of a pod's persistent volumes are declared (docs/kubernetes.md, "Persistent volumes").
//!
//! The kernel writes to a mounted volume after its pod is dead. Only the user knows whether the other site mounts that
//! volume too, so a pod stays gated until the user has said so.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim, Pod};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use serde::Serialize;
use sitegate_backend::drivers::kubernetes::{CSI_DRIVER, SHAREABLE_KINDS, VolumeDrivers};
use sitegate_host::causes::with_causes;
use tokio::sync::watch;
use tokio::time::timeout;

use super::hooks::report_undeclared;
use super::trouble::{Trouble, request};
use crate::program::Fatal;

/// The kinds of a pod's volume that end with the pod, or that kubelet does not mount.
const UNCONCERNED: [&str; 9] =
    ["name", "configMap", "secret", "downwardAPI", "projected", "emptyDir", "ephemeral", "image", "hostPath"];
/// The keys in the specification of a `PersistentVolume` that are objects, but no kind of volume.
const NO_KINDS: [&str; 3] = ["capacity", "claimRef", "nodeAffinity"];
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";
const REVIEW_EVERY: Duration = Duration::from_secs(15);
/// An obstacle keeps the site from taking a ticket, so its end must be noticed soon.
const REVIEW_OBSTACLES_EVERY: Duration = Duration::from_secs(2);

/// The declared drivers of each ticket.
pub(super) type Declared = BTreeMap<String, VolumeDrivers>;
/// The volumes of gated pods, each with its ticket.
pub(super) type Waiting = BTreeSet<(String, Volume)>;

/// A pod's volume that outlives the pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Volume {
    Claim(String),
    Inline(Driver),
}

/// What mounts a volume.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Driver {
    /// A CSI driver, or the provisioner of a volume that does not exist yet.
    Named(String),
    /// Kubelet itself.
    BuiltIn { kind: String, provisioner: Option<String> },
}

/// The volumes of one namespace.
#[derive(Clone)]
pub(super) struct Storage {
    pub(super) cluster: kube::Client,
    pub(super) namespace: String,
    pub(super) declared: Arc<Declared>,
}

impl Storage {
    /// Fails unless a pod of `ticket` may have `volume`.
    pub(super) async fn admit(&self, ticket: &str, volume: &Volume) -> Result<(), Fatal> {
        let (what, drivers) = match volume {
            Volume::Claim(name) => {
                (format!("the claim {}/{name}", self.namespace), self.drivers(name).await?)
            }
            Volume::Inline(driver) => (format!("a volume in {}", self.namespace), vec![driver.clone()]),
        };
        let declared = self.declared.get(ticket).cloned().unwrap_or_default();
        let cure = drivers.iter().find_map(|driver| driver.missing_in(&declared));
        cure.map_or(Ok(()), |cure| {
            Err(format!(
                "the driver of {what} is not declared: {cure} in nodes/fenced.toml; see docs/kubernetes.md"
            )
            .into())
        })
    }

    /// Tells the seat's hooks which tickets have a gated pod that may not start.
    pub(super) async fn keep_reviewed(self, mut waiting: watch::Receiver<Waiting>) {
        let mut trouble = Trouble::new("cannot tell the seat about volumes");
        loop {
            let volumes = waiting.borrow_and_update().clone();
            let mut obstacles = BTreeMap::new();
            for (ticket, volume) in volumes {
                if !obstacles.contains_key(&ticket)
                    && let Err(error) = self.admit(&ticket, &volume).await
                {
                    obstacles.insert(ticket, with_causes(&*error));
                }
            }
            trouble.note(report_undeclared(&self.namespace, &obstacles));
            let pause = if obstacles.is_empty() { REVIEW_EVERY } else { REVIEW_OBSTACLES_EVERY };
            if let Ok(Err(_)) = timeout(pause, waiting.changed()).await {
                return;
            }
        }
    }

    /// The driver of a claim's volume, or those of all volumes to which it could be bound.
    async fn drivers(&self, name: &str) -> Result<Vec<Driver>, Fatal> {
        let claims = Api::<PersistentVolumeClaim>::namespaced(self.cluster.clone(), &self.namespace);
        let volumes = Api::<PersistentVolume>::all(self.cluster.clone());
        let claim = request(claims.get(name)).await?.spec.unwrap_or_default();
        if let Some(bound) = claim.volume_name.filter(|it| !it.is_empty()) {
            return Ok(vec![Driver::of(&request(volumes.get(&bound)).await?)]);
        }
        let class = claim.storage_class_name.unwrap_or_default();
        if !class.is_empty() {
            let found = request(Api::<StorageClass>::all(self.cluster.clone()).get_opt(&class)).await?;
            if let Some(found) = found.filter(|it| it.provisioner != NO_PROVISIONER) {
                return Ok(vec![Driver::Named(found.provisioner)]);
            }
        }
        let could_bind = |volume: &&PersistentVolume| {
            volume.spec.as_ref().is_some_and(|spec| {
                spec.storage_class_name.as_deref().unwrap_or_default() == class
                    && spec.claim_ref.as_ref().is_none_or(|it| it.name.as_deref() == Some(name))
            })
        };
        let all = request(volumes.list(&ListParams::default())).await?;
        let drivers = Vec::from_iter(all.iter().filter(could_bind).map(Driver::of));
        if drivers.is_empty() {
            return Err(format!("the claim {}/{name} has no volume yet", self.namespace).into());
        }
        Ok(drivers)
    }
}

impl Volume {
    pub(super) fn all_of(pod: &Pod) -> Vec<Self> {
        let of = |volume: &k8s_openapi::api::core::v1::Volume| {
            if let Some(claim) = &volume.persistent_volume_claim {
                return Some(Self::Claim(claim.claim_name.clone()));
            }
            Some(Self::Inline(match &volume.csi {
                Some(csi) => (csi.driver != CSI_DRIVER).then(|| Driver::Named(csi.driver.clone()))?,
                None => Driver::BuiltIn { kind: kind(volume, &UNCONCERNED)?, provisioner: None },
            }))
        };
        pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten()).filter_map(of).collect()
    }
}

impl Driver {
    fn of(volume: &PersistentVolume) -> Self {
        match volume.spec.as_ref().and_then(|spec| spec.csi.as_ref()) {
            Some(csi) => Self::Named(csi.driver.clone()),
            None => Self::BuiltIn {
                kind: kind(&volume.spec, &NO_KINDS).unwrap_or_else(|| "unknown".to_owned()),
                provisioner: volume.annotations().get("pv.kubernetes.io/provisioned-by").cloned(),
            },
        }
    }

    /// What the user must add to `declared`. Only a name whose mounts the fence can find counts as shared.
    fn missing_in(&self, declared: &VolumeDrivers) -> Option<String> {
        let (name, provisioner, is_shareable) = match self {
            Self::Named(name) => (name, None, true),
            Self::BuiltIn { kind, provisioner } => {
                (kind, provisioner.as_ref(), SHAREABLE_KINDS.iter().any(|(it, _)| it == kind))
            }
        };
        let is_local = [Some(name), provisioner].into_iter().flatten().any(|it| declared.local.contains(it));
        let keys = if is_shareable { "`local-drivers` or `shared-drivers`" } else { "`local-drivers`" };
        (!(is_local || is_shareable && declared.shared.contains(name)))
            .then(|| format!("add {name:?} to {keys}"))
    }
}

/// The key of `source` that says how a volume is mounted, unless it is one of `others`.
fn kind(source: &impl Serialize, others: &[&str]) -> Option<String> {
    let serde_json::Value::Object(keys) = serde_json::to_value(source).ok()? else { return None };
    keys.into_iter().find(|(key, value)| value.is_object() && !others.contains(&&**key)).map(|(key, _)| key)
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn only_volumes_that_outlive_a_pod_need_a_declaration() {
        let volumes = json!([
            {"name": "ticket", "csi": {"driver": CSI_DRIVER}},
            {"name": "settings", "configMap": {"name": "a"}},
            {"name": "scratch", "emptyDir": {}},
            {"name": "data", "persistentVolumeClaim": {"claimName": "data-0"}},
            {"name": "home", "nfs": {"server": "a", "path": "/"}},
            {"name": "share", "csi": {"driver": "smb.csi.k8s.io"}},
        ]);
        let pod = from_value(json!({"spec": {"containers": [], "volumes": volumes}})).unwrap();
        let nfs = Driver::BuiltIn { kind: "nfs".into(), provisioner: None };
        let smb = Driver::Named("smb.csi.k8s.io".into());
        assert_eq!(
            Volume::all_of(&pod),
            [Volume::Claim("data-0".into()), Volume::Inline(nfs), Volume::Inline(smb)]
        );
    }

    #[test]
    fn a_volume_counts_as_shared_only_under_a_name_that_the_fence_can_find() {
        let csi = json!({"csi": {"driver": "san", "volumeHandle": "1"}});
        let nfs = json!({"capacity": {"storage": "1Gi"}, "nfs": {"server": "a", "path": "/"}});
        let path = json!({"hostPath": {"path": "/a"}});
        for (spec, name, as_local, as_shared) in [
            (&csi, "san", true, true),
            (&csi, "other", false, false),
            (&nfs, "nfs", true, true),
            (&nfs, "maker", true, false),
            (&path, "hostPath", true, false),
        ] {
            let metadata = json!({"annotations": {"pv.kubernetes.io/provisioned-by": "maker"}});
            let driver = Driver::of(&from_value(json!({"metadata": metadata, "spec": spec})).unwrap());
            let local = VolumeDrivers { local: vec![name.into()], shared: Vec::new() };
            let shared = VolumeDrivers { local: Vec::new(), shared: vec![name.into()] };
            let admitted = [local, shared].map(|declared| driver.missing_in(&declared).is_none());
            assert_eq!(admitted, [as_local, as_shared], "{name}");
        }
    }
}
