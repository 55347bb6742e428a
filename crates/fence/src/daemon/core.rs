//! The loop's state: the pump, and the machine around it.

use sitegate_deadman::{Order, State};
use sitegate_fence_client::wire::{Activity, Name, Notice, Reason, Token};
use sitegate_host::few::few;
use sitegate_sans_io::FencePump;
use sitegate_sans_io::fence::{ClientId, FenceAction};
use tracing::{error, info, warn};

use super::asker::Asker;
use super::ends::Done;
use super::history::{History, is_news};
use super::looks::Looks;
use super::machine::Machine;
use super::plans::Plans;
use super::readers::Readers;
use super::runs::{Program, Runs};
use super::sessions::Sessions;
use super::site_name::SiteName;
use crate::leases;
use crate::pacemaker::{Cluster, Told};
use crate::publisher::{self, Publisher};
use crate::records::Records;
use crate::store::{self, Store};
use crate::watchdog::Guard;

const YEAR_NS: u64 = 365 * 86_400 * 1_000_000_000;

#[derive(Debug)]
pub(super) struct Core {
    pub(super) pump: FencePump<Asker>,
    pub(super) plans: Plans,
    pub(super) sessions: Sessions,
    pub(super) readers: Readers,
    pub(super) history: History,
    pub(super) runs: Runs,
    pub(super) records: Records,
    pub(super) looks: Looks,
    pub(super) machine: Machine,
    /// The cluster of Pacemaker, if this host belongs to one.
    pub(super) cluster: Cluster,
    pub(super) watchdog: Guard,
    pub(super) site: SiteName,
}

/// The threads that write what the pump wants written.
#[derive(Debug)]
pub(super) struct Writers {
    pub(super) store: Store,
    pub(super) publisher: Publisher,
}

impl Writers {
    /// Finishes what is on its way, unless that hangs.
    pub(super) fn finish(self) {
        self.store.finish();
        self.publisher.finish();
    }
}

impl Core {
    /// Whether nothing is armed or being fenced.
    pub(super) fn is_idle(&self) -> bool {
        self.pump.deadman().views().all(|(_, view)| view.state == State::Unarmed)
    }

    /// Whether it is to take its other part now, in the next process.
    pub(super) fn starts_anew(&self) -> bool {
        self.machine.part.next.is_some() && self.pump.is_settled()
    }

    /// When [`tick`](Self::tick) is due, on each clock.
    pub(super) fn next_timeout(&self) -> Option<(u64, u64)> {
        self.pump.next_timeout().map(|due| (due.boot.0, due.raw.0))
    }

    pub(super) fn tick(&mut self) {
        self.pump.tick(leases::now());
    }

    pub(super) fn done(&mut self, done: Done) {
        match done {
            Done::Run { resource, run, end } => {
                self.runs.ended(run);
                self.pump.ended(leases::now(), &resource, run, end);
            }
            Done::Looked { resource, run, found } => self.looked(&resource, run, found),
            Done::Told(Told::Revoked(tenures)) => self.revoked(tenures),
            Done::Told(Told::Granted(resource)) => self.machine.started(&resource),
            Done::Joined(joining, moved) => self.joined(joining, moved),
            Done::Tested(asker, resources) => self.tested(asker, resources),
            Done::Read(askers, lines) => self.readers_answered(&askers, lines),
        }
    }

    pub(super) fn written(&mut self, outcome: store::Outcome) {
        match outcome {
            store::Outcome::Saved(saved) => {
                self.records.saved(&saved);
                self.pump.written(leases::now(), Ok(saved));
            }
            store::Outcome::Failed { why, unsaved } => {
                if self.pump.store_failed().is_none() {
                    error!(
                        "THE STATE CANNOT BE WRITTEN: nothing can be armed, and no receipt given, until the disk is repaired and sitegate-fenced restarted: {why}"
                    );
                }
                self.records.failed();
                self.pump.written(leases::now(), Err((why, unsaved)));
            }
        }
    }

    pub(super) fn published(&mut self, outcome: publisher::Outcome) {
        match outcome {
            publisher::Outcome::Published(result) => {
                if let Err(why) = &result {
                    error!("cannot publish the leases: nothing can be armed or extended: {why}");
                }
                self.pump.published(result);
            }
            publisher::Outcome::Withdrawn(result) => self.pump.withdrawn(result),
        }
    }

