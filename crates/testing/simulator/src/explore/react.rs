//! A machine's reaction to one input: the daemons' real pumps, with a model of everything around them.

use std::collections::BTreeMap;

use sitegate_deadman::ActionError;
use sitegate_deadman::{Deadman, Directive, RunId, Save, may_exec};
use sitegate_protocol::{
    Caller, CheckResult, CommandId, Effects, Event, Frame, Lsn, MemberId, Misbehaved, Nonce, Now, Record,
    Register, Settings, Start, Step, Turn, ValidFrame,
};
use sitegate_sans_io::fence::{End, FenceAction};
use sitegate_sans_io::member::{MemberAction, Next};
use sitegate_sans_io::{FencePump, MemberPump, SitePump, site as site_pump};

use super::machine::{Hitch, How, Input, Machine, Outputs, Process, Reaction, Vote};
use super::shared::Shared;
use super::site::{Hold, Site};
use super::world::{Planted, World, id};
use crate::checks::backing::is_backed;
use crate::fence_request::{Asked, Message, Request, answered, ask, notice_of};
use crate::programs::proof;
use crate::script::db;

/// The events of one member in one tick: more than really happen, unless members change. Every tick is padded
/// to this number, so that the count does not distinguish states that are otherwise equal.
const EVENTS_OF_A_TICK: u64 = 64;

/// The most turns in one reaction. More mean that a member sends itself messages endlessly, which is a bug.
const TURNS_MAX: u8 = 32;

/// A machine in the middle of a reaction.
pub(super) struct Reacting<'a> {
    pub(super) world: &'a World,
    pub(super) i: usize,
    pub(super) tick: u16,
    pub(super) now: Now,
    pub(super) hitch: Option<Hitch>,
    /// Whether a kill that begins is over at once; otherwise it takes all the time that it may.
    pub(super) swift: bool,
    pub(super) machine: Machine,
    pub(super) did: Outputs,
}

impl<'a> Reacting<'a> {
    pub(super) fn new(
        world: &'a World,
        i: usize,
        tick: u16,
        machine: Machine,
        hitch: Option<Hitch>,
        swift: bool,
    ) -> Self {
        Self { world, i, tick, now: world.now(i, tick), hitch, swift, machine, did: Outputs::default() }
    }

    pub(super) fn run(mut self, input: &Input) -> Reaction {
        match input {
            // The fence daemon's messages are read only in the member's own turn, because that may be frozen.
            Input::Dawn => self.dawn(),
            Input::Dusk => self.dusk(),
            Input::Start => self.start(),
            Input::Kill => self.kill(),
            Input::Power => self.power_off(),
            Input::KillFenced => self.restart_fenced(),
            Input::Written => self.written(),
            Input::Wake => {}
            Input::Frame(frame) => self.arrive(frame),
            Input::Command(number, command) => {
                let caller = Caller {
                    who: "operator".into(),
                    reason: String::new(),
                    request: *number,
                    ..Caller::default()
                };
                self.offer(Event::Command(CommandId(*number), command.clone(), caller));
            }
        }
        if !matches!(input, Input::Dawn | Input::Dusk | Input::KillFenced) {
            self.work();
        }
        self.end()
    }

    fn end(mut self) -> Reaction {
        if let Some(process) = &self.machine.process
            && let Err(broken) = process.member().check_invariants()
        {
            self.did.broken = Some((broken.number, broken.what));
        }
        Reaction { machine: Shared::new(self.machine), did: self.did }
    }

    fn break_rule(&mut self, number: &'static str, what: String) {
        self.did.broken.get_or_insert((number, what));
    }

