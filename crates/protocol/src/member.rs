//! The member: the protocol's state machine, driven through [`Member::handle`].

mod commands;
mod conditions;
mod consensus;
mod context;
mod leases;
mod lost_hosts;
mod manual;
mod membership;
mod memory;
mod outbox;
mod peers;
mod standing;
mod status;

pub use self::context::{ATTRIBUTE_REGISTERS_MAX, REGISTERS_MAX};

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Arming, Boot, Deadline, Now, Span, Timeouts, Timers};

use self::commands::Commands;
use self::consensus::acceptor::Acceptor;
use self::consensus::compare;
use self::consensus::proposer::{Choice, Proposer, Refused};
use self::consensus::round::{self, Aim, Decision, Found, Knowledge, Promised, Promises, Round};
use self::consensus::votes::Votes;
use self::context::Context;
use self::leases::absences::Absences;
use self::leases::alone;
use self::leases::cohort::Cohorts;
use self::leases::deadlines;
use self::leases::fence_link::FenceLink;
use self::leases::heartbeats::{self, Heartbeats};
use self::leases::related::{self, Related};
use self::leases::renewer::Renewer;
use self::leases::silence::{self, Silences};
use self::leases::site::Site;
use self::leases::tenure::Progress;
use self::leases::ticket::{Local, Locals, Readiness, Stage, State, Waiter};
use self::manual::claims;
use self::manual::relay::Relay;
use self::manual::site::ManualSite;
use self::manual::state::{ManualStage, Requester};
use self::membership::carry_over::CarryOver;
use self::membership::changes::Changes;
use self::membership::identity::{self, changed};
use self::membership::sender::{self, Sender};
use self::membership::witnesses::PageOutcome;
use self::membership::{bootstrap, purge, recovery, survey, unfinished};
use self::memory::Memory;
use self::outbox::Outbox;
use self::peers::Peers;
use self::standing::Standing;
use crate::command::{Caller, Command, CommandId, CommandRefusal, Errand, Reply};
use crate::digest::Digest;
use crate::durable::{Durable, Duty, Record};
use crate::event::{CheckId, CheckResult, Event};
use crate::frame::{Header, ValidFrame};
use crate::ids::{Ballot, Epoch, Identity, Incarnation, Life, Lsn, MemberId, Nonce, TicketName, Token};
use crate::invariant::{Broken, supports_whom_it_promised};
use crate::key::Key;
use crate::membership::{Identities, MemberStatus, Membership};
use crate::message::{Body, RequestId, Sureness};
use crate::mirror::Mirror;
use crate::note::{Bar, Note};
use crate::order::{FenceEvent, FenceReason, FenceReport, Order, Tickets};
use crate::ownership::{Ownership, Tenancy};
use crate::refusal::Refusal;
use crate::register::{Accepted, Register};
use crate::review::Reviews;
use crate::rng::Rng;
use crate::settings::{SLICE, Settings};
use crate::step::Step;
use crate::support::Page;
use crate::timer::Timer;
use crate::touched::Touched;
use crate::value::Value;
use crate::view::{LeaseView, TicketView, View};

/// How many `Settle` requests may wait per ticket. One per member and command is enough.
const WAITERS_MAX: usize = 64;

/// How many `Willing` requests may wait for one check. One per member is enough.
const ASKERS_MAX: usize = 32;

/// One member of the formation: a site or an arbitrator. It dispatches each event to its parts, which own
/// their state and share a context.
///
/// # Contract
///
/// - The caller passes one event at a time to `handle`, with both clocks read *after* the event arrived.
///   Clocks never go back.
/// - Every [`Step`] goes into a [`crate::Turn`], in order. A turn is committed before its effects are carried
///   out, and one commit runs at a time. During a commit, events for which [`Member::is_prompt`] holds may
///   still be handled, and their steps need not wait unless they write.
/// - After each call, `next_timeout` returns the latest time for the next [`Event::Tick`].
/// - A failure of the store, or [`crate::event::Fatal`], ends the process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    cx: Context,
    acceptor: Acceptor,
    proposer: Proposer,
    tickets: Locals,
    fence: FenceLink,
    heartbeats: Heartbeats,
    silences: Silences,
    commands: Commands,
    relay: Relay,
    changes: Changes,
    carry_over: CarryOver,
}

/// How many incarnations a member skips when it knows that its disk is stale. The newer disk may still exist
/// and be started many times; any peer that sees both must prefer the life that has recovered.
const RECOVERY: u64 = 1_000_000;

/// The inputs that a process starts with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Start {
    /// Drawn at random by every process.
    pub nonce: Nonce,
    /// The seed for the jitter of retries.
    pub seed: u64,
    /// The store's commit count.
    pub lsn: Lsn,
    /// Whether the disk certainly has every commit: the host has not rebooted, and the store is no older than
    /// the last process saw it.
    pub proven: bool,
}

impl Member {
    /// Starts a member from its stored state.
    pub fn start(
        settings: impl Into<Arc<Settings>>,
        durable: Durable,
        start: Start,
        now: Now,
    ) -> (Self, Step) {
        let settings = Settings::of_store(settings.into(), &durable);
        let later = if durable.own.duty == Duty::Recover && !planted!(RecoversBeside) { RECOVERY } else { 1 };
        let incarnation = Incarnation(durable.own.incarnation.0 + later);
        let life = Life { incarnation, nonce: start.nonce };
        let peers = Peers::new(settings.members.keys().copied());
        let mut cx = Context {
            settings,
            life,
            standing: Standing::Quarantined,
            is_recovered: false,
            memory: Memory::new(durable, start.lsn),
            peers,
            cohorts: Cohorts::default(),
            absences: Absences::default(),
            pulse: None,
            timers: Timers::default(),
            rng: Rng::new(start.seed),
            out: Outbox::default(),
            boot_began: None,
            departing: false,
            reviews: Arc::default(),
        };
        cx.write_own(|own| own.incarnation = incarnation);
        let mut member = Self {
            acceptor: Acceptor::start(&cx, now),
            proposer: Proposer::default(),
            tickets: Locals::default(),
            fence: FenceLink::default(),
            heartbeats: Heartbeats::new(now, &cx.settings),
            silences: Silences::default(),
            commands: Commands::default(),
            relay: Relay::default(),
            changes: Changes::default(),
            carry_over: CarryOver::Idle,
            cx,
        };
        member.begin(start.proven, now);
        member.settle_down(now, true);
        let step = member.cx.out.take_step();
        (member, step)
    }

    fn begin(&mut self, proven: bool, now: Now) {
        let cx = &mut self.cx;
        let me = cx.me();
        for (id, peer) in cx.peers.iter_mut() {
            let known = cx.memory.durable().lives.get(&id).copied();
            peer.life = if id == me { Some(cx.life) } else { known };
            peer.mirror = (id == me).then(|| Mirror::new(cx.life.nonce));
        }
        // The time that a rest had already lasted is not stored, so it starts over.
        for ticket in cx.memory.durable().resting.keys() {
            self.tickets.or_default(ticket).resting = Some(now);
        }
        let own = cx.memory.own();
        match (&own.formation, own.duty) {
            _ if cx.is_retired() => self.retire(),
            (None, _) => bootstrap::begin(cx, now),
            (Some(formation), _) if formation.of.get(&me) != Some(&own.identity) => {
                cx.standing = Standing::Quarantined;
                cx.note(Note::Quarantined);
                cx.timers.set_boot(Timer::Standing, now.boot);
            }
            (Some(_), Duty::None) if proven || planted!(ProofNotAsked) => self.begin_voting(now),
            _ => recovery::begin(&mut self.cx, now),
        }
    }

