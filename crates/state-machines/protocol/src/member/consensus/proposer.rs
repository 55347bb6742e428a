//! The proposer: one round at a time per register, from Prepare to chosen (docs/dev/protocol.md, "Messages").
//! The member decides which value to propose, and what follows from a choice.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use litemap::LiteMap;
use sitegate_mutant::planted;
use sitegate_types::{Boot, Now, Span, Table};

use super::round::{Aim, Found, Knowledge, Phase, Promised, Promises, Round};
use super::votes::Votes;
use crate::ids::{Ballot, MemberId, Nonce, TicketName};
use crate::key::Key;
use crate::member::context::Context;
use crate::message::Body;
use crate::ownership::Ownership;
use crate::quorum::readmitters;
use crate::register::Accepted;
use crate::revision::Revision;
use crate::timer::Timer;
use crate::touched::Touched;
use crate::value::Value;

/// The longest back-off after lost rounds, as a power of two of `Timing::retry`.
const BACKOFF_DOUBLINGS_MAX: u32 = 4;

/// How often a Prepare is repeated after a Nack before a higher ballot is tried. A quorum may still agree.
const PREPARES_MAX: u32 = 3;

/// How often an Accept is repeated after a Nack. Its value may already be chosen, so giving up costs more.
const ACCEPTS_MAX: u32 = 12;

/// A lower bound on the rounds that a member completes per millisecond.
const ROUNDS_PER_MS: usize = 4;

/// This member's running rounds, and its back-off for each register.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Proposer {
    rounds: Table<Key, Round>,
    contention: Table<Key, Contention>,
    pub(crate) touched: Touched,
}

/// The back-off for one register after lost rounds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Contention {
    failures: u32,
    /// No new round begins before this time.
    until: Boot,
    /// While the ticket is held, no new round begins before this time: the end of the lease that the lost
    /// round waited for.
    leased_until: Boot,
    /// The highest ballot seen.
    seen: Ballot,
}

/// A value that a round of this member has chosen.
#[derive(Debug)]
pub(crate) struct Choice {
    pub(crate) ballot: Ballot,
    pub(crate) aim: Aim,
    pub(crate) value: Value,
    pub(crate) votes: Votes,
    /// The highest ballot in any Nack that the round received.
    pub(crate) refused_with: Option<Ballot>,
}

/// The effect of a Nack on a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refused {
    /// The round has already ended.
    Late,
    /// A quorum may still agree.
    Bearable,
    /// The round is lost.
    Lost,
}

impl Proposer {
    /// Begins a round, unless one is running or the back-off has not ended. Returns whether it began.
    pub(crate) fn begin(&mut self, cx: &mut Context, now: Now, key: &Key, rank: u8, aim: Aim) -> bool {
        if self.rounds.contains_key(key) || !cx.votes() || now.boot < self.contended_until(cx, key) {
            return false;
        }
        let promised = cx.memory.promised(key);
        let seen = self.contention.get(key).map_or(Ballot::ZERO, |contention| contention.seen);
        let claimed = match key {
            // Tokens must continue above those that the ticket had while it was manual.
            Key::Ownership(ticket) if cx.memory.has_claims() => cx.newest_claim(ticket),
            _ => Ballot::ZERO,
        };
        let ballot =
            Ballot::new(promised.max(seen).max(claimed).round().max(cx.settings.floor()), 0).next(cx.me());
        let ballot = if planted!(BallotUsedAgain) && promised.is_of(cx.me()) { promised } else { ballot };
        let round = Round {
            ballot,
            rank,
            aim,
            began: now,
            phase: Phase::Preparing(Promises(LiteMap::with_capacity(cx.settings.majority()))),
            nacks: BTreeSet::new(),
            repeats: 0,
            leased: LiteMap::new(),
        };
        self.rounds.insert(key.clone(), round);
        self.touched.add_key(key);
        cx.send_to_all(&Body::Prepare { key: key.clone(), ballot, rank });
        cx.timers.set_boot(Timer::Round(key.clone()), now.boot.plus(self.patience(cx)));
        true
    }

