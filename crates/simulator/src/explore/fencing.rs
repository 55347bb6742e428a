//! The fence daemon of a site: its disk, its runtime directory, and what runs under it, in a machine's reaction.

use std::collections::BTreeMap;

use sitegate_deadman::{Deadman, Order, RunId, Save, may_exec};
use sitegate_protocol::CheckResult;
use sitegate_sans_io::fence::{End, FenceAction};
use sitegate_sans_io::{FencePump, site as desk};

use super::react::Reacting;
use super::site::{Hold, Site};
use crate::asked::{Asked, Message, Request, answered, ask, notice_of};
use crate::programs::proof;
use crate::script::db;

impl Reacting<'_> {
    pub(super) fn start_fenced(&mut self) {
        let (now, schedule) = (self.now, self.world.schedule());
        let Some(site) = self.machine.site.as_mut().filter(|site| site.pump.is_none()) else { return };
        let schedules = BTreeMap::from([(db(), schedule)]);
        let deadman = Deadman::recover(now, 1, schedules, site.records.clone(), &site.leases);
        site.pump = Some(FencePump::new(deadman));
        self.carry_out_fencing();
    }

    /// The fence daemon dies and is started again at once. What it was about to kill, it kills anew.
    pub(super) fn restart_fenced(&mut self) {
        let Some(site) = &mut self.machine.site else { return };
        site.pump = None;
        site.kill = None;
        if let Some(process) = &mut self.machine.process {
            process.mail = vec![Message::Unlinked];
        }
        self.start_fenced();
    }

    /// Does what the desk wants done; the line between the two daemons takes no time.
    pub(super) fn work_desk(&mut self) {
        while let Some(process) = &mut self.machine.process
            && let Some(action) = process.desk.next()
        {
            match action {
                desk::SiteAction::Tell(event) => self.offer(event),
                desk::SiteAction::Connect(line) => {
                    let reports = self.machine.site.as_ref().map(Site::reports).unwrap_or_default();
                    process.desk.linked(line, reports);
                }
                desk::SiteAction::Ask(_, order) => self.ask(Request::Order(order)),
                desk::SiteAction::Renew(_, renewals) => self.ask(Request::Renew(renewals)),
                // The check before acquiring always passes, at once.
                desk::SiteAction::Check(ticket, check) => {
                    process.desk.checked(ticket, check, CheckResult::Passed)
                }
                desk::SiteAction::Watch(..)
                | desk::SiteAction::Unwatch(..)
                | desk::SiteAction::Complain(..) => {}
            }
        }
    }

    /// The desk reads what the fence daemon has said.
    pub(super) fn read_mail(&mut self) {
        while let Some(process) = &mut self.machine.process
            && !process.mail.is_empty()
        {
            let line = process.desk.line();
            match process.mail.remove(0) {
                Message::Answer(order, answer) => process.desk.answered(line, order, answer),
                Message::Renewed(renewals, answer) => process.desk.renewed(line, renewals, answer),
                Message::Notice(notice) => process.desk.notice(line, notice),
                Message::Unlinked => drop(process.desk.unlinked(line)),
                Message::Linked(_) | Message::Replanned | Message::Checked(..) | Message::Ill(..) => {}
            }
            self.work_desk();
        }
    }

    /// Time has passed: kills have to be over, deadlines may have passed.
    pub(super) fn dawn(&mut self) {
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
        let (now, incarnation) = (self.now, self.machine.disk.durable.own.incarnation);
        let Some(pump) = self.pump() else { return };
        ask(pump, now, request, incarnation);
        self.carry_out_fencing();
    }

    /// Does what the fence daemon wants done, until it wants nothing. Its disk is quick, and so is its runtime directory.
    fn carry_out_fencing(&mut self) {
        while let Some(action) = self.pump().and_then(FencePump::next) {
            match action {
                // Blows fall when a kill does.
                FenceAction::Aim(_) | FenceAction::Cancel(_) | FenceAction::TellExtended(_) => {}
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

    /// What the fence daemon goes by, for the judge.
    fn follow_lease(&mut self) {
        let Some(site) = &mut self.machine.site else { return };
        if let Some(lease) = site.leases.get(&db()) {
            let (token, deadline) = (lease.token, lease.deadline);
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

    fn begin(&mut self, order: &Order) {
        let (now, name) = (self.now, db());
        let Some(site) = &mut self.machine.site else { return };
        match *order {
            Order::Kill { run, .. } => {
                self.did.kills = true;
                site.kill = Some((run, self.tick + self.world.kill_ticks(self.i)));
                if self.swift {
                    self.killed(run);
                }
            }
            Order::Start { run, token, .. } => {
                // As in the process that is about to exec: only if the lease is published and lies ahead.
                let allowed = may_exec(&site.leases, &name, token, now).is_ok();
                if allowed {
                    site.running = Some(token);
                    self.did.started.push(token);
                }
                let result = if allowed { Ok(()) } else { Err("lease withdrawn".to_owned()) };
                self.ended(run, End::Start(result));
            }
            Order::Stop { run, .. } => {
                site.running = None;
                self.ended(run, End::Stop(Ok(())));
            }
            Order::Level { .. } | Order::Cancel { .. } => {}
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
