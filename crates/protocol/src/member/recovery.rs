//! A member that may have forgotten looks for witnesses before it votes (docs/dev/protocol.md, "Recovery").

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use sitegate_mutant::planted;

use super::Member;
use super::carry_over::CarryOver;
use super::context::Context;
use super::peers::Peer;
use super::standing::Standing;
use super::witnesses::{Progress, Recovery};
use crate::durable::{Duty, Record};
use crate::ids::{Incarnation, Lsn, MemberId, Nonce};
use crate::key::Key;
use crate::membership::MembershipPhase;
use crate::message::{Body, RECOVER_PAGE, Sureness};
use crate::note::Note;
use crate::quorum::witnesses;
use crate::register::Register;
use crate::timer::{Soonest, Timer};
use crate::value::Value;
use sitegate_types::{Guard, Now};

impl Member {
    pub(super) fn begin_recovery(&mut self, now: Now) {
        let cx = &mut self.cx;
        if cx.memory.own().duty == Duty::None {
            cx.write_own(|own| own.duty = Duty::Look);
        }
        cx.standing = Standing::Recovering(Recovery::new(now));
        cx.note(Note::Recovering);
        cx.timers.set_boot(Timer::Standing, now.boot);
    }

    /// Asks everybody who has not told everything for certain; trusts the disk when nobody answers for too long.
    pub(super) fn ask_recovery(&mut self, now: Now) {
        let cx = &mut self.cx;
        let wait = cx.settings.timing.recovery_wait.max(cx.longest_guard());
        let Standing::Recovering(recovery) = &mut cx.standing else { return };
        recovery.forget_outlived(&cx.peers);
        let sure = recovery.sure();
        let questions = recovery.questions(cx.settings.others());
        let waited = now.certainly_past(recovery.since, wait);
        if waited && cx.settings.trust_disk && cx.memory.own().duty == Duty::Look {
            let needed = witnesses(cx.settings.n());
            let narrow = |count: usize| u8::try_from(count).unwrap_or(u8::MAX);
            cx.note(Note::TrustsDisk { answered: narrow(sure), needed: narrow(needed) });
            return self.finish_recovery(now);
        }
        for (id, after) in questions {
            cx.send(id, Body::RecoverAsk { after });
        }
        // A page on its way is given the time of a few round trips before it is asked for again.
        cx.timers.set_boot(Timer::Standing, now.boot.plus(cx.settings.timing.retry().times(2)));
        if cx.settings.n() == 1 {
            self.try_recover(now); // a sole voter has nobody to wait for
        }
    }

    pub(super) fn on_recover_page(
        &mut self,
        now: Now,
        from: MemberId,
        nonce: Nonce,
        after: Option<&Key>,
        registers: Vec<(Key, Register)>,
        end: Option<Sureness>,
    ) {
        let (recovery, recovers) = match (&mut self.cx.standing, &mut self.carry_over) {
            (Standing::Recovering(recovery), _) => (recovery, true),
            (_, CarryOver::Copying(copies)) => (&mut **copies, false),
            _ => return,
        };
        match recovery.told(from, nonce, after, registers, end) {
            Progress::Nothing => {}
            Progress::More(after) => self.cx.send(from, Body::RecoverAsk { after }),
            Progress::All if recovers => self.try_recover(now),
            Progress::All => self.drive_carry_over(now),
        }
    }

    fn try_recover(&mut self, now: Now) {
        let Standing::Recovering(recovery) = &self.cx.standing else { return };
        let told = recovery.ended(&self.cx.peers);
        let sets = self.cx.voter_sets(recovery);
        if sets.iter().all(|voters| self.cx.has_witnesses(voters, &told)) {
            let sure = |voters: &BTreeSet<MemberId>| {
                voters.iter().filter(|id| told.get(id) == Some(&Sureness::Sure)).count()
            };
            if sets.iter().all(|voters| sure(voters) >= witnesses(voters.len()))
                && !planted!(PurgedValueRevived)
            {
                for key in self.cx.purged_since(recovery) {
                    self.cx.write(Record::Purge(key.clone()));
                    self.acceptor.forget(&self.cx, &key);
                }
            }
            self.cx.note(Note::Recovered);
            self.cx.is_recovered = true;
            self.finish_recovery(now);
        }
    }

