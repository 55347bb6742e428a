//! What a member says: to whom, to which process of it, and whether before the commit that goes with it.

use alloc::sync::Arc;

use sitegate_mutant::planted;

use super::context::Context;
use crate::durable::{Own, Record};
use crate::frame::Header;
use crate::ids::{Lsn, MemberId, Nonce};
use crate::key::Key;
use crate::message::{Body, RequestId};
use crate::note::Note;
use crate::order::Order;
use crate::step::{Address, Send, Urgency};
use sitegate_types::Deadline;

impl Context {
    /// The header of a frame for `to`, in answer to process `answers` if to one in particular.
    pub(super) fn header(&self, to: MemberId, answers: Option<Nonce>) -> Header {
        let me = self.me();
        let others = self.peers.iter().filter(|(id, _)| *id != me);
        let own = self.memory.own();
        Header {
            epoch: self.epoch(),
            from: me,
            identity: own.identity,
            life: self.life,
            lsn: Lsn(own.lsn_base.saturating_add(self.memory.lsn().0)),
            to: answers.or_else(|| self.peers.nonce_of(to)),
            known: others.filter_map(|(id, peer)| peer.life.map(|life| (id, life))).collect(),
        }
    }

    pub(super) fn send(&mut self, to: MemberId, body: Body) {
        if to == self.me() {
            return self.out.send_to_self(body);
        }
        let early = match &body {
            Body::Prepare { .. } => true,
            // The next life could use a ballot again whose promise is not durable, and give it another value.
            Body::Accept { key, .. } => self.memory.is_saved(key) || planted!(AcceptBeforeOwnPromise),
            _ => false,
        };
        let urgency = if early { Urgency::Proposal } else { Urgency::AfterCommit };
        self.out.send(Send { to, urgency, address: Address::Whoever, body });
    }

    pub(super) fn send_to_all(&mut self, body: &Body) {
        for to in Arc::clone(&self.settings).members.keys() {
            self.send(*to, body.clone());
        }
    }

    pub(super) fn send_to_others(&mut self, body: &Body) {
        for to in Arc::clone(&self.settings).others() {
            self.send(to, body.clone());
        }
    }

    /// Answers the process `nonce` of `to`, and no other.
    pub(super) fn reply(&mut self, to: MemberId, nonce: Nonce, body: Body) {
        if to == self.me() {
            return self.out.send_to_self(body);
        }
        let urgency = match body {
            Body::Accepted { .. } if planted!(VoteBeforeCommit) => Urgency::Proposal,
            Body::Promise { .. } if planted!(PromiseBeforeCommit) => Urgency::Proposal,
            _ => Urgency::AfterCommit,
        };
        self.out.send(Send { to, urgency, address: Address::Process(nonce), body });
    }

    /// Tells the others what is chosen.
    pub(super) fn announce(&mut self, key: &Key) {
        if let Some(accepted) = self.memory.accepted(key).cloned()
            && self.memory.chosen_at(key) == Some(accepted.ballot)
        {
            let (ballot, value) = (accepted.ballot, accepted.value);
            self.send_to_others(&Body::Chosen { key: key.clone(), ballot, value });
        }
    }

    pub(super) fn request_id(&mut self) -> RequestId {
        RequestId(self.rng.next())
    }

    pub(super) fn note(&mut self, note: Note) {
        self.out.note(note);
    }

    pub(super) fn order(&mut self, order: Order, not_after: Option<Deadline>) {
        self.out.order(order, not_after);
    }

    pub(super) fn write(&mut self, record: Record) {
        self.memory.apply(&record);
        self.out.write(record);
    }

    /// Changes what the member knows about itself, and writes it.
    pub(super) fn write_own(&mut self, change: impl FnOnce(&mut Own)) {
        let mut own = self.memory.own().clone();
        change(&mut own);
        self.write(Record::Own(own));
    }
}