    /// Handles one event. See the contract on the type.
    pub fn handle(&mut self, now: Now, event: Event) -> Step {
        self.begin_event();
        if self.cx.is_over() {
            return self.cx.out.take_step();
        }
        let prompt = self.is_prompt(&event);
        match event {
            Event::Frame(frame) => self.on_frame(now, frame),
            Event::Tick => {}
            Event::Pulse => self.renewer().pulse(now),
            Event::Command(id, command, caller) => self.on_command(now, id, command, caller),
            Event::Abandon(id) => {
                self.commands.abandon(id);
                self.relay.abandon(id);
                self.changes.abandon(id);
            }
            Event::Checked(ticket, check, result) => self.on_checked(now, &ticket, check, result),
            Event::Unhealthy(ticket, token) => self.on_unhealthy(now, &ticket, token),
            Event::Fence(event) => self.on_fence(now, event),
            Event::Reviewed(reviews) => self.on_reviewed(now, &reviews),
            Event::Dated(boot_began) => {
                self.cx.boot_began = Some(boot_began);
                self.cx.drive_conditioned_soon(now); // what was said may be too old now, or young enough
            }
            Event::Reload(settings) => self.on_reload(now, settings),
            Event::Departing(departing) => self.on_departing(now, departing),
            Event::Drill(ticket, token, on) => {
                if let Some(local) = self.tickets.get_mut(&ticket) {
                    leases::drill::set(&mut self.cx, now, &ticket, local, token, on);
                }
            }
            Event::Suspect if self.cx.standing == Standing::Retired => {}
            Event::Suspect => recovery::on_suspicion(&mut self.cx),
            Event::Membership(membership) => self.on_epoch(now, Ballot::ZERO, &Value::Membership(membership)),
        }
        // A prompt event runs no timers, because their effects may depend on the running commit.
        self.settle_down(now, !prompt);
        if self.cx.out.orders_deadlines() {
            self.fence.ordered(now);
        }
        self.cx.out.take_step()
    }

    fn on_reload(&mut self, now: Now, settings: Arc<Settings>) {
        let before = self.cx.known_tickets();
        self.heartbeats.reload(&settings);
        self.cx.settings = Settings::of_store(settings, self.cx.memory.durable());
        self.heartbeats.hasten(&mut self.cx, None);
        for ticket in before.iter().chain(&self.cx.known_tickets()) {
            self.tickets.touched.add(ticket); // what this site can run may be more or less
        }
        self.drive_all(now);
    }

    /// Makes the parts start a new record of the tickets that they change.
    fn begin_event(&mut self) {
        self.cx.memory.touched.begin_event();
        self.proposer.touched.begin_event();
        self.acceptor.begin_event();
        self.tickets.touched.begin_event();
        self.cx.cohorts.touched.begin_event();
    }

    /// When to call `handle` with [`Event::Tick`] at the latest.
    #[must_use]
    pub fn next_timeout(&self) -> Timeouts {
        self.cx.timers.next()
    }

    /// When to send [`Event::Pulse`] if a commit is still running. A lone holder must outlast a hung disk.
    #[must_use]
    pub fn next_pulse(&self) -> Timeouts {
        let pulse = self.cx.pulse.filter(|_| !self.cx.is_over());
        Timeouts { boot: pulse.map(|last| last.boot.plus(self.heartbeats.period())), raw: None }
    }

    /// Whether `event` may be handled during a commit. That includes the fence daemon's confirmations of a
    /// lone holder's deadlines.
    #[must_use]
    pub fn is_prompt(&self, event: &Event) -> bool {
        event.is_prompt()
            || (self.cx.pulse.is_some() && matches!(event, Event::Fence(FenceEvent::Extended { .. })))
    }

    /// Delivers this member's messages to itself and runs due timers, until none are left or one slice of
    /// timers has run. Further timers stay due.
    fn settle_down(&mut self, now: Now, timers: bool) {
        /// Work that is still due after this many passes waits for the next event.
        const PASSES_MAX: usize = 16;
        let (me, mut left) = (self.cx.me(), if timers { SLICE } else { 0 });
        for _ in 0..PASSES_MAX {
            while let Some(body) = self.cx.out.next_to_self() {
                self.renewer().mirror_accepts(now, me, core::slice::from_ref(&body));
                self.on_body(now, me, self.cx.life.nonce, body);
            }
            self.silences.look_at_unsupported(&mut self.cx, &mut self.acceptor, now);
            let due = self.cx.timers.take_due(now, left);
            if due.is_empty() {
                break;
            }
            left -= due.len();
            for timer in due {
                self.on_timer(now, timer);
            }
        }
    }

    fn on_timer(&mut self, now: Now, timer: Timer) {
        match timer {
            Timer::Heartbeat => self.renewer().beat(now),
            Timer::Standing => self.on_standing_timer(now),
            Timer::Commands => self.commands.drive_all(&mut self.cx, &mut self.proposer, &self.tickets, now),
            Timer::Relay => self.relay.run(&mut self.cx, now),
            Timer::Changes => self.drive_changes(now),
            Timer::CarryOver => {
                self.carry_over.ask(&mut self.cx, now);
                self.drive_carry_over(now);
            }
            Timer::Unfinished => unfinished::complete(&mut self.cx, &mut self.proposer, now),
            Timer::Round(key) => self.repeat_round(now, &key),
            Timer::Ticket(ticket) => self.drive(now, &ticket),
            Timer::Parked(ticket) => self.answer_parked(now, &ticket),
            Timer::Cohort(id) => deadlines::on_cohort_timer(&mut self.cx, now, id),
            Timer::Silence(site) => self.on_silence_timer(now, site),
        }
    }

    fn on_standing_timer(&mut self, now: Now) {
        let may_vote = match self.cx.standing {
            Standing::Bootstrapping(_) => return bootstrap::ask(&mut self.cx, now),
            Standing::Recovering(_) => recovery::ask(&mut self.cx, &mut self.acceptor, now),
            Standing::Settling { since } => recovery::finish_settling(&mut self.cx, now, since),
            Standing::Quarantined => return identity::announce(&mut self.cx, now),
            Standing::Voting | Standing::Retired | Standing::Over => false,
        };
        if may_vote {
            self.begin_voting(now);
        }
    }

    fn begin_voting(&mut self, now: Now) {
        self.cx.standing = Standing::Voting;
        self.cx.timers.cancel(&Timer::Standing);
        self.cx.note(Note::Voting);
        if self.cx.is_site() {
            self.cx.timers.set_boot(Timer::Heartbeat, now.boot);
        }
        self.resume_changes(now);
        self.drive_all(now);
    }

    // Frames.

