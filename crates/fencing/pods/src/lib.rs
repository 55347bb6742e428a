//! The back end `kubernetes`: the pods on this node that have a ticket's volume (docs/kubernetes.md).
//!
//! Kubelet restarts whatever is killed, even without an API server, so a kill alone proves nothing. A fence
//! first takes the [volumes] away, which keeps any container from being created, and then kills each pod's
//! control group and sees it empty. Nothing here asks Kubernetes.

mod backend;
mod error;
mod fence;
mod files;
pub mod groups;
mod mounts;
pub mod volumes;

pub use backend::KubernetesBackend;
pub use error::Error;
pub use fence::fence;
