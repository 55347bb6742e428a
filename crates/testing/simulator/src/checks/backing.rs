//! I5: every register that a frame reports is on the sender's disk when the frame leaves.

use sitegate_protocol::{Accepted, Ballot, Body, Durable, Epoch, Header, Key, MemberId, Register};

use crate::world::World;

impl World {
    /// Checks a body of a frame that leaves `i` for `to`.
    pub(super) fn check_backed(&mut self, i: usize, to: usize, header: &Header, body: &Body) {
        let me = self.nodes[i].id;
        let disk = &self.nodes[i].disk.durable;
        let witnessed = !matches!(body, Body::RecoverPage { .. }) || self.has_written_down(i, to, header);
        if !witnessed || !is_backed(disk, me, header, body) {
            let what = format!("{me:?} says {body:?} under {:?}: not on its disk", header.life);
            self.checks.violate("I5", self.time, what);
        }
    }
}

/// Whether the content of `body` is on the disk of `me`.
pub(crate) fn is_backed(disk: &Durable, me: MemberId, header: &Header, body: &Body) -> bool {
    let backed = match body {
        // The same turn may have purged the register.
        Body::Chosen { key, .. } if is_purged(disk, key) => true,
        Body::Promise { key, ballot, accepted, context } => {
            promised(disk, key) >= *ballot
                && accepted.as_ref().is_none_or(|accepted| has_accepted(disk, key, accepted))
                && context.iter().all(|(key, accepted)| has_accepted(disk, key, accepted))
        }
        Body::Accepted { key, ballot, .. } => {
            promised(disk, key) >= *ballot
                && on_disk(disk, key)
                    .is_some_and(|a| a.ballot > *ballot || (a.ballot == *ballot && !a.adopted))
        }
        // A proposal may leave before its own vote is durable, not before its own promise is.
        Body::Accept { key, ballot, .. } => promised(disk, key) >= *ballot,
        Body::Nack { key, promised: nacked, .. } => promised(disk, key) >= *nacked,
        Body::Chosen { key, ballot, .. } => on_disk(disk, key).is_some_and(|a| a.ballot >= *ballot),
        Body::RecoverPage { registers, .. } => {
            registers.iter().all(|(key, register)| has_register(disk, key, register))
        }
        Body::Met { identities, .. } => {
            identities.iter().all(|(member, identity)| match disk.met.get(member) {
                Some(met) => met == identity,
                None => *member == me && *identity == disk.own.identity,
            })
        }
        _ => true,
    };
    let epoch = disk.own.formation.as_ref().map_or(Epoch(0), |formation| formation.epoch);
    backed && disk.own.incarnation >= header.life.incarnation && epoch >= header.epoch
}

impl World {
    /// Whether a recovery peer has recorded the incarnation of the member that it answers, so that the
    /// member's older incarnations no longer count. That is unnecessary if it knows an even later one.
    fn has_written_down(&self, i: usize, to: usize, header: &Header) -> bool {
        let asker = self.nodes[to].id;
        let written = self.nodes[i].disk.durable.lives.get(&asker).map(|life| life.nonce);
        let known = self.nodes[i].process.as_ref().and_then(|process| process.member().life_of(asker));
        written == header.to || known.map(|life| life.nonce) != header.to
    }
}

fn is_purged(disk: &Durable, key: &Key) -> bool {
    on_disk(disk, key).is_none()
        && disk.membership.iter().flat_map(|all| &all.purged).any(|(purged, _)| purged == key)
}

fn promised(disk: &Durable, key: &Key) -> Ballot {
    disk.registers.get(key).map_or(Ballot::ZERO, Register::promised)
}

fn on_disk<'a>(disk: &'a Durable, key: &Key) -> Option<&'a Accepted> {
    disk.registers.get(key).and_then(Register::accepted)
}

/// Whether the disk has the reported vote or a later one, which the same turn may have added.
fn has_accepted(disk: &Durable, key: &Key, reported: &Accepted) -> bool {
    let is_number = |a: &Accepted| {
        let number = a.value.revision().map(|revision| revision.number_only());
        number.is_some_and(|number| reported.value.revision().is_some_and(|reported| **reported == number))
    };
    on_disk(disk, key).is_some_and(|a| {
        a.ballot > reported.ballot
            || (a.ballot == reported.ballot
                && (a.value == reported.value || is_number(a))
                && (reported.adopted || !a.adopted))
    })
}

/// Whether the disk has the reported register. The receiver only adopts the value, and the sender itself may
/// have begun to doubt its vote in this very turn.
fn has_register(disk: &Durable, key: &Key, reported: &Register) -> bool {
    let told = reported.accepted().map(|accepted| Accepted { adopted: true, ..accepted.clone() });
    is_purged(disk, key)
        || (promised(disk, key) >= reported.promised()
            && told.is_none_or(|told| has_accepted(disk, key, &told)))
}
