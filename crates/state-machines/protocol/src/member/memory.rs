//! A member's durable state in memory, with which parts are committed and which values are known to be
//! chosen.

use alloc::vec::Vec;
use core::ops::Bound;

use sitegate_types::Table;

use crate::digest::{Digest, chosen_hash};
use crate::durable::{Durable, Own, Record};
use crate::ids::{Ballot, Lsn};
use crate::key::Key;
use crate::register::{Accepted, Register};
use crate::touched::Touched;

/// The durable state in memory. It is ahead of the disk by the records that are being committed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Memory {
    durable: Durable,
    lsn: Lsn,
    /// Whether this life and epoch are on disk. Until then the member sends nothing.
    header_durable: bool,
    /// Registers whose last change is not durable yet, and the step that made it.
    unsaved: Table<Key, u64>,
    /// The registers whose accepted value is not known to be chosen. There are usually few.
    open: Table<Key>,
    /// The register that sorts last, apart from the configuration.
    last: Option<Key>,
    chosen_digest: Digest,
    pub(super) touched: Touched,
}

impl Memory {
    pub(super) fn new(mut durable: Durable, lsn: Lsn) -> Self {
        durable.registers.tidy();
        let last = durable.registers.keys().rfind(|key| !matches!(key, Key::Configuration(_))).cloned();
        let mut memory = Self {
            open: durable.registers.keys().map(|key| (key.clone(), ())).collect(),
            last,
            durable,
            lsn,
            header_durable: false,
            unsaved: Table::new(),
            chosen_digest: Digest(0),
            touched: Touched::default(),
        };
        let claims = memory.open.keys().filter(|key| matches!(key, Key::Claim(..)));
        for claim in claims.cloned().collect::<Vec<_>>() {
            memory.mark_claim(&claim);
        }
        memory
    }

    /// Marks a claim as chosen. It has a single voter, so any known claim is.
    fn mark_claim(&mut self, key: &Key) {
        if let Some(ballot) = self.accepted(key).map(|accepted| accepted.ballot) {
            self.mark_chosen(key, ballot);
        }
    }

    pub(super) const fn durable(&self) -> &Durable {
        &self.durable
    }

    pub(super) const fn own(&self) -> &Own {
        &self.durable.own
    }

    pub(super) const fn lsn(&self) -> Lsn {
        self.lsn
    }

    /// Applies a record that is about to be written.
    pub(super) fn apply(&mut self, record: &Record) {
        if let Record::Register(key, register) = record {
            let ballot = |accepted: Option<&Accepted>| accepted.map(|accepted| accepted.ballot);
            if ballot(self.accepted(key)) != ballot(register.accepted()) {
                self.reopen(key);
            }
            if self.last.as_ref() < Some(key) && !matches!(key, Key::Configuration(_)) {
                self.last = Some(key.clone());
            }
        }
        if let Record::Purge(key) = record {
            self.reopen(key);
            self.open.remove(key);
            self.touched.add_key(key);
        }
        self.durable.apply(record);
        if let Record::Register(key @ Key::Claim(..), _) = record {
            self.mark_claim(key);
        }
    }

    /// Marks a register as undecided, because a new value is about to be accepted.
    fn reopen(&mut self, key: &Key) {
        if let Some(ballot) = self.chosen_at(key) {
            self.chosen_digest.remove(chosen_hash(key, ballot));
        }
        self.open.insert(key.clone(), ());
    }

    /// Notes that all steps up to `serial` are durable, as the store's commit `lsn`.
    pub(super) fn committed(&mut self, serial: u64, lsn: Lsn) {
        self.lsn = lsn;
        self.header_durable = true;
        self.unsaved.retain(|_, step| *step > serial);
    }

    pub(super) const fn is_header_durable(&self) -> bool {
        self.header_durable
    }

    /// Notes that the life or epoch in frame headers has changed, and whether the change is already
    /// `durable`.
    pub(super) const fn header_changed(&mut self, durable: bool) {
        self.header_durable = durable;
    }

    /// Notes that step `serial` has changed this register.
    pub(super) fn register_changed(&mut self, key: &Key, serial: u64) {
        self.unsaved.insert(key.clone(), serial);
        self.touched.add_key(key);
    }

    /// Whether the register's latest change is durable.
    pub(super) fn is_saved(&self, key: &Key) -> bool {
        !self.unsaved.contains_key(key)
    }

    pub(super) fn register(&self, key: &Key) -> Option<&Register> {
        self.durable.registers.get(key)
    }

    pub(super) fn accepted(&self, key: &Key) -> Option<&Accepted> {
        self.register(key).and_then(Register::accepted)
    }

    /// Whether any site has ever held a manual ticket. Usually none has.
    pub(super) fn has_claims(&self) -> bool {
        matches!(self.last, Some(Key::Claim(..)))
    }

    /// Whether any ticket may have attributes. This is a fast path for the usual case of none: only claims
    /// sort after their registers.
    pub(super) fn has_attributes(&self) -> bool {
        matches!(self.last, Some(Key::Attributes(..) | Key::Claim(..)))
    }

    /// The highest ballot promised.
    pub(super) fn promised(&self, key: &Key) -> Ballot {
        self.register(key).map_or(Ballot::ZERO, Register::promised)
    }

    /// Marks the accepted value as chosen if its ballot is `ballot`. Returns whether that is new.
    pub(super) fn mark_chosen(&mut self, key: &Key, ballot: Ballot) -> bool {
        let current = self.accepted(key).is_some_and(|accepted| accepted.ballot == ballot);
        if !current || self.open.remove(key).is_none() {
            return false;
        }
        self.touched.add_key(key);
        self.chosen_digest.add(chosen_hash(key, ballot));
        true
    }

    /// The ballot at which the accepted value is known to be chosen.
    pub(super) fn chosen_at(&self, key: &Key) -> Option<Ballot> {
        self.accepted(key).filter(|_| !self.open.contains_key(key)).map(|accepted| accepted.ballot)
    }

    /// The registers within `keys` whose values are known to be chosen, with their ballots.
    pub(super) fn chosen<'m>(
        &'m self,
        keys: (Bound<Key>, Bound<Key>),
    ) -> impl Iterator<Item = (&'m Key, Ballot)> {
        let accepted = |(key, register): (&'m Key, &'m Register)| Some((key, register.accepted()?.ballot));
        self.durable
            .registers
            .range(keys)
            .filter_map(accepted)
            .filter(|(key, _)| !self.open.contains_key(*key))
    }

    /// A digest of all ballots that are known to be chosen.
    pub(super) const fn chosen_digest(&self) -> u128 {
        self.chosen_digest.0
    }
}