    /// Adopts the most that anybody knows, and contradicts nothing that this member may have said.
    fn finish_recovery(&mut self, now: Now) {
        let Standing::Recovering(recovery) = core::mem::replace(&mut self.cx.standing, Standing::Quarantined)
        else {
            return;
        };
        let mut registers = self.cx.memory.durable().registers.clone();
        registers.values_mut().for_each(Register::doubt);
        for (key, witness) in recovery.registers() {
            registers.or_default(key.clone()).recover(witness);
        }
        for (key, mut register) in registers {
            let own = register.clone();
            register.recover(&own);
            self.acceptor.register_changed(&mut self.cx, &key, register, Some(now));
        }
        if self.cx.memory.own().duty == Duty::Settle && !planted!(SettlingSkipped) {
            self.cx.standing = Standing::Settling { since: now };
            self.finish_settling(now, now);
        } else {
            self.finish_duty(now);
        }
    }

    pub(super) fn finish_settling(&mut self, now: Now, since: Now) {
        let guard = Guard::after(since, self.cx.longest_guard());
        if guard.is_over(now) {
            return self.finish_duty(now);
        }
        self.cx.settle_until(now, guard);
    }

    fn finish_duty(&mut self, now: Now) {
        self.cx.write_own(|own| own.duty = Duty::None);
        self.begin_voting(now);
    }

    /// Others remember more of this member than it does itself: it writes that down and starts again.
    pub(super) fn on_rolled_back(&mut self, incarnation: Incarnation, lsn: Lsn) {
        let cx = &mut self.cx;
        if cx.is_over() {
            return;
        }
        let recovers = match cx.standing {
            Standing::Recovering(_) => cx.memory.own().duty != Duty::Look,
            // It will, as soon as it has heard of the formation.
            Standing::Unborn(_) => cx.memory.own().duty == Duty::Recover,
            _ => false,
        };
        let recovered = cx.is_recovered && !planted!(RecoversTwice);
        if (recovers || recovered) && incarnation < cx.life.incarnation {
            // Witnesses have told it of its earlier lives, or will, as it does not trust its disk: the sender only counts more
            // commits of it.
            return cx.write_own(|own| {
                own.lsn_base = own.lsn_base.max(lsn.0);
                if own.duty == Duty::Doubt {
                    own.duty = Duty::Recover;
                }
            });
        }
        cx.recover_anew(incarnation, lsn, Duty::Recover);
    }

    /// This machine may have been put back in time.
    pub(super) fn on_suspicion(&mut self) {
        let older = self.cx.memory.own().duty == Duty::Recover;
        // It goes on counting its commits from where it is: should that be too few, others say so.
        let duty = if older { Duty::Recover } else { Duty::Doubt };
        self.cx.recover_anew(self.cx.life.incarnation, Lsn(0), duty);
    }
}

impl Context {
    /// Each set of voters in whose majorities this member may have voted last: today's, those before an unsettled change, and
    /// those of a next epoch that it may have entered and forgotten.
    fn voter_sets(&self, recovery: &Recovery) -> Vec<BTreeSet<MemberId>> {
        let mut sets = Vec::from([self.settings.voters().collect()]);
        if let Some(MembershipPhase::CarryingOver { before }) =
            self.settings.membership.as_ref().map(|all| &all.phase)
        {
            sets.extend((!planted!(WitnessesOfNewVotersOnly)).then(|| before.clone()));
        }
        let registers = recovery.register(&Key::Identities).chain(self.memory.register(&Key::Identities));
        let proposed = registers.filter_map(Register::accepted).map(|accepted| &accepted.value);
        let next = proposed.filter(|value| self.is_next_epoch(value) && !planted!(NextVotersOverlooked));
        sets.extend(next.filter_map(Value::membership).map(|membership| membership.voters()));
        sets
    }