    /// Does all that is to be done, and waits for none of it.
    pub(super) fn carry_out(&mut self, writers: &Writers) {
        while let Some(action) = self.pump.next() {
            match action {
                FenceAction::Aim(changes) => self.runs.programs.containment.aim(&changes),
                FenceAction::Write(saves) => {
                    self.records.hand_over(&saves);
                    writers.store.write(saves);
                }
                FenceAction::Publish(changes) => writers.publisher.publish(changes),
                FenceAction::WithdrawAll => writers.publisher.withdraw_all(),
                FenceAction::Begin(order) => self.begin(order),
                FenceAction::Cancel(run) => self.runs.give_up(run),
                FenceAction::Reply(asker, answer) => self.answer(asker, answer),
                FenceAction::Tell(notice) => self.notice(&notice),
                FenceAction::TellExtended(cohorts) => self.tell_extended(&cohorts),
            }
        }
        self.runs.programs.containment.striker().release();
        self.history.log();
        self.take_up_what_comes();
    }

    fn begin(&mut self, order: Order) {
        match order {
            Order::Kill { run, resource, until, .. } => self.kill(run, resource, until),
            Order::Level { run, resource, token, reason, level } => {
                self.run_level(run, resource, token, reason, level);
            }
            Order::Start { run, resource, token, deadline } => {
                self.run_program(Program::Start, run, resource, token, deadline);
            }
            Order::Stop { run, resource, token, deadline } => {
                self.run_program(Program::Stop, run, resource, token, deadline);
            }
            Order::Cancel { run } => self.runs.give_up(run),
        }
    }

    /// Another node has taken the tickets away, and nothing runs by them any more: these tenures are over, and whoever holds them learns that.
    fn revoked(&mut self, mut tenures: Vec<(Name, Token)>) {
        // A stop takes it away as well.
        let stops = |activity: &Activity| matches!(activity, Activity::Stopping | Activity::Stopped);
        tenures.retain(|(resource, token)| {
            let state = self.pump.view(resource).map(|view| view.state);
            matches!(state, Some(State::Armed { token: armed, activity, .. }) if armed == *token && !stops(&activity))
        });
        if !tenures.is_empty() {
            let names = few(tenures.iter().map(|(resource, _)| resource));
            error!(
                "another node of the cluster has taken away {names}: its deadline passed there, with no word from sitegated; fenced here too, so that it can be acquired anew"
            );
        }
        for (resource, token) in tenures {
            let nobody = Asker::new(ClientId(0), None);
            let reason = Reason::new("revoked-elsewhere").expect("words are a reason");
            self.pump.fence(leases::now(), nobody, resource, token, reason);
        }
    }

    fn notice(&mut self, notice: &Notice) {
        if let Notice::Receipt(receipt) = notice {
            self.watchdog.spare(&receipt.resource);
            self.machine.receipted(receipt);
            self.cluster.opened(&receipt.resource, None);
        }
        if let Notice::Armed { resource, token, .. } = notice {
            self.machine.started(resource);
            self.cluster.of_site(self.site.get());
            self.cluster.opened(resource, Some(*token));
        }
        if matches!(notice, Notice::Armed { .. } | Notice::Fencing { .. } | Notice::Receipt(_)) {
            self.watchdog.review_soon();
        }
        let news = is_news(notice);
        if news {
            self.history.note(notice);
        }
        self.tell(notice, news);
    }

    pub(super) fn is_unarmed(&self, name: &Name) -> bool {
        self.pump.view(name).is_some_and(|view| view.state == State::Unarmed)
    }

    /// Leaves things as the next process needs them. Unless that begins at once, tells the log what stays behind, and until when.
    pub(super) fn leave(&mut self, back_at_once: bool) {
        self.runs.programs.containment.tidy();
        self.watchdog.leave(!self.is_idle());
        if back_at_once {
            return;
        }
        let now = leases::now();
        let armed = self.pump.deadman().leases();
        let fencing = |state: &State| matches!(state, State::Fencing { .. });
        let fences = self.pump.deadman().views().filter(|(_, view)| fencing(&view.state)).count();
        if fences > 0 {
            warn!("ending in the middle of {fences} fences, which begin again when sitegate-fenced is back");
        }
        let first = armed.values().map(|lease| lease.deadline.remaining(now).as_nanos()).min();
        match first {
            // As for manual tickets.
            Some(ns) if ns > YEAR_NS => {
                warn!("ending; {} resources stay armed, and what was started stays running", armed.len());
            }
            Some(ns) => warn!(
                "ending; {} resources stay armed and what was started stays running; to be fenced in time, sitegate-fenced must be back within {} ms",
                armed.len(),
                ns / 1_000_000
            ),
            None => info!("ending; nothing is armed"),
        }
    }
}
