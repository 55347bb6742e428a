//! What a member does with a frame: who is that, and do we live in the same formation? Only then its contents.

use sitegate_mutant::planted;

use super::Member;
use super::standing::Standing;
use crate::digest::Digest;
use crate::durable::Record;
use crate::frame::{Header, ValidFrame};
use crate::ids::{Life, Lsn, MemberId, Nonce};
use crate::key::Key;
use crate::message::Body;
use crate::mirror::Mirror;
use crate::note::Note;
use crate::support::Page;
use crate::timer::Timer;
use crate::value::Value;
use sitegate_types::Now;

/// How the sender of a frame stands to this member.
enum Acquaintance {
    /// One of us, in its newest life.
    Member,
    /// Only what it says about identities matters.
    Outsider,
    /// Nothing it says matters.
    Nobody,
}

impl Member {
    pub(super) fn on_frame(&mut self, now: Now, frame: ValidFrame) {
        let (header, mut bodies) = frame.into_parts();
        if self.cx.standing == Standing::Retired {
            return;
        }
        let brings_members = bodies.iter().any(|body| matches!(body, Body::Membership { .. }));
        let acquaintance = self.acquaint(now, &header, brings_members);
        let addressed = header.to == Some(self.cx.life.nonce) || planted!(ReplyToAnother);
        let (from, nonce) = (header.from, header.life.nonce);
        if !addressed {
            bodies.retain(|body| !body.is_reply());
        }
        match acquaintance {
            Acquaintance::Nobody => {}
            Acquaintance::Outsider => {
                bodies.retain(|body| {
                    matches!(body, Body::Epoch { .. } | Body::Membership { .. } | Body::RolledBack { .. })
                });
                for body in bodies {
                    self.on_body(now, from, nonce, body);
                }
            }
            Acquaintance::Member => {
                self.hear(now, &header);
                self.mirror_accepts(now, from, &bodies);
                for body in bodies {
                    self.on_body(now, from, nonce, body);
                }
            }
        }
    }

    fn acquaint(&mut self, now: Now, header: &Header, brings_members: bool) -> Acquaintance {
        let membership = self.cx.settings.membership.as_ref();
        if membership.is_some_and(|membership| membership.retired.contains_key(&header.from))
            && !planted!(RetiredHeard)
        {
            self.cx.tell_epoch(header.from, header.life.nonce);
            return Acquaintance::Nobody;
        }
        if let Some(formation) = &self.cx.memory.own().formation {
            if header.epoch > formation.epoch && brings_members {
                return Acquaintance::Outsider;
            }
            if header.epoch > formation.epoch {
                // Our header shows that we are behind; the answer brings the news.
                self.cx.reply(header.from, header.life.nonce, Body::Want { keys: alloc::vec::Vec::new() });
                return Acquaintance::Outsider;
            }
            if formation.of.get(&header.from) != Some(&header.identity) && !planted!(OutsiderCounted) {
                self.cx.meet_stranger(now, header);
                return Acquaintance::Outsider;
            }
            if header.epoch < formation.epoch {
                self.cx.tell_epoch(header.from, header.life.nonce);
                return Acquaintance::Outsider;
            }
        } else if brings_members {
            return Acquaintance::Outsider;
        } else {
            self.cx.meet(now, header);
        }
        self.acquaint_life(header)
    }

