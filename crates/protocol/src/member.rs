//! The member: all of the protocol behind `handle`.

mod acceptor;
mod birth;
mod carry_over;
mod changes;
mod claims;
mod cohort;
mod commands;
mod conditions;
mod context;
mod countdown;
mod errands;
mod extension;
mod fence_events;
mod fence_line;
mod frame;
mod heartbeat;
mod identity;
mod inspect;
mod lease;
mod listing;
mod locals;
mod manual;
mod membership;
mod memory;
mod outbox;
mod peers;
mod proposer;
mod pulse;
mod purge;
mod recovery;
mod report;
mod round;
mod rounds;
mod sharing;
mod silence;
mod site;
mod speech;
mod standing;
mod survey;
mod sync;
mod tenure;
mod ticket;
mod tickets;

mod votes;
mod witnesses;

use alloc::sync::Arc;

use sitegate_mutant::planted;

use crate::command::{Caller, Command, CommandId, Reply};
use crate::durable::{Durable, Duty};
use crate::event::Event;
use crate::frame::Header;
use crate::ids::{Ballot, Incarnation, Life, Lsn, MemberId, Nonce};
use crate::mirror::Mirror;
use crate::note::Note;
use crate::rng::Rng;
use crate::settings::{SLICE, Settings};
use crate::step::Step;
use crate::timer::Timer;
use crate::value::Value;
use sitegate_types::{Now, Timeouts, Timers};

use acceptor::Acceptor;
use carry_over::CarryOver;
use changes::Changes;
use cohort::Cohorts;
use commands::Commands;
use context::Context;
pub use context::{ATTRIBUTE_REGISTERS_MAX, REGISTERS_MAX};
use errands::Errands;
use fence_line::FenceLine;
use locals::Locals;
use memory::Memory;
use outbox::Outbox;
use peers::Peers;
use proposer::Proposer;
use pulse::Pulse;
use silence::Silences;
use standing::Standing;

/// One member of the formation: a site or an arbitrator. It hands each event to the parts that it concerns; each of them owns its
/// state, and is handed the context that all share.
///
/// # Contract
///
/// - `handle` is called with both clocks read *after* the event was received, one event at a time, and never with
///   clocks that went back.
/// - Every [`Step`] goes into a [`crate::Turn`], in order; a turn is committed before its effects are done, and one
///   commit runs at a time. While it runs, events for which [`Event::is_prompt`] holds may still be handled; a step
///   of theirs that has nothing to commit need not wait.
/// - After each call `next_timeout` says when to send [`Event::Tick`] at the latest.
/// - A store that fails, or [`crate::event::Fatal`], ends the process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    cx: Context,
    acceptor: Acceptor,
    proposer: Proposer,
    tickets: Locals,
    fence: FenceLine,
    pulse: Pulse,
    silences: Silences,
    commands: Commands,
    errands: Errands,
    changes: Changes,
    carry_over: CarryOver,
}

/// By how many incarnations a life is later that knows its disk to be an older one. The newer disk may be somewhere, and be started again and
/// again: wherever somebody hears of both, the one that has recovered counts.
const RECOVERY: u64 = 1_000_000;

/// How a process begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Start {
    /// Made up anew by every process.
    pub nonce: Nonce,
    /// For spreading retries.
    pub seed: u64,
    /// What the store has committed.
    pub lsn: Lsn,
    /// Whether it is certain that the disk has all that was ever committed: same boot, no older than what the last
    /// process saw committed.
    pub proven: bool,
}