    fn on_frame(&mut self, now: Now, frame: ValidFrame) {
        let (header, mut bodies) = frame.into_parts();
        if self.cx.standing == Standing::Retired {
            return;
        }
        let brings_members = bodies.iter().any(|body| matches!(body, Body::Membership { .. }));
        let sender = sender::classify(&mut self.cx, &mut self.acceptor, now, &header, brings_members);
        let addressed = header.to == Some(self.cx.life.nonce) || planted!(ReplyToAnother);
        let (from, nonce) = (header.from, header.life.nonce);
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

    fn on_body(&mut self, now: Now, from: MemberId, nonce: Nonce, body: Body) {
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
            Body::Met { ask, identities, born } => self.on_met(now, from, ask, &identities, born),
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

    // Commands.

    fn on_command(&mut self, now: Now, id: CommandId, command: Command, caller: Caller) {
        if let Command::Members(request) = command {
            self.changes.accept(&mut self.cx, now, id, *request, caller);
        } else if !self.relay.accept(&mut self.cx, now, id, &command, &caller) {
            self.on_quorum_command(now, id, command, caller);
        }
    }

    fn on_quorum_command(&mut self, now: Now, id: CommandId, command: Command, caller: Caller) {
        match self.commands.accept(&mut self.cx, now, id, command, caller) {
            Ok(()) => self.commands.drive(&mut self.cx, &mut self.proposer, &self.tickets, now, id),
            Err(refusal) => self.cx.out.answer(id, Reply::Refused(refusal)),
        }
    }

    /// Handles a site's reply to a relayed command for a manual ticket.
    fn on_entrusted(&mut self, now: Now, from: MemberId, id: RequestId, reply: Reply) {
        if let Some((id, command, caller)) = self.relay.on_entrusted(&mut self.cx, now, from, id, reply) {
            self.on_quorum_command(now, id, command, caller);
        }
    }

    // Consensus: what the rounds of this member propose, and what follows when they end.

    #[expect(clippy::too_many_arguments, reason = "they are the message")]
    fn on_promise(
        &mut self,
        now: Now,
        from: MemberId,
        nonce: Nonce,
        key: &Key,
        ballot: Ballot,
        accepted: Option<Accepted>,
        context: Vec<(Key, Accepted)>,
    ) {
        if self.proposer.promised(from, key, ballot, Promised { nonce, accepted, context }) {
            self.try_propose(now, key);
        }
    }

    fn try_propose(&mut self, now: Now, key: &Key) {
        let readmitted = if *key == Key::Identities { self.commands.readmission_target() } else { None };
        let outsiders: Vec<MemberId> = readmitted.into_iter().collect();
        let Some((round, promises)) = self.proposer.take_promised(&self.cx, key, &outsiders) else { return };
        match self.decide(now, key, &round, &promises) {
            Decision::Propose(value, wish) => {
                if let (Key::Ownership(ticket), Aim::Acquire) = (key, round.aim) {
                    self.tickets.or_default(ticket).never_armed = Some(round.ballot.token());
                }
                self.proposer.propose(&mut self.cx, now, key, round, value, wish);
            }
            Decision::Abandon => {
                self.proposer.abandon(&mut self.cx, now, key);
                self.round_ended(now, key);
            }
        }
    }

    fn decide(&mut self, now: Now, key: &Key, round: &Round, promises: &Promises) -> Decision {
        let found = promises.found(&self.cx, key);
        let mut wish = None;
        let value = match key {
            Key::Ownership(ticket) => {
                let known = self.proposer.knowledge(&self.cx, ticket, round, promises, found);
                let value = self.decide_ownership(now, ticket, round, &known).map(Value::Ownership);
                round::remind_of_wishes(&mut self.cx, ticket, promises);
                wish = known.wish;
                value
            }
            Key::Intent(ticket) => {
                let ownership = promises.found_related(&self.cx, &Key::Ownership(ticket.clone()));
                let intent = self.commands.intent(&mut self.cx, ticket, round.aim, &found, &ownership);
                intent.map(|intent| Value::Intent(Arc::new(intent)))
            }
            Key::Standby(_) => self.commands.standby(&self.cx, round.aim, &found).map(Value::Standby),
            Key::Attributes(ticket, _) => {
                let ownership = promises.found_related(&self.cx, &Key::Ownership(ticket.clone()));
                self.commands.attributes(&mut self.cx, round.aim, found, &ownership)
            }
            // A claim has a single voter, and so no rounds.
            Key::Claim(..) => None,
            Key::Identities => self.next_members(round.aim, &found),
            Key::Configuration(_) => {
                self.commands.revision(&mut self.cx, key, round.aim, &found).map(Value::Configuration)
            }
        };
        value.map_or(Decision::Abandon, |value| Decision::Propose(value, wish))
    }

    fn decide_ownership(
        &mut self,
        now: Now,
        ticket: &TicketName,
        round: &Round,
        known: &Knowledge,
    ) -> Option<Ownership> {
        if self.site().0.completes_wish(now, ticket, round, known) {
            return None;
        }
        // Learn the chosen desired state that the quorum has and this site lacks.
        let me = self.cx.me();
        let said = (&known.attributes, Key::Attributes(ticket.clone(), me));
        for (wish, key) in known.wishes(ticket, me).into_iter().chain([said]) {
            if let Some(accepted) = wish.accepted.as_ref().filter(|_| wish.chosen) {
                self.learn_found(now, &key, accepted.ballot, &accepted.value);
            }
        }
        let (mut site, tickets) = self.site();
        let local = tickets.or_default(ticket);
        let ownership = site.claim(now, ticket, local, round, known)?;
        if let Some((tenure, tenancy)) = local.state.tenure_mut().zip(ownership.held()) {
            alone::before_proposal(site.cx, ticket, tenure, tenancy);
        }
        Some(ownership)
    }

    fn on_accepted(
        &mut self,
        now: Now,
        from: MemberId,
        nonce: Nonce,
        key: &Key,
        ballot: Ballot,
        attempt: u32,
    ) {
        if self.proposer.voted(from, nonce, key, ballot, attempt) {
            self.try_choose(now, key);
        } else {
            self.renewer().late_vote(now, from, nonce, key, ballot, attempt);
        }
    }

    fn try_choose(&mut self, now: Now, key: &Key) {
        let proposed = self.proposer.round(key).and_then(Round::proposed);
        let outsiders = proposed.map(|value| identity::replaced_by(&self.cx, value)).unwrap_or_default();
        let Some(choice) = self.proposer.take_chosen(&mut self.cx, key, &outsiders) else { return };
        self.cx.memory.mark_chosen(key, choice.ballot);
        // This site announces its own lease only once the fence daemon is armed for it.
        let held = choice.value.ownership().and_then(Ownership::held);
        let own_tenure = held.is_some_and(|t| t.site == self.cx.me());
        if !own_tenure {
            self.cx.announce(key);
        }
        let refused_with = choice.refused_with;
        self.on_own_choice(now, key, choice);
        if let (Some(seen), Key::Ownership(ticket), true) = (refused_with, key, own_tenure) {
            self.win_over(now, ticket, seen);
        }
    }

    /// Regains the support of a member that has promised a higher ballot than the one with which this site
    /// just acquired the ticket.
    ///
    /// That member is a candidate whose Prepare the others have parked. It supports no lease meanwhile, so
    /// this lease would rest on fewer members for as long as the candidate tries. A proposal at a higher
    /// ballot wins it back.
    fn win_over(&mut self, now: Now, ticket: &TicketName, seen: Ballot) {
        self.proposer.outbid(&self.cx, now, &Key::Ownership(ticket.clone()), seen);
        self.ownership_round_ended(now, ticket);
    }

    fn on_own_choice(&mut self, now: Now, key: &Key, choice: Choice) {
        let Choice { ballot, aim, value, votes, .. } = choice;
        if let (Key::Ownership(ticket), Value::Ownership(ownership)) = (key, &value) {
            self.ownership_chosen(now, ticket, ballot, aim, ownership, votes);
            self.answer_parked(now, ticket);
            return self.commands.soon(&mut self.cx, now);
        }
        self.value_chosen(now, key, &value);
        if let Aim::Command(id) | Aim::Grant(id) = aim {
            self.commands.written(&mut self.cx, now, id, key, &value);
        }
    }

    fn on_nack(&mut self, now: Now, from: MemberId, key: &Key, ballot: Ballot, promised: Ballot) {
        match self.proposer.refused(&self.cx, from, key, ballot, promised) {
            Refused::Late => self.late_nack(now, key, ballot, promised),
            Refused::Bearable => {}
            Refused::Lost => self.fail_round(now, key),
        }
    }

    /// Handles a Nack for a value that has already been chosen without its sender.
    fn late_nack(&mut self, now: Now, key: &Key, ballot: Ballot, promised: Ballot) {
        let Key::Ownership(ticket) = key else { return };
        let tenure = self.tickets.get(ticket).and_then(|local| local.state.tenure());
        if promised > ballot && tenure.is_some_and(|tenure| tenure.ballot == ballot) {
            self.win_over(now, ticket, promised);
        }
    }

    fn on_leased(
        &mut self,
        now: Now,
        from: MemberId,
        ticket: TicketName,
        ballot: Ballot,
        holder: MemberId,
        remaining: Span,
    ) {
        let key = Key::Ownership(ticket);
        if self.proposer.leased(&self.cx, now, from, &key, ballot, holder, remaining) {
            self.fail_round(now, &key);
        }
    }

    fn repeat_round(&mut self, now: Now, key: &Key) {
        if !self.proposer.repeat(&mut self.cx, now, key, self.heartbeats.is_barred()) {
            self.fail_round(now, key);
        }
    }

    fn fail_round(&mut self, now: Now, key: &Key) {
        self.proposer.lose(&mut self.cx, now, key);
        self.round_ended(now, key);
    }

    /// Handles the end of a round in which this member's value was not chosen.
    fn round_ended(&mut self, now: Now, key: &Key) {
        if let Key::Ownership(ticket) = key {
            return self.ownership_round_ended(now, ticket);
        }
        // Retry whatever needs the register, once the back-off allows another round.
        let at = self.proposer.contended_until(&self.cx, key).max(now.boot);
        self.commands.look_at(&mut self.cx, at);
        if self.cx.is_site() {
            let tickets = key.ticket().map_or_else(|| self.cx.known_tickets(), |t| alloc::vec![t.clone()]);
            for ticket in tickets {
                self.cx.timers.set_boot(Timer::Ticket(ticket), at);
            }
        }
    }

    /// Answers the parked Prepares for `ticket` if its guard has ended or been lifted.
    fn answer_parked(&mut self, now: Now, ticket: &TicketName) {
        if let Some(candidate) = self.acceptor.answer_parked(&mut self.cx, now, ticket) {
            self.proposer.give_way(&self.cx, now, &Key::Ownership(ticket.clone()), candidate);
        }
    }

    // Consensus: values that are chosen.

    fn on_chosen(&mut self, now: Now, key: &Key, ballot: Ballot, value: &Value) {
        if self.cx.leaps(key, ballot) || !self.cx.may_open(key) {
            return;
        }
        let mut register = self.cx.memory.register(key).cloned().unwrap_or_default();
        let learnt = register.learn(ballot, value);
        if learnt {
            self.acceptor.register_changed(&mut self.cx, key, register, Some(now));
        }
        if self.cx.memory.mark_chosen(key, ballot) || (learnt && matches!(key, Key::Claim(..))) {
            self.value_chosen(now, key, value);
        }
    }

    fn on_compare(
        &mut self,
        now: Now,
        from: MemberId,
        after: Option<Key>,
        entries: &[(Key, Ballot)],
        last: bool,
    ) {
        for wish in compare::on_page(&mut self.cx, from, after, entries, last) {
            if !planted!(WishForgotten) {
                self.proposer.begin(&mut self.cx, now, &wish, 0, Aim::Complete);
            }
        }
    }

    /// Learns a value that a quorum of promises has shown to be chosen.
    fn learn_found(&mut self, now: Now, key: &Key, ballot: Ballot, value: &Value) {
        if self.cx.memory.accepted(key).is_none_or(|a| a.ballot <= ballot) {
            self.on_chosen(now, key, ballot, value);
        }
    }

    /// Acts on a newly chosen value.
    fn value_chosen(&mut self, now: Now, key: &Key, value: &Value) {
        match (key, value) {
            (Key::Intent(ticket), Value::Intent(intent)) => {
                self.cx.note(Note::Intent(ticket.clone(), Arc::clone(intent)));
            }
            (Key::Standby(site), Value::Standby(standby)) => {
                self.cx.note(Note::Standby(*site, standby.mode));
            }
            (Key::Claim(ticket, _), Value::Claim(_)) => claims::note_if_twice(&mut self.cx, ticket),
            (Key::Configuration(0), Value::Configuration(revision)) => {
                self.cx.note(Note::Configured(Arc::clone(revision)));
            }
            (Key::Identities, _) => {
                let ballot = self.cx.memory.chosen_at(key).unwrap_or(Ballot::ZERO);
                self.on_epoch(now, ballot, value);
            }
            _ => {}
        }
        self.look_again(now, key, None);
        self.commands.soon(&mut self.cx, now);
    }

    /// Reacts to a newly accepted value: parked candidates may proceed, and this site may have to act.
    fn look_again(&mut self, now: Now, key: &Key, proposer: Option<MemberId>) {
        let me = self.cx.me();
        if let Some(ticket) = key.ticket() {
            self.answer_parked(now, ticket);
            if proposer != Some(me) {
                self.cx.drive_soon(now, ticket);
            }
        } else if matches!(key, Key::Standby(site) if *site == me || self.heartbeats.watches_sites()) {
            self.cx.drive_all_soon(now);
        } else if matches!(key, Key::Identities | Key::Configuration(0)) {
            unfinished::watch(&mut self.cx, now);
        }
    }

    // Leases: this site's tickets.

    /// Borrows this site's logic and its tickets. The result lacks the state of related tickets, so it may
    /// only record events, not decide.
    fn site(&mut self) -> (Site<'_>, &mut Locals) {
        let site = Site {
            cx: &mut self.cx,
            acceptor: &self.acceptor,
            proposer: &mut self.proposer,
            heartbeats: &self.heartbeats,
            fence_up: self.fence.is_up(),
            related: Related::NONE,
        };
        (site, &mut self.tickets)
    }

    /// Borrows this site's logic for deciding about `ticket`, and its local state for that ticket.
    fn site_of(&mut self, now: Now, ticket: &TicketName) -> (Site<'_>, &mut Local) {
        let related = Related::of(&self.cx, &mut self.tickets, now, ticket);
        let (site, tickets) = self.site();
        (Site { related, ..site }, tickets.or_default(ticket))
    }

    /// Borrows this site's logic for manual tickets, and its tickets.
    fn manual_site(&mut self) -> (ManualSite<'_>, &mut Locals) {
        let site =
            ManualSite { cx: &mut self.cx, proposer: &mut self.proposer, fence_up: self.fence.is_up() };
        (site, &mut self.tickets)
    }

    /// Borrows the parts that renew this site's leases.
    fn renewer(&mut self) -> Renewer<'_> {
        Renewer {
            cx: &mut self.cx,
            tickets: &mut self.tickets,
            fence: &mut self.fence,
            heartbeats: &mut self.heartbeats,
            proposer: &self.proposer,
        }
    }

    fn on_departing(&mut self, now: Now, departing: bool) {
        if core::mem::replace(&mut self.cx.departing, departing) != departing {
            self.drive_all(now);
        }
    }

    fn on_reviewed(&mut self, now: Now, reviews: &Arc<Reviews>) {
        let before = core::mem::replace(&mut self.cx.reviews, Arc::clone(reviews));
        if (before.cannot_arm, before.is_reset_due) != (reviews.cannot_arm, reviews.is_reset_due) {
            return self.cx.drive_all_soon(now);
        }
        for ticket in before.tickets.keys().chain(reviews.tickets.keys()) {
            if before.of(ticket) != reviews.of(ticket) && self.cx.knows_ticket(ticket) {
                self.cx.drive_soon(now, ticket);
            }
        }
    }

    fn drive_all(&mut self, now: Now) {
        self.drive_each(now, &self.cx.known_tickets());
    }

    /// Drives `tickets`. If there are more than one slice, they are left to the timers, which run a slice at
    /// a time.
    fn drive_each(&mut self, now: Now, tickets: &[TicketName]) {
        for ticket in tickets {
            if tickets.len() <= SLICE || !self.can_wait(ticket) {
                self.drive(now, ticket);
            } else {
                self.cx.drive_soon(now, ticket);
            }
        }
    }

    /// Whether driving `ticket` may be deferred. It may not if a command or vote could begin a lease before
    /// the fence daemon's report is processed.
    fn can_wait(&self, ticket: &TicketName) -> bool {
        let local = self.tickets.get(ticket);
        let is_reported = local.is_some_and(|local| local.report.is_some());
        !(claims::is_manual_here(&self.cx, ticket, local)
            || (is_reported && self.proposer.round_for(ticket).is_some()))
    }

    /// Takes every action that is due for `ticket`, and sets its next timer. Idempotent.
    fn drive(&mut self, now: Now, ticket: &TicketName) {
        if !self.cx.votes() || !self.cx.is_site() {
            return;
        }
        let soonest = if claims::is_manual_here(&self.cx, ticket, self.tickets.get(ticket)) {
            let (mut site, tickets) = self.manual_site();
            site.step(now, ticket, tickets.or_default(ticket))
        } else {
            let (mut site, local) = self.site_of(now, ticket);
            let mut soonest = site.step(now, ticket, local);
            let related = site.related;
            related.follow_up(&mut self.cx, &mut self.tickets, now, ticket, &mut soonest);
            soonest
        };
        self.cx.timers.set(Timer::Ticket(ticket.clone()), soonest.timeouts);
        self.silences.watch(&mut self.cx, &self.acceptor, ticket, soonest.silence);
    }

    /// Drives the tickets that waited for `site` to be silent this long.
    fn on_silence_timer(&mut self, now: Now, site: MemberId) {
        let silent = now.boot.since(silence::last_heartbeat(&self.acceptor, site));
        let due = self.silences.take_due(site, silent);
        self.drive_each(now, &due);
        self.silences.set_timer(&mut self.cx, &self.acceptor, site);
    }

    fn on_unhealthy(&mut self, now: Now, ticket: &TicketName, token: Token) {
        let (mut site, tickets) = self.manual_site();
        if let Some(local) = tickets.get_mut(ticket) {
            site.on_unhealthy(now, ticket, local, token);
        }
        let (mut site, tickets) = self.site();
        if let Some(local) = tickets.get_mut(ticket) {
            site.on_unhealthy(now, ticket, local, token, false);
        }
    }

    fn on_checked(&mut self, now: Now, ticket: &TicketName, check: CheckId, result: CheckResult) {
        let Some(local) = self.tickets.get_mut(ticket) else { return };
        if local.readiness != Readiness::Checking(check) {
            return;
        }
        local.readiness = match result {
            CheckResult::Passed => Readiness::Passed(now),
            CheckResult::Failed => Readiness::Failed(now),
        };
        if result == CheckResult::Failed {
            self.cx.note(Note::CheckFailed(ticket.clone()));
        }
        self.cx.drive_soon(now, ticket);
    }

    /// Handles an ownership value that this site's own round has chosen.
    fn ownership_chosen(
        &mut self,
        now: Now,
        ticket: &TicketName,
        ballot: Ballot,
        aim: Aim,
        ownership: &Ownership,
        votes: Votes,
    ) {
        let (mut site, local) = self.site_of(now, ticket);
        site.on_chosen(now, ticket, local, ballot, aim, ownership, votes);
        if aim == Aim::Resume {
            self.heartbeats.hasten(&mut self.cx, ownership.held().map(|tenancy| tenancy.expire));
        }
        if self.tickets.get(ticket).is_some_and(|local| matches!(local.state, State::Arming(_))) {
            return self.drive(now, ticket); // all else waits for the fence daemon
        }
        self.announce_tenure(ticket);
        self.renewer().extend_ticket(now, ticket);
        self.cx.drive_soon(now, ticket);
    }

    /// Handles the end of an ownership round that chose nothing.
    fn ownership_round_ended(&mut self, now: Now, ticket: &TicketName) {
        if let Some(tenure) = self.tickets.get_mut(ticket).and_then(|local| local.state.tenure_mut()) {
            tenure.interrupt();
        }
        self.cx.drive_soon(now, ticket);
    }

    /// Queues a request for an ownership round that begins after now.
    fn on_settle(&mut self, now: Now, from: MemberId, nonce: Nonce, ticket: &TicketName, id: RequestId) {
        if !self.cx.is_site() || !self.cx.knows_ticket(ticket) {
            return;
        }
        if self.answer_manual(from, nonce, ticket, id) {
            return;
        }
        let after = self.proposer.round_for(ticket).map_or(Ballot::ZERO, |round| round.ballot);
        let waiters = &mut self.tickets.or_default(ticket).waiters;
        if let Some(known) = waiters.iter_mut().find(|w| w.id == id && w.to == from) {
            known.heard = now;
        } else if waiters.len() < WAITERS_MAX {
            waiters.push(Waiter { to: from, nonce, id, since: now, heard: now, after });
        }
        self.cx.drive_soon(now, ticket);
    }

    /// Queues another member's question whether this site would take the ticket. A yes needs a passed check.
    fn on_willing(&mut self, now: Now, from: MemberId, nonce: Nonce, ticket: &TicketName, id: RequestId) {
        if !self.cx.is_site() || !self.cx.knows_ticket(ticket) {
            let refusal = Some(Refusal::NotConfigured);
            return self.cx.reply(from, nonce, Body::Willingness { ticket: ticket.clone(), id, refusal });
        }
        let askers = &mut self.tickets.or_default(ticket).askers;
        askers.retain(|(asker, ..)| *asker != from);
        if askers.len() < ASKERS_MAX {
            askers.push((from, nonce, id));
        }
        self.cx.drive_soon(now, ticket);
    }

    /// Handles a site's answer to `Willing`. The question came from an unhealthy holder, a failback, or a
    /// command.
    fn on_willingness(
        &mut self,
        now: Now,
        from: MemberId,
        ticket: &TicketName,
        request: RequestId,
        refusal: Option<Refusal>,
    ) {
        let (mut site, tickets) = self.site();
        if let Some(local) = tickets.get_mut(ticket) {
            site.on_successor(now, ticket, local, from, request, refusal.is_none());
        }
        let leader = self.cx.settings.dependencies.leaders(ticket).last().unwrap_or(ticket).clone();
        if let Some(Local { poll: Some(poll), state, .. }) = self.tickets.get_mut(&leader)
            && poll.record((from, request), (ticket, &leader), refusal)
        {
            self.cx.drive_soon(now, &leader);
            if let Some(tenure) =
                state.tenure().filter(|it| it.failback == Some(request) && poll.has_agreed(from))
            {
                let aim = Aim::Failback(from, tenure.terms.token);
                self.proposer.begin(&mut self.cx, now, &Key::Intent(leader), 0, aim);
            }
        }
        if let Some(id) = self.commands.on_willingness(&mut self.cx, from, ticket, request, refusal) {
            self.commands.drive(&mut self.cx, &mut self.proposer, &self.tickets, now, id);
        }
    }

    // Leases: events of the fence daemon.

    fn on_fence(&mut self, now: Now, event: FenceEvent) {
        self.fence.heard();
        if self.cx.standing == Standing::Retired {
            return self.on_fence_when_retired(event);
        }
        if self.on_manual_fence(now, &event) {
            return;
        }
        match event {
            FenceEvent::Up(reports) => self.on_fence_up(now, reports),
            FenceEvent::Down => self.fence.set_up(false),
            FenceEvent::Armed(arming) => self.on_armed(now, &arming, Progress::Starting),
            FenceEvent::Ready(arming) => self.on_armed(now, &arming, Progress::Running),
            FenceEvent::Extended { taken, refused } => self.renewer().on_extended(now, &taken, &refused),
            FenceEvent::Receipt(ticket, token) => {
                let (mut site, tickets) = self.site();
                site.on_receipt(now, &ticket, tickets.or_default(&ticket), token);
            }
            FenceEvent::Failing(ticket, token) => {
                self.fail_drills(now, &ticket);
                self.cx.note(Note::FenceFailing(ticket, token));
            }
            FenceEvent::Stray(ticket, runs) => {
                self.tickets.or_default(&ticket).is_stray = runs;
                if runs {
                    self.fail_drills(now, &ticket);
                }
                self.cx.drive_soon(now, &ticket);
            }
            FenceEvent::ArmRefused(ticket, token) => {
                let (mut site, tickets) = self.site();
                if let Some(local) = tickets.get_mut(&ticket) {
                    site.on_arm_refused(now, &ticket, local, token);
                }
            }
            FenceEvent::Started(ticket, token, well) => {
                let (mut site, tickets) = self.site();
                if let Some(local) = tickets.get_mut(&ticket) {
                    site.on_started(now, &ticket, local, token, well);
                }
            }
            FenceEvent::Stopped(ticket, token, well) => {
                let (mut site, tickets) = self.site();
                if let Some(local) = tickets.get_mut(&ticket) {
                    site.on_stopped(now, &ticket, local, token, well);
                }
            }
        }
        if self.heartbeats.bar() == Some(Bar::Fence) {
            self.renewer().beat_again(now);
        }
    }

    /// Fences whatever is still armed at a retired member. A manual ticket has no deadline that would end it.
    fn on_fence_when_retired(&mut self, event: FenceEvent) {
        let FenceEvent::Up(reports) = event else { return };
        self.fence.set_up(true);
        for FenceReport { ticket, armed, .. } in reports {
            if let Some((token, _)) = armed.filter(|_| !planted!(RetiredKeepsRunning)) {
                self.cx.order(Order::Fence(ticket, token, FenceReason::Lost), None);
            }
        }
    }

    /// Fails any drill of `ticket` or of its leaders, because `ticket` has not stopped.
    fn fail_drills(&mut self, now: Now, ticket: &TicketName) {
        let leaders: Vec<TicketName> = self.cx.settings.dependencies.leaders(ticket).cloned().collect();
        for name in leaders.iter().chain([ticket]) {
            if let Some(local) = self.tickets.get_mut(name) {
                leases::drill::fail(&mut self.cx, now, name, local);
            }
        }
    }

    /// Reconciles this process's state with the fence daemon's after a new connection.
    fn on_fence_up(&mut self, now: Now, reports: Vec<FenceReport>) {
        self.fence.set_up(true);
        for report in reports {
            let local = self.tickets.or_default(&report.ticket);
            local.is_stray = report.is_stray();
            local.report = Some(Box::new(report));
        }
        let all = self.tickets.names();
        self.renewer().dissolve_cohorts();

        for ticket in all {
            if claims::is_manual_here(&self.cx, &ticket, self.tickets.get(&ticket)) {
                let (mut site, tickets) = self.manual_site();
                site.reconcile(now, &ticket, tickets.or_default(&ticket));
            } else {
                let (mut site, tickets) = self.site();
                site.reconcile(&ticket, tickets.or_default(&ticket));
            }
        }
        self.drive_all(now);
    }

    fn on_armed(&mut self, now: Now, arming: &Arming, progress: Progress) {
        let ticket = &arming.resource;
        let (mut site, tickets) = self.site();
        let Some(local) = tickets.get_mut(ticket) else { return };
        site.on_armed(local, arming, progress);
        self.announce_tenure(ticket);
        self.renewer().extend_ticket(now, ticket);
        for id in self.commands.awaiting(ticket) {
            self.commands.drive(&mut self.cx, &mut self.proposer, &self.tickets, now, id);
        }
        self.drive(now, ticket);
    }

    /// Announces a lease to the other members once the fence daemon is armed for it.
    fn announce_tenure(&mut self, ticket: &TicketName) {
        let tenure = self.tickets.get(ticket).and_then(|local| local.state.tenure());
        if tenure.is_some_and(|tenure| tenure.countdown.is_armed()) {
            self.cx.announce(&Key::Ownership(ticket.clone()));
        }
    }

    // Manual tickets.

    /// Handles a request to take or release a manual ticket.
    fn on_entrust(
        &mut self,
        now: Now,
        caller: Requester,
        ticket: &TicketName,
        errand: Errand,
        turn: Option<RequestId>,
    ) {
        let (from, nonce, id) = caller;
        if !self.cx.is_site() || !self.cx.settings.is_manual(ticket) {
            let reply = Reply::Refused(CommandRefusal::NotManual);
            return self.cx.reply(from, nonce, Body::Entrusted { id, reply });
        }
        let (mut site, tickets) = self.manual_site();
        site.on_entrust(now, ticket, tickets.or_default(ticket), caller, errand, turn);
    }

    /// Handles a fence event if it concerns a manual ticket. Returns whether it did.
    fn on_manual_fence(&mut self, now: Now, event: &FenceEvent) -> bool {
        let (FenceEvent::Armed(Arming { resource: ticket, .. })
        | FenceEvent::Ready(Arming { resource: ticket, .. })
        | FenceEvent::ArmRefused(ticket, _)
        | FenceEvent::Started(ticket, ..)
        | FenceEvent::Stopped(ticket, ..)
        | FenceEvent::Receipt(ticket, _)) = event
        else {
            return false;
        };
        let is_manual = claims::is_manual_here(&self.cx, ticket, self.tickets.get(ticket));
        if is_manual {
            let (mut site, tickets) = self.manual_site();
            site.on_fence(now, ticket, tickets.or_default(ticket), event);
        }
        is_manual
    }

    /// Answers another site's question whether this site holds a manual ticket. Returns false if the ticket
    /// is not manual here.
    fn answer_manual(&mut self, from: MemberId, nonce: Nonce, ticket: &TicketName, id: RequestId) -> bool {
        let is_manual = claims::is_manual_here(&self.cx, ticket, self.tickets.get(ticket));
        if is_manual {
            let (mut site, tickets) = self.manual_site();
            site.on_question(from, nonce, ticket, tickets.or_default(ticket), id);
        }
        is_manual
    }

    /// Handles another site's answer whether it holds a manual ticket. Returns false if this site had not
    /// asked.
    fn told_manual(
        &mut self,
        now: Now,
        from: MemberId,
        ticket: &TicketName,
        id: RequestId,
        ownership: &Ownership,
        is_leased: bool,
    ) -> bool {
        let (mut site, tickets) = self.manual_site();
        let is_asking = |local: &Local| matches!(local.manual.stage, ManualStage::Asking { .. });
        tickets.get(ticket).is_some_and(is_asking)
            && site.on_reply(now, from, ticket, tickets.or_default(ticket), id, ownership, is_leased)
    }

    // Membership: bootstrap, recovery, epochs and changes.

    fn on_meet(&mut self, now: Now, from: MemberId, nonce: Nonce, ask: RequestId) {
        if !bootstrap::is_delayed(&self.cx, &self.tickets, &self.fence, &self.heartbeats, now) {
            let (identities, born) =
                (bootstrap::known_identities(&self.cx), self.cx.memory.own().formation.clone());
            self.cx.reply(from, nonce, Body::Met { ask, identities, born });
        }
    }

    fn on_met(
        &mut self,
        now: Now,
        from: MemberId,
        ask: RequestId,
        identities: &BTreeMap<MemberId, Identity>,
        born: Option<Identities>,
    ) {
        if let Some(formation) = born {
            return self.on_epoch(now, Ballot::ZERO, &Value::Identities(formation));
        }
        if bootstrap::is_delayed(&self.cx, &self.tickets, &self.fence, &self.heartbeats, now) {
            return;
        }
        if let Some(formation) = bootstrap::confirm_list(&mut self.cx, from, ask, identities) {
            self.finish_bootstrap(now, formation);
        }
    }

    fn finish_bootstrap(&mut self, now: Now, formation: Identities) {
        self.cx.write_own(|own| own.formation = Some(formation));
        self.cx.note(Note::Born);
        if self.cx.memory.own().duty == Duty::None {
            self.begin_voting(now);
        } else {
            recovery::begin(&mut self.cx, now); // it was put back in time, maybe to before an earlier bootstrap
        }
    }

    fn on_recover_page(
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
            PageOutcome::Nothing => {}
            PageOutcome::More(after) => self.cx.send(from, Body::RecoverAsk { after }),
            PageOutcome::All if recovers => {
                if recovery::try_finish(&mut self.cx, &mut self.acceptor, now) {
                    self.begin_voting(now);
                }
            }
            PageOutcome::All => self.drive_carry_over(now),
        }
    }

