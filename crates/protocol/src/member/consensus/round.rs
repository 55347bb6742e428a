//! A round: what one proposal is for, and how far it has come.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use litemap::LiteMap;
use sitegate_mutant::planted;
use sitegate_types::{Boot, Now};
use smallvec::SmallVec;

use super::votes::Votes;
use crate::command::CommandId;
use crate::ids::{Ballot, MemberId, Nonce, TicketName, Token};
use crate::key::Key;
use crate::member::context::Context;
use crate::register::Accepted;
use crate::value::Value;

/// One round about one register, from Prepare to chosen.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Round {
    pub(crate) ballot: Ballot,
    pub(crate) rank: u8,
    pub(crate) aim: Aim,
    pub(crate) began: Now,
    pub(crate) phase: Phase,
    pub(crate) nacks: BTreeSet<MemberId>,
    pub(crate) repeats: u32,
    /// Who guards whose lease against it, until when.
    pub(crate) leased: LiteMap<MemberId, (MemberId, Boot)>,
}

/// What a round is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Aim {
    /// To hold the ticket.
    Acquire,
    /// To hold it on, under other terms or with more support.
    Renew,
    /// To hold it on after a restart of this daemon.
    Resume,
    /// To let everybody know that it is free.
    Release(Token),
    /// To make sure that no older proposal can be chosen any more.
    Settle,
    /// A command's wish.
    Command(CommandId),
    /// A command's wish that this site hold the ticket: it asks for the ticket at the same time.
    Grant(CommandId),
    /// Somebody's wish that may not be chosen yet.
    Complete,
    /// To bring a ticket back to its preferred site.
    Failback(MemberId, Token),
    /// The next step of a change of members.
    Members,
    /// To pause a ticket after the majority was lost.
    PauseAfterRecovery,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Phase {
    Preparing(Promises),
    Accepting {
        value: Value,
        votes: Votes,
        /// What a tenure rests on that is written at the same time.
        wish: Option<Ballot>,
    },
}

/// Who has promised, and what each reported with that.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Promises(pub(crate) LiteMap<MemberId, Promised>);

/// What an acceptor reported with its promise.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Promised {
    pub(crate) nonce: Nonce,
    pub(crate) accepted: Option<Accepted>,
    pub(crate) context: Vec<(Key, Accepted)>,
}

/// The newest that a quorum of promises knows of one register.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Found {
    pub(crate) accepted: Option<Accepted>,
    /// Whether a majority reports it: then it is chosen.
    pub(crate) chosen: bool,
}

/// What a quorum knows of one ticket.
pub(crate) struct Knowledge {
    pub(crate) ownership: Found,
    pub(crate) intent: Found,
    /// The ballot of that intent, if this member itself is writing it: it need not wait until that is chosen.
    pub(crate) wish: Option<Ballot>,
    /// Of the site that asks.
    pub(crate) standby: Found,
    /// What is said about the ticket there.
    pub(crate) attributes: Found,
    /// The newest configuration, without its text.
    pub(crate) configuration: Found,
}

impl Knowledge {
    /// The wishes that `site` has to know to be chosen before it acts, with their registers.
    pub(crate) fn wishes(&self, ticket: &TicketName, site: MemberId) -> [(&Found, Key); 2] {
        [(&self.intent, Key::Intent(ticket.clone())), (&self.standby, Key::Standby(site))]
    }
}

/// What a proposer makes of a quorum of promises.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Decision {
    /// A value, and the wish that it rests on if that is being written.
    Propose(Value, Option<Ballot>),
    /// Nothing to propose, for now or for good; whoever drives the register looks again.
    Abandon,
}

impl Round {
    /// Who has promised or voted, and is still the process that did.
    pub(crate) fn agreed(&self, cx: &Context) -> SmallVec<[MemberId; 16]> {
        let agreed = |id: MemberId, nonce: Nonce| cx.peers.is_current(id, nonce).then_some(id);
        match &self.phase {
            Phase::Preparing(promises) => {
                promises.0.iter().filter_map(|(&id, promised)| agreed(id, promised.nonce)).collect()
            }
            Phase::Accepting { votes, .. } => {
                votes.by.iter().filter_map(|(&id, vote)| agreed(id, vote.nonce)).collect()
            }
        }
    }

    pub(crate) const fn is_accepting(&self) -> bool {
        matches!(self.phase, Phase::Accepting { .. })
    }

    /// The wish that the tenure rests on which it asks votes for, if that was not chosen before.
    pub(crate) const fn wish(&self) -> Option<Ballot> {
        match self.phase {
            Phase::Preparing(_) => None,
            Phase::Accepting { wish, .. } => wish,
        }
    }

    /// The value that it asks votes for, if it has come that far.
    pub(crate) const fn proposed(&self) -> Option<&Value> {
        match &self.phase {
            Phase::Preparing(_) => None,
            Phase::Accepting { value, .. } => Some(value),
        }
    }
}

impl Promises {
    /// What they say of the register that the round is about.
    pub(crate) fn found(&self, cx: &Context, key: &Key) -> Found {
        self.newest(cx, key, |promised| promised.accepted.as_ref())
    }

    /// What they say of another register that the proposer must look at.
    pub(crate) fn found_related(&self, cx: &Context, key: &Key) -> Found {
        self.newest(cx, key, |promised| promised.related(key))
    }

    fn newest<'a>(
        &'a self,
        cx: &Context,
        key: &Key,
        report: impl Fn(&'a Promised) -> Option<&'a Accepted>,
    ) -> Found {
        let all = self.0.values().filter_map(&report);
        let newest =
            if planted!(LowestValue) { all.min_by_key(|a| a.ballot) } else { all.max_by_key(|a| a.ballot) };
        let ballot = newest.map(|a| a.ballot);
        let is_vote = |a: &&Accepted| Some(a.ballot) == ballot && (!a.adopted || planted!(AdoptedIsVote));
        let voters = self.0.iter().filter(|(id, _)| cx.settings.counts(**id));
        let votes = voters.filter_map(|(_, promised)| report(promised)).filter(is_vote).count();
        // A majority of today's voters may have been a minority when they voted.
        let same_voters = cx.settings.membership.as_ref().is_none_or(|membership| {
            (membership.is_settled() && ballot.is_some_and(|ballot| ballot.round() > membership.floor))
                || planted!(OldVotesRecounted)
        });
        let chosen = ballot.is_none()
            || (same_voters && votes >= cx.settings.majority())
            || cx.memory.chosen_at(key) == ballot;
        Found { accepted: newest.cloned(), chosen }
    }

    /// Whether all of them know what is chosen for `key` as this member does.
    fn all_know(&self, key: &Key, chosen: Ballot) -> bool {
        self.0.values().all(|promised| promised.related(key).is_some_and(|a| a.ballot == chosen))
    }
}

impl Promised {
    fn related(&self, key: &Key) -> Option<&Accepted> {
        self.context.iter().find(|(k, _)| k == key).map(|(_, accepted)| accepted)
    }
}

/// Tells everybody the wishes of which a promise showed that it does not know them: an acceptor refuses a tenure that
/// an older one forbids.
pub(crate) fn remind_of_wishes(cx: &mut Context, ticket: &TicketName, promises: &Promises) {
    let me = cx.me();
    for key in [Key::Intent(ticket.clone()), Key::Standby(me)] {
        let chosen = cx.memory.chosen_at(&key);
        if chosen.is_some_and(|chosen| !promises.all_know(&key, chosen)) {
            cx.announce(&key);
        }
    }
}