    pub(crate) fn round(&self, key: &Key) -> Option<&Round> {
        self.rounds.get(key)
    }

    /// The running ownership round of `ticket`.
    pub(crate) fn round_for(&self, ticket: &TicketName) -> Option<&Round> {
        self.round(&Key::Ownership(ticket.clone()))
    }

    /// Whether this member is writing a grant of `ticket` to itself.
    pub(crate) fn grants(&self, ticket: &TicketName) -> bool {
        self.round(&Key::Intent(ticket.clone())).is_some_and(|round| matches!(round.aim, Aim::Grant(_)))
    }

    /// The grant of `ticket` to this site that this member is collecting votes for.
    fn proposed_grant(&self, ticket: &TicketName) -> Option<Accepted> {
        let round = self.round(&Key::Intent(ticket.clone())).filter(|_| self.grants(ticket))?;
        Some(Accepted { ballot: round.ballot, value: round.proposed()?.clone(), adopted: false })
    }

    /// When the back-off for `key` ends.
    pub(crate) fn contended_until(&self, cx: &Context, key: &Key) -> Boot {
        let Some(contention) = self.contention.get(key) else { return Boot(0) };
        // The holder's release outbids the candidates that wait for the lease, so they must not keep waiting.
        let is_released = matches!(key, Key::Ownership(ticket) if cx.ownership(ticket).held().is_none());
        if is_released && !planted!(ReleasedLeaseAwaited) {
            return contention.until;
        }
        contention.until.max(contention.leased_until)
    }

    pub(crate) fn end(&mut self, cx: &mut Context, key: &Key) -> Option<Round> {
        cx.timers.cancel(&Timer::Round(key.clone()));
        self.touched.add_key(key);
        self.rounds.remove(key)
    }

    /// Ends all rounds, and returns their registers.
    pub(crate) fn end_all(&mut self, cx: &mut Context) -> Vec<Key> {
        let keys: Vec<Key> = self.rounds.keys().cloned().collect();
        for key in &keys {
            self.end(cx, key);
        }
        keys
    }

    /// Backs off after this site has promised another candidate. That candidate needs time to collect the
    /// other promises, whose guards end at most a step later, and its votes. A ballot from this site would
    /// split them.
    pub(crate) fn give_way(&mut self, cx: &Context, now: Now, key: &Key, candidate: MemberId) {
        if candidate != cx.me() && cx.is_site() {
            let until = now.boot.plus(cx.settings.step().times(2));
            let contention = self.contention.or_default(key.clone());
            contention.until = contention.until.max(until);
        }
    }

    /// Counts a promise. Returns whether it belongs to the running round.
    pub(crate) fn promised(&mut self, from: MemberId, key: &Key, ballot: Ballot, promised: Promised) -> bool {
        let Some(round) = self.rounds.get_mut(key).filter(|round| round.ballot == ballot) else {
            return false;
        };
        let Phase::Preparing(promises) = &mut round.phase else { return false };
        promises.0.insert(from, promised);
        round.leased.remove(&from);
        self.touched.add_key(key);
        true
    }

    /// Takes the round out once a quorum has promised, with the promises that count. `outsiders` do not count
    /// for the identities register. [`Self::propose`] or [`Self::abandon`] must follow.
    pub(crate) fn take_promised(
        &mut self,
        cx: &Context,
        key: &Key,
        outsiders: &[MemberId],
    ) -> Option<(Round, Promises)> {
        let round = self.rounds.get(key).filter(|round| !round.is_accepting())?;
        let counted = round.agreed(cx);
        if !is_quorum(cx, key, &counted, outsiders) {
            return None;
        }
        let mut round = self.rounds.remove(key)?;
        let Phase::Preparing(promises) = &mut round.phase else { return None };
        let mut promises = core::mem::take(promises);
        promises.0.retain(|id, _| counted.contains(id));
        Some((round, promises))
    }