    /// Handles a peer's announcement of the formation's members.
    fn on_epoch(&mut self, now: Now, ballot: Ballot, value: &Value) {
        let Some(identities) = value.identities().filter(|_| self.cx.standing != Standing::Retired) else {
            return;
        };
        let cx = &mut self.cx;
        let (me, membership) = (cx.me(), value.membership());
        let before = cx.memory.own().formation.clone();
        let mine = identities.of.get(&me) == Some(&cx.memory.own().identity);
        match &before {
            Some(_) if !cx.is_next_epoch(value) => return,
            None if !mine && !membership.is_some_and(|all| all.retired.contains_key(&me)) => {
                let expect = membership.is_some_and(|all| all.status(me) == Some(MemberStatus::Joining));
                return identity::quarantine(cx, now, expect);
            }
            _ => {}
        }
        let (first, was_site) = (before.is_none(), cx.is_site());
        // An epoch after bootstrap may have replaced this member. Its empty disk then lacks the votes cast
        // under its id.
        let was_out = cx.standing == Standing::Quarantined || (first && identities.epoch > Epoch(0));
        let has_voted =
            membership.is_none_or(|all| all.members.get(&me).is_some_and(|entry| entry.readmitted));
        identity::enter_epoch(&mut self.cx, identities, was_out && mine && has_voted);
        if let Some(membership) = membership {
            self.adopt_membership(membership, was_out && !has_voted);
        }
        self.adopt_identities(now, ballot, value, before.as_ref());
        if self.cx.is_retired() {
            self.cx.timers = Timers::default();
            self.changes.begin_epoch(&mut self.cx, now); // a command that has removed this member is done
            return self.retire();
        }
        if !mine {
            // This identity was replaced: its votes no longer count, whatever it holds.
            self.cx.note(Note::Quarantined);
            return self.cx.start_again();
        }
        if first && !was_out {
            self.cx.note(Note::Born);
        }
        if first && !was_out && planted!(DiskBeforeBirth) {
            return self.begin_voting(now);
        }
        // The formation already exists, so this disk may predate a bootstrap after which the member has
        // voted. A recovery that is already running needs answers from the new epoch's members.
        if was_out || first || (membership.is_some() && matches!(self.cx.standing, Standing::Recovering(_))) {
            recovery::begin(&mut self.cx, now);
        }
        if membership.is_some() && self.cx.votes() {
            if !was_site && self.cx.is_site() {
                self.cx.timers.set_boot(Timer::Heartbeat, now.boot);
            }
            self.cx.drive_all_soon(now);
        }
        self.resume_changes(now);
        self.commands.soon(&mut self.cx, now);
    }

