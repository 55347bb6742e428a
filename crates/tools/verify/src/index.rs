//! Where each token occurs in one member's facts about a ticket, so that judging a succession does not read
//! all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

use sitegate_protocol::{Ballot, Token};

use crate::fact::{Chosen, Fact, Vote, What};

/// An index of one member's facts about one ticket.
#[derive(Clone, Debug, Default)]
pub(crate) struct Index {
    places: BTreeMap<Token, Places>,
    /// The leases that the member acquired.
    pub(crate) acquired: BTreeSet<Token>,
    /// The longest `expire` and `acquire-after` that it voted for in each lease, in ns.
    pub(crate) terms: BTreeMap<Token, (i128, i128)>,
    /// The latest lease whose end an operator attested.
    pub(crate) attested: Option<Token>,
    /// For each ballot, of ownership or of the intent: the epochs in which the member may have promised it or
    /// voted in it.
    pub(crate) epochs: BTreeMap<(bool, Ballot), Range<usize>>,
}

/// Positions among the facts.
#[derive(Clone, Copy, Debug)]
struct Places {
    /// The first fact about this token or a later one.
    first_from: usize,
    /// The last fact about this token or an earlier one.
    last_up_to: usize,
    first: usize,
    last: usize,
}

impl Index {
    pub(crate) fn of(facts: &[Fact]) -> Self {
        let mut index = Self::default();
        for (at, fact) in facts.iter().enumerate() {
            if let Some(token) = reach(&fact.what) {
                let only = Places { first_from: at, last_up_to: at, first: at, last: at };
                index.places.entry(token).or_insert(only).last = at;
            }
            index.take(&fact.what);
        }
        let mut first = usize::MAX;
        let mut last = 0;
        for places in index.places.values_mut() {
            last = last.max(places.last);
            places.last_up_to = last;
        }
        for places in index.places.values_mut().rev() {
            first = first.min(places.first);
            places.first_from = first;
        }
        index
    }

    fn take(&mut self, what: &What) {
        if let What::Vote(vote) = what
            && vote.learnt.is_none()
            && !vote.epochs.is_empty()
        {
            self.epochs.entry((vote.ownership, vote.promised)).or_insert(vote.epochs.clone()).end =
                vote.epochs.end;
        }
        match what {
            What::Acquired(token) => drop(self.acquired.insert(*token)),
            What::Vote(Vote {
                accepted: Some((_, Chosen::Held { token, expire_ns, acquire_after_ns })),
                ..
            }) => {
                let longest = self.terms.entry(*token).or_default();
                if expire_ns + acquire_after_ns >= longest.0 + longest.1 {
                    *longest = (*expire_ns, *acquire_after_ns);
                }
            }
            What::Intent(desired) | What::Vote(Vote { accepted: Some((_, Chosen::Intent(desired))), .. }) => {
                self.attested = self.attested.max(desired.attested);
            }
            _ => {}
        }
    }

    /// The last fact about a token before this one.
    pub(crate) fn last_before(&self, token: Token) -> Option<usize> {
        self.places.range(..token).next_back().map(|(_, places)| places.last_up_to)
    }

    /// The first fact about this token or a later one.
    pub(crate) fn first_from(&self, token: Token) -> Option<usize> {
        self.places.range(token..).next().map(|(_, places)| places.first_from)
    }

    /// From the first fact about these tokens to the last; none if there is no such fact.
    pub(crate) fn span(&self, tokens: RangeInclusive<Token>) -> Option<Range<usize>> {
        let spans = self.places.range(tokens).map(|(_, places)| places.first..places.last + 1);
        spans.reduce(|all, one| all.start.min(one.start)..all.end.max(one.end))
    }
}

/// The token that a fact is about, or that of the lease that its ballot would begin. It grows over a ticket's
/// facts.
fn reach(what: &What) -> Option<Token> {
    match what {
        What::Vote(vote) if vote.ownership => Some(vote.promised.token()),
        What::Acquired(token)
        | What::Holds(token)
        | What::Had(token)
        | What::Lost(token)
        | What::Fenced(token)
        | What::Receipt(token)
        | What::Released(token) => Some(*token),
        What::Vote(_) | What::Intent(_) | What::Began | What::FenceBegan => None,
    }
}
