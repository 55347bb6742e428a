//! The certificates with which a site's nodes call it. The nodes raise no problems themselves, so the site
//! warns before one expires.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use super::certificate::Validity;
use super::principal::Principal;
use super::trust::Peer;

/// How long a node counts after it has connected. A node with an open connection always counts.
const REMEMBERED_FOR: Duration = Duration::from_secs(3600);
/// The most nodes that are remembered. A few are enough for a warning.
const NODES_MAX: usize = 64;

/// The latest certificate of each node.
#[derive(Debug, Default)]
pub(crate) struct NodeCertificates(Mutex<BTreeMap<(Principal, IpAddr), Call>>);

#[derive(Debug)]
struct Call {
    validity: Validity,
    at: Instant,
    /// The connection holds a clone while it is open.
    open: Arc<()>,
}

impl Call {
    fn counts(&self, now: Instant) -> bool {
        Arc::strong_count(&self.open) > 1 || now.saturating_duration_since(self.at) < REMEMBERED_FOR
    }
}

impl NodeCertificates {
    /// Records a connection from `address`. Keep the result until the connection ends.
    pub(crate) fn record(&self, peer: &Peer, address: IpAddr, now: Instant) -> Arc<()> {
        let mut calls = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        calls.retain(|_, call| call.counts(now));
        let open = Arc::new(());
        let call = Call { validity: peer.validity, at: now, open: Arc::clone(&open) };
        calls.insert((peer.principal.clone(), address), call);
        if calls.len() > NODES_MAX {
            let latest = calls.iter().max_by_key(|(_, call)| call.validity.not_after);
            latest.map(|(key, _)| key.clone()).and_then(|key| calls.remove(&key));
        }
        open
    }

    /// For each identity that is due for renewal: the node whose certificate expires first, and when.
    pub(crate) fn due(&self, now: Instant, date: SystemTime) -> BTreeMap<Principal, (SystemTime, IpAddr)> {
        let calls = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut due = BTreeMap::new();
        for ((principal, address), call) in calls.iter() {
            if call.counts(now) && call.validity.is_due(date) {
                let node = (call.validity.not_after, *address);
                let first = due.entry(principal.clone()).or_insert(node);
                *first = node.min(*first);
            }
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn day(number: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(number * 86_400)
    }

    fn deputy(until: u64) -> Peer {
        let validity = Validity { not_before: day(0), not_after: day(until) };
        Peer { principal: Principal::Deputy("paris".parse().unwrap()), validity }
    }

    #[test]
    fn a_node_counts_until_it_has_a_new_certificate_or_is_gone() {
        let nodes = NodeCertificates::default();
        let start = Instant::now();
        let address = IpAddr::from(Ipv4Addr::LOCALHOST);
        let is_due = |now| !nodes.due(now, day(990)).is_empty();
        let open = nodes.record(&deputy(1000), address, start);
        assert!(nodes.due(start, day(900)).is_empty());
        assert!(is_due(start + 2 * REMEMBERED_FOR));
        drop(open);
        assert!(is_due(start) && !is_due(start + 2 * REMEMBERED_FOR));
        nodes.record(&deputy(2000), address, start);
        assert!(!is_due(start));
    }

    #[test]
    fn the_first_expiry_is_kept_among_ten_thousand_nodes() {
        let nodes = NodeCertificates::default();
        let now = Instant::now();
        for number in 0..10_000 {
            let until = if number == 5000 { 1000 } else { 2000 };
            nodes.record(&deputy(until), Ipv4Addr::from_bits(number).into(), now);
        }
        assert_eq!(nodes.0.lock().unwrap().len(), NODES_MAX);
        let due = Vec::from_iter(nodes.due(now, day(990)).into_values());
        assert_eq!(due, [(day(1000), Ipv4Addr::from_bits(5000).into())]);
    }
}
