//! The explorer's judge, which checks every transition against the invariants of docs/dev/protocol.md.

use sitegate_protocol::{
    Ballot, Body, Done, FreeReason, Key, MemberId, MemberStatus, Ownership, Reply, Takeover, Token, Value,
};

use super::judge::{Judge, Tally};
use super::machine::Reaction;
use super::scene::Scene;
use super::search::Broken;
use super::shared::Shared;
use super::site::{Hold, Site};
use super::world::{ACQUIRE_AFTER, World, id};
use crate::checks::ballots::follows;

type CheckOutcome = Result<(), Broken>;

impl Judge {
    /// The newest token under which a resource was started.
    pub(super) fn newest(&self) -> Option<Token> {
        self.newest.map(|(token, _)| token)
    }

    /// Checks the invariants after a reaction of machine `i`.
    pub(super) fn look(world: &World, scene: &mut Scene, i: usize, reaction: &Reaction) {
        if scene.broken.is_some() {
            return;
        }
        let quiet = reaction.did.votes.is_empty()
            && reaction.did.frames.is_empty()
            && reaction.did.started.is_empty()
            && reaction.did.replies.is_empty();
        let verdict = match &reaction.did.broken {
            Some(broken) => Err(broken.clone()),
            None if quiet => alone(world, scene, i),
            None => {
                let mut judge = Self::clone(&scene.judge);
                let verdict = judge.consider(world, scene, i, reaction);
                if judge != *scene.judge {
                    scene.judge = Shared::new(judge);
                }
                verdict
            }
        };
        scene.broken = verdict.err();
    }

    fn consider(&mut self, world: &World, scene: &Scene, i: usize, reaction: &Reaction) -> CheckOutcome {
        for (key, ballot, value) in &reaction.did.votes {
            self.voted(voters(world, scene, i), i, key, *ballot, value)?;
        }
        let bodies = reaction.did.frames.iter().flat_map(|(_, frame)| &frame.bodies);
        for body in bodies {
            self.sent(world, scene, i, body)?;
        }
        for token in &reaction.did.started {
            self.started(world, scene, i, *token)?;
        }
        self.revoked |= reaction.did.replies.iter().any(|reply| matches!(reply, Reply::Done(Done::Free(_))));
        alone(world, scene, i)
    }

    /// I4: one value per ballot.
    fn spoken_of(
        &mut self,
        voters: u16,
        key: &Key,
        ballot: Ballot,
        value: &Value,
    ) -> Result<&mut Tally, Broken> {
        let fresh = || (Shared::new(value.clone()), Tally { voters, votes: 0 });
        let (known, votes) = self.proposals.entry((key.clone(), ballot)).or_insert_with(fresh);
        if **known != *value {
            let what = format!("{key:?} has two values under {ballot}: {:?} and {value:?}", **known);
            return Err(("I4", what));
        }
        Ok(votes)
    }

    /// I4: the chosen values form one chain.
    fn voted(&mut self, voters: u16, i: usize, key: &Key, ballot: Ballot, value: &Value) -> CheckOutcome {
        let tally = self.spoken_of(voters, key, ballot, value)?;
        let before = tally.is_chosen();
        tally.votes |= 1 << i;
        if before || !tally.is_chosen() {
            return Ok(());
        }
        let chosen = self.proposals.iter().filter(|((k, _), (_, tally))| k == key && tally.is_chosen());
        let chain: Vec<(Ballot, &Shared<Value>)> = chosen.map(|((_, b), (value, _))| (*b, value)).collect();
        for pair in chain.windows(2) {
            let (low, a) = &pair[0];
            let (high, b) = &pair[1];
            if !follows(a, b, *high) {
                return Err(("I4", format!("{key:?}: {b:?} is chosen at {high} after {a:?} at {low}")));
            }
        }
        Ok(())
    }