    fn acquaint_life(&mut self, header: &Header) -> Acquaintance {
        let (from, life) = (header.from, header.life);
        let Some(peer) = self.cx.peers.get(from) else { return Acquaintance::Nobody };
        let (known, told) = (peer.life, peer.told);
        let outlived = known.is_some_and(|known| {
            life.incarnation < known.incarnation
                || (life.incarnation == known.incarnation && life.nonce != known.nonce)
        });
        // Others may have told of this life before it speaks itself: what it told of an earlier one stands.
        let forgot = outlived || told.is_some_and(|(of, lsn)| of != life && header.lsn < lsn);
        let hidden = known == Some(life) && planted!(HearsayHidesRollback);
        if forgot && !hidden && !planted!(RollbackNotSeen) {
            // Before birth it may be another identity, whose lives count from 1.
            let met = self.cx.memory.durable().met.get(&from) == Some(&header.identity);
            if met || self.cx.memory.own().formation.is_some() {
                let newest = if outlived { known } else { told.map(|(of, _)| of) };
                let incarnation = newest.map_or(life.incarnation, |newest| newest.incarnation);
                let lsn = told.map_or(Lsn(0), |(_, lsn)| lsn);
                self.cx.reply(from, life.nonce, Body::RolledBack { incarnation, lsn });
            }
            return Acquaintance::Outsider;
        }
        if known != Some(life) {
            self.learn_life(from, life);
        }
        if self.cx.memory.durable().lives.get(&from) != Some(&life) {
            self.cx.note(Note::PeerRestarted(from, life.incarnation));
            self.cx.write(Record::Life(from, Some(life)));
        }
        Acquaintance::Member
    }

    /// A newer life of `member`: whatever an older one said counts no more.
    fn learn_life(&mut self, member: MemberId, life: Life) {
        let me = self.cx.settings.me;
        if member == me || self.cx.peers.life_of(member).is_some_and(|known| known >= life) {
            return;
        }
        let Some(peer) = self.cx.peers.get_mut(member) else { return };
        peer.life = Some(life);
        peer.answered = None;
        if !planted!(MirrorKeptOverRestart) {
            peer.mirror = None;
        }
        peer.clock = None;
        self.acceptor.outlived(member, life);
    }

    fn hear(&mut self, now: Now, header: &Header) {
        for &(member, life) in &header.known {
            if member == self.cx.settings.me {
                let forgot = (life.incarnation > self.cx.life.incarnation
                    || (life.incarnation == self.cx.life.incarnation && life.nonce != self.cx.life.nonce))
                    && !planted!(RollbackNotSeen);
                if forgot && self.cx.memory.own().formation.is_some() {
                    self.on_rolled_back(life.incarnation, Lsn(0));
                }
            } else {
                self.learn_life(member, life);
            }
        }
        let me = self.cx.settings.me;
        if let Some(peer) = self.cx.peers.get_mut(header.from) {
            peer.heard = Some(now);
            let before = peer.told.filter(|(of, _)| *of == header.life).map(|(_, lsn)| lsn);
            peer.told = Some((header.life, before.max(Some(header.lsn)).unwrap_or(header.lsn)));
            if peer.mirror.is_none() && self.cx.settings.is_site(me) {
                peer.mirror = Some(Mirror::new(header.life.nonce));
            }
        }
        self.commands.heard(&mut self.cx, header.from);
    }

    pub(super) fn on_body(&mut self, now: Now, from: MemberId, nonce: Nonce, body: Body) {
        match body {
            Body::Epoch { ballot, identities } => self.on_epoch(now, ballot, &Value::Identities(identities)),
            Body::Membership { ballot, membership } => {
                self.on_epoch(now, ballot, &Value::Membership(membership));
            }
            Body::Survey { asked, purged } => self.on_survey(now, from, nonce, asked, &purged),
            Body::Surveyed { asked, report } => {
                self.changes.survey.answered(from, nonce, asked, report);
                self.cx.timers.set_boot(Timer::Changes, now.boot);
            }
            Body::RolledBack { incarnation, lsn } => self.on_rolled_back(incarnation, lsn),
            Body::Meet { ask } => self.on_meet(now, from, nonce, ask),
            Body::Met { ask, identities, born } => self.on_met(now, from, ask, &identities, born),
            Body::RecoverAsk { after } => self.cx.on_recover_ask(from, nonce, after),
            Body::RecoverPage { after, registers, last, sureness } => {
                let end = last.then_some(sureness);
                self.on_recover_page(now, from, nonce, after.as_ref(), registers, end);
            }
            body if self.cx.votes() => self.on_voter_body(now, from, nonce, body),
            body if planted!(OutsiderCounted) && self.cx.standing == Standing::Quarantined => {
                self.on_voter_body(now, from, nonce, body);
            }
            _ => {}
        }
    }

