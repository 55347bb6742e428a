//! One register at one member: the acceptor of CASPaxos (Rystsov,
//! "CASPaxos: Replicated State Machines without logs", §2.2). That is the Synod algorithm (Lamport, Paxos
//! Made Simple, §2.2) with a value that can be chosen repeatedly.

use serde::{Deserialize, Serialize};
use sitegate_mutant::planted;

use crate::ids::Ballot;
use crate::value::Value;

/// An accepted value.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Accepted {
    /// The ballot at which the value was proposed.
    pub ballot: Ballot,
    /// The value.
    pub value: Value,
    /// Whether the value was copied from peers without a vote. Such a value shows what may have been chosen,
    /// but counts towards no majority.
    pub adopted: bool,
}

/// An acceptor's state for one register. Neither of its ballots ever decreases.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Register {
    promised: Ballot,
    accepted: Option<Accepted>,
}

/// The refusal of a ballot, because the register has promised a higher one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outbid {
    /// The promised ballot.
    pub promised: Ballot,
}

/// The result of a successful accept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vote {
    /// The value is newly accepted, and must be committed before the reply.
    New,
    /// The value was already accepted.
    Again,
}

impl Register {
    /// The highest ballot promised or accepted.
    #[must_use]
    pub const fn promised(&self) -> Ballot {
        self.promised
    }

    /// The last accepted value.
    #[must_use]
    pub const fn accepted(&self) -> Option<&Accepted> {
        self.accepted.as_ref()
    }

    /// Promises `ballot`.
    ///
    /// # Errors
    /// If `ballot` is not above every earlier promise.
    pub fn promise(&mut self, ballot: Ballot) -> Result<(), Outbid> {
        if ballot <= self.promised && !planted!(PromiseBelowPromise) {
            return Err(Outbid { promised: self.promised });
        }
        self.promised = ballot;
        Ok(())
    }

    /// Votes for `value` at `ballot`.
    ///
    /// # Errors
    /// If a higher ballot was promised.
    ///
    /// # Panics
    /// If `ballot` already has another value. A proposer has then broken the rule that all safety rests on,
    /// and this member's state cannot be trusted.
    pub fn accept(&mut self, ballot: Ballot, value: &Value) -> Result<Vote, Outbid> {
        self.assert_one_value(ballot, value);
        let outbid = match self.accepted.as_ref().map(|accepted| accepted.ballot) {
            _ if planted!(OldAcceptCounts) => false,
            accepted if planted!(AcceptBelowPromise) => accepted > Some(ballot),
            _ => ballot < self.promised,
        };
        if outbid {
            return Err(Outbid { promised: self.promised });
        }
        if self.accepted.as_ref().is_some_and(|a| a.ballot == ballot && !a.adopted) {
            return Ok(Vote::Again);
        }
        self.promised = ballot;
        self.accepted = Some(Accepted { ballot, value: value.clone(), adopted: false });
        Ok(Vote::New)
    }

    /// Learns a value that was chosen at `ballot`, and returns whether it is new. It counts as a vote if the
    /// promise allows one.
    ///
    /// # Panics
    /// As [`Register::accept`].
    pub fn learn(&mut self, ballot: Ballot, value: &Value) -> bool {
        self.assert_one_value(ballot, value);
        if self.accepted.as_ref().is_some_and(|a| a.ballot >= ballot) {
            return false;
        }
        if self.accept(ballot, value).is_err() {
            self.accepted = Some(Accepted { ballot, value: value.clone(), adopted: true });
        }
        true
    }

    /// Merges a peer's register during recovery, so that this member contradicts nothing that it may have
    /// promised or accepted. An adopted value is not a vote.
    ///
    /// # Panics
    /// As [`Register::accept`].
    pub fn recover(&mut self, recovery_peer: &Self) {
        let promised = if planted!(RecoveredPromiseAnswered) {
            recovery_peer.promised
        } else {
            recovery_peer.promised.closed()
        };
        self.promised = self.promised.max(promised);
        let Some(theirs) = &recovery_peer.accepted else { return };
        self.assert_one_value(theirs.ballot, &theirs.value);
        if self.accepted.as_ref().is_none_or(|ours| ours.ballot < theirs.ballot) {
            self.accepted = Some(Accepted { adopted: true, ..theirs.clone() });
        }
    }