    fn sent(&mut self, world: &World, scene: &Scene, i: usize, body: &Body) -> CheckOutcome {
        match body {
            Body::Accept { key, ballot, value, .. } => {
                // Any member may commit an earlier release again.
                let again = self.proposals.values().any(|(known, _)| **known == *value);
                self.spoken_of(voters(world, scene, i), key, *ballot, value)?;
                if again { Ok(()) } else { self.may_propose(world, scene, i, value) }
            }
            Body::Chosen { key, ballot, value } => {
                if !self.spoken_of(voters(world, scene, i), key, *ballot, value)?.is_chosen() {
                    let what = format!("{:?} announces {key:?} at {ballot}: no majority has voted", id(i));
                    return Err(("I4", what));
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// I8 and I10: whether member `i` may propose `value`.
    fn may_propose(&self, world: &World, scene: &Scene, i: usize, value: &Value) -> CheckOutcome {
        let Some(ownership) = value.ownership() else { return Ok(()) };
        let (token, proof) = match ownership {
            Ownership::Held(_) if !world.is_site(i) => {
                return Err(("I10", format!("an arbitrator proposes {ownership:?}")));
            }
            Ownership::Held(_) => return Ok(()),
            Ownership::Free { last_token, proof, .. } => (*last_token, *proof),
        };
        let holder = usize::from(Ballot::of(token).member()).wrapping_sub(1);
        let wrong = match proof {
            FreeReason::Receipt => {
                let site = scene.machines.get(holder).and_then(|machine| machine.site.as_ref());
                site.and_then(Site::receipt) < Some(token)
            }
            FreeReason::Waited => world.takeover == Takeover::Confirmed || holder == i,
            FreeReason::Never => token != Token(0) && self.newest.is_some_and(|(newest, _)| newest == token),
            FreeReason::Attested => true, // the explorer makes no attestations
        };
        if wrong {
            return Err(("I8", format!("{:?} frees the ticket of {token} with {proof:?}", id(i))));
        }
        Ok(())
    }

    /// I2, I3, I9: checks the start of a resource at `i`.
    fn started(&mut self, world: &World, scene: &Scene, i: usize, token: Token) -> CheckOutcome {
        if let Some((last, site)) = self.newest
            && (token < last || (token == last && site != i))
        {
            return Err(("I3", format!("{token} starts at {:?} after {last}", id(i))));
        }
        self.newest = Some((token, i));
        if self.revoked {
            return Err(("I9", format!("{token} starts at {:?} after a confirmed revoke", id(i))));
        }
        for (other, site) in sites(scene).filter(|(other, _)| *other != i) {
            let other = id(other);
            if let Some(running) = site.running {
                let what =
                    format!("{:?} starts under {token} while {other:?} still runs under {running}", id(i));
                return Err(("I2", what));
            }
            if let Some(hold) = site.hold.filter(|hold| !may_start_after(world, other, *hold, scene.tick)) {
                let what = format!("{:?} starts under {token} while {other:?} may run under {hold:?}", id(i));
                return Err(("I2", what));
            }
        }
        Ok(())
    }
}

/// The voters according to the disk of `i`, one bit each.
fn voters(world: &World, scene: &Scene, i: usize) -> u16 {
    let membership = scene.machines[i].disk.durable.membership.as_ref();
    let votes = |j: &usize| {
        membership.map_or(world.is_founder(*j), |all| all.status(id(*j)) == Some(MemberStatus::Voter))
    };
    (0..world.n()).filter(votes).fold(0, |set, j| set | 1 << j)
}

/// I2: the previous holder has a receipt, or has had all of A to fence.
fn may_start_after(world: &World, site: MemberId, hold: Hold, tick: u16) -> bool {
    let i = usize::from(site.get()) - 1;
    let timed = world.takeover == Takeover::Timed;
    hold.over || (timed && world.is_over(i, hold.deadline, ACQUIRE_AFTER, tick))
}

/// I1: at most one site is before its deadline, and the resource never actually runs at two sites.
fn alone(world: &World, scene: &Scene, i: usize) -> CheckOutcome {
    let before = |(i, site): &(usize, &Site)| {
        let hold = site.hold.filter(|hold| !hold.over);
        hold.is_some_and(|hold| !world.is_over(*i, hold.deadline, 0, scene.tick))
    };
    let holders: Vec<(usize, &Site)> = sites(scene).filter(before).collect();
    if let [a, b, ..] = &holders[..] {
        let what = format!("{:?} holds by {:?} and {:?} by {:?}", id(a.0), a.1.hold, id(b.0), b.1.hold);
        return Err(("I1", what));
    }
    if sites(scene).filter(|(_, site)| site.running.is_some()).count() > 1 {
        return Err(("I2", format!("two sites run it, one is {:?}", id(i))));
    }
    Ok(())
}

fn sites(scene: &Scene) -> impl Iterator<Item = (usize, &Site)> {
    let machines = scene.machines.iter().enumerate();
    machines.filter_map(|(i, machine)| machine.site.as_ref().map(|site| (i, site)))
}