    /// Pads the tick's events to the same number for every process. Abandoning an unknown command changes
    /// nothing but that count.
    fn dusk(&mut self) {
        let Some(process) = &self.machine.process else { return };
        if process.pump.is_committing() || process.member().next_timeout().due(self.now) {
            return;
        }
        let usual = (u64::from(self.tick - process.since) + 1) * EVENTS_OF_A_TICK;
        let target = usual.max(process.handled.next_multiple_of(EVENTS_OF_A_TICK));
        let turns = self.did.turns.len();
        for _ in process.handled..target {
            self.offer(Event::Abandon(CommandId(u64::MAX)));
            self.work();
        }
        let handled = self.machine.process.as_ref().map(|process| process.handled);
        assert!(handled == Some(target), "nothing is given up");
        assert_eq!(self.did.turns.len(), turns, "nothing is given up");
    }

    fn start(&mut self) {
        self.start_fenced();
        let machine = &mut self.machine;
        machine.starts += 1;
        let number = id(self.i).get();
        let nonce = Nonce((u64::from(number) << 32) | machine.starts);
        let known = machine.proof.is_some_and(|(boot, lsn)| boot == machine.boot && machine.disk.lsn >= lsn);
        let lies = self.world.planted == Some(Planted::OldDisk) && machine.disk.image.is_some();
        let start =
            Start { nonce, seed: u64::from(number), lsn: Lsn(machine.disk.lsn), proven: known || lies };
        let settings = self.world.settings(self.i);
        let (mut pump, first) = MemberPump::start(settings, machine.disk.durable.clone(), start, self.now);
        let votes = votes_of(first.step()).collect();
        pump.add(first, self.now);
        let site_pump = if machine.site.is_some() { SitePump::new() } else { SitePump::default() };
        let mail = Vec::new();
        let committing = None;
        let handled = 1;
        let since = self.tick;
        machine.process = Some(Process { pump, site_pump, mail, committing, votes, handled, since });
        self.work();
        self.work_site_pump();
    }

    fn kill(&mut self) {
        self.machine.process = None;
        if let Some(site) = &mut self.machine.site {
            site.hang_up();
        }
        if self.world.planted == Some(Planted::OldDisk)
            && let Some((durable, lsn)) = self.machine.disk.image.as_deref().cloned()
        {
            self.machine.disk.durable = durable;
            self.machine.disk.lsn = lsn;
        }
    }

    fn power_off(&mut self) {
        self.kill();
        self.machine.boot += 1;
        if let Some(site) = &mut self.machine.site {
            site.power_off(self.now);
        }
    }

    fn arrive(&mut self, frame: &Frame) {
        let membership = self.machine.disk.durable.membership.clone();
        let settings = Settings { membership, ..self.world.settings(self.i) };
        match ValidFrame::check(frame.clone(), frame.header.from, &settings) {
            Ok(frame) => self.offer(Event::Frame(frame)),
            // A new machine calls before it is added.
            Err(Misbehaved::UnknownMember(_)) if !self.world.changes.is_empty() => {}
            Err(misbehaved) => self.break_rule("frame", misbehaved.to_string()),
        }
    }

    fn offer(&mut self, event: Event) {
        let Some(process) = &mut self.machine.process else { return };
        let refused = process.pump.offer(event);
        assert!(refused.is_ok(), "less happens in a tick than there is room for");
    }

    /// Lets the pump work off what there is to do.
    fn work(&mut self) {
        loop {
            assert!(self.did.turns.len() < usize::from(TURNS_MAX), "a member goes on and on");
            self.read_mail();
            let Some(process) = &mut self.machine.process else { return };
            match process.pump.next(self.now) {
                Next::Handled(handled) => {
                    process.handled += 1;
                    process.votes.extend(votes_of(handled.step()));
                    process.pump.add(handled, self.now);
                }
                Next::Do(MemberAction::Commit(turn, proposals)) => {
                    let votes = std::mem::take(&mut process.votes);
                    self.say(proposals);
                    self.commit(*turn, votes);
                }
                Next::Do(MemberAction::Effects(effects)) => self.finish(false, effects),
                Next::Wait => return,
            }
        }
    }

    fn written(&mut self) {
        let committing = self.machine.process.as_mut().and_then(|process| process.committing.take());
        let Some((turn, votes)) = committing else { return };
        self.commit(turn, votes);
    }