    /// The registers of which this member's disk has an old value, and no witness any: they were purged, or nothing was ever chosen.
    fn purged_since(&self, recovery: &Recovery) -> Vec<Key> {
        let Some(membership) = self.settings.membership.as_ref().filter(|all| !all.purged.is_empty()) else {
            return Vec::new();
        };
        let is_gone = |(key, register): &(&Key, &Register)| {
            // Only its site votes on a claim.
            matches!(key, Key::Ownership(_) | Key::Intent(_) | Key::Attributes(..))
                && register.accepted().is_some_and(|ours| ours.ballot.round() <= membership.floor)
                && recovery.register(key).all(|theirs| theirs.accepted().is_none())
        };
        self.memory.durable().registers.iter().filter(is_gone).map(|(key, _)| key.clone()).collect()
    }

    /// Whether every majority of `voters` has a member among those that have `told` all, and has its newest disk.
    fn has_witnesses(&self, voters: &BTreeSet<MemberId>, told: &BTreeMap<MemberId, Sureness>) -> bool {
        let needed = witnesses(voters.len());
        let others = || voters.iter().filter(|id| **id != self.me()).map(|id| told.get(id).copied());
        let sure = others().filter(|end| *end == Some(Sureness::Sure)).count();
        let newest =
            others().flatten().filter(|end| *end != Sureness::Amnesic || planted!(AmnesicCounted)).count();
        let own = voters.contains(&self.me()) && self.has_newest_disk();
        // Everybody has been asked, and whatever majority there was has somebody among those with their newest disks.
        let all_disks = others().all(|end| end.is_some()) && newest + usize::from(own) >= needed;
        all_disks || sure + usize::from(planted!(RecoveryFromFewer)) >= needed
    }

    /// Starts again, above `incarnation`, and with `duty`.
    fn recover_anew(&mut self, incarnation: Incarnation, lsn: Lsn, duty: Duty) {
        self.write_own(|own| {
            own.incarnation = own.incarnation.max(incarnation);
            own.lsn_base = own.lsn_base.max(lsn.0);
            if own.duty != Duty::Settle {
                own.duty = duty;
            }
        });
        self.note(Note::RolledBack);
        self.start_again();
    }

    /// The asker's life is written down with this step, before the answer leaves.
    pub(super) fn on_recover_ask(&mut self, from: MemberId, nonce: Nonce, after: Option<Key>) {
        let sureness = match self.votes() || planted!(UnsureWitness) {
            true => Sureness::Sure,
            false if self.has_newest_disk() && self.has_asked_all() => Sureness::Unsure,
            false => Sureness::Amnesic,
        };
        if self.memory.own().formation.is_none() || self.standing == Standing::Quarantined {
            return;
        }
        let all = &self.memory.durable().registers;
        let later = all.first(RECOVER_PAGE + 1, |key, _| Some(key) > after.as_ref());
        let mut registers: Vec<(Key, Register)> =
            later.map(|(key, register)| (key.clone(), register.clone())).collect();
        // A configuration may fill a packet by itself.
        let text = registers.iter().position(|(key, _)| matches!(key, Key::Configuration(_)));
        let length = text.map_or(RECOVER_PAGE, |place| place.clamp(1, RECOVER_PAGE));
        let last = registers.len() <= length;
        registers.truncate(length);
        self.reply(from, nonce, Body::RecoverPage { after, registers, last, sureness });
    }

    /// Whether everybody else had the opportunity to say that they know more of this member than its disk does.
    fn has_asked_all(&self) -> bool {
        let Standing::Recovering(recovery) = &self.standing else { return false };
        let told = recovery.ended(&self.peers);
        self.settings.voters().all(|voter| voter == self.me() || told.contains_key(&voter))
    }

    /// Whether its disk is its newest, as far as anybody has told it.
    fn has_newest_disk(&self) -> bool {
        matches!(self.memory.own().duty, Duty::None | Duty::Look | Duty::Doubt)
    }

    /// Looks at the standing again when `guard` may be over.
    fn settle_until(&mut self, now: Now, guard: Guard) {
        let mut soonest = Soonest::default();
        soonest.guard(guard, now);
        self.timers.set(Timer::Standing, soonest.timeouts);
    }

    /// Written so that the journal can tell whose life a vote was from.
    pub(super) fn forget_life(&mut self, member: MemberId) {
        if let Some(peer) = self.peers.get_mut(member) {
            *peer = Peer::default();
        }
        self.write(Record::Life(member, None));
    }
}
