//! The state of the whole machine: its role in the cluster, and its reboots.

use std::collections::BTreeMap;
use std::time::Duration;

use sitegate_backend::{BackendError, BoxFuture, RebootMethod};
use sitegate_fence_client::wire::{Name, Receipt, Token};

use super::node_role::NodeRole;
use crate::reboot::Restarter;
use crate::records::Records;
use crate::watchdog::WatchdogControl;

#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) boot_id: String,
    /// Tokens that were armed in an earlier boot of the machine, and have had no receipt since.
    pub(crate) restarted: BTreeMap<Name, Token>,
    pub(crate) restarter: Restarter,
    pub(crate) role: NodeRole,
}

impl Machine {
    /// Whether the machine has restarted since `resource` was armed under `token`.
    pub(crate) fn has_restarted(&self, resource: &Name, token: Token) -> bool {
        self.restarted.get(resource) == Some(&token)
    }

    /// Records a start in this boot, after which an earlier reboot proves nothing.
    pub(crate) fn started(&mut self, resource: &Name) {
        self.restarted.remove(resource);
    }

    /// Records a receipt. Anything found running under the same token from now on was started after the
    /// reboot.
    pub(crate) fn receipted(&mut self, receipt: &Receipt) {
        self.restarted.retain(|resource, token| *resource != receipt.resource || *token > receipt.token);
    }
}

/// The means that a level has to reset the machine.
pub(crate) struct Switches<'a> {
    pub(crate) records: &'a Records,
    pub(crate) restarter: &'a Restarter,
    pub(crate) watchdog: &'a mut WatchdogControl,
}

impl sitegate_backend::Machine for Switches<'_> {
    fn reboot(
        &self,
        resource: &Name,
        method: RebootMethod,
        record_within: Duration,
    ) -> BoxFuture<BackendError> {
        let recorded = self.records.recorded(resource, record_within);
        let restarter = self.restarter.clone();
        Box::pin(async move {
            recorded.await;
            BackendError::other(restarter.restart(method).await)
        })
    }

    fn trip_watchdog(&mut self, resource: Name) {
        self.watchdog.trip(resource);
    }
}
