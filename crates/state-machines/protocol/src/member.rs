//! The member: the protocol's state machine, driven through [`Member::handle`].

mod commands;
mod conditions;
mod consensus;
mod context;
mod dispatch;
mod inspect;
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
pub use self::leases::readiness::CHECK_AGAIN;

use alloc::sync::Arc;

use sitegate_mutant::planted;
use sitegate_types::{Now, Timeouts, Timers};

use self::commands::Commands;
use self::consensus::acceptor::Acceptor;
use self::consensus::proposer::Proposer;
use self::context::Context;
use self::leases::absences::Absences;
use self::leases::cohort::Cohorts;
use self::leases::deadlines;
use self::leases::fence_link::FenceLink;
use self::leases::heartbeats::Heartbeats;
use self::leases::silence::Silences;
use self::leases::ticket::Locals;
use self::manual::relay::Relay;
use self::membership::carry_over::CarryOver;
use self::membership::changes::Changes;
use self::membership::identity::{self};
use self::membership::{bootstrap, recovery, unfinished};
use self::memory::Memory;
use self::outbox::Outbox;
use self::peers::Peers;
use self::standing::Standing;
use crate::command::{Caller, Command, CommandId, Reply};
use crate::durable::{Durable, Duty};
use crate::event::Event;
use crate::frame::Header;
use crate::ids::{Ballot, Incarnation, Life, Lsn, MemberId, Nonce};
use crate::member::leases::tenure::Failure;
use crate::message::RequestId;
use crate::mirror::Mirror;
use crate::note::Note;
use crate::order::FenceEvent;
use crate::rng::Rng;
use crate::settings::{SLICE, Settings};
use crate::step::Step;
use crate::timer::Timer;
use crate::value::Value;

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
    /// The process's nonce, drawn at random at every start.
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
            Event::Unhealthy(ticket, token) => self.on_unhealthy(now, &ticket, token, Failure::Check),
            Event::Crashed(ticket, token) => self.on_unhealthy(now, &ticket, token, Failure::Crash),
            Event::Fence(event) => self.on_fence(now, event),
            Event::Reviewed(reviews) => self.on_reviewed(now, &reviews),
            Event::Dated(boot_began) => {
                self.cx.boot_began = Some(boot_began);
                self.cx.drive_conditioned_soon(now); // an attribute may have become too old, or young enough
            }
            Event::Reload(settings) => self.on_reload(now, settings),
            Event::Departing(departing) => self.on_departing(now, departing),
            Event::CheckRecovered(ticket) => {
                self.tickets.get_mut(&ticket).into_iter().for_each(leases::readiness::forget_failure);
            }
            Event::Drill(ticket, token, on) => {
                if let Some(local) = self.tickets.get_mut(&ticket) {
                    leases::drill::set(&mut self.cx, now, &ticket, local, token, on);
                    // The next heartbeat could overtake a later `Forgo`, and prolong the outage.
                    self.renewer().settle_loose();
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
            self.tickets.touched.add(ticket); // the set of tickets that this site can run may have changed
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
        let me = self.cx.me();
        let mut left = if timers { SLICE } else { 0 };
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
}
