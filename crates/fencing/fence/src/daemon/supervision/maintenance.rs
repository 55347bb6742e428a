//! Reports the resources that their cluster leaves to an operator (docs/pacemaker.md, "Maintenance").

use std::collections::BTreeMap;

use sitegate_backend::config::Config;
use sitegate_fence_client::findings::Kind;
use sitegate_fence_client::wire::Name;
use tracing::warn;

use crate::daemon::socket::findings::Findings;

/// Replaces the findings with those about the `unmanaged` resources.
pub(crate) fn report(unmanaged: &BTreeMap<Name, String>, config: &Config, findings: &mut Findings) {
    findings.end_where(|kind, name| kind == Kind::Unmanaged && !unmanaged.contains_key(name));
    for (ticket, why) in unmanaged {
        let Some(resource) = config.resources.get(ticket) else { continue };
        let cost = match (resource.plan.certain(), config.roster.is_shared()) {
            (true, true) => "would reset the site's nodes",
            (true, false) => "would reset the host",
            (false, _) => "would need the later levels of its fence plan",
        };
        let why = format!("{why}; a lost lease {cost}");
        if findings.restate(Kind::Unmanaged, Some(ticket), None, &why) {
            warn!(%ticket, "leaving the service alone: {why}");
        }
    }
}