    /// The fault in the turn that is being finished, if any.
    fn hitch(&self) -> Option<How> {
        let number = self.did.turns.len();
        self.hitch.filter(|hitch| usize::from(hitch.turn) == number).map(|hitch| hitch.how)
    }

    /// Commits a turn with these votes, and carries out its effects.
    fn commit(&mut self, turn: Turn, votes: Vec<Vote>) {
        let how = self.hitch();
        if how == Some(How::Unwritten) {
            self.did.turns.push((true, true));
            return self.die_unwritten(turn);
        }
        let Some(process) = &mut self.machine.process else { return };
        if how == Some(How::Slow) {
            process.committing = Some((turn, votes));
            return self.did.turns.push((true, true));
        }
        let committed = match turn.commit(&mut self.machine.disk) {
            Ok(committed) => committed,
            Err(broken) => return self.break_rule("I5", broken.to_string()),
        };
        self.did.votes.extend(votes);
        self.machine.proof = Some((self.machine.boot, self.machine.disk.lsn));
        process.pump.committed(committed, self.now);
        match process.pump.take_effects() {
            Some(effects) => self.finish(true, effects),
            None => self.finish(true, Effects::default()),
        }
    }

    /// Ends a turn, which may have written.
    fn finish(&mut self, dirty: bool, effects: Effects) {
        let how = self.hitch();
        if how == Some(How::Silent) {
            self.did.turns.push((dirty, true));
            return self.kill();
        }
        self.did.turns.push((dirty, effects != Effects::default()));
        self.carry_out(effects);
        if how == Some(How::Done) {
            self.kill();
        }
    }

    /// Kills the process before its commit. In one of the planted worlds, its effects have left anyway.
    fn die_unwritten(&mut self, turn: Turn) {
        if self.world.planted == Some(Planted::EffectsFirst)
            && let Some(process) = &mut self.machine.process
            && let Ok(committed) = turn.commit(&mut self.machine.disk.clone())
        {
            process.pump.committed(committed, self.now);
            let frames = process.pump.take_effects().map(|effects| effects.frames);
            self.send(frames.unwrap_or_default());
        }
        self.kill();
    }

    fn carry_out(&mut self, effects: Effects) {
        let Effects { frames, orders, checks, replies, notes, fatal } = effects;
        self.did.notes.extend(notes);
        self.did.replies.extend(replies.into_iter().map(|(_, reply)| reply));
        self.say(frames);
        if fatal.is_some() {
            self.machine.proof = None;
            self.machine.process = None;
        }
        let Some(process) = &mut self.machine.process else { return };
        orders.into_iter().for_each(|order| process.site_pump.order(order));
        checks.into_iter().for_each(|(ticket, check)| process.site_pump.check(ticket, check));
        self.work_site_pump();
    }

    /// Sends frames, and checks that their content is on the disk.
    fn say(&mut self, frames: Vec<(MemberId, Frame)>) {
        for (_, frame) in &frames {
            let disk = &self.machine.disk.durable;
            let header = &frame.header;
            let lie = frame.bodies.iter().find(|body| !is_backed(disk, id(self.i), header, body));
            if let Some(body) = lie {
                let what = format!("{:?} says {body:?}: not on its disk", id(self.i));
                self.break_rule("I5", what);
            }
        }
        self.send(frames);
    }

    fn send(&mut self, frames: Vec<(MemberId, Frame)>) {
        let frames = frames.into_iter();
        self.did.frames.extend(frames.map(|(to, frame)| (usize::from(to.get()) - 1, Shared::new(frame))));
    }

    // The fence daemon of a site: its disk, its runtime directory, and its resources.