    /// Adopts a value that another member has accepted, without voting for it. Returns whether the value was
    /// newer.
    pub(crate) fn adopt(&mut self, theirs: &Accepted) -> bool {
        self.assert_one_value(theirs.ballot, &theirs.value);
        let is_newer = self.accepted.as_ref().is_none_or(|ours| ours.ballot < theirs.ballot);
        if is_newer {
            self.promised = self.promised.max(theirs.ballot);
            self.accepted = Some(Accepted { adopted: true, ..theirs.clone() });
        }
        is_newer
    }

    /// Marks this member's accepted value as adopted, because the member may have lost a later promise.
    pub fn doubt(&mut self) {
        if planted!(RecoveryWithoutDoubt) {
            return;
        }
        if let Some(accepted) = &mut self.accepted {
            accepted.adopted = true;
        }
    }

    /// Shares the intent's allocation with `other` if they are equal.
    pub(crate) fn share(&mut self, other: &Self) {
        let theirs = other.accepted.as_ref().map(|accepted| &accepted.value);
        if let Some(Accepted { value: Value::Intent(ours), .. }) = &mut self.accepted
            && let Some(Value::Intent(theirs)) = theirs
            && ours == theirs
        {
            ours.clone_from(theirs);
        }
    }

    fn assert_one_value(&self, ballot: Ballot, value: &Value) {
        // A site that has lost its state may make another claim at the same ballot. A claim is not a
        // proposal.
        let is_claim = matches!(value, Value::Claim(_));
        if let Some(ours) = self.accepted.as_ref().filter(|ours| ours.ballot == ballot && !is_claim) {
            assert!(ours.value == *value, "two values under ballot {ballot}: {:?} and {value:?}", ours.value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ownership::Ownership;
    use crate::value::Standby;

    const B1: Ballot = Ballot::new(1, 1);
    const B2: Ballot = Ballot::new(2, 2);

    fn value() -> Value {
        Value::Ownership(Ownership::NEVER)
    }

    #[test]
    fn a_promise_holds_off_lower_ballots_and_the_same_one() {
        let mut register = Register::default();
        register.promise(B2).unwrap();
        assert_eq!(register.promise(B2), Err(Outbid { promised: B2 }));
        assert_eq!(register.accept(B1, &value()), Err(Outbid { promised: B2 }));
        assert_eq!(register.accept(B2, &value()), Ok(Vote::New));
        assert_eq!(register.accept(B2, &value()), Ok(Vote::Again));
    }

    #[test]
    fn value_learnt_below_a_promise_is_no_vote() {
        let mut register = Register::default();
        register.promise(B2).unwrap();
        assert!(register.learn(B1, &value()));
        assert!(register.accepted().unwrap().adopted);
        assert_eq!(register.promised(), B2);
        assert!(!register.learn(B1, &value()), "no news");
    }

    #[test]
    fn recovery_refuses_the_very_ballot_that_it_may_have_answered() {
        let mut lost = Register::default();
        let mut recovery_peer = Register::default();
        recovery_peer.accept(B1, &value()).unwrap();
        recovery_peer.promise(B2).unwrap();
        lost.recover(&recovery_peer);
        assert!(lost.promise(B2).is_err() && lost.accept(B2, &value()).is_err());
        assert!(lost.accepted().unwrap().adopted);
        lost.promise(B2.next(crate::ids::MemberId::new(1).unwrap())).unwrap();
    }

    #[test]
    #[should_panic(expected = "two values under ballot 1.1")]
    fn one_ballot_one_value() {
        let mut register = Register::default();
        register.accept(B1, &value()).unwrap();
        let _ = register.accept(B1, &Value::Standby(Standby::initial()));
    }
}
