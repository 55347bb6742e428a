//! The loop's state: the pump, the parts around it, and the handlers of all events.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use sitegate_backend::cluster::ClusterEvent;
use sitegate_backend::config::{Config, Level};
use sitegate_backend::program::Environment;
use sitegate_backend::{leases, on_thread};
use sitegate_deadman::{Directive, Leases, RunId, State};
use sitegate_fence_client::findings::{self, Kind};
use sitegate_fence_client::request::{Reply, Request, event_line, reloaded_line, reply_line};
use sitegate_fence_client::status::{Extended, Joined, NotExtended, ResourceState, TestedResource};
use sitegate_fence_client::wire::{
    Activity, CohortId, Deadline, Extension, Incarnation, Name, Notice, Now, Reason, Refusal, Token, Whose,
};
use sitegate_fence_client::{roll, site};
use sitegate_host::causes::with_causes;
use sitegate_host::few::few;
use sitegate_host::reload::{
    Accepted, Allowance, Changes, Outcome, {self as reload},
};
use sitegate_sans_io::fence::{ClientId, End, FenceAction, FenceReply};
use sitegate_types::Arming;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::{error, info, warn};

use super::configuration::bound::Allowed;
use super::configuration::plans::{NeedsRestart, Plans};
use super::configuration::review::Review;
use super::host::clusters::Clusters;
use super::host::machine::{Machine, Switches};
use super::host::resets::Resets;
use super::host::roll::SeatRoll;
use super::host::site_name::SiteName;
use super::host::watchdog_review;
use super::process::open_files::raise_open_files;
use super::pump::{self, Pump};
use super::socket::access::{Peer, Rights};
use super::socket::clients::{Client, Clients};
use super::socket::connection::FromClient;
use super::socket::findings::Findings;
use super::socket::history::{History, is_news};
use super::socket::queries::{EACH_MAX, Queries, Question};
use super::socket::requester::Requester;
use super::socket::status::StatusSource;
use super::supervision::announcer::Announcer;
use super::supervision::catch_up::CatchUps;
use super::supervision::facts;
use super::supervision::failed_starts::FailedStarts;
use super::supervision::failed_tests::FailedTests;
use super::supervision::monitor::{Monitor, span};
use super::supervision::plan_test::test_plans;
use super::supervision::plan_try::PlanTries;
use super::supervision::readiness::Readiness;
use super::supervision::room::Room;
use super::supervision::site_checks::SiteChecks;
use super::supervision::status_checks::StatusChecks;
use super::work::completion::{Completion, Joining, tell};
use super::work::joined::{JoinedProcesses, NotJoined, killable};
use super::work::runs::{Boot, Job, Runs};
use crate::programs::variables;
use crate::publisher::{self, Publisher};
use crate::records::Records;
use crate::store::{self, Store};
use crate::watchdog::WatchdogControl;

const YEAR_NS: u64 = 365 * 86_400 * 1_000_000_000;

#[derive(Debug)]
pub(super) struct Core {
    pub(super) pump: Pump,
    pub(super) plans: Plans,
    pub(super) clients: Clients,
    pub(super) queries: Queries,
    pub(super) history: History,
    pub(super) runs: Runs,
    pub(super) records: Records,
    pub(super) status_checks: StatusChecks,
    pub(super) site_checks: SiteChecks,
    pub(super) plan_tries: PlanTries,
    pub(super) catch_ups: CatchUps,
    pub(super) facts: facts::Collector,
    pub(super) monitor: Monitor,
    pub(super) announcer: Announcer,
    pub(super) failed_tests: FailedTests,
    pub(super) failed_starts: FailedStarts,
    pub(super) resets: Resets,
    pub(super) readiness: Readiness,
    pub(super) room: Room,
    pub(super) review: Review,
    pub(super) findings: Findings,
    /// A single permit, so that only one test of plans runs at a time.
    pub(super) testing: Arc<Semaphore>,
    pub(super) machine: Machine,
    pub(super) clusters: Clusters,
    pub(super) roll: SeatRoll,
    pub(super) watchdog: WatchdogControl,
    pub(super) site: SiteName,
}

/// The threads that write the pump's journal records and leases.
#[derive(Debug)]
pub(super) struct Writers {
    pub(super) store: Store,
    pub(super) publisher: Publisher,
}

impl Writers {
    /// Finishes the pending writes, unless they hang.
    pub(super) fn finish(self) {
        self.store.finish();
        self.publisher.finish();
    }
}

impl Core {
    /// Whether nothing is armed or being fenced.
    pub(super) fn is_idle(&self) -> bool {
        pump::is_idle(&self.pump)
    }

    /// Whether the daemon must re-execute itself now, to take its other role.
    pub(super) fn must_reexec(&self) -> bool {
        self.machine.role.next.is_some() && self.pump.is_settled()
    }

    /// When [`tick`](Self::tick) is due, on each clock.
    pub(super) fn next_timeout(&self) -> Option<(u64, u64)> {
        self.pump.next_timeout().map(|due| (due.boot.0, due.raw.0))
    }

    pub(super) fn tick(&mut self) {
        self.pump.tick(leases::now());
    }