    fn start_fenced(&mut self) {
        let now = self.now;
        let schedule = self.world.schedule();
        let Some(site) = self.machine.site.as_mut().filter(|site| site.pump.is_none()) else { return };
        let schedules = BTreeMap::from([(db(), schedule)]);
        let deadman = Deadman::recover(now, 1, schedules, site.records.clone(), &site.leases);
        site.pump = Some(FencePump::new(deadman));
        self.carry_out_fencing();
    }

    /// Kills the fence daemon and starts it again at once. It repeats the kills that were pending.
    fn restart_fenced(&mut self) {
        let Some(site) = &mut self.machine.site else { return };
        site.pump = None;
        site.kill = None;
        if let Some(process) = &mut self.machine.process {
            process.mail = vec![Message::Unlinked];
        }
        self.start_fenced();
    }

    /// Carries out the site pump's actions. Messages between the two daemons take no time.
    fn work_site_pump(&mut self) {
        while let Some(process) = &mut self.machine.process
            && let Some(action) = process.site_pump.next()
        {
            match action {
                site_pump::SiteAction::Tell(event) => self.offer(event),
                site_pump::SiteAction::Connect(line) => {
                    let reports = self.machine.site.as_ref().map(Site::reports).unwrap_or_default();
                    process.site_pump.linked(line, reports);
                }
                site_pump::SiteAction::Ask(_, order) => self.ask(Request::Order(order)),
                site_pump::SiteAction::Renew(_, renewals) => self.ask(Request::Renew(renewals)),
                // The check before acquiring always passes, at once.
                site_pump::SiteAction::Check(ticket, check) => {
                    process.site_pump.checked(ticket, check, CheckResult::Passed);
                }
                site_pump::SiteAction::Watch(..)
                | site_pump::SiteAction::Unwatch(..)
                | site_pump::SiteAction::FailsOver(_)
                | site_pump::SiteAction::Stop(_)
                | site_pump::SiteAction::Complain(..) => {}
            }
        }
    }

    /// Lets the site pump read the fence daemon's messages.
    fn read_mail(&mut self) {
        while let Some(process) = &mut self.machine.process
            && !process.mail.is_empty()
        {
            let line = process.site_pump.line();
            match process.mail.remove(0) {
                Message::Answer(order, answer) => process.site_pump.answered(line, order, answer),
                Message::Renewed(renewals, answer) => process.site_pump.renewed(line, renewals, answer),
                Message::Notice(notice) => process.site_pump.notice(line, notice),
                Message::Unlinked => drop(process.site_pump.unlinked(line)),
                Message::Found(findings) => process.site_pump.found(findings),
                Message::Linked(_)
                | Message::Replanned
                | Message::Checked(..)
                | Message::Ill(..)
                | Message::Stopping(_) => {}
            }
            self.work_site_pump();
        }
    }

    /// Begins a tick: kills must be over, and deadlines may have passed.
    fn dawn(&mut self) {
        let Some(site) = &self.machine.site else { return };
        if let Some((run, _)) = site.kill.filter(|(_, last)| *last <= self.tick) {
            self.killed(run);
        }
        let now = self.now;
        if let Some(pump) = self.pump() {
            pump.tick(now);
        }
        self.carry_out_fencing();
    }

    fn pump(&mut self) -> Option<&mut FencePump<Asked>> {
        self.machine.site.as_mut().and_then(|site| site.pump.as_mut())
    }

    fn ask(&mut self, request: Request) {
        let now = self.now;
        let incarnation = self.machine.disk.durable.own.incarnation;
        let Some(pump) = self.pump() else { return };
        ask(pump, now, request, incarnation);
        self.carry_out_fencing();
    }

