//! Checks the sender of each frame, and passes its messages to their handlers.

use sitegate_mutant::planted;
use sitegate_types::Now;

use crate::digest::Digest;
use crate::frame::ValidFrame;
use crate::ids::{MemberId, Nonce};
use crate::key::Key;
use crate::member::Member;
use crate::member::consensus::compare;
use crate::member::leases::alone;
use crate::member::leases::related::{self};
use crate::member::membership::recovery;
use crate::member::membership::sender::{self, Sender};
use crate::member::standing::Standing;
use crate::message::Body;
use crate::support::Page;
use crate::timer::Timer;
use crate::value::Value;

impl Member {
    pub(crate) fn on_frame(&mut self, now: Now, frame: ValidFrame) {
        let (header, mut bodies) = frame.into_parts();
        if self.cx.standing == Standing::Retired {
            return;
        }
        let brings_members = bodies.iter().any(|body| matches!(body, Body::Membership { .. }));
        let sender = sender::classify(&mut self.cx, &mut self.acceptor, now, &header, brings_members);
        let addressed = header.to == Some(self.cx.life.nonce) || planted!(ReplyToAnother);
        let from = header.from;
        let nonce = header.life.nonce;
        if !addressed {
            bodies.retain(|body| !body.is_reply());
        }
        match sender {
            Sender::Ignored => {}
            Sender::Outsider => {
                bodies.retain(|body| {
                    matches!(body, Body::Epoch { .. } | Body::Membership { .. } | Body::RolledBack { .. })
                });
                for body in bodies {
                    self.on_body(now, from, nonce, body);
                }
            }
            Sender::Member => {
                sender::on_header(&mut self.cx, &mut self.acceptor, now, &header);
                self.commands.heard(&mut self.cx, from);
                self.renewer().mirror_accepts(now, from, &bodies);
                for body in bodies {
                    self.on_body(now, from, nonce, body);
                }
            }
        }
    }

    pub(crate) fn on_body(&mut self, now: Now, from: MemberId, nonce: Nonce, body: Body) {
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
            Body::RolledBack { incarnation, lsn } => recovery::on_rolled_back(&mut self.cx, incarnation, lsn),
            Body::Meet { ask } => self.on_meet(now, from, nonce, ask),
            Body::Met { ask, identities, bootstrapped } => {
                self.on_met(now, from, ask, &identities, bootstrapped);
            }
            Body::RecoverAsk { after } => recovery::on_ask(&mut self.cx, from, nonce, after),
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
                    self.answer_parked(now, ticket); // its timer may be due, and waiting candidates come first
                }
                self.acceptor.on_prepare(&mut self.cx, now, from, nonce, key, ballot, rank);
            }
            Body::Accept { key, ballot, value, attempt, desired } => {
                if self.acceptor.on_accept(cx, now, from, nonce, &key, ballot, &value, attempt, desired) {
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
                self.renewer().on_ack(now, from, seq, support, chosen, clock);
            }
            Body::Ping { seq } => cx.reply(from, nonce, Body::Pong { seq }),
            Body::Pong { seq } => self.renewer().on_pong(now, from, seq),
            Body::ListAsk { seq, after } => self.acceptor.on_list_ask(cx, now, from, nonce, seq, after),
            Body::Listing { seq, entries, support, last, .. } => {
                self.renewer().on_listing(now, from, seq, Page { entries, digest: Digest(support), last });
            }
            Body::Compare { after, entries, last } => self.on_compare(now, from, after, &entries, last),
            Body::Want { keys } => compare::on_want(cx, from, &keys),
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
            Body::Heard { id } => {
                alone::on_heard(cx, now, id);
                self.commands.on_heard(cx, id);
            }
            Body::Forgo { tickets } => self.acceptor.on_forgo(from, &tickets),
            Body::Turn { id, turn } => self.relay.on_turn(cx, now, from, id, turn),
            Body::Entrust { ticket, id, errand, turn } => {
                self.on_entrust(now, (from, nonce, id), &ticket, errand, turn);
            }
            Body::Entrusted { id, reply } => self.on_entrusted(now, from, id, reply),
            Body::StartedAsk { ticket, asked } => {
                related::on_ask(cx, &mut self.tickets, now, (from, nonce), &ticket, asked);
            }
            Body::Started { ticket, asked, token } => {
                related::on_answer(cx, &mut self.tickets, now, &ticket, asked, token);
            }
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
