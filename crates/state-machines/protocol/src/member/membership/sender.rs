//! Checks a frame's header. The contents count only if the sender is a member of this epoch, in its newest
//! life.

use sitegate_mutant::planted;
use sitegate_types::Now;

use super::{bootstrap, identity, recovery};
use crate::durable::Record;
use crate::frame::Header;
use crate::ids::{Life, Lsn, MemberId};

use crate::member::consensus::acceptor::Acceptor;
use crate::member::context::Context;
use crate::message::Body;
use crate::mirror::Mirror;
use crate::note::Note;

/// How far a frame's sender is trusted.
pub(crate) enum Sender {
    /// A member of this epoch, in its newest life.
    Member,
    /// Only the sender's messages about identities count.
    Outsider,
    /// None of the sender's messages count.
    Ignored,
}

pub(crate) fn classify(
    cx: &mut Context,
    acceptor: &mut Acceptor,
    now: Now,
    header: &Header,
    brings_members: bool,
) -> Sender {
    let membership = cx.settings.membership.as_ref();
    if membership.is_some_and(|membership| membership.retired.contains_key(&header.from))
        && !planted!(RetiredHeard)
    {
        identity::tell_epoch(cx, header.from, header.life.nonce);
        return Sender::Ignored;
    }
    if let Some(formation) = &cx.memory.own().formation {
        if header.epoch > formation.epoch && brings_members {
            return Sender::Outsider;
        }
        if header.epoch > formation.epoch {
            // Our header shows the sender that we are behind, so it replies with the new epoch.
            cx.reply(header.from, header.life.nonce, Body::Want { keys: alloc::vec::Vec::new() });
            return Sender::Outsider;
        }
        if formation.of.get(&header.from) != Some(&header.identity) && !planted!(OutsiderCounted) {
            identity::on_unknown(cx, now, header);
            return Sender::Outsider;
        }
        if header.epoch < formation.epoch {
            identity::tell_epoch(cx, header.from, header.life.nonce);
            return Sender::Outsider;
        }
    } else if brings_members {
        return Sender::Outsider;
    } else {
        bootstrap::meet(cx, now, header);
    }
    classify_life(cx, acceptor, header)
}

fn classify_life(cx: &mut Context, acceptor: &mut Acceptor, header: &Header) -> Sender {
    let from = header.from;
    let life = header.life;
    let Some(peer) = cx.peers.get(from) else { return Sender::Ignored };
    let known = peer.life;
    let told = peer.told;
    let outlived = known.is_some_and(|known| {
        life.incarnation < known.incarnation
            || (life.incarnation == known.incarnation && life.nonce != known.nonce)
    });
    // Peers may report this life before its own first frame arrives. The commit count from its earlier life
    // still applies.
    let forgot = outlived || told.is_some_and(|(of, lsn)| of != life && header.lsn < lsn);
    let hidden = known == Some(life) && planted!(ReportedHidesRollback);
    if forgot && !hidden && !planted!(RollbackNotSeen) {
        // Before bootstrap the sender may be another identity, whose lives count from 1.
        let met = cx.memory.durable().met.get(&from) == Some(&header.identity);
        if met || cx.memory.own().formation.is_some() {
            let newest = if outlived { known } else { told.map(|(of, _)| of) };
            let incarnation = newest.map_or(life.incarnation, |newest| newest.incarnation);
            let lsn = told.map_or(Lsn(0), |(_, lsn)| lsn);
            cx.reply(from, life.nonce, Body::RolledBack { incarnation, lsn });
        }
        return Sender::Outsider;
    }
    if known != Some(life) {
        learn_life(cx, acceptor, from, life);
    }
    if cx.memory.durable().lives.get(&from) != Some(&life) {
        cx.note(Note::PeerRestarted(from, life.incarnation));
        cx.write(Record::Life(from, Some(life)));
    }
    Sender::Member
}

/// Records a newer life of `member`, which voids all replies of older ones.
fn learn_life(cx: &mut Context, acceptor: &mut Acceptor, member: MemberId, life: Life) {
    let me = cx.settings.me;
    if member == me || cx.peers.life_of(member).is_some_and(|known| known >= life) {
        return;
    }
    let Some(peer) = cx.peers.get_mut(member) else { return };
    peer.life = Some(life);
    peer.answered = None;
    if !planted!(MirrorKeptOverRestart) {
        peer.mirror = None;
    }
    peer.clock = None;
    acceptor.outlived(member, life);
}

pub(crate) fn on_header(cx: &mut Context, acceptor: &mut Acceptor, now: Now, header: &Header) {
    for &(member, life) in &header.known {
        if member == cx.settings.me {
            let forgot = (life.incarnation > cx.life.incarnation
                || (life.incarnation == cx.life.incarnation && life.nonce != cx.life.nonce))
                && !planted!(RollbackNotSeen);
            if forgot && cx.memory.own().formation.is_some() {
                recovery::on_rolled_back(cx, life.incarnation, Lsn(0));
            }
        } else {
            learn_life(cx, acceptor, member, life);
        }
    }
    let me = cx.settings.me;
    if let Some(peer) = cx.peers.get_mut(header.from) {
        peer.heard = Some(now);
        let before = peer.told.filter(|(of, _)| *of == header.life).map(|(_, lsn)| lsn);
        peer.told = Some((header.life, before.max(Some(header.lsn)).unwrap_or(header.lsn)));
        if peer.mirror.is_none() && cx.settings.is_site(me) {
            peer.mirror = Some(Mirror::new(header.life.nonce));
        }
    }
}
