//! The keys of all configuration files.

use std::collections::BTreeSet;

use sitegate_backend::config::keys as fenced;
use sitegate_backend::drivers::registry;
use sitegate_config::keys;
use sitegate_host::keys::{LOG, Row, Trait};

/// The keys of `booth.toml` and `deputy.toml`, and those that every level or `join` has.
const FURTHER: [&str; 5] = ["authfile-is-enough", "follow", "driver", "within", "uid"];

/// Each table, by its name in the manual's source.
pub fn tables() -> [(&'static str, Vec<Row>); 14] {
    [
        ("formation", keys::FORMATION.rows()),
        ("member", keys::MEMBER.rows()),
        ("ticket", keys::TICKET.rows()),
        ("local", keys::LOCAL.rows()),
        ("attribute-writer", keys::ATTRIBUTE_WRITER.rows()),
        ("tls", keys::TLS.rows()),
        ("log", LOG.rows()),
        ("notify", keys::NOTIFY.rows()),
        ("checks", keys::CHECKS.rows()),
        ("fenced", fenced::FENCED.rows()),
        ("watchdog", fenced::WATCHDOG.rows()),
        ("pacemaker", fenced::ROSTER.rows()),
        ("resource", fenced::RESOURCE.rows()),
        ("agent", fenced::AGENT.rows()),
    ]
}

/// The keys whose values cannot be secret. Paths of secret files are not secret. A name that is secret in one
/// table is so in all.
pub(crate) fn public() -> BTreeSet<&'static str> {
    let rows: Vec<Row> = tables().into_iter().flat_map(|(_, rows)| rows).collect();
    let mut all: BTreeSet<_> = rows.iter().map(|row| row.name).chain(FURTHER).collect();
    all.extend(registry().entries().flat_map(|backend| backend.descriptor().public_keys.split_whitespace()));
    all.retain(|key| !rows.iter().any(|row| row.name == *key && row.is(Trait::Secret)));
    all
}

#[cfg(test)]
mod tests {
    #[test]
    fn programs_and_urls_are_not_public() {
        let public = super::public();
        assert!(
            ["command", "check", "options", "webhook", "clone-command", "connection"]
                .iter()
                .all(|key| !public.contains(key))
        );
        assert!(["expire", "webhook-file", "data-dir", "unit", "ttl"].iter().all(|key| public.contains(key)));
    }
}