    /// Sends the Accept. `desired` is the ballot of the intent that the lease depends on, if that is being
    /// written at the same time.
    pub(crate) fn propose(
        &mut self,
        cx: &mut Context,
        now: Now,
        key: &Key,
        round: Round,
        value: Value,
        desired: Option<Ballot>,
    ) {
        let mut votes = Votes::default();
        let attempt = votes.begin_attempt(now);
        let ballot = round.ballot;
        let phase = Phase::Accepting { value: value.clone(), votes, desired };
        self.rounds.insert(key.clone(), Round { phase, nacks: BTreeSet::new(), repeats: 0, ..round });
        cx.send_to_all(&Body::Accept { key: key.clone(), ballot, value, attempt, desired });
    }

    /// Ends a round that has nothing to propose, with a short back-off: an immediate retry would find the
    /// same.
    pub(crate) fn abandon(&mut self, cx: &mut Context, now: Now, key: &Key) {
        cx.timers.cancel(&Timer::Round(key.clone()));
        self.contention.or_default(key.clone()).until = now.boot.plus(cx.settings.timing.retry());
    }

    /// Counts a vote. Returns whether it belongs to the running round.
    pub(crate) fn voted(
        &mut self,
        from: MemberId,
        nonce: Nonce,
        key: &Key,
        ballot: Ballot,
        attempt: u32,
    ) -> bool {
        let round = self.rounds.get_mut(key).filter(|round| round.ballot == ballot);
        let Some(Round { phase: Phase::Accepting { votes, .. }, .. }) = round else { return false };
        votes.count(from, nonce, attempt);
        self.touched.add_key(key);
        true
    }

    /// Ends the round once a quorum has voted, not counting `outsiders`. Its value is then chosen.
    pub(crate) fn take_chosen(
        &mut self,
        cx: &mut Context,
        key: &Key,
        outsiders: &[MemberId],
    ) -> Option<Choice> {
        let round = self.rounds.get(key).filter(|round| round.is_accepting())?;
        if !is_quorum(cx, key, &round.agreed(cx), outsiders) {
            return None;
        }
        let round = self.end(cx, key)?;
        let contention = self.contention.remove(key).filter(|_| !round.nacks.is_empty());
        let Phase::Accepting { value, votes, .. } = round.phase else { return None };
        let refused_with = contention.map(|contention| contention.seen);
        Some(Choice { ballot: round.ballot, aim: round.aim, value, votes, refused_with })
    }

    /// Notes a ballot that some member has accepted. The next round must be above it.
    pub(crate) fn saw(&mut self, key: &Key, ballot: Ballot) {
        let contention = self.contention.or_default(key.clone());
        contention.seen = contention.seen.max(ballot);
    }

    /// Notes that some member has promised `seen` to a rival. The next round must be above it.
    pub(crate) fn outbid(&mut self, cx: &Context, now: Now, key: &Key, seen: Ballot) {
        let until = now.boot.plus(cx.settings.timing.retry());
        self.contention.insert(key.clone(), Contention { until, seen, ..Contention::default() });
    }

    pub(crate) fn refused(
        &mut self,
        cx: &Context,
        from: MemberId,
        key: &Key,
        ballot: Ballot,
        promised: Ballot,
    ) -> Refused {
        let Some(round) = self.rounds.get_mut(key).filter(|round| round.ballot == ballot) else {
            return Refused::Late;
        };
        let contention = self.contention.or_default(key.clone());
        contention.seen = contention.seen.max(promised);
        round.nacks.insert(from);
        let settings = &cx.settings;
        let refusing = round.nacks.iter().filter(|id| settings.counts(**id)).count();
        let bearable = from != settings.me && settings.n().saturating_sub(refusing) >= settings.majority();
        if bearable { Refused::Bearable } else { Refused::Lost }
    }

