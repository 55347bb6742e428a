//! The acceptor: promises, votes, and the guards of leases (docs/dev/protocol.md, "Messages").

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use litemap::LiteMap;
use sitegate_mutant::planted;
use sitegate_types::{Guard, Now, Span, Table};

use crate::durable::Record;
use crate::ids::{Ballot, Life, MemberId, Nonce, TicketName, Token};
use crate::invariant::assert_no_double_support;
use crate::key::Key;
use crate::member::context::Context;
use crate::message::Body;
use crate::note::Note;
use crate::ownership::Ownership;
use crate::register::{Accepted, Register, Vote};
use crate::revision::Revision;
use crate::support::{Page, Support};
use crate::timer::{Soonest, Timer};
use crate::touched::Touched;
use crate::value::{Intent, StandbyMode, Value};

/// The acceptor's state in memory: the leases that it supports and guards, and the candidates that wait.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Acceptor {
    support: Support,
    parked: Table<TicketName, LiteMap<MemberId, Parked>>,
    /// The candidates that were passed over when a ticket's last guard ended. A repeat of the same Prepare is
    /// refused.
    passed_over: Table<TicketName, Vec<(MemberId, Ballot)>>,
    /// The promises that this process has given and that are still unused. A repeated Prepare gets the same
    /// promise.
    answered: Table<Key, (Ballot, Nonce)>,
    pub(crate) touched: Touched,
}

/// A candidate that waits for the end of a guard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Parked {
    ballot: Ballot,
    rank: u8,
    nonce: Nonce,
}

impl Acceptor {
    /// Creates the acceptor of a new process, which guards every lease on its disk in full.
    pub(crate) fn start(cx: &Context, now: Now) -> Self {
        let mut support = Support::new(cx.life.nonce);
        for (key, register) in &cx.memory.durable().registers {
            if planted!(GuardForgottenAtStart) {
                break;
            }
            if let Key::Ownership(ticket) = key {
                support.follow(ticket, register, Some(now), 0, &cx.settings);
            }
        }
        Self {
            support,
            parked: Table::new(),
            passed_over: Table::new(),
            answered: Table::new(),
            touched: Touched::default(),
        }
    }

    /// Guards every lease that this member knows of in full, from now.
    pub(crate) fn guard_all(&mut self, cx: &Context, now: Now) {
        for (key, register) in &cx.memory.durable().registers {
            if let Key::Ownership(ticket) = key {
                self.support.follow(ticket, register, Some(now), cx.out.serial(), &cx.settings);
            }
        }
    }

    /// Drops support and guard for a deleted register.
    pub(crate) fn forget(&mut self, cx: &Context, key: &Key) {
        if let Key::Ownership(ticket) = key {
            self.support.follow(ticket, &Register::default(), None, cx.out.serial(), &cx.settings);
        }
    }

    pub(crate) fn begin_event(&mut self) {
        self.touched.begin_event();
        self.support.touched.begin_event();
    }

    #[expect(clippy::too_many_arguments, reason = "they are the message")]
    pub(crate) fn on_prepare(
        &mut self,
        cx: &mut Context,
        now: Now,
        from: MemberId,
        nonce: Nonce,
        key: Key,
        ballot: Ballot,
        rank: u8,
    ) {
        if !cx.may_open(&key) || (matches!(key, Key::Ownership(_)) && !cx.settings.is_site(from)) {
            return;
        }
        let promised = cx.memory.promised(&key);
        if ballot == promised
            && (self.answered.get(&key) == Some(&(ballot, nonce)) || planted!(RecoveredPromiseAnswered))
        {
            return reply_promise(cx, from, nonce, key, ballot);
        }
        if cx.leaps(&key, ballot) || (ballot == promised && has_voted(cx, &key, ballot)) {
            return; // that reply was sent before the votes were requested
        }
        let promised = if planted!(PromiseBelowPromise) { Ballot::ZERO } else { promised };
        if ballot <= promised || self.is_passed_over(&key, from, ballot) {
            return cx.reply(from, nonce, Body::Nack { key, ballot, promised });
        }
        if let Key::Ownership(ticket) = &key
            && let Some((holder, guard)) = self.guard_against(cx, ticket, from, now)
        {
            let candidate = Parked { ballot, rank, nonce };
            return self.park(cx, now, ticket, from, candidate, holder, guard);
        }
        self.give_promise(cx, from, nonce, key, ballot);
    }

    fn give_promise(&mut self, cx: &mut Context, from: MemberId, nonce: Nonce, key: Key, ballot: Ballot) {
        let mut register = cx.memory.register(&key).cloned().unwrap_or_default();
        if register.promise(ballot).is_err() {
            return;
        }
        self.register_changed(cx, &key, register, None);
        self.answered.insert(key.clone(), (ballot, nonce));
        reply_promise(cx, from, nonce, key, ballot);
    }

