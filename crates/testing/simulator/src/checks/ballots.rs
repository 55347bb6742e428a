//! The observer's record of the proposals and votes under every ballot.

mod attributes;
mod choices;
mod proposals;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};

use sitegate_protocol::{
    Ballot, CommandId, Durable, Epoch, Identity, Key, OnlyIf, Record, Register, Table, Takeover, TicketName,
    Token, Value,
};

use super::voters::{Machines, Voters};
use crate::clock::Time;

/// Everything that was ever proposed.
#[derive(Default)]
pub(super) struct Proposals {
    /// One value per ballot.
    values: Table<Key, BTreeMap<Ballot, Value>>,
    /// The terms of each lease: the least A, and `Timed` if that was ever proposed.
    terms: Table<(TicketName, Token), (Time, Takeover)>,
    /// The installation that has proposed each value without a deadline, or claimed a manual ticket.
    hosts: Table<(Key, Ballot), Identity>,
    /// The leases that were freed, each with its proof.
    freed: BTreeSet<(TicketName, Token, String)>,
}

impl Proposals {
    pub(super) fn terms(&self, ticket: &TicketName, token: Token) -> Option<(Time, Takeover)> {
        self.terms.get(&(ticket.clone(), token)).copied()
    }

    /// The values that were proposed for `key`, newest first.
    pub(super) fn newest_first<'a>(
        &'a self,
        key: &Key,
    ) -> impl Iterator<Item = (Ballot, &'a Value)> + use<'a> {
        self.values.get(key).into_iter().flat_map(|values| values.iter().rev().map(|(b, v)| (*b, v)))
    }
}

/// All votes of a run, and the values that they have chosen.
#[derive(Default)]
pub(super) struct Choices {
    /// Each process's uncommitted votes: those being committed now, and those that follow.
    voting: BTreeMap<u64, [Vec<Vote>; 2]>,
    /// The voters of the epoch that each process is in.
    voters: BTreeMap<u64, Voters>,
    /// The ballots of the final values of purged registers.
    purged: Table<Key, Ballot>,
    votes: Table<Key, BTreeMap<Ballot, Votes>>,
    /// The leases that were proposed along with the desired state that they rest on, with its ballot.
    desired_states: Table<(TicketName, Ballot), Ballot>,
    /// When each round about who holds a ticket was begun.
    begun: Table<(TicketName, Ballot), Time>,
    /// The version of the configuration that was chosen when each such round began, if there was one.
    versions: Table<(TicketName, Ballot), u64>,
    /// Conditional writes and quorum reads of attributes, by request.
    accesses: BTreeMap<u64, Access>,
}

/// A conditional write or a quorum read of attributes.
struct Access {
    id: CommandId,
    key: Key,
    only_if: OnlyIf,
    /// The newest ballot that was chosen for the register when the command was given.
    attributes_before: Option<Ballot>,
    /// The newest ballot that was chosen for the ticket's ownership at that time.
    ownership_before: Option<Ballot>,
    is_refused: bool,
}

struct Vote {
    key: Key,
    ballot: Ballot,
    value: Value,
    voters: Voters,
}

/// The votes for one proposal.
struct Votes {
    value: Value,
    /// The voters of the epoch in which it was proposed.
    voters: Voters,
    ever: Machines,
    /// The machines in `ever` whose disk has not been restored to before the vote.
    remembered: Machines,
    /// The first majority among `remembered`. From then on the value is chosen for good.
    chosen_by: Option<Machines>,
}

impl Choices {
    fn has_voted(&self, i: usize, key: &Key, ballot: Ballot) -> bool {
        let votes = self.votes.get(key).and_then(|votes| votes.get(&ballot));
        votes.is_some_and(|votes| votes.remembered.contains(i))
    }

    /// Whether a majority has ever voted for the proposal.
    fn may_be_chosen(&self, key: &Key, ballot: Ballot) -> bool {
        let votes = self.votes.get(key).and_then(|votes| votes.get(&ballot));
        votes.is_some_and(|votes| votes.voters.has_majority(votes.ever))
    }

    /// Everything that got a vote in these epochs, and whether it was chosen.
    pub(super) fn proposed_in(&self, epochs: Range<Epoch>) -> impl Iterator<Item = (&Key, Ballot, bool)> {
        let all = self
            .votes
            .iter()
            .flat_map(|(key, votes)| votes.iter().map(move |(ballot, votes)| (key, *ballot, votes)));
        all.filter(move |(key, _, votes)| {
            epochs.contains(&votes.voters.epoch) && !matches!(key, Key::Claim(..))
        })
        .map(|(key, ballot, votes)| (key, ballot, votes.chosen_by.is_some() && !self.is_purged(key, ballot)))
    }

    /// Records a purge: members may delete these values and all earlier ones, or keep them.
    pub(super) fn purged(&mut self, finals: &[(Key, Ballot)]) {
        finals.iter().for_each(|(key, ballot)| _ = self.purged.insert(key.clone(), *ballot));
    }

    pub(super) fn is_purged(&self, key: &Key, ballot: Ballot) -> bool {
        self.purged.get(key).is_some_and(|last| ballot <= *last)
    }

    /// Records that a process starts in an epoch with these voters.
    pub(super) fn started(&mut self, process: u64, voters: Voters) {
        self.voters.insert(process, voters);
    }