    /// Notes that `from` has parked this round behind the lease of `holder`. Returns whether that makes the
    /// round pointless.
    #[expect(clippy::too_many_arguments, reason = "they are the message")]
    pub(crate) fn leased(
        &mut self,
        cx: &Context,
        now: Now,
        from: MemberId,
        key: &Key,
        ballot: Ballot,
        holder: MemberId,
        remaining: Span,
    ) -> bool {
        let Some(round) = self.rounds.get_mut(key).filter(|round| round.ballot == ballot) else {
            return false;
        };
        round.leased.insert(from, (holder, now.boot.plus(remaining)));
        self.touched.add_key(key);
        // Another site has taken over, and will announce that. There is nothing left to release.
        matches!(round.aim, Aim::Release(_)) && holder != cx.me()
    }

    /// Ends a lost round, with a random back-off that separates rivals. A candidate also leaves the winner
    /// and better-ranked sites time to finish, since a higher ballot now would only split the votes.
    pub(crate) fn lose(&mut self, cx: &mut Context, now: Now, key: &Key) {
        let timing = cx.settings.timing;
        let contention = self.contention.or_default(key.clone());
        contention.failures = (contention.failures + 1).min(BACKOFF_DOUBLINGS_MAX);
        let longest = timing.retry().times(1 << contention.failures).as_nanos();
        contention.until = now.boot.plus(Span::from_nanos(cx.rng.below(longest.max(1))));
        contention.leased_until = Boot(0);
        let round = self.rounds.get(key).filter(|round| round.aim == Aim::Acquire);
        if round.is_some_and(|round| round.desired().is_some() && contention.seen <= round.ballot) {
            contention.until = now.boot; // only the intent was outbid, so no other site is competing
        } else if let Some(round) = round {
            let step = cx.settings.step();
            contention.until = contention.until.plus(step.times(u64::from(round.rank.max(1))));
            if let Some((_, until)) = round.leased.values().min_by_key(|(_, until)| *until) {
                // A lease is being renewed, so an attempt before it can end would only outbid its holder's
                // proposals. If the holder's release has outbid this round, there is no rival, and the
                // back-off ends with the lease.
                contention.leased_until = until.minus(step.times(2)).max(contention.until);
                if !planted!(ReleaseCountsAsRival) {
                    contention.until = now.boot;
                }
            }
        }
        self.end(cx, key);
    }

    /// Summarises the promises of an ownership round. If this member is writing a grant to itself, and the
    /// quorum knows no later intent, an acquisition uses that grant.
    pub(crate) fn knowledge(
        &self,
        cx: &Context,
        ticket: &TicketName,
        round: &Round,
        promises: &Promises,
        ownership: Found,
    ) -> Knowledge {
        let me = cx.me();
        let standby = promises.found_related(cx, &Key::Standby(me));
        let attributes = promises.found_related(cx, &Key::Attributes(ticket.clone(), me));
        let intent = promises.found_related(cx, &Key::Intent(ticket.clone()));
        let newest = intent.accepted.as_ref().map(|accepted| accepted.ballot);
        let grant = self.proposed_grant(ticket).filter(|_| round.aim == Aim::Acquire);
        let grant = grant.filter(|grant| newest <= Some(grant.ballot));
        let desired = grant.as_ref().map(|grant| grant.ballot);
        let intent = grant.map_or(intent, |grant| Found { accepted: Some(grant), chosen: false });
        let configuration = promises.found_related(cx, &Revision::CURRENT);
        Knowledge { ownership, intent, desired, standby, attributes, configuration }
    }

    /// How long to wait for a reply before a repeat. It grows with the number of running rounds, because
    /// replies then take longer, and repeats would add to the load.
    fn patience(&self, cx: &Context) -> Span {
        let busy = self.rounds.len() / ROUNDS_PER_MS;
        cx.settings.timing.retry().plus(Span::from_millis(busy as u64))
    }