    /// Stores the membership, from which quorums are now computed. A member that `joins` cannot trust
    /// anything on its disk.
    fn adopt_membership(&mut self, membership: &Arc<Membership>, joins: bool) {
        let cx = &mut self.cx;
        let gone: Vec<MemberId> =
            cx.settings.others().filter(|id| membership.status(*id).is_none()).collect();
        gone.into_iter().for_each(|member| cx.forget_life(member));
        let record = Record::Membership(Arc::clone(membership));
        if membership.status(cx.me()).is_none() && planted!(RetirementForgotten) {
            cx.memory.apply(&record);
        } else {
            cx.write(record);
        }
        if joins {
            cx.write_own(|own| own.duty = Duty::Recover);
        }
        cx.settings = Arc::new(cx.settings.with_membership(membership));
        for ticket in purge::delete(cx, &membership.purged) {
            self.commands.overrule(cx, &ticket);
        }
        cx.peers.set_members(membership.members.keys().copied());
        cx.note(Note::Membership(Arc::clone(membership)));
        // The views may have changed: whose claims and attributes they show, and whether this member is a
        // site.
        cx.known_tickets().iter().for_each(|ticket| self.tickets.touched.add(ticket));
    }

    /// Retires this member after its removal: it fences whatever it may be running, and takes no further
    /// part.
    fn retire(&mut self) {
        self.cx.standing = Standing::Retired;
        self.cx.note(Note::Retired);
        self.renewer().dissolve_cohorts();
        for ticket in self.tickets.names() {
            let local = core::mem::take(self.tickets.or_default(&ticket));
            let armed = local.report.and_then(|report| report.armed).map(|(token, _)| token);
            let resuming = if let State::Resuming { token, .. } = local.state { Some(token) } else { None };
            let held = local.state.tenure().map(|tenure| tenure.terms.token).or(local.manual.stage.shown().1);
            if let Some(token) = held.or(resuming).or(armed).filter(|_| !planted!(RetiredKeepsRunning)) {
                self.cx.order(Order::Fence(ticket, token, FenceReason::Lost), None);
            }
        }
        self.commands.refuse_all(&mut self.cx);
        self.relay.refuse_all(&mut self.cx);
    }

