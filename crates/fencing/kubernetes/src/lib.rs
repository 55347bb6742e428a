//! The programs that only the Kubernetes image has (docs/kubernetes.md).
//!
//! [`node`] is the node pod: it keeps the fence daemon and the deputy running, and serves the ticket volume.
//! It has no access to the API server. The [`controller`] has access, and safety does not depend on it.

pub mod controller;
pub mod node;
mod program;