    fn on_voter_body(&mut self, now: Now, from: MemberId, nonce: Nonce, body: Body) {
        let cx = &mut self.cx;
        match body {
            Body::Prepare { key, ballot, rank } => {
                if let Key::Ownership(ticket) = &key {
                    self.answer_parked(now, ticket); // its timer may be due: those who have waited come first
                }
                self.acceptor.on_prepare(&mut self.cx, now, from, nonce, key, ballot, rank);
            }
            Body::Accept { key, ballot, value, attempt, wish } => {
                if self.acceptor.on_accept(cx, now, from, nonce, &key, ballot, &value, attempt, wish) {
                    self.look_again(now, &key, Some(from));
                }
            }
            Body::Chosen { key, ballot, value } => self.on_chosen(now, &key, ballot, &value),
            Body::Promise { key, ballot, accepted, context } => {
                self.on_promise(now, from, nonce, &key, ballot, accepted.map(|accepted| *accepted), context);
            }
            Body::Nack { key, ballot, promised } => self.on_nack(now, from, &key, ballot, promised),
            Body::Leased { ticket, ballot, holder, remaining } => {
                self.on_leased(now, from, ticket, ballot, holder, remaining);
            }
            Body::Accepted { key, ballot, attempt } => {
                self.on_accepted(now, from, nonce, &key, ballot, attempt);
            }
            Body::Heartbeat { seq } => self.acceptor.on_heartbeat(cx, now, from, nonce, seq),
            Body::Ack { seq, support, chosen, clock } => {
                self.on_ack(now, from, seq, support, chosen, clock);
            }
            Body::Ping { seq } => cx.reply(from, nonce, Body::Pong { seq }),
            Body::Pong { seq } => self.on_pong(now, from, seq),
            Body::ListAsk { seq, after } => self.acceptor.on_list_ask(cx, now, from, nonce, seq, after),
            Body::Listing { seq, entries, support, last, .. } => {
                self.on_listing(now, from, seq, Page { entries, digest: Digest(support), last });
            }
            Body::Compare { after, entries, last } => self.on_compare(now, from, after, &entries, last),
            Body::Want { keys } => cx.on_want(from, &keys),
            Body::Settle { ticket, id } => self.on_settle(now, from, nonce, &ticket, id),
            Body::Settled { ticket, id, ownership, intent } => {
                if !self.told_manual(now, from, &ticket, id, &ownership, intent.is_some()) {
                    let cx = &mut self.cx;
                    self.commands.on_settled(cx, now, &ticket, id, ownership, intent.as_deref());
                }
            }
            Body::Willing { ticket, id } => self.on_willing(now, from, nonce, &ticket, id),
            Body::Willingness { ticket, id, refusal } => {
                self.on_willingness(now, from, &ticket, id, refusal);
            }
            Body::HeardAsk { site, id } => self.commands.on_heard_ask(cx, from, nonce, site, id),
            Body::Heard { id } => self.commands.on_heard(cx, id),
            Body::Forgo { tickets } => self.acceptor.on_forgo(from, &tickets),
            Body::Turn { id, turn } => self.errands.on_turn(cx, now, from, id, turn),
            Body::Entrust { ticket, id, errand, turn } => {
                self.on_entrust(now, (from, nonce, id), &ticket, errand, turn);
            }
            Body::Entrusted { id, reply } => self.on_entrusted(now, from, id, reply),
            Body::Epoch { .. }
            | Body::Membership { .. }
            | Body::Survey { .. }
            | Body::Surveyed { .. }
            | Body::RolledBack { .. }
            | Body::Meet { .. }
            | Body::Met { .. }
            | Body::RecoverAsk { .. }
            | Body::RecoverPage { .. } => {}
        }
    }
}