    /// Resends the round's message to the members whose current process has not answered. While renewals are
    /// suspended (`suspended`), sends nothing that would renew a lease. Returns false if the round, or the
    /// intent that it depends on, was outbid and should be replaced.
    pub(crate) fn repeat(&mut self, cx: &mut Context, now: Now, key: &Key, suspended: bool) -> bool {
        if self.has_lost_its_intent(cx, key) {
            return false;
        }
        let Some(round) = self.rounds.get_mut(key) else { return true };
        round.repeats = round.repeats.saturating_add(1);
        let patience = if round.is_accepting() { ACCEPTS_MAX } else { PREPARES_MAX };
        if !round.nacks.is_empty() && round.repeats >= patience {
            return false;
        }
        let answered = round.agreed(cx);
        if let Some(body) = repetition(cx, now, key, round, suspended) {
            for to in Arc::clone(&cx.settings).members.keys().filter(|id| !answered.contains(id)) {
                cx.send(*to, body.clone());
            }
        }
        // A parked Prepare gets its answer without a repeat, unless the acceptor restarts.
        let is_parked = !round.leased.is_empty();
        let patience = self.patience(cx);
        let pause = if is_parked { patience.max(cx.settings.timing.heartbeat) } else { patience };
        cx.timers.set_boot(Timer::Round(key.clone()), now.boot.plus(pause));
        true
    }

    /// Whether the intent that accompanies the proposed lease was outbid. Acceptors that know this vote for
    /// neither.
    fn has_lost_its_intent(&self, cx: &Context, key: &Key) -> bool {
        let Key::Ownership(ticket) = key else { return false };
        let Some(desired) = self.round(key).and_then(Round::desired) else { return false };
        let key = Key::Intent(ticket.clone());
        let is_open = self.round(&key).is_some_and(|round| round.ballot == desired)
            && cx.memory.accepted(&key).is_some_and(|accepted| accepted.ballot == desired);
        !is_open && cx.memory.chosen_at(&key) != Some(desired)
    }
}

/// Whether `members` make a quorum for `key`: a majority of the voters, and this member itself. `outsiders`
/// do not count for the identities register.
fn is_quorum(cx: &Context, key: &Key, members: &[MemberId], outsiders: &[MemberId]) -> bool {
    let me = cx.me();
    if !members.contains(&me) {
        return false;
    }
    let voters = members.iter().filter(|id| cx.settings.counts(**id));
    if matches!(key, Key::Identities) {
        let counted = voters.filter(|id| !outsiders.contains(id)).count();
        return !outsiders.contains(&me) && counted >= readmitters(cx.settings.n());
    }
    voters.count() >= cx.settings.majority()
}

/// The message that a round repeats; `None` if it would renew a lease while renewals are suspended.
fn repetition(cx: &Context, now: Now, key: &Key, round: &mut Round, suspended: bool) -> Option<Body> {
    let ballot = round.ballot;
    let rank = round.rank;
    match &mut round.phase {
        Phase::Preparing(_) => Some(Body::Prepare { key: key.clone(), ballot, rank }),
        Phase::Accepting { value, votes, desired } => {
            let tenure = value.ownership().and_then(Ownership::held).is_some_and(|t| t.site == cx.me());
            if suspended && tenure {
                return None;
            }
            let attempt = votes.begin_attempt(now);
            if let Value::Ownership(Ownership::Held(tenancy)) = value
                && planted!(TwoValues)
            {
                tenancy.takeovers.count += 1;
            }
            // Once the intent is chosen, acceptors that missed its round learn of it by announcement.
            let is_chosen = |desired: &Ballot| {
                key.ticket().is_some_and(|t| cx.memory.chosen_at(&Key::Intent(t.clone())) == Some(*desired))
            };
            let desired = desired.filter(|desired| !is_chosen(desired));
            Some(Body::Accept { key: key.clone(), ballot, value: value.clone(), attempt, desired })
        }
    }
}