impl Member {
    /// Starts a member from what its store holds.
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
            timers: Timers::default(),
            rng: Rng::new(start.seed),
            out: Outbox::default(),
            boot_began: None,
            departing: false,
        };
        cx.write_own(|own| own.incarnation = incarnation);
        let mut member = Self {
            acceptor: Acceptor::start(&cx, now),
            proposer: Proposer::default(),
            tickets: Locals::default(),
            fence: FenceLine::default(),
            pulse: Pulse::new(now, &cx.settings),
            silences: Silences::default(),
            commands: Commands::default(),
            errands: Errands::default(),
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
        // How long a rest had lasted is not known: it begins anew.
        for ticket in cx.memory.durable().resting.keys() {
            self.tickets.or_default(ticket).resting = Some(now);
        }
        let own = cx.memory.own();
        match (&own.formation, own.duty) {
            _ if cx.is_retired() => self.retire(),
            (None, _) => cx.begin_birth(now),
            (Some(formation), _) if formation.of.get(&me) != Some(&own.identity) => {
                cx.standing = Standing::Quarantined;
                cx.note(Note::Quarantined);
                cx.timers.set_boot(Timer::Standing, now.boot);
            }
            (Some(_), Duty::None) if proven || planted!(ProofNotAsked) => self.begin_voting(now),
            _ => self.begin_recovery(now),
        }
    }

    /// Handles one event. See the contract on the type.
    pub fn handle(&mut self, now: Now, event: Event) -> Step {
        self.begin_event();
        if self.cx.is_over() {
            return self.cx.out.take_step();
        }
        let prompt = event.is_prompt();
        match event {
            Event::Frame(frame) => self.on_frame(now, frame),
            Event::Tick => {}
            Event::Command(id, command, caller) => self.on_command(now, id, command, caller),
            Event::Abandon(id) => {
                self.commands.abandon(id);
                self.errands.abandon(id);
                self.changes.abandon(id);
            }
            Event::Checked(ticket, check, result) => self.on_checked(now, &ticket, check, result),
            Event::Unhealthy(ticket, token) => self.on_unhealthy(now, &ticket, token),
            Event::Fence(event) => self.on_fence(now, event),
            Event::Dated(boot_began) => {
                self.cx.boot_began = Some(boot_began);
                self.cx.drive_conditioned_soon(now); // what was said may be too old now, or young enough
            }
            Event::Reload(settings) => self.on_reload(now, settings),
            Event::Departing(departing) => self.on_departing(now, departing),
            Event::Suspect if self.cx.standing == Standing::Retired => {}
            Event::Suspect => self.on_suspicion(),
            Event::Membership(membership) => self.on_epoch(now, Ballot::ZERO, &Value::Membership(membership)),
        }
        // What timers lead to may rest on a commit that still runs: a prompt event runs none.
        self.settle_down(now, !prompt);
        if self.cx.out.orders_deadlines() {
            self.fence.ordered(now);
        }
        self.cx.out.take_step()
    }

    fn on_reload(&mut self, now: Now, settings: Arc<Settings>) {
        let before = self.cx.known_tickets();
        self.pulse.reload(&settings);
        self.cx.settings = Settings::of_store(settings, self.cx.memory.durable());
        self.pulse.hasten(&mut self.cx, None);
        for ticket in before.iter().chain(&self.cx.known_tickets()) {
            self.tickets.touched.add(ticket); // what this site can run may be more or less
        }
        self.drive_all(now);
    }

    /// From here on parts remember which tickets they have changed.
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

    /// Runs what is due, and what this member says to itself, until nothing is left or a slice of timers has run. The others stay due.
    fn settle_down(&mut self, now: Now, timers: bool) {
        /// Whatever is due still after so many passes waits for the next event, which may bring news.
        const PASSES_MAX: usize = 16;
        let (me, mut left) = (self.cx.me(), if timers { SLICE } else { 0 });
        for _ in 0..PASSES_MAX {
            while let Some(body) = self.cx.out.next_to_self() {
                self.mirror_accepts(now, me, core::slice::from_ref(&body));
                self.on_body(now, me, self.cx.life.nonce, body);
            }
            self.look_at_unsupported(now);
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
            Timer::Heartbeat => self.beat(now),
            Timer::Standing => self.on_standing_timer(now),
            Timer::Commands => self.commands.drive_all(&mut self.cx, &mut self.proposer, &self.tickets, now),
            Timer::Errands => self.errands.run(&mut self.cx, now),
            Timer::Changes => self.drive_changes(now),
            Timer::CarryOver => {
                self.carry_over.ask(&mut self.cx, now);
                self.drive_carry_over(now);
            }
            Timer::Unfinished => self.complete_unfinished(now),
            Timer::Round(key) => self.repeat_round(now, &key),
            Timer::Ticket(ticket) => self.drive(now, &ticket),
            Timer::Parked(ticket) => self.answer_parked(now, &ticket),
            Timer::Cohort(id) => self.cx.on_cohort_timer(now, id),
            Timer::Silence(site) => self.on_silence_timer(now, site),
        }
    }

    fn on_standing_timer(&mut self, now: Now) {
        match &self.cx.standing {
            Standing::Unborn(_) => self.cx.ask_birth(now),
            Standing::Recovering(_) => self.ask_recovery(now),
            Standing::Settling { since } => self.finish_settling(now, *since),
            Standing::Quarantined => self.cx.knock(now),
            Standing::Voting | Standing::Retired | Standing::Over => {}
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

    fn on_command(&mut self, now: Now, id: CommandId, command: Command, caller: Caller) {
        if let Command::Members(request) = command {
            self.changes.accept(&mut self.cx, now, id, *request, caller);
        } else if !self.on_manual_command(now, id, &command, &caller) {
            self.on_quorum_command(now, id, command, caller);
        }
    }

    fn on_quorum_command(&mut self, now: Now, id: CommandId, command: Command, caller: Caller) {
        match self.commands.accept(&mut self.cx, now, id, command, caller) {
            Ok(()) => self.commands.drive(&mut self.cx, &mut self.proposer, &self.tickets, now, id),
            Err(refusal) => self.cx.out.answer(id, Reply::Refused(refusal)),
        }
    }

    // What turns need to know.

    /// Everything up to step `serial` is durable, as the store's commit `lsn`, since about `now`.
    pub(crate) fn committed(&mut self, serial: u64, lsn: Lsn, now: Now) {
        self.cx.memory.committed(serial, lsn);
        self.acceptor.committed(serial);
        self.pulse.committed(now);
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
