//! Takes the deletion of a Node for an attestation that its machine is off, as it is where only a cloud's
//! controller deletes them.

use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt;
use k8s_openapi::api::core::v1::Node;
use kube::core::PartialObjectMeta;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, ResourceExt};
use sitegate_fence_client::roll::{self, Reply, Request};
use tokio::time::sleep;
use tracing::warn;

use super::trouble::Trouble;
use crate::program::Fatal;

const RETRY_AFTER: Duration = Duration::from_secs(2);
/// How often an attestation is tried. The seat refuses it while the node is in contact, or is not on the
/// roll.
const ATTEMPTS: usize = 30;

pub(super) async fn attest(cluster: kube::Client, socket: PathBuf) {
    let mut events = pin!(watcher(Api::<PartialObjectMeta<Node>>::all(cluster), watcher::Config::default()));
    let mut trouble = Trouble::new("cannot watch nodes");
    while let Some(event) = events.next().await {
        match trouble.note(event.map_err(Fatal::from)) {
            Some(Event::Delete(node)) => drop(tokio::spawn(attest_one(node.name_any(), socket.clone()))),
            Some(_) => {}
            None => sleep(RETRY_AFTER).await,
        }
    }
}

async fn attest_one(node: String, socket: PathBuf) {
    let request = Request::AttestNodes { nodes: Some(vec![node.clone()]) };
    for _ in 0..ATTEMPTS {
        if let Ok(Reply::Attested { .. }) = roll::ask(&socket, &request).await {
            return warn!(node, "attested a node dead, because its Node was deleted");
        }
        sleep(RETRY_AFTER).await;
    }
}