    fn adopt_identities(&mut self, now: Now, ballot: Ballot, value: &Value, before: Option<&Identities>) {
        let Some(identities) = value.identities() else { return };
        let me = self.cx.me();
        for member in before.into_iter().flat_map(|before| changed(before, identities)).filter(|id| *id != me)
        {
            if !planted!(OldIdentityRemembered) {
                self.cx.forget_life(member);
            }
        }
        // Votes of the older epoch are void, so every open round starts over.
        for key in self.proposer.end_all(&mut self.cx) {
            match &key {
                Key::Ownership(ticket) => self.ownership_round_ended(now, ticket),
                key => key.ticket().into_iter().for_each(|ticket| self.cx.drive_soon(now, ticket)),
            }
            self.commands.soon(&mut self.cx, now);
        }
        if ballot > Ballot::ZERO && identities.epoch > Epoch(0) {
            let mut register = self.cx.memory.register(&Key::Identities).cloned().unwrap_or_default();
            if register.learn(ballot, value) {
                self.acceptor.register_changed(&mut self.cx, &Key::Identities, register, None);
            }
            self.cx.memory.mark_chosen(&Key::Identities, ballot);
        }
    }

    fn drive_changes(&mut self, now: Now) {
        let Some(survivors) = self.changes.drive(&mut self.cx, &mut self.proposer, now) else { return };
        if !self.cx.votes() {
            // The operator vouches for this disk, since no member is left that could correct it.
            self.cx.write_own(|own| own.duty = Duty::Look);
        }
        self.on_epoch(now, Ballot::ZERO, &Value::Membership(Arc::new(survivors)));
    }