    pub(super) fn done(&mut self, done: Completion) {
        match done {
            Completion::Run { resource, run, end } => self.run_ended(&resource, run, end),
            Completion::Status { resource, run, found } => {
                self.status_checks.end(&mut self.pump, &mut self.findings, &resource, run, found);
            }
            Completion::Monitored(check, result) => {
                self.monitor.end(&check, result, &self.plans.config, &self.pump, &mut self.findings);
            }
            Completion::Died(resource) => self.monitor.died(&resource),
            Completion::Announced { resource, run, failure } => {
                self.announcer.end(&resource, run, failure, &mut self.findings);
            }
            Completion::Cluster(ClusterEvent::Revoked(tenures)) => self.revoked(tenures),
            Completion::Cluster(ClusterEvent::Granted(resource)) => self.machine.started(&resource),
            Completion::Cluster(ClusterEvent::Maintenance(resources)) => {
                super::supervision::maintenance::report(
                    &resources,
                    &self.plans.config,
                    &self.pump,
                    &mut self.findings,
                );
            }
            Completion::Cluster(ClusterEvent::NothingStarted(resource, token, why)) => {
                Monitor::found_down(
                    (resource, token),
                    why,
                    &self.plans.config,
                    &self.pump,
                    &mut self.findings,
                );
            }
            Completion::Joined(joining, moved) => self.joined(joining, moved),
            Completion::Roll(client, reply) => {
                self.send(client, serde_json::to_string(&reply).expect("JSON can hold every reply") + "\n");
                self.close_if_finished(client);
            }
            Completion::Reviewed(reviewed) => self.review.end(reviewed, &self.plans, &mut self.findings),
            Completion::Readiness(tested) => self.readiness.end(tested, &self.pump, &mut self.findings),
            Completion::Checked(requester, number, reply) => {
                self.site_checks.end(requester.client, number);
                self.reply(requester, &reply);
            }
            Completion::CaughtUp(requester, failed) => self.reply(requester, &Reply::Stopped { failed }),
            Completion::Line(requester, line) => self.send(requester.client, line),
            Completion::Tried(requester, tried) => {
                self.plan_tries.end(&tried, &mut self.findings);
                self.reply(requester, &Reply::Stopped { failed: tried.failure });
            }
            Completion::Tested(requester, resources) => self.tested(requester, resources),
            Completion::Read(requesters, lines) => self.queries_answered(&requesters, lines),
        }
    }

    fn run_ended(&mut self, resource: &Name, run: RunId, mut end: End) {
        if let End::Level(Err(why)) = &end {
            self.resets.level_failed(resource, &why.to_string());
        }
        if let End::Level(Ok(proof)) = &mut end
            && let Some(State::Fencing { token, .. }) = self.pump.view(resource).map(|view| view.state)
            && let Some(remark) = self.resets.remark(resource, token)
        {
            proof.what = format!("{}; {remark}", proof.what);
        }
        self.runs.ended(run);
        self.pump.ended(leases::now(), resource, run, end);
    }

