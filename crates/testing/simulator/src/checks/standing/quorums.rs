//! I11: only members that may vote do so, and only their votes are counted. That excludes members in
//! quarantine, in recovery, settling or replaced, and those of an older epoch or of an incarnation that is
//! known to be over.

use sitegate_protocol::{Ballot, Body, Duty, Header, Key, Member, Step};

use super::{BALLOTS_MAX, Promised};
use crate::checks::voters::Voters;
use crate::node::Process;
use crate::world::World;

impl World {
    /// Checks a body that leaves `i`. If it may be counted, `i` must be voting, with all of its state, in the
    /// newest epoch on its disk.
    pub(crate) fn check_replier(&mut self, i: usize, header: &Header, body: &Body) {
        let counts = match body {
            Body::Promise { .. } | Body::Accepted { .. } => true,
            // An ack may overtake the commit that ends a recovery, but then renews nothing.
            Body::Ack { support, .. } => *support != 0,
            _ => return,
        };
        let node = &self.nodes[i];
        let own = &node.disk.durable.own;
        let retired = node.disk.durable.membership.as_ref().filter(|all| all.status(node.id).is_none());
        if retired.is_some_and(|all| all.epoch() == header.epoch) {
            return; // sent just before the member retired, and not counted in this epoch
        }
        let votes = node.process.as_ref().is_some_and(|process| process.member().is_voting());
        let formation = own.formation.as_ref();
        let in_epoch = formation
            .is_some_and(|f| f.epoch == header.epoch && f.of.get(&node.id) == Some(&header.identity));
        // An old machine has its own memory.
        let forgot = self.checks.standings.memory[i].forgot && !self.checks.haunted;
        let forgot = own.duty != Duty::None || !in_epoch || forgot;
        if !votes || (counts && forgot) || header.identity != own.identity {
            let what = format!("{:?} says {body:?} and has no say: {own:?}", node.id);
            self.checks.violate("I11", self.time, what);
        }
        if let Body::Promise { key, ballot, .. } = body {
            self.record_promise(i, header, key, *ballot);
        }
    }

    fn record_promise(&mut self, by: usize, header: &Header, key: &Key, ballot: Ballot) {
        let of_key = self.checks.standings.rounds.or_default(key.clone());
        let promised = Promised {
            by,
            nonce: header.life.nonce,
            identity: header.identity,
            epoch: header.epoch,
            to: header.to,
        };
        of_key.entry(ballot).or_default().promises.push(promised);
        if of_key.len() > BALLOTS_MAX {
            of_key.pop_first();
        }
    }

    /// Checks, after any action of a member, that each quorum of promises that it has just counted was real.
    pub(crate) fn check_quorums(&mut self, i: usize, step: &Step) {
        for (key, ballot) in step.proposals() {
            self.check_quorum(i, key, ballot);
        }
    }

    /// Checks that a proposal leaves in the epoch in which its promises were counted. Its votes are counted
    /// in that epoch too.
    pub(crate) fn check_asked(&mut self, i: usize, header: &Header, key: &Key, ballot: Ballot) {
        let round = self.checks.standings.rounds.get(key).and_then(|of_key| of_key.get(&ballot));
        let counted = round.and_then(|round| round.counted);
        if let Some(epoch) = counted.filter(|epoch| *epoch != header.epoch) {
            let what = format!(
                "{:?} proposes {key:?} at {ballot} in epoch {}; its promises were counted in epoch {}",
                self.nodes[i].id, header.epoch.0, epoch.0
            );
            self.checks.violate("I11", self.time, what);
        }
    }

    fn check_quorum(&mut self, i: usize, key: &Key, ballot: Ballot) {
        let Some(member) = self.nodes[i].process.as_ref().map(Process::member) else { return };
        let epoch = member.formation().map(|formation| formation.epoch);
        let voters = Voters::of(member.membership(), self.nodes.len());
        let rounds = self.checks.standings.rounds.get(key);
        let promises = rounds.and_then(|of_key| of_key.get(&ballot)).map(|round| &round.promises);
        let mut counted: Vec<usize> = promises
            .into_iter()
            .flatten()
            .filter(|promised| self.may_be_counted(member, promised))
            .map(|promised| promised.by)
            .chain([i])
            .filter(|&by| voters.machines.contains(by) && !self.is_replaced(member, key, by))
            .collect();
        counted.sort_unstable();
        counted.dedup();
        if counted.len() < voters.majority() {
            let what = format!(
                "{:?} proposes {key:?} at {ballot}; only members {counted:?} (by index) have promised it and have a say",
                self.nodes[i].id
            );
            self.checks.violate("I11", self.time, what);
        }
        if let Some(of_key) = self.checks.standings.rounds.get_mut(key)
            && let Some(round) = of_key.get_mut(&ballot)
        {
            round.counted = epoch;
        }
    }

    /// Whether a promise counts: it was made to this very process, in its epoch, under the formation's
    /// identity, and in the newest incarnation that the proposer knows.
    fn may_be_counted(&self, proposer: &Member, promised: &Promised) -> bool {
        let by = self.nodes[promised.by].id;
        let Some(formation) = proposer.formation() else { return false };
        promised.to == Some(proposer.life().nonce)
            && promised.epoch == formation.epoch
            && formation.of.get(&by) == Some(&promised.identity)
            && proposer.life_of(by).map(|life| life.nonce) == Some(promised.nonce)
    }

    /// Whether the proposer's proposal gives member `by` another identity.
    fn is_replaced(&self, proposer: &Member, key: &Key, by: usize) -> bool {
        let accepted = proposer.register_of(key).and_then(|register| register.accepted());
        let next = accepted.and_then(|accepted| accepted.value.identities());
        let (Some(next), Some(now)) = (next, proposer.formation()) else { return false };
        next.of.get(&self.nodes[by].id) != now.of.get(&self.nodes[by].id)
    }
}
