//! An active node that gives up its role because its cluster has lost quorum (docs/pacemaker-reference.md, "The active node").

use std::fs;
use std::path::PathBuf;

use sitegate_api::{ProblemId, Status};
use sitegate_config::Local;
use sitegate_fence_client::Client;
use sitegate_fence_client::status::ResourceState;
use tokio::time::timeout;

use super::daemons::ANSWER_WITHIN;
use crate::deputy::cluster::Cluster;
use crate::plans::spans_cluster;

/// The file in the runtime directory that outlasts a restart of the deputy. As the seat, this node would be reset.
fn mark(local: &Local) -> PathBuf {
    local.runtime_dir.join("resigned")
}

pub(super) fn has_resigned(local: &Local) -> bool {
    mark(local).exists()
}

/// Whether a ticket that is armed here serves nobody while the cluster has no quorum. The loss of quorum alone is not enough:
/// resources keep running in maintenance, and under the policies `ignore` and `freeze`.
pub(super) async fn is_stranded(own: &Status, local: &Local, cluster: &impl Cluster) -> bool {
    let outages = own.problems.iter().flatten();
    let outages = outages.filter(|it| matches!(it.id, ProblemId::ServiceDown | ProblemId::TicketNotRunning));
    let outages = Vec::from_iter(outages.filter(|it| it.member.as_ref().is_none_or(|it| *it == own.member)));
    if outages.is_empty() || cluster.has_quorum().await != Some(false) {
        return false;
    }
    let status = async { Client::open(&local.fence_socket).await.ok()?.status().await.ok() };
    let Ok(Some(status)) = timeout(ANSWER_WITHIN, status).await else { return false };
    let mut armed = status
        .resources
        .iter()
        .filter(spans_cluster)
        .filter(|it| matches!(it.state, ResourceState::Armed { .. }));
    armed.any(|resource| {
        outages.iter().any(|it| it.ticket.as_ref().is_none_or(|it| it == resource.name.as_str()))
    })
}

/// Call this before the daemon is stopped.
pub(super) fn begin(local: &Local) -> Result<(), String> {
    fs::write(mark(local), b"").map_err(|error| format!("cannot write {}: {error}", mark(local).display()))
}

/// Makes the fence daemon prove only this node. Call it once the daemon has stopped; it may be repeated.
pub(super) async fn become_deputy(local: &Local) -> Result<(), String> {
    let told = async { Client::open(&local.fence_socket).await?.seat(false).await };
    match timeout(ANSWER_WITHIN, told).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) => Err(format!("cannot tell the fence daemon that this node has resigned: {error}")),
        Err(_elapsed) => Err("the fence daemon does not answer".to_owned()),
    }
}

pub(super) fn end(local: &Local) {
    // A mark that stays only makes a later start wait for quorum.
    drop(fs::remove_file(mark(local)));
}