    pub(super) fn written(&mut self, outcome: store::Outcome) {
        match outcome {
            store::Outcome::Saved(saved) => {
                if self.pump.store_failed().is_some() {
                    info!("the state can be written again");
                }
                self.records.saved(&saved);
                self.pump.written(leases::now(), Ok(saved));
            }
            store::Outcome::Failed { why, unsaved } => {
                if self.pump.store_failed().is_none() {
                    error!(
                        "THE STATE CANNOT BE WRITTEN: this site can neither arm tickets nor write receipts; free or repair the disk: {why}"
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
                    self.room.publication_failed(&why.to_string(), &mut self.findings);
                }
                self.pump.published(result);
            }
            publisher::Outcome::Withdrawn(result) => self.pump.withdrawn(result),
        }
    }

    /// Begins all of the pump's pending orders, and waits for none.
    pub(super) fn carry_out(&mut self, writers: &Writers) {
        self.store_definition(writers);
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
                FenceAction::Reply(requester, answer) => self.answer(requester, answer),
                FenceAction::Tell(notice) => self.notice(&notice),
                FenceAction::TellExtended(cohorts) => self.tell_extended(&cohorts),
                FenceAction::ResetDue(ticket, why) => {
                    warn!(%ticket, "the stop has failed; the host is reset once the other tickets are handed over");
                    self.findings.begin(Kind::ResetDue, Some(&ticket), None, &why);
                }
            }
        }
        self.runs.programs.containment.striker().release();
        self.history.log();
        if !self.plans.deferred.is_empty() {
            self.take_up_deferred(&Allowed::new());
            self.store_definition(writers);
        }
        if self.findings.has_changes() {
            self.publish_findings();
        }
    }

    fn store_definition(&mut self, writers: &Writers) {
        self.plans.take_definition().into_iter().for_each(|definition| writers.store.define(definition));
    }

    fn begin(&mut self, order: Directive) {
        if let Directive::Kill { resource, .. } | Directive::Start { resource, .. } = &order {
            self.plan_tries.cancel(resource, &mut self.findings);
        }
        if let Directive::Kill { resource, .. } | Directive::Stop { resource, .. } = &order {
            self.catch_ups.cancel(resource);
        }
        let config = &self.plans.config;
        let site = &self.site;
        let job = |run, name: Name, token| Job {
            run,
            resource: &config.resources[&name],
            name,
            token,
            site: site.get(),
        };
        match order {
            Directive::Kill { run, resource, until, .. } => self.runs.kill(run, resource, until),
            Directive::Level { run, resource, token, reason, level } => {
                let has_restarted = self.machine.has_restarted(&resource, token);
                let mut switches = Switches {
                    records: &self.records,
                    restarter: &self.machine.restarter,
                    watchdog: &mut self.watchdog,
                };
                let levels = &config.resources[&resource].plan.levels;
                let resets = |level| {
                    levels.get(level).is_some_and(|it: &Level| it.driver.descriptor().restarts_machine())
                };
                let mut within = levels[level].within;
                // In a cluster, the site keeps running after a reset of this host.
                if resets(level + 1) && !has_restarted && !config.roster.is_shared() {
                    let extra = self.pump.precedes_reset(leases::now(), &resource, run, span(within));
                    // The deadman cancels the level earlier, unless the lease is renewed.
                    if extra > sitegate_fence_client::wire::Span::ZERO {
                        within +=
                            std::time::Duration::from_nanos(sitegate_sans_io::fence::SLACK_MAX.as_nanos());
                    }
                }
                let boot = match (resets(level), has_restarted) {
                    (true, false) => {
                        Boot::Ends(Box::pin(self.resets.begin(&resource, token, &reason, level)))
                    }
                    (true, true) => Boot::HasEnded,
                    (false, _) => Boot::Irrelevant,
                };
                self.runs.level(job(run, resource, token), (level, within), reason, boot, &mut switches);
            }
            Directive::Start { run, resource, token, deadline } => match &config.resources[&resource].start {
                Some(hook) => self.runs.start(job(run, resource, token), hook, deadline),
                None => self.pump.ended(leases::now(), &resource, run, End::Start(Ok(()))),
            },
            Directive::Stop { run, resource, token, deadline } => {
                self.monitor.stopping(&resource, &mut self.findings);
                self.announcer.remove(&resource, &mut self.findings);
                let joined = self.joined_processes(&resource);
                self.runs.stop(job(run, resource, token), deadline, joined);
            }
            Directive::Cancel { run } => self.runs.give_up(run),
        }
    }

    /// Runs the `status` hooks of the resources that are not armed.
    pub(super) fn check_statuses(&mut self) {
        let launcher = self.runs.launcher(self.site.get());
        self.status_checks.begin(self.plans.config.resources.iter(), &self.pump, &launcher, &self.runs.done);
    }

    /// Asks `status` whether the plan has stopped `name`. The fence of a stray resource has asked it already.
    fn check_receipt(&mut self, name: &Name) {
        let resource = self.plans.config.resources.get_key_value(name).filter(|(_, it)| it.status.is_some());
        if let Some(resource) = resource {
            self.status_checks.forget(name);
            let launcher = self.runs.launcher(self.site.get());
            self.status_checks.begin([resource].into_iter(), &self.pump, &launcher, &self.runs.done);
        }
    }

    /// Tests the plan of one resource or of all. Only one test runs at a time.
    pub(super) fn test(&mut self, requester: Requester, resource: Option<&Name>) {
        if resource.is_some_and(|name| !self.plans.config.resources.contains_key(name)) {
            return self.reply(requester, &Reply::refused(Refusal::UnknownResource));
        }
        let Ok(place) = Arc::clone(&self.testing).try_acquire_owned() else {
            let why = "another fence test is running: wait until it finishes".to_owned();
            return self.reply(requester, &Reply::Error { why });
        };
        if let Some(connected) = self.clients.get_mut(requester.client) {
            connected.testing = true;
        }
        self.failed_tests.begin(&self.plans.config, resource);
        self.resets.test_begins(resource);
        let tests =
            test_plans(&self.plans.config, &self.pump, &self.runs.launcher(self.site.get()), resource);
        let done = self.runs.done.clone();
        tokio::spawn(async move {
            tell(&done, Completion::Tested(requester, tests.await)).await;
            drop(place);
        });
    }

    pub(super) fn tested(&mut self, requester: Requester, resources: Vec<TestedResource>) {
        if let Some(connected) = self.clients.get_mut(requester.client) {
            connected.testing = false;
        }
        self.failed_tests.end(&resources, &mut self.findings);
        for tested in resources.iter().filter(|it| !self.failed_tests.has_failed(&it.name)) {
            self.failed_starts.forget(&tested.name, &mut self.findings);
        }
        self.resets.test_ends(|name| self.failed_tests.has_failed(name), &mut self.findings);
        self.reply(requester, &Reply::Tested { resources });
    }

    /// Another node has revoked these tickets, and their resources have stopped. Ends the leases, and
    /// notifies their clients.
    fn revoked(&mut self, mut tenures: Vec<(Name, Token)>) {
        // A regular stop revokes the cluster's ticket too.
        let stops = |activity: &Activity| matches!(activity, Activity::Stopping | Activity::Stopped);
        tenures.retain(|(resource, token)| {
            let state = self.pump.view(resource).map(|view| view.state);
            matches!(state, Some(State::Armed { token: armed, activity, .. }) if armed == *token && !stops(&activity))
        });
        if !tenures.is_empty() {
            let names = few(tenures.iter().map(|(resource, _)| resource));
            error!(
                "another cluster node revoked {names}, because it lost contact with sitegated and the deadline passed; fencing here too, so that the site can acquire the ticket again"
            );
        }
        for (resource, token) in tenures {
            let nobody = Requester::new(ClientId(0), None);
            let reason = Reason::new("revoked-elsewhere").expect("words are a reason");
            self.pump.fence(leases::now(), nobody, resource, token, reason);
        }
    }

    fn notice(&mut self, notice: &Notice) {
        match notice {
            Notice::Receipt(_) => self
                .findings
                .end(&[Kind::ResetDue, Kind::AwaitsNodes, Kind::ReceiptNotStored], Some(notice.resource())),
            Notice::FenceFailed { .. } => self.findings.end(&[Kind::ResetDue], Some(notice.resource())),
            _ => false,
        };
        self.readiness.notice(notice, &mut self.findings);
        self.status_checks.notice(notice, &self.plans.config);
        if let Notice::Receipt(receipt) = notice {
            self.watchdog.spare(&receipt.resource);
            self.resets.receipted(&receipt.resource);
            self.machine.receipted(receipt);
            self.clusters.set_token(&receipt.resource, None);
        }
        if let Notice::Armed { resource, token, .. } = notice {
            self.machine.started(resource);
            self.clusters.set_site(self.site.get().as_ref());
            self.clusters.set_token(resource, Some(*token));
        }
        if matches!(notice, Notice::Armed { .. } | Notice::Fencing { .. } | Notice::Receipt(_)) {
            self.watchdog.review_soon();
            self.roll.note_lease(notice.resource(), &self.plans.config, &self.pump);
        }
        if matches!(notice, Notice::Fencing { .. } | Notice::Receipt(_)) {
            self.failed_tests.void(notice.resource());
        }
        if self.machine.role.is_seat {
            if matches!(notice, Notice::Receipt(receipt) if receipt.reason != Reason::stray()) {
                self.check_receipt(notice.resource());
            }
            self.monitor.notice(notice, &self.plans.config, &self.pump, &mut self.findings);
            self.failed_starts.notice(notice, &mut self.findings);
            if matches!(notice, Notice::Armed { .. } | Notice::Started { .. } | Notice::Fencing { .. }) {
                self.announcer.follow(notice.resource(), &self.plans.config, &self.pump, &mut self.findings);
            }
        }
        let news = is_news(notice);
        if news {
            self.history.note(notice);
        }
        self.tell(notice, news);
    }

    /// Prepares for the next process. Unless that starts at once, logs the resources that stay armed and
    /// their deadlines.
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
            warn!("exiting with {fences} unfinished fences; they restart when sitegate-fenced is back");
        }
        let first = armed.values().map(|lease| lease.deadline.remaining(now).as_nanos()).min();
        match first {
            // Manual tickets have such deadlines.
            Some(ns) if ns > YEAR_NS => {
                warn!("exiting; {} resources stay armed and keep running", armed.len());
            }
            Some(ns) => warn!(
                "exiting; {} resources stay armed and keep running; to fence them in time, sitegate-fenced must be back within {} ms",
                armed.len(),
                ns / 1_000_000
            ),
            None => info!("exiting; nothing is armed"),
        }
    }

    /// Pets the watchdog, unless a fence is overdue.
    pub(super) fn keep_watchdog(&mut self) {
        watchdog_review::review(&mut self.watchdog, &self.plans.config, &self.pump, &self.machine);
    }

    pub(super) fn resume_watchdog(&mut self, leases: &Leases) {
        watchdog_review::resume(&mut self.watchdog, &self.plans.config, leases);
        self.keep_watchdog();
    }

    fn status_source(&self) -> StatusSource<'_> {
        let containment = self.runs.programs.containment.name();
        StatusSource {
            pump: &self.pump,
            config: &self.plans.config,
            machine: &self.machine,
            site: &self.site,
            containment,
        }
    }
}