    /// Votes for a proposal, or refuses it. Returns whether it voted, in which case the caller may have to
    /// act on the new value.
    #[expect(clippy::too_many_arguments, reason = "they are the message")]
    pub(crate) fn on_accept(
        &mut self,
        cx: &mut Context,
        now: Now,
        from: MemberId,
        nonce: Nonce,
        key: &Key,
        ballot: Ballot,
        value: &Value,
        attempt: u32,
        desired: Option<Ballot>,
    ) -> bool {
        if !cx.may_open(key) || cx.leaps(key, ballot) {
            return false;
        }
        if may_come(cx, key, desired) {
            return false; // on the retry, the acceptor votes for both
        }
        if is_forbidden(cx, key, ballot, value, desired) {
            let promised = cx.memory.promised(key);
            cx.reply(from, nonce, Body::Nack { key: key.clone(), ballot, promised });
            return false;
        }
        let mut register = cx.memory.register(key).cloned().unwrap_or_default();
        match register.accept(ballot, value) {
            Err(outbid) => {
                let promised = outbid.promised;
                cx.reply(from, nonce, Body::Nack { key: key.clone(), ballot, promised });
                return false;
            }
            Ok(vote) => {
                let by_holder = value.ownership().and_then(Ownership::held).is_some_and(|t| t.site == from);
                let arrival = by_holder.then_some(now);
                if vote == Vote::New {
                    self.register_changed(cx, key, register, arrival);
                } else if let (Key::Ownership(ticket), Some(_)) = (key, arrival) {
                    self.support.follow(ticket, &register, arrival, cx.out.serial(), &cx.settings);
                }
            }
        }
        cx.reply(from, nonce, Body::Accepted { key: key.clone(), ballot, attempt });
        true
    }

    /// Writes a changed register, and updates the support and guard that depend on it.
    pub(crate) fn register_changed(
        &mut self,
        cx: &mut Context,
        key: &Key,
        register: Register,
        arrival: Option<Now>,
    ) {
        if let Key::Ownership(ticket) = key {
            self.support.follow(ticket, &register, arrival, cx.out.serial(), &cx.settings);
            assert_no_double_support(&self.support, ticket, &register);
        }
        if register.accepted().is_some_and(|accepted| accepted.ballot == register.promised()) {
            self.answered.remove(key); // the promise has been delivered
        }
        cx.memory.register_changed(key, cx.out.serial());
        let unwritten = is_unwritten(cx, key, &register);
        let record = Record::Register(key.clone(), register);
        if unwritten {
            return cx.memory.apply(&record);
        }
        cx.write(record);
    }

    // Guards: candidates wait for the end of a lease, and the best of them is promised then.

    /// The holder and token of the lease of `ticket` that is guarded here, and its guard.
    pub(crate) fn guard_of(&self, ticket: &TicketName) -> Option<(MemberId, Token, Guard)> {
        self.support.guard_of(ticket)
    }

    /// The site whose heartbeats renew the guard of `ticket`, the arrival of its last heartbeat, and the
    /// guard's length.
    pub(crate) fn renewed_by(&self, ticket: &TicketName) -> Option<(MemberId, Now, Span)> {
        self.support.renewed_by(ticket)
    }

    /// The tickets that have lost support since the last call.
    pub(crate) fn take_unsupported(&mut self) -> Vec<TicketName> {
        self.support.take_unsupported()
    }

    /// The lease that `candidate` must wait for: any other site's, unless an operator has attested that site
    /// dead.
    fn guard_against(
        &self,
        cx: &Context,
        ticket: &TicketName,
        candidate: MemberId,
        now: Now,
    ) -> Option<(MemberId, Guard)> {
        let (holder, token, guard) = self.guard_of(ticket)?;
        let attested =
            cx.intent(ticket).is_some_and(|intent| intent.attests(token)) || planted!(GuardIgnored);
        (holder != candidate && !attested && !guard.is_over(now)).then_some((holder, guard))
    }

    #[expect(clippy::too_many_arguments, reason = "they are what is told")]
    fn park(
        &mut self,
        cx: &mut Context,
        now: Now,
        ticket: &TicketName,
        from: MemberId,
        candidate: Parked,
        holder: MemberId,
        guard: Guard,
    ) {
        self.touched.add(ticket);
        let parked = self.parked.or_default(ticket.clone());
        let remaining = guard.remaining(now);
        if parked.get(&from).is_none_or(|old| old.ballot < candidate.ballot || old.nonce != candidate.nonce) {
            parked.insert(from, candidate);
            cx.note(Note::Parked(ticket.clone(), from, remaining));
        }
        set_parked_timer(cx, now, ticket, guard);
        let body = Body::Leased { ticket: ticket.clone(), ballot: candidate.ballot, holder, remaining };
        cx.reply(from, candidate.nonce, body);
    }

