//! Limits the connections that have not authenticated yet.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

/// The limit for one address. Members open two connections each, and all reconnect at once after a cut.
const PER_ADDRESS_MAX: usize = 16;
/// The limit for all addresses. Each connection costs about 20 kB until it authenticates or times out.
const TOTAL_MAX: usize = 128;

/// Counts the unauthenticated connections of each address.
#[derive(Debug, Default)]
pub(super) struct Handshakes(Arc<Mutex<BTreeMap<IpAddr, usize>>>);

/// A slot for one unauthenticated connection, released when dropped.
#[derive(Debug)]
pub(super) struct Pass {
    open: Arc<Mutex<BTreeMap<IpAddr, usize>>>,
    address: IpAddr,
}

impl Handshakes {
    /// A pass for a connection from `address`, if there is one left.
    pub(super) fn admit(&self, address: IpAddr) -> Option<Pass> {
        let address = address.to_canonical();
        let mut open = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let total: usize = open.values().sum();
        let from_there = open.entry(address).or_default();
        if *from_there >= PER_ADDRESS_MAX || total >= TOTAL_MAX {
            if *from_there == 0 {
                open.remove(&address);
            }
            return None;
        }
        *from_there += 1;
        drop(open);
        Some(Pass { open: Arc::clone(&self.0), address })
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = open.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                open.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handshakes_are_bounded_per_address_and_in_total() {
        let handshakes = Handshakes::default();
        let address = |last: u8| IpAddr::from([192, 0, 2, last]);
        let mut passes: Vec<Pass> =
            (0..PER_ADDRESS_MAX).map(|_| handshakes.admit(address(1)).unwrap()).collect();
        assert!(handshakes.admit(address(1)).is_none());
        for last in 2..=8 {
            passes.extend((0..PER_ADDRESS_MAX).map(|_| handshakes.admit(address(last)).unwrap()));
        }
        assert!(handshakes.admit(address(9)).is_none(), "all are taken");
        passes.truncate(3);
        assert!(handshakes.admit(address(9)).is_some());
        drop(passes);
        assert!(handshakes.0.lock().unwrap().is_empty());
    }

    #[test]
    fn mapped_address_counts_as_its_ipv4_form() {
        let handshakes = Handshakes::default();
        let mapped: IpAddr = "::ffff:192.0.2.1".parse().unwrap();
        let _passes: Vec<Pass> = (0..PER_ADDRESS_MAX).map(|_| handshakes.admit(mapped).unwrap()).collect();
        assert!(handshakes.admit(IpAddr::from([192, 0, 2, 1])).is_none());
    }
}
