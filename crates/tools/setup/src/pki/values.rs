//! The Helm values of a site that is a Kubernetes cluster, which take the place of a bundle.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use sitegate_backend::drivers::kubernetes::{CANARY, Kubernetes};
use sitegate_backend::{Driver, Effect};
use sitegate_config::{DEPUTY_FILE, FENCED_FILE, FORMATION_FILE, MEMBER_FILE};
use sitegate_host::diagnostic::{ConfigError, Diagnostic, Source};

use crate::bundle::Bundle;

/// The advice for installing a site's Helm values.
pub const HELM_UPGRADE: &str = "run `helm upgrade sitegate ./charts/sitegate -f NAME.values.yaml`";

/// Renders the values. `seat` has the member's files, and `nodes` the certificate for its deputies.
pub(super) fn text(
    seat: &Bundle,
    nodes: &Bundle,
    fenced: &Source,
    deputy: &Source,
) -> Result<String, ConfigError> {
    sitegate_site::check_deputy_file(deputy)?;
    let plans = sitegate_backend::config::parse(fenced, &sitegate_backend::drivers::registry())?;
    let (mut tickets, mut drivers) = (BTreeMap::new(), BTreeMap::new());
    for (ticket, resource) in plans.resources.iter().filter(|(ticket, _)| ticket.as_str() != CANARY) {
        let level: Option<&Kubernetes> = resource.plan.drivers().find_map(Driver::settings);
        let Some(level) = level.filter(|level| !level.namespaces.is_empty()) else {
            let cause = format!("{ticket} has no level with driver \"kubernetes\" and `namespaces`");
            return Err(Diagnostic::of_file(fenced.file(), cause)
                .hint("the controller needs their names")
                .into());
        };
        tickets.insert(ticket.as_str(), &level.namespaces);
        drivers.insert(ticket.as_str(), level.declared());
    }
    let mut levels = plans.resources.values().flat_map(|resource| resource.plan.drivers());
    let seat_files = [
        (FORMATION_FILE, &seat.formation_toml),
        (MEMBER_FILE, &seat.member_toml),
        (FENCED_FILE, &seat.fenced_toml),
    ];
    let generated = json!({
        "site": seat.member.as_str(),
        "tickets": tickets,
        "drivers": drivers,
        "reboots": levels.any(|level| level.descriptor().effect == Effect::Reboots),
        "watchdog": plans.watchdog.as_ref().map(|watchdog| watchdog.device.to_string_lossy()).unwrap_or_default(),
        "seatFiles": files(seat, seat_files.map(|(name, text)| (name, text.as_deref()))),
        "nodeFiles": files(nodes, [(FENCED_FILE, Some(fenced.text())), (DEPUTY_FILE, Some(deputy.text()))]),
    });
    // JSON is YAML, and quotes any text.
    Ok(format!(
        "# Written by `sitegate bundle` from hosts/{}/: edit the files there. It holds private keys.\ngenerated: {generated:#}\n",
        seat.member
    ))
}

/// The certificates and `texts`, by their paths in /etc/sitegate.
fn files<const N: usize>(certificates: &Bundle, texts: [(&str, Option<&str>); N]) -> Map<String, Value> {
    let texts = texts.into_iter().map(|(name, text)| (name.to_owned(), text));
    texts.chain(certificates.pki_files()).filter_map(|(path, text)| Some((path, text?.into()))).collect()
}