    fn is_passed_over(&self, key: &Key, candidate: MemberId, ballot: Ballot) -> bool {
        let Key::Ownership(ticket) = key else { return false };
        self.passed_over.get(ticket).is_some_and(|passed| passed.contains(&(candidate, ballot)))
    }

    /// If the guard has ended or been lifted, promises the best-ranked parked candidate and sends the others
    /// a Nack. Returns the promised candidate.
    pub(crate) fn answer_parked(
        &mut self,
        cx: &mut Context,
        now: Now,
        ticket: &TicketName,
    ) -> Option<MemberId> {
        let parked = self.parked.get(ticket)?;
        self.touched.add(ticket);
        if parked.is_empty() || !cx.votes() {
            self.parked.remove(ticket);
            return None;
        }
        let blocked = parked.keys().find_map(|&candidate| self.guard_against(cx, ticket, candidate, now));
        if let Some((_, guard)) = blocked {
            set_parked_timer(cx, now, ticket, guard);
            return None;
        }
        let mut waiting: Vec<(MemberId, Parked)> =
            self.parked.remove(ticket).unwrap_or_default().into_iter().collect();
        waiting.sort_unstable_by_key(|(id, p)| (p.rank, core::cmp::Reverse(p.ballot), *id));
        waiting.retain(|(id, p)| cx.peers.nonce_of(*id) == Some(p.nonce));
        let key = Key::Ownership(ticket.clone());
        let mut taken = None;
        let mut passed_over = Vec::new();
        for (id, p) in waiting {
            let promised = cx.memory.promised(&key);
            if taken.is_some() || p.ballot <= promised {
                passed_over.push((id, p.ballot));
                cx.reply(id, p.nonce, Body::Nack { key: key.clone(), ballot: p.ballot, promised });
            } else {
                self.give_promise(cx, id, p.nonce, key.clone(), p.ballot);
                taken = Some(id);
            }
        }
        if passed_over.is_empty() {
            self.passed_over.remove(ticket);
        } else {
            self.passed_over.insert(ticket.clone(), passed_over);
        }
        taken
    }

    /// Whether a candidate with a better rank than `rank` is parked, with a ballot that can still be promised.
    pub(crate) fn has_better(&self, cx: &Context, ticket: &TicketName, rank: u8) -> bool {
        let better = |(id, parked): (&MemberId, &Parked)| {
            parked.rank < rank
                && cx.peers.is_current(*id, parked.nonce)
                && parked.ballot > cx.memory.promised(&Key::Ownership(ticket.clone()))
        };
        self.parked.get(ticket).is_some_and(|parked| parked.iter().any(better))
    }

    /// The parked candidates.
    pub(crate) fn parked(&self, ticket: &TicketName) -> impl Iterator<Item = MemberId> {
        self.parked.get(ticket).into_iter().flat_map(|parked| parked.keys().copied())
    }

    /// The token of the current or last guarded lease, and the time of its last renewal.
    pub(crate) fn last_renewal(&self, ticket: &TicketName) -> Option<(Token, Now)> {
        self.support.last_arrival(ticket)
    }

    pub(crate) const fn support(&self) -> &Support {
        &self.support
    }

    /// Drops the parked Prepares of all lives of `member` before `life`.
    pub(crate) fn outlived(&mut self, member: MemberId, life: Life) {
        for (ticket, parked) in self.parked.iter_mut() {
            if parked.get(&member).is_some_and(|candidate| candidate.nonce != life.nonce) {
                parked.remove(&member);
                self.touched.add(ticket);
            }
        }
    }

    // Heartbeats renew the leases that this acceptor supports for a site
    // (docs/dev/protocol.md, "Heartbeats").

    pub(crate) fn on_heartbeat(
        &mut self,
        cx: &mut Context,
        now: Now,
        from: MemberId,
        nonce: Nonce,
        seq: u64,
    ) {
        let Some(life) = cx.peers.life_of(from) else { return };
        let support = self.support.heartbeat(from, life.incarnation, now).0;
        let chosen = cx.memory.chosen_digest();
        cx.reply(from, nonce, Body::Ack { seq, support, chosen, clock: now.boot });
    }

