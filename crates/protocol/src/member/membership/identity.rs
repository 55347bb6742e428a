//! Identities: who is one of us, and how somebody with a new identity comes back (docs/dev/protocol.md, "Identities").

use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Now, Span};

use crate::command::CommandRefusal;
use crate::durable::Duty;
use crate::frame::Header;
use crate::ids::{Ballot, Identity, MemberId, Nonce};
use crate::key::Key;
use crate::member::context::Context;
use crate::member::lost_hosts;
use crate::member::peers::UnknownIdentity;
use crate::member::standing::Standing;
use crate::membership::{Identities, MemberStatus};
use crate::message::Body;
use crate::note::Note;
use crate::timer::Timer;
use crate::value::Value;

/// How often a quarantined member shows itself.
const ANNOUNCE_EVERY: Span = Span::from_secs(1);

/// An unknown identity that has missed so many of its announcements may have gone.
const ANNOUNCEMENTS_MISSED_MAX: u64 = 5;

/// A member that was not heard for so many heartbeats may be dead.
const BEATS_MISSED_MAX: u64 = 3;

/// What a command that readmits a member has looked at: later events do not change what it asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Readmission {
    pub(crate) member: MemberId,
    pub(crate) identity: Identity,
    pub(crate) replaces: Identity,
}

/// Somebody under the name of a member, with an identity that is not the formation's.
pub(crate) fn on_unknown(cx: &mut Context, now: Now, header: &Header) {
    let Some(peer) = cx.peers.get_mut(header.from) else { return };
    match &mut peer.unknown {
        Some(known) if known.identity == header.identity => known.heard = now,
        unknown => {
            *unknown = Some(UnknownIdentity { identity: header.identity, since: now, heard: now });
            if cx.settings.status(header.from) != MemberStatus::Joining {
                cx.note(Note::Stranger(header.from));
            }
        }
    }
    tell_epoch(cx, header.from, header.life.nonce);
}

pub(crate) fn tell_epoch(cx: &mut Context, to: MemberId, nonce: Nonce) {
    let Some(identities) = cx.memory.own().formation.clone() else { return };
    let accepted = cx.memory.accepted(&Key::Identities);
    let known = if planted!(EpochByOwnVote) {
        accepted.map(|a| a.ballot)
    } else {
        cx.memory.chosen_at(&Key::Identities)
    };
    // Its own vote may be for a ballot that only confirms them, and is not chosen yet.
    let ballot = accepted
        .filter(|a| known == Some(a.ballot) && a.value.identities() == Some(&identities))
        .map(|a| a.ballot);
    let ballot = ballot.unwrap_or(Ballot::ZERO);
    let body = match cx.memory.durable().membership.clone() {
        Some(membership) => Body::Membership { ballot, membership },
        None => Body::Epoch { ballot, identities },
    };
    cx.reply(to, nonce, body);
}

/// Others live in a formation that this member is not in. That is no news if they `expect` it.
pub(crate) fn quarantine(cx: &mut Context, now: Now, expect: bool) {
    if cx.standing != Standing::Quarantined {
        cx.standing = Standing::Quarantined;
        if !expect {
            cx.note(Note::Quarantined);
        }
        cx.timers.set_boot(Timer::Standing, now.boot.plus(ANNOUNCE_EVERY));
    }
}

/// A quarantined member shows its identity, so that it can be readmitted.
pub(crate) fn announce(cx: &mut Context, now: Now) {
    let ask = cx.request_id();
    cx.send_to_others(&Body::Meet { ask });
    cx.timers.set_boot(Timer::Standing, now.boot.plus(ANNOUNCE_EVERY));
}

/// What readmitting `member` would mean now.
///
/// # Errors
/// Why it cannot be: no new identity is announced under its name, or the identity that would be replaced is or may be alive.
pub(crate) fn readmission_of(
    cx: &Context,
    now: Now,
    member: MemberId,
) -> Result<Readmission, CommandRefusal> {
    let none = || CommandRefusal::NotQuarantined(member);
    let formation = cx.memory.own().formation.as_ref().ok_or_else(none)?;
    let replaces = *formation.of.get(&member).ok_or_else(none)?;
    let identity = newcomer(cx, now, member)?;
    match lost_hosts::ticket_at(cx, member) {
        Some(ticket) => Err(CommandRefusal::RunsAlone(ticket, member)),
        None => Ok(Readmission { member, identity, replaces }),
    }
}

/// The new identity that is announced under the name of `member`.
///
/// # Errors
/// There is none, or the identity that it would replace is alive.
pub(crate) fn newcomer(cx: &Context, now: Now, member: MemberId) -> Result<Identity, CommandRefusal> {
    let none = || CommandRefusal::NotQuarantined(member);
    let peer = cx.peers.get(member).ok_or_else(none)?;
    let patience = ANNOUNCE_EVERY.times(ANNOUNCEMENTS_MISSED_MAX);
    let unknown = peer.unknown.filter(|s| now.since_at_most(s.heard) < patience).ok_or_else(none)?;
    let beats = cx.settings.timing.heartbeat.times(BEATS_MISSED_MAX);
    if peer.heard.is_some_and(|at| at > unknown.since && now.since_at_most(at) < beats) {
        return Err(CommandRefusal::Heard(member));
    }
    Ok(unknown.identity)
}

/// Whether `readmission` is carried out, by whomever.
pub(crate) fn is_readmitted(cx: &Context, readmission: &Readmission) -> bool {
    let formation = cx.memory.own().formation.as_ref();
    formation.is_some_and(|f| f.of.get(&readmission.member) == Some(&readmission.identity))
}

/// Whom `value` replaces: they have no say in it, whoever asked for it.
pub(crate) fn replaced_by(cx: &Context, value: &Value) -> Vec<MemberId> {
    match (value.identities(), &cx.memory.own().formation) {
        (Some(next), Some(ours)) => changed(ours, next).collect(),
        _ => Vec::new(),
    }
}

/// From here on this member speaks in the new epoch, once that is durable; one that is `readmitted` begins a new life.
pub(crate) fn enter_epoch(cx: &mut Context, identities: &Identities, readmitted: bool) {
    cx.out.begin_epoch();
    cx.memory.header_changed(planted!(EpochBeforeCommit));
    if readmitted {
        // Above every life of the name's earlier identity: registers and leases still speak of those.
        cx.life.incarnation = cx.life.incarnation.max(identities.epoch.first_incarnation());
        let (me, life) = (cx.me(), cx.life);
        if let Some(peer) = cx.peers.get_mut(me) {
            peer.life = Some(life);
        }
    }
    let incarnation = cx.life.incarnation;
    cx.write_own(|own| {
        own.formation = Some(identities.clone());
        if readmitted {
            own.duty = Duty::Settle;
            own.incarnation = incarnation;
        }
    });
    cx.note(Note::EpochChanged(identities.epoch));
}

/// Who has another identity in `next`, or is new there.
pub(crate) fn changed<'a>(
    before: &'a Identities,
    next: &'a Identities,
) -> impl Iterator<Item = MemberId> + 'a {
    next.of.iter().filter(|(id, identity)| before.of.get(*id) != Some(identity)).map(|(id, _)| *id)
}
