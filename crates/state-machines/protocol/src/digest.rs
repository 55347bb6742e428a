//! Digests that let members check that they have the same tickets at the same ballots.

use core::hash::Hasher;

use siphasher::sip128::{Hasher128, SipHasher24};
use sitegate_mutant::planted;

use crate::ids::{Ballot, Nonce, TicketName};
use crate::key::Key;

/// The digest of a set: the sum of its entries' hashes, so that each update costs one hash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Digest(pub(crate) u128);

impl Digest {
    pub(crate) fn add(&mut self, entry: u128) {
        self.0 = self.0.wrapping_add(entry);
    }

    pub(crate) fn remove(&mut self, entry: u128) {
        if planted!(DigestCountsChanges) {
            return self.add(entry);
        }
        self.0 = self.0.wrapping_sub(entry);
    }
}

/// The hash of one supported ticket. It is keyed by the acceptor's nonce, so that two processes never agree
/// by accident.
pub(crate) fn entry_hash(nonce: Nonce, ticket: &TicketName, ballot: Ballot) -> u128 {
    if planted!(DigestCountsChanges) {
        return 1;
    }
    let mut hasher = SipHasher24::new_with_keys(nonce.0, 0);
    hasher.write_u64(ballot.round());
    hasher.write_u8(ballot.member());
    hasher.write(ticket.as_bytes());
    hasher.finish128().as_u128()
}

/// The hash of one register that is known to be chosen. Members of all versions compare it, so it hashes
/// explicit bytes instead of a type's layout.
pub(crate) fn chosen_hash(key: &Key, ballot: Ballot) -> u128 {
    let mut hasher = SipHasher24::new();
    hasher.write_u64(ballot.round());
    hasher.write_u8(ballot.member());
    match key {
        Key::Ownership(ticket) => {
            hasher.write_u8(0);
            hasher.write(ticket.as_bytes());
        }
        Key::Intent(ticket) => {
            hasher.write_u8(1);
            hasher.write(ticket.as_bytes());
        }
        Key::Standby(site) => hasher.write(&[2, site.get()]),
        Key::Identities => hasher.write_u8(3),
        Key::Attributes(ticket, site) => {
            hasher.write(&[4, site.get()]);
            hasher.write(ticket.as_bytes());
        }
        Key::Configuration(slot) => hasher.write(&[6, *slot]),
        Key::Claim(ticket, site) => {
            hasher.write(&[5, site.get()]);
            hasher.write(ticket.as_bytes());
        }
    }
    hasher.finish128().as_u128()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::MemberId;

    #[test]
    fn digests_are_the_same_in_every_version() {
        let db = TicketName::new("db").unwrap();
        let ballot = Ballot::new(258, 3);
        let keys = [
            Key::Ownership(db.clone()),
            Key::Intent(db.clone()),
            Key::Standby(MemberId::new(1).unwrap()),
            Key::Identities,
        ];
        let hashes = keys.map(|key| chosen_hash(&key, ballot));
        let expected = [
            0x98fe1322_322160aa_085c8f9b_c6daf5ca,
            0x6d6620a6_34928057_7ae3f8eb_bccf007a,
            0x918b90a6_c0324772_3cab8117_b97856d0,
            0x2be7f68d_bccacfeb_88fecabb_65d33ee8,
        ];
        assert_eq!(hashes, expected);
        assert_eq!(entry_hash(Nonce(7), &db, ballot), 0xeab07dad_e6c1f93d_2ae13cc6_46a6fabc);
    }
}
