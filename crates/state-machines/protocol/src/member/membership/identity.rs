//! Identities: detecting unknown ones, and readmitting a member under a new one
//! (docs/dev/protocol.md, "Identities").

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

/// How often a quarantined member announces itself.
const ANNOUNCE_EVERY: Span = Span::from_secs(1);

/// An unknown identity that has missed this many announcements may have gone.
const ANNOUNCEMENTS_MISSED_MAX: u64 = 5;

/// A member that has missed this many heartbeats may be dead.
const BEATS_MISSED_MAX: u64 = 3;

/// The identities that a readmission was given for. Later events do not change them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Readmission {
    pub(crate) member: MemberId,
    pub(crate) identity: Identity,
    pub(crate) replaces: Identity,
}

/// Handles a frame from a known member's name with an unknown identity.
pub(crate) fn on_unknown(cx: &mut Context, now: Now, header: &Header) {
    let Some(peer) = cx.peers.get_mut(header.from) else { return };
    match &mut peer.unknown {
        Some(known) if known.identity == header.identity => known.heard = now,
        unknown => {
            *unknown = Some(UnknownIdentity { identity: header.identity, since: now, heard: now });
            if cx.settings.status(header.from) != MemberStatus::Joining {
                cx.note(Note::UnknownIdentity(header.from));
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
    // This member's own vote may be for a ballot that only confirms the identities, and is not chosen yet.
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

/// Quarantines this member, whose identity the formation does not have. That is not logged if the formation
/// is known to `expect` a new member.
pub(crate) fn quarantine(cx: &mut Context, now: Now, expect: bool) {
    if cx.standing != Standing::Quarantined {
        cx.standing = Standing::Quarantined;
        if !expect {
            cx.note(Note::Quarantined);
        }
        cx.timers.set_boot(Timer::Standing, now.boot.plus(ANNOUNCE_EVERY));
    }
}

/// Announces a quarantined member's identity, so that it can be readmitted.
pub(crate) fn announce(cx: &mut Context, now: Now) {
    let ask = cx.request_id();
    cx.send_to_others(&Body::Meet { ask });
    cx.timers.set_boot(Timer::Standing, now.boot.plus(ANNOUNCE_EVERY));
}

/// The readmission that a command for `member` would perform now.
///
/// # Errors
/// If no new identity is announced under that name, or the old one is or may be alive.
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
/// If there is none, or the identity that it would replace is alive.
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

/// Whether `readmission` has taken effect, through any member's command.
pub(crate) fn is_readmitted(cx: &Context, readmission: &Readmission) -> bool {
    let formation = cx.memory.own().formation.as_ref();
    formation.is_some_and(|f| f.of.get(&readmission.member) == Some(&readmission.identity))
}

/// The members whose identities `value` replaces. Their votes do not count for it.
pub(crate) fn replaced_by(cx: &Context, value: &Value) -> Vec<MemberId> {
    match (value.identities(), &cx.memory.own().formation) {
        (Some(next), Some(ours)) => changed(ours, next).collect(),
        _ => Vec::new(),
    }
}

/// Enters a new epoch, which frames carry once it is durable. A `readmitted` member also begins a new life.
pub(crate) fn enter_epoch(cx: &mut Context, identities: &Identities, readmitted: bool) {
    cx.out.begin_epoch();
    cx.memory.header_changed(planted!(EpochBeforeCommit));
    if readmitted {
        // Go above every life of the earlier identity, which registers and leases may still name.
        cx.life.incarnation = cx.life.incarnation.max(identities.epoch.first_incarnation());
        let me = cx.me();
        let life = cx.life;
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

/// The members that have another identity in `next`, or are new there.
pub(crate) fn changed<'a>(
    before: &'a Identities,
    next: &'a Identities,
) -> impl Iterator<Item = MemberId> + 'a {
    next.of.iter().filter(|(id, identity)| before.of.get(*id) != Some(identity)).map(|(id, _)| *id)
}
