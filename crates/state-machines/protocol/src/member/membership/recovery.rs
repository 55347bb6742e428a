//! Recovery: a member whose disk may have lost writes fetches its peers' registers before it votes
//! (docs/dev/protocol.md, "Recovery"). A peer that supplies them is a *recovery peer*.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Guard, Now};

use super::recovery_peers::Recovery;
use crate::durable::{Duty, Record};
use crate::ids::{Incarnation, Lsn, MemberId, Nonce};
use crate::key::Key;
use crate::member::consensus::acceptor::Acceptor;
use crate::member::context::Context;
use crate::member::standing::Standing;
use crate::membership::MembershipPhase;
use crate::message::{Body, RECOVER_PAGE, Sureness};
use crate::note::Note;
use crate::quorum::recovery_peers;
use crate::register::{Accepted, Register};
use crate::timer::{Soonest, Timer};
use crate::value::Value;

pub(crate) fn begin(cx: &mut Context, now: Now) {
    if cx.memory.own().duty == Duty::None {
        cx.write_own(|own| own.duty = Duty::Look);
    }
    cx.standing = Standing::Recovering(Recovery::new(now));
    cx.note(Note::Recovering);
    cx.timers.set_boot(Timer::Standing, now.boot);
}

/// Asks every peer that has not sent its complete state, and trusts the own disk if too few answer in time.
/// Returns whether the member may now vote.
#[must_use]
pub(crate) fn ask(cx: &mut Context, acceptor: &mut Acceptor, now: Now) -> bool {
    let wait = cx.settings.timing.recovery_wait.max(cx.longest_guard());
    let Standing::Recovering(recovery) = &mut cx.standing else { return false };
    recovery.forget_outlived(&cx.peers);
    let sure = recovery.sure();
    let questions = recovery.questions(cx.settings.others());
    let waited = now.certainly_past(recovery.since, wait);
    if waited && may_trust_disk(cx) {
        let needed = recovery_peers(cx.settings.n());
        let narrow = |count: usize| u8::try_from(count).unwrap_or(u8::MAX);
        cx.note(Note::TrustsDisk { answered: narrow(sure), needed: narrow(needed) });
        return finish(cx, acceptor, now, true);
    }
    for (id, after) in questions {
        cx.send(id, Body::RecoverAsk { after });
    }
    // A page in transit gets a few round trips before it is requested again.
    cx.timers.set_boot(Timer::Standing, now.boot.plus(cx.settings.timing.retry().times(2)));
    // A sole voter has no peer to wait for.
    cx.settings.n() == 1 && try_finish(cx, acceptor, now)
}

/// Whether this member votes from its own disk if too few peers answer in time.
pub(crate) fn may_trust_disk(cx: &Context) -> bool {
    cx.settings.trust_disk && cx.memory.own().duty == Duty::Look
}

/// Finishes the recovery if enough peers have answered. Returns whether the member may now vote.
#[must_use]
pub(crate) fn try_finish(cx: &mut Context, acceptor: &mut Acceptor, now: Now) -> bool {
    let Standing::Recovering(recovery) = &cx.standing else { return false };
    let told = recovery.ended(&cx.peers);
    let sets = voter_sets(cx, recovery);
    if sets.iter().all(|voters| has_recovery_peers(cx, voters, &told)) {
        let sure = |voters: &BTreeSet<MemberId>| {
            voters.iter().filter(|id| told.get(id) == Some(&Sureness::Sure)).count()
        };
        if sets.iter().all(|voters| sure(voters) >= recovery_peers(voters.len()))
            && !planted!(PurgedValueRevived)
        {
            for key in purged_since(cx, recovery) {
                cx.write(Record::Purge(key.clone()));
                acceptor.forget(cx, &key);
            }
        }
        cx.note(Note::Recovered);
        cx.is_recovered = true;
        return finish(cx, acceptor, now, false);
    }
    false
}