/// The monitor, the announcer and the findings.
impl Core {
    /// Begins the monitor's next check.
    pub(super) fn check_service(&mut self) {
        self.monitor.begin(&self.plans.config, &self.runs, self.site.get());
    }

    /// Begins the next announcement.
    pub(super) fn announce(&mut self) {
        self.announcer.begin(&self.runs.launcher(self.site.get()), &self.runs.done);
    }

    /// Brings the monitor, the announcer and the findings in line with the configuration. In a cluster, only
    /// the active node monitors.
    pub(super) fn reconcile_findings(&mut self) {
        self.findings
            .end_where(|kind, name| kind == Kind::PlanBroken && !self.plans.deferred.contains_key(name));
        self.resets.reconcile(&self.plans.config, &mut self.findings);
        self.failed_starts.reconcile(&self.plans.config, &mut self.findings);
        self.failed_tests.reconcile(&self.plans.config, &mut self.findings);
        if self.machine.role.is_seat {
            self.monitor.reconcile(&self.plans.config, &self.pump, &mut self.findings);
            self.announcer.reconcile(&self.plans.config, &self.pump, &mut self.findings);
        }
    }

    fn subscribe_to_findings(&mut self, client: ClientId) {
        let Some(connected) = self.clients.get_mut(client) else { return };
        let Peer { uid, rights, .. } = connected.peer;
        if rights != Rights::Everything {
            return self.reply(Requester::new(client, None), &Reply::refused(Refusal::NotAllowed { uid }));
        }
        connected.follows_findings = true;
        self.send(client, findings::line(self.findings.all()));
    }

    /// Updates the findings about this host, and shows subscribers that the loop is alive.
    pub(super) fn heartbeat(&mut self) {
        let watchdog = self.watchdog.failure().map(|why| with_causes(why));
        let log = sitegate_host::log::is_blocked().then(|| "nothing reads its standard error".to_owned());
        for (kind, why) in [(Kind::WatchdogFails, watchdog), (Kind::LogBlocked, log)] {
            match why {
                Some(why) => self.findings.begin(kind, None, None, &why),
                None => self.findings.end(&[kind], None),
            };
        }
        self.review.step(&self.plans, &self.pump, &self.runs.done);
        self.roll.review(&self.plans.config, &self.pump, &mut self.findings);
        if self.machine.role.is_seat {
            let launcher = self.runs.launcher(self.site.get());
            self.readiness.step(&self.plans.config, &self.pump, &launcher, &self.runs.done);
            self.status_checks.repeat_lagging(&self.plans.config, &self.pump, &launcher, &self.runs.done);
        }
        if let Some(why) = self.pump.store_failed() {
            for (name, view) in self.pump.deadman().views() {
                if let State::Fencing { token, phase: sitegate_deadman::Phase::Recording, .. } = view.state {
                    self.findings.begin(Kind::ReceiptNotStored, Some(name), Some(token), why);
                }
            }
        }
        self.room.review(&self.plans.config.runtime_dir, &mut self.findings);
        self.publish_findings();
    }

    fn publish_findings(&mut self) {
        let line = findings::line(self.findings.take_changes());
        for client in self.clients.who(|connected| connected.follows_findings) {
            self.send(client, line.clone());
        }
    }
}

/// Requests of clients.
impl Core {
    /// Handles a request. `room` is its share of the user's quota, held until it is answered.
    pub(super) fn request(&mut self, requester: Requester, request: Request, room: OwnedSemaphorePermit) {
        if let Request::Fence { resource, .. } = &request {
            self.status_checks.forget(resource);
        }
        match request {
            Request::Hello { site, watch } => self.hello(requester, site, watch, room),
            Request::Quiet {} => {
                if let Some(connected) = self.clients.get_mut(requester.client) {
                    connected.quiet = true;
                }
                self.reply(requester, &Reply::Said {});
            }
            Request::Status {} if self.is_site_daemon(requester) => self.show(requester),
            Request::Deadlines {} => {
                let deadlines = Reply::Deadlines(self.status_source().deadlines());
                self.reply(requester, &deadlines);
            }
            Request::Status {} => self.read(requester, Question::Status, room),
            Request::Watch { resource } => self.watch(requester, resource),
            Request::Join { resource } => self.join(requester, resource),
            Request::Say { resource, attributes } => {
                self.clusters.set_attributes(&self.plans.config, &resource, attributes);
                self.reply(requester, &Reply::Said {});
            }
            Request::Seat { here } => self.seat(requester, here),
            Request::Test { resource } => self.test(requester, resource.as_ref()),
            Request::History { resource, limit } => {
                self.read(requester, Question::History { resource, limit }, room);
            }
            Request::Arm { resource, token, deadline, incarnation } => {
                self.arm(requester, Arming { resource, token, deadline }, incarnation, Pump::arm);
            }
            Request::Extend { incarnation, set } => self.extend(requester, incarnation, &set),
            Request::Start { resource, token } => self.pump.start(leases::now(), requester, resource, token),
            Request::Stop { resource, token } => self.pump.stop(leases::now(), requester, resource, token),
            Request::Fence { resource, token, reason } => {
                self.pump.fence(leases::now(), requester, resource, token, reason);
            }
        }
    }

