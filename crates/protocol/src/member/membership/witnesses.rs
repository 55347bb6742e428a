//! What a recovering member has heard so far from those who may remember more.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use sitegate_types::Now;

use crate::ids::{MemberId, Nonce};
use crate::key::Key;
use crate::member::peers::Peers;
use crate::message::Sureness;
use crate::register::Register;

/// A look for witnesses (docs/dev/protocol.md, "Recovery").
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Recovery {
    pub(crate) since: Now,
    witnesses: BTreeMap<MemberId, Witness>,
}

/// What one other member has told.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Witness {
    nonce: Nonce,
    told: BTreeMap<Key, Register>,
    /// The last key of the page before: the next page is being asked for.
    after: Option<Key>,
    /// Whether a page has come since it was last looked at.
    tells: bool,
    end: Option<Sureness>,
}

/// What a page leads to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PageOutcome {
    /// It was not the page that was asked for.
    Nothing,
    /// The next page follows this key.
    More(Option<Key>),
    /// This witness has told all.
    All,
}

impl Recovery {
    pub(crate) const fn new(since: Now) -> Self {
        Self { since, witnesses: BTreeMap::new() }
    }

    /// What a process has told that is over counts no more.
    pub(crate) fn forget_outlived(&mut self, peers: &Peers) {
        self.witnesses.retain(|id, witness| peers.nonce_of(*id) == Some(witness.nonce));
    }

    /// How many have told all, for certain.
    pub(crate) fn sure(&self) -> usize {
        self.witnesses.values().filter(|witness| witness.end == Some(Sureness::Sure)).count()
    }

    /// Whom of `others` to ask now, and for the page after which key. One that tells has been asked for its next page.
    pub(crate) fn questions(
        &mut self,
        others: impl Iterator<Item = MemberId>,
    ) -> Vec<(MemberId, Option<Key>)> {
        let mut questions = Vec::new();
        for id in others {
            let witness = self.witnesses.get_mut(&id);
            let after = witness.as_ref().and_then(|witness| witness.after.clone());
            let is_done = witness.is_some_and(|witness| {
                core::mem::take(&mut witness.tells) || witness.end == Some(Sureness::Sure)
            });
            if !is_done {
                questions.push((id, after));
            }
        }
        questions
    }

    /// Takes in a page of what process `nonce` of `from` knows; `end` says how certain it is, if it is the last.
    pub(crate) fn told(
        &mut self,
        from: MemberId,
        nonce: Nonce,
        after: Option<&Key>,
        registers: Vec<(Key, Register)>,
        end: Option<Sureness>,
    ) -> PageOutcome {
        let fresh = || Witness { nonce, told: BTreeMap::new(), after: None, tells: false, end: None };
        let witness = self.witnesses.entry(from).or_insert_with(fresh);
        if witness.nonce != nonce {
            *witness = fresh();
        }
        if witness.after.as_ref() != after || witness.end == Some(Sureness::Sure) {
            return PageOutcome::Nothing;
        }
        witness.after = registers.last().map(|(key, _)| key.clone()).or(witness.after.take());
        witness.tells = true;
        witness.told.extend(registers);
        if end.is_none() {
            return PageOutcome::More(witness.after.clone());
        }
        witness.after = None;
        witness.end = end;
        PageOutcome::All
    }

    /// What those are worth who have told all and are still the process that did.
    pub(crate) fn ended(&self, peers: &Peers) -> BTreeMap<MemberId, Sureness> {
        let current = self.witnesses.iter().filter(|(id, witness)| peers.is_current(**id, witness.nonce));
        current.filter_map(|(id, witness)| Some((*id, witness.end?))).collect()
    }

    /// What was told of one register.
    pub(crate) fn register<'a>(&'a self, key: &'a Key) -> impl Iterator<Item = &'a Register> {
        self.witnesses.values().filter_map(|witness| witness.told.get(key))
    }

    /// All that was told.
    pub(crate) fn registers(&self) -> impl Iterator<Item = (&Key, &Register)> {
        self.witnesses.values().flat_map(|witness| witness.told.iter())
    }
}