/// Adopts the newest values that any peer has, and raises the promises above all that this member may have
/// given. Returns whether the member may now vote.
///
/// A member that `trusts` its disk assumes that its earlier life has ended. So the guards that began with
/// this process cover every lease on that disk.
#[must_use]
fn finish(cx: &mut Context, acceptor: &mut Acceptor, now: Now, trusts: bool) -> bool {
    let Standing::Recovering(recovery) = core::mem::replace(&mut cx.standing, Standing::Quarantined) else {
        return false;
    };
    let mut registers = cx.memory.durable().registers.clone();
    registers.values_mut().for_each(Register::doubt);
    for (key, recovery_peer) in recovery.registers() {
        registers.or_default(key.clone()).recover(recovery_peer);
    }
    for (key, mut register) in registers {
        let own = register.clone();
        register.recover(&own);
        let ballot = |accepted: &Accepted| accepted.ballot;
        let is_known = cx.memory.accepted(&key).map(ballot) == register.accepted().map(ballot);
        let is_guarded = trusts && (is_known || planted!(AdoptedValueGuardedFromStart));
        acceptor.register_changed(cx, &key, register, (!is_guarded).then_some(now));
    }
    if cx.memory.own().duty == Duty::Settle && !planted!(SettlingSkipped) {
        cx.standing = Standing::Settling { since: now };
        return finish_settling(cx, now, now);
    }
    cx.write_own(|own| own.duty = Duty::None);
    true
}

/// Ends a readmitted member's wait if the longest lease has passed. Returns whether the member may now vote.
#[must_use]
pub(crate) fn finish_settling(cx: &mut Context, now: Now, since: Now) -> bool {
    let guard = Guard::after(since, cx.longest_guard());
    if guard.is_over(now) {
        cx.write_own(|own| own.duty = Duty::None);
        return true;
    }
    settle_until(cx, now, guard);
    false
}

/// Handles evidence that peers have seen a later state of this member: records that, and restarts.
pub(crate) fn on_rolled_back(cx: &mut Context, incarnation: Incarnation, lsn: Lsn) {
    if cx.is_over() {
        return;
    }
    let recovers = match cx.standing {
        Standing::Recovering(_) => cx.memory.own().duty != Duty::Look,
        // The member will recover as soon as it learns of the formation.
        Standing::Bootstrapping(_) => cx.memory.own().duty == Duty::Recover,
        _ => false,
    };
    let recovered = cx.is_recovered && !planted!(RecoversTwice);
    if (recovers || recovered) && incarnation < cx.life.incarnation {
        // The member has recovered its earlier lives' state, or will, since it does not trust its disk. Only
        // its commit count is behind the sender's.
        return cx.write_own(|own| {
            own.lsn_base = own.lsn_base.max(lsn.0);
            if own.duty == Duty::Doubt {
                own.duty = Duty::Recover;
            }
        });
    }
    restart(cx, incarnation, lsn, Duty::Recover);
}

/// Restarts because this machine may have been restored from a snapshot.
pub(crate) fn on_suspicion(cx: &mut Context) {
    let older = cx.memory.own().duty == Duty::Recover;
    // The commit count stays as it is. If it is too low, peers reply with `RolledBack`.
    let duty = if older { Duty::Recover } else { Duty::Doubt };
    restart(cx, cx.life.incarnation, Lsn(0), duty);
}

/// Each set of voters in whose majorities this member may have voted last: the current one, the one before an
/// unsettled change, and that of a next epoch which it may have entered and lost.
fn voter_sets(cx: &Context, recovery: &Recovery) -> Vec<BTreeSet<MemberId>> {
    let mut sets = Vec::from([cx.settings.voters().collect()]);
    if let Some(MembershipPhase::CarryingOver { before }) =
        cx.settings.membership.as_ref().map(|all| &all.phase)
    {
        sets.extend((!planted!(RecoveryPeersOfNewVotersOnly)).then(|| before.clone()));
    }
    let registers = recovery.register(&Key::Identities).chain(cx.memory.register(&Key::Identities));
    let proposed = registers.filter_map(Register::accepted).map(|accepted| &accepted.value);
    let next = proposed.filter(|value| cx.is_next_epoch(value) && !planted!(NextVotersOverlooked));
    sets.extend(next.filter_map(Value::membership).map(|membership| membership.voters()));
    sets
}

