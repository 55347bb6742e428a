//! Proof for a node whose Pacemaker is stopped: it was drained first, and Pacemaker has not started since.

use std::path::Path;
use std::time::Duration;

use super::tools::Tools;

/// In the runtime directory. Written once the drain is proven, and removed before Pacemaker starts.
pub(super) const FILE_NAME: &str = "drained";
const PROOF: &str = "Pacemaker proved that nothing gated ran on this node before it was stopped here, and it has not been started since";
/// The exit code of Pacemaker's tools if it is not running (`CRM_EX_DISCONNECT`).
const NOT_CONNECTED: i32 = 102;

/// Whether Pacemaker is certainly not running on this node. A Pacemaker that hangs counts as running.
pub(super) async fn is_stopped(tools: &Tools) -> bool {
    tools.run("cibadmin", &["-Q", "-n"], "").await.is_ok_and(|said| said.code == Some(NOT_CONNECTED))
}

/// Whether [`PROOF`] is true now.
pub(super) async fn holds(file: &Path, tools: &Tools) -> bool {
    file.exists() && is_stopped(tools).await
}

/// Waits until [`PROOF`] is true, and returns it.
pub(super) async fn proof(file: &Path, tools: &Tools) -> &'static str {
    while !holds(file, tools).await {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    PROOF
}