    fn arm(
        &mut self,
        requester: Requester,
        arming: Arming,
        incarnation: Incarnation,
        arm: fn(&mut Pump, Now, Requester, Arming, Incarnation),
    ) {
        let resource = arming.resource.clone();
        self.status_checks.forget(&resource);
        self.hold_strike(&resource);
        if self.resets.blocks_reset(&resource) {
            let why = format!(
                "its last stop ended in a reset of this host: repair it, then run `sitegate fence test {resource}`"
            );
            return self.reply(requester, &Reply::Error { why });
        }
        if let Err(why) = self.watchdog.ensure_running() {
            let why = format!("nothing can be armed without the watchdog: {}", with_causes(&why));
            return self.reply(requester, &Reply::Error { why });
        }
        let requester = Requester { nothing_to_start: self.has_nothing_to_start(&resource), ..requester };
        arm(&mut self.pump, leases::now(), requester, arming, incarnation);
        if requester.nothing_to_start {
            self.pump.skip_start(&resource);
        }
    }

    fn roll_request(&mut self, client: ClientId, request: roll::Request, room: OwnedSemaphorePermit) {
        let Some(Peer { uid, rights, .. }) = self.clients.get(client).map(|connected| connected.peer) else {
            return;
        };
        let reply = match request {
            roll::Request::Report(report) if rights == Rights::Everything => {
                self.roll.hear(&report, &self.plans.config, &self.pump)
            }
            roll::Request::AttestNodes { nodes } if rights == Rights::Everything => {
                self.roll.attest(nodes.as_deref())
            }
            roll::Request::ArmAgain { id, resource, token, deadline } if rights == Rights::Everything => {
                let requester = Requester::new(client, Some(id));
                let arming = Arming { resource, token, deadline };
                return self.arm(requester, arming, Incarnation::default(), Pump::arm_again);
            }
            _ => {
                return self
                    .reply(Requester::new(client, None), &Reply::refused(Refusal::NotAllowed { uid }));
            }
        };
        let done = self.runs.done.clone();
        tokio::spawn(async move {
            tell(&done, Completion::Roll(client, reply.await)).await;
            drop(room);
        });
    }

    fn site_request(&mut self, client: ClientId, site::Line { id, request }: site::Line) {
        let Some(Peer { uid, rights, .. }) = self.clients.get(client).map(|connected| connected.peer) else {
            return;
        };
        let requester = Requester::new(client, Some(id));
        let launcher = self.runs.launcher(self.site.get());
        let reply = match request {
            site::Request::RunCheck(check) if rights == Rights::Everything => {
                self.site_checks.begin(requester, check, launcher, &self.runs.done)
            }
            site::Request::CancelCheck { number } => {
                self.site_checks.end(client, number);
                Some(Reply::Stopped { failed: None })
            }
            site::Request::SetPredecessor { resource, token, predecessor }
                if rights == Rights::Everything =>
            {
                if self.plans.config.resources.contains_key(&resource) {
                    self.runs.predecessors.insert(resource, (token, predecessor));
                }
                Some(Reply::Stopped { failed: None })
            }
            site::Request::CatchUp { resource, token, within_ms } if rights == Rights::Everything => {
                match self.pump.view(&resource).map(|view| view.state) {
                    Some(State::Armed { token: armed, activity: Activity::Started, .. })
                        if armed == token =>
                    {
                        let definition = &self.plans.config.resources[&resource];
                        let asked = (resource, token, std::time::Duration::from_millis(within_ms));
                        self.catch_ups.begin(requester, asked, definition, &launcher, &self.runs.done)
                    }
                    _ => Some(Reply::refused(Refusal::NotArmed)),
                }
            }
            site::Request::ListFacts if rights == Rights::Everything => {
                self.send(client, facts::list(&self.plans.config));
                None
            }
            site::Request::Facts { resource, ports } if rights == Rights::Everything => {
                self.facts.begin(requester, (resource, ports), &self.plans.config, launcher, &self.runs.done)
            }
            site::Request::Replication { resource } if rights == Rights::Everything => {
                let (line, done) =
                    (self.clusters.replication(&self.plans.config, &resource), self.runs.done.clone());
                tokio::spawn(async move { tell(&done, Completion::Line(requester, line.await)).await });
                None
            }
            site::Request::TryPlan { resource, token, why } if rights == Rights::Everything => {
                match self.pump.view(&resource).map(|view| view.state) {
                    Some(State::Armed { token: armed, .. }) if armed == token => {
                        let asked = (resource, token, why);
                        self.plan_tries.begin(requester, asked, &self.plans.config, &launcher, &self.runs);
                        None
                    }
                    _ => Some(Reply::refused(Refusal::NotArmed)),
                }
            }
            _ => Some(Reply::refused(Refusal::NotAllowed { uid })),
        };
        reply.iter().for_each(|reply| self.reply(requester, reply));
    }

    /// Whether `start` would do nothing. After a `stop` it is needed even without a hook, because no process
    /// can join until then.
    fn has_nothing_to_start(&self, name: &Name) -> bool {
        let state = self.pump.view(name).map(|view| view.state);
        matches!(state, Some(State::Unarmed | State::Armed { activity: Activity::Started, .. }))
            && self.plans.config.resources.get(name).is_some_and(|resource| resource.start.is_none())
    }

    /// Whether `requester` has all rights and watches, as a site daemon does. Such a client gets the status
    /// at once, so that later events apply to it.
    fn is_site_daemon(&self, requester: Requester) -> bool {
        let is_site_daemon =
            |connected: &Client| connected.watches && connected.peer.rights == Rights::Everything;
        self.clients.get(requester.client).is_some_and(is_site_daemon)
    }

    pub(super) fn show(&mut self, requester: Requester) {
        let status = Reply::Status(self.status_source().status());
        self.reply(requester, &status);
    }