    /// Records the votes among the records of one event. A register that is written twice has two votes, and
    /// each counts.
    pub(super) fn voted<'a>(
        &mut self,
        i: usize,
        process: u64,
        n: usize,
        records: impl Iterator<Item = &'a Record>,
    ) {
        for record in records {
            if let Record::Membership(membership) = record {
                self.started(process, Voters::of(Some(membership), n));
            }
            let Record::Register(key, register) = record else { continue };
            let Some(accepted) = register.accepted().filter(|accepted| !accepted.adopted) else { continue };
            let ballot = accepted.ballot;
            if !self.has_voted(i, key, ballot) {
                let vote = Vote {
                    key: key.clone(),
                    ballot,
                    value: accepted.value.clone(),
                    voters: self.voters[&process],
                };
                self.voting.entry(process).or_default()[1].push(vote);
            }
        }
    }

    pub(super) fn committing(&mut self, process: u64) {
        if let Some([now, later]) = self.voting.get_mut(&process) {
            now.append(later);
        }
    }

    pub(super) fn lost(&mut self, process: u64) {
        self.voting.remove(&process);
    }

    /// Records that the disk of `i` was restored, so that the votes it lacks no longer count.
    pub(super) fn forgotten(&mut self, i: usize, disk: &Durable) {
        for (key, votes) in self.votes.iter_mut() {
            let known = accepted(disk, key);
            for (_, votes) in votes.range_mut((Bound::Excluded(known), Bound::Unbounded)) {
                votes.remembered.remove(i);
            }
        }
    }

    /// Records the loss of the majority, and of all values that none of these disks has.
    pub(super) fn keep_only(&mut self, disks: &[&Durable]) {
        self.versions = Table::new();
        for (key, votes) in self.votes.iter_mut() {
            let known = disks.iter().map(|disk| accepted(disk, key)).max();
            votes.retain(|ballot, _| Some(*ballot) <= known);
        }
    }

    /// A value that was chosen with a vote that `i` has forgotten, and has not learned again.
    pub(super) fn not_made_up_for(&self, i: usize, disk: &Durable) -> Option<(&Key, Ballot)> {
        self.votes.iter().find_map(|(key, votes)| {
            let mut unknown = votes.range((Bound::Excluded(accepted(disk, key)), Bound::Unbounded));
            let had_a_say = |votes: &Votes| votes.chosen_by.is_some_and(|by| by.contains(i));
            unknown
                .find(|(ballot, votes)| had_a_say(votes) && !self.is_purged(key, **ballot))
                .map(|(ballot, _)| (key, *ballot))
        })
    }
}

fn accepted(disk: &Durable, key: &Key) -> Ballot {
    disk.registers.get(key).and_then(Register::accepted).map_or(Ballot::ZERO, |a| a.ballot)
}

/// Whether `later`, chosen at `ballot`, may follow `earlier`: its proposer has seen `earlier`, or a value
/// derived from it.
pub(crate) fn follows(earlier: &Value, later: &Value, ballot: Ballot) -> bool {
    match (earlier, later) {
        (Value::Ownership(a), Value::Ownership(b)) if a.token() == b.token() => match (a.held(), b.held()) {
            (Some(a), Some(b)) => a.site == b.site,
            (Some(_), None) => true,
            (None, Some(_)) => false,
            (None, None) => a == b,
        },
        (Value::Ownership(a), Value::Ownership(b)) => a.token() < b.token() && b.token() <= ballot.token(),
        (Value::Intent(a), Value::Intent(b)) => a.version < b.version || a == b,
        (Value::Standby(a), Value::Standby(b)) => a.version < b.version || a == b,
        (Value::Identities(_) | Value::Membership(_), _) => {
            earlier == later || earlier.identities().map(|a| a.epoch) < later.identities().map(|b| b.epoch)
        }
        (Value::Configuration(a), Value::Configuration(b)) => a.version < b.version || a == b,
        (Value::Attributes(a), Value::Attributes(b) | Value::ConditionalAttributes(b, _))
        | (Value::ConditionalAttributes(a, _), Value::ConditionalAttributes(b, _)) => {
            a.version < b.version || earlier == later
        }
        (Value::Claim(a), Value::Claim(b)) => a.token < b.token || (a.token == b.token && a.held >= b.held),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sitegate_protocol::{FreeReason, Ownership, Takeovers};

    fn free(token: u64, proof: FreeReason) -> Value {
        Value::Ownership(Ownership::Free { last_token: Token(token), proof, takeovers: Takeovers::NONE })
    }

    #[test]
    fn free_value_is_unchanged_until_a_larger_token() {
        let ballot = Ballot::new(9, 1);
        assert!(follows(&free(257, FreeReason::Receipt), &free(257, FreeReason::Receipt), ballot));
        assert!(!follows(&free(257, FreeReason::Receipt), &free(257, FreeReason::Waited), ballot));
        assert!(follows(&free(257, FreeReason::Receipt), &free(514, FreeReason::Waited), ballot));
        assert!(!follows(&free(514, FreeReason::Receipt), &free(257, FreeReason::Receipt), ballot));
        assert!(
            !follows(&free(257, FreeReason::Receipt), &free(1 << 20, FreeReason::Waited), ballot),
            "of a later ballot"
        );
    }
}
