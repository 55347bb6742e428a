//! The registers that a recovering member has received from its peers so far.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use sitegate_types::Now;

use crate::ids::{MemberId, Nonce};
use crate::key::Key;
use crate::member::peers::Peers;
use crate::message::Sureness;
use crate::register::Register;

/// The state of a running recovery (docs/dev/protocol.md, "Recovery").
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Recovery {
    pub(crate) since: Now,
    recovery_peers: BTreeMap<MemberId, RecoveryPeer>,
}

/// The registers received from one peer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct RecoveryPeer {
    nonce: Nonce,
    told: BTreeMap<Key, Register>,
    /// The last key of the previous page, after which the next page starts.
    after: Option<Key>,
    /// Whether a page has arrived since the last round of requests.
    tells: bool,
    end: Option<Sureness>,
}

/// The result of adding a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PageOutcome {
    /// The page was not the requested one.
    Nothing,
    /// The next page follows this key.
    More(Option<Key>),
    /// The peer has sent all of its registers.
    All,
}

impl Recovery {
    pub(crate) const fn new(since: Now) -> Self {
        Self { since, recovery_peers: BTreeMap::new() }
    }

    /// Discards the pages from processes that have ended.
    pub(crate) fn forget_outlived(&mut self, peers: &Peers) {
        self.recovery_peers.retain(|id, recovery_peer| peers.nonce_of(*id) == Some(recovery_peer.nonce));
    }

    /// How many voting peers have sent all of their registers.
    pub(crate) fn sure(&self) -> usize {
        self.recovery_peers.values().filter(|recovery_peer| recovery_peer.end == Some(Sureness::Sure)).count()
    }

    /// The peers to ask now, each with the key after which its next page starts. A peer that is sending pages
    /// has already been asked for its next one.
    pub(crate) fn questions(
        &mut self,
        others: impl Iterator<Item = MemberId>,
    ) -> Vec<(MemberId, Option<Key>)> {
        let mut questions = Vec::new();
        for id in others {
            let recovery_peer = self.recovery_peers.get_mut(&id);
            let after = recovery_peer.as_ref().and_then(|recovery_peer| recovery_peer.after.clone());
            let is_done = recovery_peer.is_some_and(|recovery_peer| {
                core::mem::take(&mut recovery_peer.tells) || recovery_peer.end == Some(Sureness::Sure)
            });
            if !is_done {
                questions.push((id, after));
            }
        }
        questions
    }

    /// Adds a page from process `nonce` of `from`. On the last page, `end` is how far the peer's state can be
    /// trusted.
    pub(crate) fn told(
        &mut self,
        from: MemberId,
        nonce: Nonce,
        after: Option<&Key>,
        registers: Vec<(Key, Register)>,
        end: Option<Sureness>,
    ) -> PageOutcome {
        let fresh = || RecoveryPeer { nonce, told: BTreeMap::new(), after: None, tells: false, end: None };
        let recovery_peer = self.recovery_peers.entry(from).or_insert_with(fresh);
        if recovery_peer.nonce != nonce {
            *recovery_peer = fresh();
        }
        if recovery_peer.after.as_ref() != after || recovery_peer.end == Some(Sureness::Sure) {
            return PageOutcome::Nothing;
        }
        recovery_peer.after = registers.last().map(|(key, _)| key.clone()).or(recovery_peer.after.take());
        recovery_peer.tells = true;
        recovery_peer.told.extend(registers);
        if end.is_none() {
            return PageOutcome::More(recovery_peer.after.clone());
        }
        recovery_peer.after = None;
        recovery_peer.end = end;
        PageOutcome::All
    }

    /// The peers that have sent all registers and have not restarted since, each with how far it can be
    /// trusted.
    pub(crate) fn ended(&self, peers: &Peers) -> BTreeMap<MemberId, Sureness> {
        let current = self
            .recovery_peers
            .iter()
            .filter(|(id, recovery_peer)| peers.is_current(**id, recovery_peer.nonce));
        current.filter_map(|(id, recovery_peer)| Some((*id, recovery_peer.end?))).collect()
    }

    /// The peers' copies of one register.
    pub(crate) fn register<'a>(&'a self, key: &'a Key) -> impl Iterator<Item = &'a Register> {
        self.recovery_peers.values().filter_map(|recovery_peer| recovery_peer.told.get(key))
    }

    /// All registers received.
    pub(crate) fn registers(&self) -> impl Iterator<Item = (&Key, &Register)> {
        self.recovery_peers.values().flat_map(|recovery_peer| recovery_peer.told.iter())
    }
}
