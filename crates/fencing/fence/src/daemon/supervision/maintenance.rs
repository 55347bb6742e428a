//! Reports the resources that their cluster leaves to an operator (docs/pacemaker.md, "Maintenance").

use std::collections::BTreeMap;

use sitegate_backend::cluster::Maintenance;
use sitegate_backend::config::Config;
use sitegate_fence_client::findings::Kind;
use sitegate_fence_client::wire::{Activity, Name};
use tracing::warn;

use crate::daemon::pump::{Pump, activity};
use crate::daemon::socket::findings::Findings;

/// Replaces the findings with those about the resources that are `found` in maintenance.
pub(crate) fn report(
    found: &BTreeMap<Name, Maintenance>,
    config: &Config,
    pump: &Pump,
    findings: &mut Findings,
) {
    let finding = |ticket: &Name| match found.get(ticket)? {
        Maintenance::Unmanaged(why) => {
            let cost = match (config.resources.get(ticket)?.plan.certain(), config.roster.is_shared()) {
                (true, true) => "would reset the site's nodes",
                (true, false) => "would reset the host",
                (false, _) => "would need the later levels of its fence plan",
            };
            Some((Kind::Unmanaged, format!("{why}; a lost lease {cost}")))
        }
        // In the cluster, sitegate's own stop looks the same.
        Maintenance::Disabled(why) => matches!(activity(pump, ticket), Some((_, Activity::Started)))
            .then(|| (Kind::Disabled, why.clone())),
    };
    findings.end_where(|kind, name| {
        matches!(kind, Kind::Unmanaged | Kind::Disabled) && finding(name).is_none_or(|(now, _)| now != kind)
    });
    for ticket in found.keys() {
        if let Some((kind, why)) = finding(ticket)
            && findings.restate(kind, Some(ticket), None, &why)
        {
            warn!(%ticket, "leaving the service alone: {why}");
        }
    }
}