    fn on_survey(&mut self, now: Now, from: MemberId, nonce: Nonce, asked: Boot, purged: &[(Key, Ballot)]) {
        let carried_over = self.carry_over == CarryOver::Done;
        let report = survey::report(&self.cx, &self.acceptor, &self.tickets, now, carried_over, purged);
        self.cx.reply(from, nonce, Body::Surveyed { asked, report: Box::new(report) });
    }

    /// Resumes changes of members after this member has begun to vote, or a new epoch has begun.
    fn resume_changes(&mut self, now: Now) {
        self.carry_over = CarryOver::begin(&mut self.cx, now);
        self.changes.begin_epoch(&mut self.cx, now);
        unfinished::watch(&mut self.cx, now);
    }

    fn drive_carry_over(&mut self, now: Now) {
        if self.carry_over.try_finish(&mut self.cx, &mut self.acceptor, now) {
            self.cx.drive_all_soon(now);
            unfinished::watch(&mut self.cx, now);
        }
    }

    /// The value to propose for the members. An unfinished value for the next epoch takes precedence, since
    /// it may be chosen.
    fn next_members(&mut self, aim: Aim, found: &Found) -> Option<Value> {
        let found = found.accepted.as_ref().map(|accepted| &accepted.value);
        match (found.filter(|value| self.cx.is_next_epoch(value)), aim) {
            (Some(unfinished), _) => Some(unfinished.clone()),
            (None, Aim::Members) => self.changes.proposal().map(Value::Membership),
            (None, Aim::Command(id)) => self.commands.readmission(&mut self.cx, id),
            (None, _) => None,
        }
    }

    // The interface for turns.

    /// Notes that all steps up to `serial` became durable at about `now`, as the store's commit `lsn`.
    pub(crate) fn committed(&mut self, serial: u64, lsn: Lsn, now: Now) {
        self.cx.memory.committed(serial, lsn);
        self.acceptor.committed(serial);
        self.heartbeats.committed(now);
    }

    pub(crate) const fn is_header_durable(&self) -> bool {
        self.cx.memory.is_header_durable()
    }

    pub(crate) const fn is_over(&self) -> bool {
        self.cx.is_over()
    }

    pub(crate) fn nonce_of(&self, member: MemberId) -> Option<Nonce> {
        self.cx.peers.nonce_of(member)
    }

    /// How many members the formation has.
    pub(crate) fn members(&self) -> usize {
        self.cx.settings.members.len()
    }

    pub(crate) fn header(&self, to: MemberId, answers: Option<Nonce>) -> Header {
        self.cx.header(to, answers)
    }

    // Status.