    fn hello(&mut self, requester: Requester, site: Option<Name>, watch: bool, room: OwnedSemaphorePermit) {
        let Some(connected) = self.clients.get_mut(requester.client) else { return };
        connected.watches = watch;
        if site.is_none() && !self.is_site_daemon(requester) {
            return self.read(requester, Question::Status, room);
        }
        let config = &self.plans.config;
        if let Some(site) =
            site.filter(|site| config.site.is_none() && self.site.get().as_ref() != Some(site))
        {
            info!(%site, "learned the site's name from a client");
            self.site.set(site);
            self.site.remember(&config.state_dir);
        }
        self.show(requester);
    }

    /// Sets whether `sitegated` runs on this node.
    pub(super) fn seat(&mut self, requester: Requester, here: bool) {
        let roster = &self.plans.config.roster;
        if roster.is_shared() && self.machine.role.is_seat != here {
            if here && !roster.nodes.contains(&roster.here) {
                let why = format!(
                    "`nodes` in fenced.toml does not list this host, {}: add it, or set `node` if the cluster knows the host by another name",
                    roster.here
                );
                return self.reply(requester, &Reply::Error { why });
            }
            if self.machine.role.next.is_none() {
                info!(here, "the site's active node has changed; restarting sitegate-fenced");
            }
            self.machine.role.next = Some(here);
        } else {
            self.machine.role.next = None;
        }
        self.show(requester);
    }

    fn extend(&mut self, requester: Requester, incarnation: Incarnation, set: &[Extension]) {
        for extension in set {
            match &extension.whose {
                Whose::Each(resources) | Whose::Together(resources) => {
                    resources.iter().for_each(|(resource, _)| self.hold_strike(resource));
                }
                Whose::Cohort(id) => self.runs.programs.containment.striker().hold_cohort(*id),
            }
        }
        // The clock is read after all strikes are held, so a deadline that has passed by now is not extended.
        self.pump.extend(leases::now(), requester, incarnation, set);
    }

    fn hold_strike(&self, resource: &Name) {
        self.runs.programs.containment.striker().hold(resource);
    }
}

/// Connections, replies and notices.
impl Core {
    pub(super) fn client(&mut self, message: FromClient) {
        match message {
            FromClient::Connected { client, peer, outbox, cut } => {
                self.clients.connected(client, peer, outbox, cut);
            }
            FromClient::Request { client, id, request, room } => {
                let requester = Requester::new(client, id);
                match self.clients.get(client).map(|connected| connected.peer) {
                    Some(Peer { rights, .. }) if rights.permit(&request) => {
                        self.request(requester, request, room);
                    }
                    Some(Peer { uid, .. }) => {
                        self.reply(requester, &Reply::refused(Refusal::NotAllowed { uid }));
                    }
                    // The client was disconnected with requests in the queue, and its rights are no longer
                    // known.
                    None => {}
                }
            }
            FromClient::Reload { client, request, .. } => self.reload_request(client, &request),
            FromClient::Roll { client, request, room } => self.roll_request(client, request, room),
            FromClient::Site { client, line } => self.site_request(client, line),
            FromClient::Findings { client, .. } => self.subscribe_to_findings(client),
            FromClient::Finished { client } => {
                self.site_checks.client_gone(client);
                self.clients.finished(client);
                self.close_if_finished(client);
            }
            FromClient::Gone { client } => {
                self.site_checks.client_gone(client);
                self.clients.remove(client);
                self.pump.gone(client);
            }
        }
    }

    pub(super) fn tell_watchers(&mut self, line: &str) {
        for client in self.clients.who(|connected| connected.watches) {
            self.send(client, line.to_owned());
        }
    }

    /// Subscribes `requester` to all events of one resource.
    pub(super) fn watch(&mut self, requester: Requester, resource: Name) {
        let Some(watched) = self.status_source().watched(&resource) else {
            return self.reply(requester, &Reply::refused(Refusal::UnknownResource));
        };
        if let Some(connected) = self.clients.get_mut(requester.client) {
            connected.watched.insert(resource);
        }
        self.reply(requester, &Reply::Watched(Box::new(watched)));
    }

    /// Sends an event to the clients that watch its resource. If it is `news`, also to those that watch all
    /// resources.
    pub(super) fn tell(&mut self, notice: &Notice, news: bool) {
        let resource = notice.resource();
        let routine =
            matches!(notice, Notice::Armed { .. } | Notice::Started { .. } | Notice::Stopped { .. });
        let told = self.clients.who(|connected| {
            (news && connected.watches && !(routine && connected.quiet))
                || connected.watched.contains(resource)
        });
        if told.is_empty() {
            return;
        }
        if let Ok(line) = event_line(notice) {
            told.into_iter().for_each(|client| self.send(client, line.clone()));
        }
    }

    /// Sends the new deadlines to the clients that watch a resource of these cohorts.
    pub(super) fn tell_extended(&mut self, cohorts: &[CohortId]) {
        for resource in self.clients.all_watched() {
            let deadman = self.pump.deadman();
            let is_extended = deadman.cohort_of(&resource).is_some_and(|id| cohorts.contains(&id));
            if let Some(State::Armed { token, deadline, .. }) =
                deadman.view(&resource).filter(|_| is_extended).map(|view| view.state)
            {
                self.tell(&Notice::Extended { resource, token, deadline }, false);
            }
        }
    }

    pub(super) fn answer(&mut self, requester: Requester, answer: FenceReply) {
        self.reply(requester, &reply_of(requester, answer));
    }

    pub(super) fn reply(&mut self, requester: Requester, reply: &Reply) {
        if let Ok(line) = reply_line(requester.id, reply) {
            self.send(requester.client, line);
        }
        self.close_if_finished(requester.client);
    }

    pub(super) fn send(&mut self, client: ClientId, line: String) {
        if !self.clients.send(client, line) {
            self.pump.gone(client);
        }
    }

    /// Closes the connection of a client that has finished sending and is owed no more replies.
    pub(super) fn close_if_finished(&mut self, client: ClientId) {
        if self.clients.is_finished(client) && !self.pump.owes(client) {
            self.clients.remove(client);
        }
    }
}