/// The registers that have an old value on this member's disk, but none at any peer. They were purged, or
/// nothing was ever chosen.
fn purged_since(cx: &Context, recovery: &Recovery) -> Vec<Key> {
    let Some(membership) = cx.settings.membership.as_ref().filter(|all| !all.purged.is_empty()) else {
        return Vec::new();
    };
    let is_gone = |(key, register): &(&Key, &Register)| {
        // A claim has only one voter: its site.
        matches!(key, Key::Ownership(_) | Key::Intent(_) | Key::Attributes(..))
            && register.accepted().is_some_and(|ours| ours.ballot.round() <= membership.floor)
            && recovery.register(key).all(|theirs| theirs.accepted().is_none())
    };
    cx.memory.durable().registers.iter().filter(is_gone).map(|(key, _)| key.clone()).collect()
}

/// Whether every majority of `voters` includes a member that has sent all of its registers and has its newest
/// disk.
fn has_recovery_peers(
    cx: &Context,
    voters: &BTreeSet<MemberId>,
    told: &BTreeMap<MemberId, Sureness>,
) -> bool {
    let needed = recovery_peers(voters.len());
    let others = || voters.iter().filter(|id| **id != cx.me()).map(|id| told.get(id).copied());
    let sure = others().filter(|end| *end == Some(Sureness::Sure)).count();
    let newest = others().flatten().filter(|end| *end != Sureness::Stale || planted!(StaleCounted)).count();
    let own = voters.contains(&cx.me()) && has_newest_disk(cx);
    // All voters have answered, and every possible majority includes one that has its newest disk.
    let all_disks = others().all(|end| end.is_some()) && newest + usize::from(own) >= needed;
    all_disks || sure + usize::from(planted!(RecoveryFromFewer)) >= needed
}

/// Restarts with this `duty`, above `incarnation`.
fn restart(cx: &mut Context, incarnation: Incarnation, lsn: Lsn, duty: Duty) {
    cx.write_own(|own| {
        own.incarnation = own.incarnation.max(incarnation);
        own.lsn_base = own.lsn_base.max(lsn.0);
        if own.duty != Duty::Settle {
            own.duty = duty;
        }
    });
    cx.note(Note::RolledBack);
    cx.start_again();
}

/// Replies with a page of registers. The asker's life is committed in the same step, before the reply leaves.
pub(crate) fn on_ask(cx: &mut Context, from: MemberId, nonce: Nonce, after: Option<Key>) {
    let sureness = match cx.votes() || planted!(UnsureRecoveryPeer) {
        true => Sureness::Sure,
        false if has_newest_disk(cx) && has_asked_all(cx) => Sureness::Unsure,
        false => Sureness::Stale,
    };
    if cx.memory.own().formation.is_none() || cx.standing == Standing::Quarantined {
        return;
    }
    let all = &cx.memory.durable().registers;
    let later = all.first(RECOVER_PAGE + 1, |key, _| Some(key) > after.as_ref());
    let mut registers: Vec<(Key, Register)> =
        later.map(|(key, register)| (key.clone(), register.clone())).collect();
    // A configuration may fill a packet by itself.
    let text = registers.iter().position(|(key, _)| matches!(key, Key::Configuration(_)));
    let length = text.map_or(RECOVER_PAGE, |place| place.clamp(1, RECOVER_PAGE));
    let last = registers.len() <= length;
    registers.truncate(length);
    cx.reply(from, nonce, Body::RecoverPage { after, registers, last, sureness });
}

/// Whether every other voter has had the chance to report that this member's disk is stale.
fn has_asked_all(cx: &Context) -> bool {
    let Standing::Recovering(recovery) = &cx.standing else { return false };
    let told = recovery.ended(&cx.peers);
    cx.settings.voters().all(|voter| voter == cx.me() || told.contains_key(&voter))
}

/// Whether this member's disk is its newest, as far as any peer has reported.
pub(crate) fn has_newest_disk(cx: &Context) -> bool {
    matches!(cx.memory.own().duty, Duty::None | Duty::Look | Duty::Doubt)
}

/// Sets the timer for the end of `guard`.
fn settle_until(cx: &mut Context, now: Now, guard: Guard) {
    let mut soonest = Soonest::default();
    soonest.guard(guard, now);
    cx.timers.set(Timer::Standing, soonest.timeouts);
}