    /// Carries out the fence pump's actions until there are none. Its disk and its runtime directory take no
    /// time.
    fn carry_out_fencing(&mut self) {
        while let Some(action) = self.pump().and_then(FencePump::next) {
            match action {
                // Strikes are modelled as part of the kill.
                FenceAction::Aim(_)
                | FenceAction::Cancel(_)
                | FenceAction::TellExtended(_)
                | FenceAction::ResetDue(..) => {}
                FenceAction::Write(saves) => self.write(saves),
                FenceAction::Publish(changes) => {
                    let Some(site) = &mut self.machine.site else { return };
                    changes.apply(&mut site.leases);
                    self.pump().into_iter().for_each(|pump| pump.published(Ok(())));
                    self.follow_lease();
                }
                FenceAction::WithdrawAll => self.pump().into_iter().for_each(|pump| pump.withdrawn(Ok(()))),
                FenceAction::Begin(order) => self.begin(&order),
                FenceAction::Reply(asked, answer) => self.post(answered(asked.request, answer)),
                FenceAction::Tell(notice) => {
                    if let Some(notice) = notice_of(notice) {
                        self.post(Message::Notice(notice));
                    }
                }
            }
        }
        self.follow_lease();
    }

    fn write(&mut self, saves: Vec<Save>) {
        let now = self.now;
        let Some(site) = &mut self.machine.site else { return };
        let written = saves.iter().map(|save| (save.resource().clone(), save.record().clone()));
        site.records.extend(written);
        let Ok(saved) = Save::write_all::<()>(saves, |_| Ok(())) else { return };
        if let Some(pump) = self.pump() {
            pump.written(now, Ok(saved));
        }
        self.follow_lease();
    }

    fn post(&mut self, message: Message) {
        if let Some(process) = &mut self.machine.process {
            process.mail.push(message);
        }
    }

    /// Records the fence daemon's current lease, for the judge.
    fn follow_lease(&mut self) {
        let Some(site) = &mut self.machine.site else { return };
        if let Some(lease) = site.leases.get(&db()) {
            let token = lease.token;
            let deadline = lease.deadline;
            site.hold = Some(Hold { token, deadline, over: false });
        }
        let receipt = site.receipt();
        if receipt.is_some() && site.running.is_some() && receipt >= site.running {
            let what = format!("a receipt for {receipt:?} while {:?} runs", site.running);
            return self.break_rule("I2", what);
        }
        if let Some(hold) = &mut site.hold {
            hold.over |= receipt >= Some(hold.token);
        }
    }

    fn begin(&mut self, order: &Directive) {
        let now = self.now;
        let name = db();
        let Some(site) = &mut self.machine.site else { return };
        match *order {
            Directive::Kill { run, .. } => {
                self.did.kills = true;
                site.kill = Some((run, self.tick + self.world.kill_ticks(self.i)));
                if self.swift {
                    self.killed(run);
                }
            }
            Directive::Start { run, token, .. } => {
                // Like the real process before its exec, check that the lease is published and has not
                // expired.
                let allowed = may_exec(&site.leases, &name, token, now).is_ok();
                if allowed {
                    site.running = Some(token);
                    self.did.started.push(token);
                }
                let result = if allowed { Ok(()) } else { Err("lease withdrawn".to_owned()) };
                self.ended(run, End::Start(result.map_err(ActionError::new)));
            }
            Directive::Stop { run, .. } => {
                site.running = None;
                self.ended(run, End::Stop(Ok(())));
            }
            Directive::Level { .. } | Directive::Cancel { .. } => {}
        }
    }

    fn killed(&mut self, run: RunId) {
        let Some(site) = &mut self.machine.site else { return };
        site.kill = None;
        site.running = None;
        self.ended(run, End::Kill(Ok(proof("killed"))));
    }

    fn ended(&mut self, run: RunId, end: End) {
        let now = self.now;
        if let Some(pump) = self.pump() {
            pump.ended(now, &db(), run, end);
        }
    }
}

fn votes_of(step: &Step) -> impl Iterator<Item = Vote> + '_ {
    step.records().filter_map(vote)
}

/// The vote in a record, if it is one.
fn vote(record: &Record) -> Option<Vote> {
    let Record::Register(key, register) = record else { return None };
    let accepted = Register::accepted(register).filter(|accepted| !accepted.adopted)?;
    Some((key.clone(), accepted.ballot, accepted.value.clone()))
}