    /// The member's status. Its cost does not depend on the number of tickets.
    #[must_use]
    pub fn view(&self) -> View {
        let standby = self.cx.settings.sites().map(|site| (site, self.cx.standby_mode(site))).collect();
        View {
            me: self.cx.me(),
            life: self.cx.life,
            lsn: self.cx.memory.lsn(),
            epoch: self.cx.epoch(),
            standing: status::standing(&self.cx, &self.tickets),
            bar: self.heartbeats.bar(),
            fence_up: self.fence.is_up(),
            reviews: Arc::clone(&self.cx.reviews),
            peers: status::peers(&self.cx),
            standby,
            registers: self.cx.memory.durable().registers.len(),
            membership: self.cx.memory.durable().membership.clone(),
            obstacle: self.changes.obstacle.clone(),
            revisions: status::revisions(&self.cx),
            departing: self.cx.departs(),
            heartbeats: self.acceptor.support().heartbeats().collect(),
            cohorts: self
                .cx
                .cohorts
                .iter()
                .filter_map(|(id, c)| Some((id, c.countdown.acknowledged()?)))
                .collect(),
        }
    }

    /// All tickets that are configured here or have a register.
    #[must_use]
    pub fn tickets(&self) -> Vec<TicketName> {
        self.cx.known_tickets()
    }

    /// The tickets whose view the last event may have changed. A ticket may appear more than once.
    pub fn changed(&self) -> impl Iterator<Item = &TicketName> {
        let parts =
            [&self.cx.memory.touched, &self.proposer.touched, &self.acceptor.touched, &self.tickets.touched];
        parts.into_iter().chain([&self.acceptor.support().touched]).flat_map(Touched::one_by_one)
    }

    /// The status of one ticket.
    #[must_use]
    pub fn ticket_view(&self, ticket: &TicketName) -> TicketView {
        if self.cx.settings.is_manual(ticket) {
            return status::manual_ticket(&self.cx, &self.tickets, ticket);
        }
        TicketView {
            listed: self.cx.settings.tickets.contains_key(ticket),
            ownership: self.cx.ownership(ticket).clone(),
            chosen: self.cx.is_chosen(&Key::Ownership(ticket.clone())),
            intent: self.cx.shared_intent(ticket),
            attributes: status::all_attributes(&self.cx, ticket),
            guard: self.acceptor.support().guard_view(ticket),
            parked: self.acceptor.parked(ticket).collect(),
            local: self.cx.is_site().then(|| Box::new(status::local(&self.cx, &self.tickets, ticket))),
            round: status::round(&self.proposer, ticket).map(Box::new),
            claims: Vec::new(),
        }
    }

    /// A ticket that the host of `site` may be running however long it is silent. Such a ticket blocks a
    /// readmission.
    #[must_use]
    pub fn outlasting_silence(&self, site: MemberId) -> Option<TicketName> {
        lost_hosts::ticket_at(&self.cx, site)
    }

    /// For the journal: the token of the lease of `ticket` that this member guards or guarded last, and the
    /// time of its last renewal.
    #[must_use]
    pub fn last_renewal(&self, ticket: &TicketName) -> Option<(Token, Now)> {
        self.acceptor.last_renewal(ticket)
    }

    /// For the journal: when the newest heartbeat or ping that a majority has answered was sent, and the
    /// heartbeat period.
    #[must_use]
    pub fn last_quorum(&self) -> Option<(Boot, Span)> {
        Some((heartbeats::majority_answered(&self.cx)?.boot, self.heartbeats.period()))
    }

    // Accessors for the invariant checkers. The protocol itself uses none of them.

    /// The settings in force.
    #[must_use]
    pub const fn settings(&self) -> &Arc<Settings> {
        &self.cx.settings
    }

    /// The life of this process.
    #[must_use]
    pub const fn life(&self) -> Life {
        self.cx.life
    }

    /// The newest life of `member` that this one knows.
    #[must_use]
    pub fn life_of(&self, member: MemberId) -> Option<Life> {
        self.cx.peers.life_of(member)
    }

    /// Whether this member votes.
    #[must_use]
    pub const fn is_voting(&self) -> bool {
        self.cx.votes()
    }

    /// The identities of the formation that this member belongs to.
    #[must_use]
    pub const fn formation(&self) -> Option<&Identities> {
        self.cx.memory.own().formation.as_ref()
    }

    /// The members of the current epoch, if they have changed since bootstrap.
    #[must_use]
    pub fn membership(&self) -> Option<&Membership> {
        self.cx.memory.durable().membership.as_deref()
    }

    /// A register in memory. Its copy on disk may be older.
    #[must_use]
    pub fn register_of(&self, key: &Key) -> Option<&Register> {
        self.cx.memory.register(key)
    }

    /// The tickets whose local state the last event may have changed. A ticket may appear more than once.
    ///
    /// For all other tickets, [`Member::holds`], [`Member::tenancy`] and [`Member::lease`] return the same as
    /// before, with two exceptions: the deadlines of [`Member::moved_cohorts`], and leases that are being
    /// fenced for a release, which change with every ack.
    pub fn touched(&self) -> impl Iterator<Item = &TicketName> {
        self.tickets.touched.one_by_one()
    }

    /// The cohorts whose deadlines the last event may have changed. Tickets that joined or left one are in
    /// [`Member::touched`].
    #[must_use]
    pub fn moved_cohorts(&self) -> &[Tickets] {
        self.cx.cohorts.touched.as_one()
    }

    /// For each member, the send time of the newest heartbeat that its current life has acked.
    pub fn newest_bases(&self) -> impl Iterator<Item = Option<Now>> {
        self.cx.peers.values().map(|peer| peer.current_mirror()?.newest_base())
    }

    /// The token and deadline of the lease that this site believes it holds.
    #[must_use]
    pub fn holds(&self, ticket: &TicketName) -> Option<(Token, Deadline)> {
        match &self.tickets.get(ticket)?.state {
            State::Held(tenure) => {
                Some((tenure.terms.token, self.cx.cohorts.countdown(tenure).acknowledged()?))
            }
            State::Leaving(tenure, _, stage) => {
                Some((tenure.terms.token, deadlines::leaving_until(&self.cx, ticket, tenure, *stage)))
            }
            _ => None,
        }
    }

    /// Whether this site renews a lease without a quorum, and so without a commit.
    #[must_use]
    pub fn runs_alone(&self) -> bool {
        let renews_itself =
            |ticket: &TicketName| self.tickets.get(ticket)?.state.tenure().map(|it| it.renews_itself);
        self.tickets.names().iter().any(|ticket| renews_itself(ticket) == Some(true))
    }

    /// The terms in force of the lease that this site renews.
    #[must_use]
    pub fn tenancy(&self, ticket: &TicketName) -> Option<&Tenancy> {
        Some(&self.tickets.get(ticket)?.state.tenure()?.terms)
    }

    /// The state of the lease that this site renews.
    #[must_use]
    pub fn lease(&self, ticket: &TicketName) -> Option<LeaseView> {
        let state = &self.tickets.get(ticket)?.state;
        let tenure = state.tenure()?;
        let fencing = matches!(state, State::Leaving(.., Stage::Fencing));
        Some(LeaseView {
            token: tenure.terms.token,
            ballot: tenure.ballot,
            expire: tenure.terms.expire,
            ordered: self.cx.cohorts.countdown(tenure).ordered(),
            fencing_until: fencing
                .then(|| deadlines::leaving_until(&self.cx, ticket, tenure, Stage::Fencing)),
        })
    }

    /// All registers.
    pub fn registers(&self) -> impl Iterator<Item = (&Key, &Register)> {
        self.cx.memory.durable().registers.iter()
    }

    /// Checks all invariants that a single member can check.
    ///
    /// # Errors
    /// The first broken invariant.
    pub fn check_invariants(&self) -> Result<(), Broken> {
        for (key, register) in self.registers() {
            if let Key::Ownership(ticket) = key {
                supports_whom_it_promised(self.acceptor.support(), ticket, register)?;
            }
        }
        self.tickets.names().iter().try_for_each(|ticket| self.check_ticket(ticket))
    }

    /// Checks the invariants of this site's state for one ticket.
    ///
    /// # Errors
    /// The first broken invariant.
    pub fn check_ticket(&self, ticket: &TicketName) -> Result<(), Broken> {
        let tenure = self.tickets.get(ticket).and_then(|local| local.state.tenure());
        tenure.map_or(Ok(()), |tenure| deadlines::check_cohort(&self.cx, ticket, tenure))
    }
}