/// Queries for status and history. The loop takes one snapshot for several, and a thread of its own
/// serializes the answers, so that no deadline waits for more than one snapshot.
impl Core {
    /// Queues a query of `requester`.
    pub(super) fn read(&mut self, requester: Requester, question: Question, room: OwnedSemaphorePermit) {
        let Some(connected) = self.clients.get_mut(requester.client) else { return };
        if connected.reading >= EACH_MAX {
            let why =
                format!("{EACH_MAX} queries are already pending on this connection: read the replies first");
            return self.reply(requester, &Reply::Error { why });
        }
        connected.reading += 1;
        self.queries.add(requester, question, room);
    }

    /// Begins to answer the next waiting queries, unless others are being answered.
    pub(super) fn answer_queries(&mut self) {
        let clients = &self.clients;
        let asked = self.queries.next(|client| clients.get(client).is_some());
        if asked.is_empty() {
            return;
        }
        let requesters: Vec<Requester> = asked.iter().map(|query| query.requester).collect();
        let status = Reply::Status(self.status_source().status());
        let history = self.history.clone();
        let write = move || asked.iter().map(|query| query.answer(&status, &history)).collect();
        match on_thread("readers", write) {
            Ok(written) => {
                self.queries.writing = true;
                let done = self.runs.done.clone();
                tokio::spawn(async move {
                    let lines = written.await.unwrap_or_default();
                    tell(&done, Completion::Read(requesters, lines)).await;
                });
            }
            Err(error) => {
                let why = format!("cannot start a thread for the reply: {error}");
                let line =
                    |requester: &Requester| reply_line(requester.id, &Reply::Error { why: why.clone() });
                let lines = requesters.iter().filter_map(|requester| line(requester).ok()).collect();
                self.queries_answered(&requesters, lines);
            }
        }
    }

    /// Sends the serialized replies.
    pub(super) fn queries_answered(&mut self, requesters: &[Requester], lines: Vec<String>) {
        self.queries.writing = false;
        for (requester, line) in requesters.iter().zip(lines) {
            self.send(requester.client, line);
        }
        for requester in requesters {
            if let Some(connected) = self.clients.get_mut(requester.client) {
                connected.reading -= 1;
            }
            self.close_if_finished(requester.client);
        }
    }
}

/// Joining (docs/clients.md, "Joining"). A process is registered, then moved, and then the lease is checked
/// again. A fence that began in between finds the process registered, because the loop that begins fences is
/// the one that registers.
impl Core {
    pub(super) fn join(&mut self, requester: Requester, resource: Name) {
        let joining = match self.register(requester, resource) {
            Ok(joining) => joining,
            Err(error) => return self.reply(requester, &error.into()),
        };
        if let Some(connected) = self.clients.get_mut(requester.client) {
            connected.joining = true;
        }
        let containment = self.runs.programs.containment.clone();
        let done = self.runs.done.clone();
        tokio::spawn(async move {
            let Joining { resource, process, .. } = joining.clone();
            let moved = match on_thread("join", move || containment.move_in(&resource, process)) {
                Ok(moved) => moved.await.map_or(Ok(()), |moved| moved.map_err(NotJoined::Containment)),
                Err(error) => Err(NotJoined::Thread(error)),
            };
            tell(&done, Completion::Joined(joining, moved)).await;
        });
    }

    /// Registers the client's process, so that any later fence kills it.
    fn register(&self, requester: Requester, resource: Name) -> Result<Joining, NotJoined> {
        // The client is gone, so this error is never delivered.
        let connected = self.clients.get(requester.client).ok_or(Refusal::NotArmed)?;
        let Peer { uid, process, .. } = connected.peer;
        if connected.joining {
            // A connection has only one process, and repeated requests must not start a thread each.
            return Err(NotJoined::Busy);
        }
        let configured = self.plans.config.resources.get(&resource).ok_or(Refusal::UnknownResource)?;
        if !configured.join.as_ref().is_some_and(|join| join.uid.contains(&uid)) {
            return Err(Refusal::NotAllowed { uid }.into());
        }
        let (token, _) = self.valid_lease(&resource)?;
        let process = process.ok_or(NotJoined::Invisible)?;
        let process = killable(process, uid)?;
        let taken = self.runs.programs.containment.register(&resource, process);
        let new = taken.map_err(NotJoined::Containment)?;
        Ok(Joining { requester, resource, process, new, token })
    }

    pub(super) fn joined(&mut self, joining: Joining, moved: Result<(), NotJoined>) {
        let Joining { requester, resource, process, new, token } = joining;
        if let Some(connected) = self.clients.get_mut(requester.client) {
            connected.joining = false;
        }
        if let Err(error) = moved {
            if new {
                self.runs.programs.containment.unregister(&resource, process);
            }
            return self.reply(requester, &error.into());
        }
        let reply = match self.valid_lease(&resource) {
            Ok((armed, deadline)) if armed == token => {
                info!(ticket = %resource, token = token.0, pid = process.pid, "a process has joined the ticket");
                Reply::Joined(self.terms(&resource, token, deadline))
            }
            // The lease that the process joined has ended, and its fence kills the process.
            Ok((armed, _)) => Reply::refused(Refusal::ArmedOtherwise { armed }),
            Err(refusal) => Reply::refused(refusal),
        };
        self.reply(requester, &reply);
    }

    /// The token and deadline of the resource's lease, if that is still valid.
    fn valid_lease(&self, resource: &Name) -> Result<(Token, Deadline), Refusal> {
        let view = self.pump.view(resource).ok_or(Refusal::UnknownResource)?;
        match view.state {
            ResourceState::Armed { activity: Activity::Stopping | Activity::Stopped, .. } => {
                Err(Refusal::Stopping)
            }
            // The deadline has passed, but the loop has not handled it yet.
            ResourceState::Armed { token, deadline, .. } if deadline.has_passed(leases::now()) => {
                Err(Refusal::BeingFenced { fencing: token })
            }
            ResourceState::Armed { token, deadline, .. } => Ok((token, deadline)),
            ResourceState::Fencing { token, .. } => Err(Refusal::BeingFenced { fencing: token }),
            ResourceState::Unarmed | ResourceState::Arming { .. } => Err(Refusal::NotArmed),
        }
    }