    /// Replies with a page of supported leases. A request that carries a heartbeat's number also renews them.
    pub(crate) fn on_list_ask(
        &mut self,
        cx: &mut Context,
        now: Now,
        from: MemberId,
        nonce: Nonce,
        seq: Option<u64>,
        after: Option<TicketName>,
    ) {
        let Some(life) = cx.peers.life_of(from) else { return };
        if seq.is_some() && !planted!(ListAskRenewsNothing) {
            self.support.heartbeat(from, life.incarnation, now);
        }
        let Page { entries, digest, last } = self.support.page(from, after.as_ref());
        cx.reply(from, nonce, Body::Listing { seq, after, entries, support: digest.0, last });
    }

    /// Stops supporting these leases of `site`.
    pub(crate) fn on_forgo(&mut self, site: MemberId, tickets: &[(TicketName, Ballot)]) {
        self.support.forgo(site, tickets);
    }

    /// Notes that all steps up to `serial` are durable.
    pub(crate) fn committed(&mut self, serial: u64) {
        self.support.committed(serial);
    }
}

fn reply_promise(cx: &mut Context, to: MemberId, nonce: Nonce, key: Key, ballot: Ballot) {
    let accepted = cx.memory.accepted(&key).cloned();
    let attributes = cx.memory.has_attributes();
    let related = key.related(to).filter(|key| attributes || !matches!(key, Key::Attributes(..)));
    let known = related.filter_map(|key| {
        let accepted = cx.memory.accepted(&key).cloned();
        accepted.map(|accepted| (key, accepted))
    });
    let mut context = Vec::with_capacity(1); // usually there is one entry, and entries are large
    context.extend(known);
    if matches!(key, Key::Ownership(_)) {
        context.extend(configuration_number(cx).map(|accepted| (Revision::CURRENT, accepted)));
    }
    cx.reply(to, nonce, Body::Promise { key, ballot, accepted: accepted.map(Box::new), context });
}

/// The configuration that this member has accepted, without its text.
fn configuration_number(cx: &Context) -> Option<Accepted> {
    let accepted = cx.memory.accepted(&Revision::CURRENT)?;
    let value = Value::Configuration(Arc::new(accepted.value.revision()?.number_only()));
    Some(Accepted { value, ..*accepted })
}

/// Whether `value` would begin a lease that a known intent forbids, or whose accompanying intent this member
/// has not voted for.
///
/// The candidate may have got some of its promises before an intent was chosen, and the others after the
/// round that confirmed it (docs/dev/protocol.md, "Confirming a command").
fn is_forbidden(cx: &Context, key: &Key, ballot: Ballot, value: &Value, desired: Option<Ballot>) -> bool {
    let (Key::Ownership(ticket), Some(tenancy)) = (key, value.ownership().and_then(Ownership::held)) else {
        return false;
    };
    let unwanted = |intent: &Intent| intent.paused || intent.wanted.forbids_leases();
    // A value that was only copied from another member has not been checked here.
    let is_vote = |accepted: &Accepted| accepted.ballot == ballot && !accepted.adopted;
    let voted = cx.memory.accepted(key).is_some_and(is_vote) || planted!(ForbiddenAccepted);
    tenancy.token == ballot.token()
        && !voted
        && (cx.intent(ticket).is_some_and(unwanted)
            || cx.standby_mode(tenancy.site) != StandbyMode::Online
            || desired.is_some_and(|desired| !has_voted(cx, &Key::Intent(ticket.clone()), desired)))
}

/// Whether the lease depends on an intent that this member has not seen yet, but could still vote for.
fn may_come(cx: &Context, key: &Key, desired: Option<Ballot>) -> bool {
    let (Key::Ownership(ticket), Some(desired)) = (key, desired) else { return false };
    let key = Key::Intent(ticket.clone());
    cx.memory.promised(&key) <= desired && !has_voted(cx, &key, desired)
}

fn has_voted(cx: &Context, key: &Key, ballot: Ballot) -> bool {
    let voted = |accepted: &Accepted| accepted.ballot == ballot && !accepted.adopted;
    cx.memory.accepted(key).is_some_and(voted) || planted!(TenureWithoutItsDesiredState)
}

/// Whether a planted bug skips the write of this register.
fn is_unwritten(cx: &Context, key: &Key, register: &Register) -> bool {
    if planted!(PromiseNotWritten) {
        return cx.memory.accepted(key) == register.accepted();
    }
    let value = register.accepted().map(|accepted| &accepted.value);
    let revoke = value.and_then(Value::intent).is_some_and(|i| i.wanted.forbids_leases());
    revoke && planted!(RevokeNotWritten)
}

fn set_parked_timer(cx: &mut Context, now: Now, ticket: &TicketName, guard: Guard) {
    let mut soonest = Soonest::default();
    soonest.guard(guard, now);
    cx.timers.set(Timer::Parked(ticket.clone()), soonest.timeouts);
}