    fn terms(&self, resource: &Name, token: Token, deadline: Deadline) -> Joined {
        let reason = Reason::new("join").expect("a word is a reason");
        let known = Environment { site: self.site.get(), reason, deadline, predecessor: None };
        let mark = self.runs.programs.containment.mark_of_joined(resource);
        let environment: BTreeMap<String, String> = variables(resource, token, &known)
            .into_iter()
            .chain([(sitegate_host::sweep::MARK_VARIABLE.to_owned(), mark)])
            .collect();
        Joined { token, deadline, environment }
    }

    /// The joined processes that `stop` must end after its hook, with their time limit.
    pub(super) fn joined_processes(&self, resource: &Name) -> JoinedProcesses {
        let join = self.plans.config.resources.get(resource).and_then(|configured| configured.join.as_ref());
        // `join` may have been removed from the file since.
        let within = join.map_or(Duration::ZERO, |join| join.within);
        JoinedProcesses { processes: self.runs.programs.containment.joined(resource), within }
    }
}

/// Reloads.
impl Core {
    /// Puts another configuration in force, and reports the differences. After an error nothing has changed.
    pub(super) fn reload(
        &mut self,
        new: Config,
        replacing: BTreeSet<Name>,
    ) -> Result<Accepted, NeedsRestart> {
        let changes = self.plans.replace(&mut self.pump, new, replacing)?;
        self.review.reloaded(&mut self.findings);
        self.review.step(&self.plans, &self.pump, &self.runs.done);
        if let Some(site) = &self.plans.config.site {
            self.site.set(site.clone());
        }
        self.resources_changed();
        let report = self.plans.report(&self.pump, changes);
        if !report.changes.is_empty() {
            self.tell_of_reload();
        }
        Ok(report)
    }

    /// Puts the deferred changes in force that fit `leases`.
    fn allow(&mut self, leases: &[Allowance]) -> Accepted {
        let armed = leases.iter().filter_map(|(name, token, ms)| {
            let name = Name::new(name).ok()?;
            let state = self.pump.view(&name)?.state;
            matches!(state, State::Armed { token: armed, .. } if armed.0 == *token)
                .then(|| (name, Duration::from_millis(*ms)))
        });
        let changes = self.take_up_deferred(&armed.collect());
        self.plans.report(&self.pump, changes)
    }

    fn take_up_deferred(&mut self, allowed: &Allowed) -> Changes {
        let Some(changes) = self.plans.take_up_deferred(&mut self.pump, allowed) else {
            return Changes::default();
        };
        self.resources_changed();
        self.tell_of_reload();
        changes
    }

    fn resources_changed(&mut self) {
        self.readiness.reloaded(&self.plans.config, &mut self.findings);
        self.reconcile_findings();
        raise_open_files(&self.plans.config);
        self.runs.programs.accounts.refresh(self.plans.config.users());
        self.clusters.set_tickets(&self.plans.config);
    }

    /// Sends watchers the new status, with the resources that can be armed and their fencing times.
    fn tell_of_reload(&mut self) {
        match reloaded_line(&self.status_source().status()) {
            Ok(line) => self.tell_watchers(&line),
            Err(error) => warn!("cannot notify clients of the reload: {error}"),
        }
    }

    /// Only clients that may arm and fence may reload. Users who may only join a resource may not.
    pub(super) fn reload_request(&mut self, client: ClientId, request: &reload::Request) {
        let Some(connected) = self.clients.get_mut(client) else { return };
        let outcome = match request {
            _ if connected.peer.rights != Rights::Everything => Outcome::Forbidden {
                why: format!("user {} may not reload sitegate-fenced", connected.peer.uid),
            },
            reload::Request::Reload {} | reload::Request::ReplacePlans { .. } if connected.reloading => {
                Outcome::Refused { why: "a reload is already under way on this connection".to_owned() }
            }
            reload::Request::Reload {} => {
                connected.reloading = true;
                return self.plans.reloads_asked.push((client, Vec::new()));
            }
            reload::Request::ReplacePlans { tickets } => {
                let known = |ticket: &String| {
                    let name =
                        Name::new(ticket).ok().filter(|name| self.plans.config.resources.contains_key(name));
                    name.ok_or_else(|| format!("error: no fence plan is in force for {ticket:?}"))
                };
                match tickets.iter().map(known).collect() {
                    Ok(names) => {
                        connected.reloading = true;
                        return self.plans.reloads_asked.push((client, names));
                    }
                    Err(why) => Outcome::Refused { why },
                }
            }
            reload::Request::Allow { leases } => Outcome::Reloaded(self.allow(leases)),
        };
        self.answer_reload(client, &outcome);
    }

    pub(super) fn answer_reload(&mut self, client: ClientId, outcome: &Outcome) {
        if let Ok(line) = serde_json::to_string(outcome) {
            self.send(client, line + "\n");
        }
        self.close_if_finished(client);
    }
}

fn reply_of(requester: Requester, answer: FenceReply) -> Reply {
    match answer {
        FenceReply::Armed(deadline) => {
            Reply::Armed { deadline, nothing_to_start: requester.nothing_to_start }
        }
        FenceReply::Extended(extended) => {
            let refused = extended.refused.into_iter().map(|(resource, token, refusal)| {
                let why = refusal.to_string();
                NotExtended { resource, token, refusal, why }
            });
            let cohorts = extended.cohorts;
            let unknown = extended.unknown;
            Reply::Extended(Extended { refused: refused.collect(), cohorts, unknown })
        }
        FenceReply::Started(failed) => Reply::Started { failed },
        FenceReply::Stopped(failed) => Reply::Stopped { failed },
        FenceReply::Receipt(receipt) => Reply::Receipt(receipt),
        FenceReply::Refused(refusal) => Reply::refused(refusal),
        FenceReply::Failed(why) => Reply::Error { why },
    }
}

#[cfg(test)]
mod tests;
