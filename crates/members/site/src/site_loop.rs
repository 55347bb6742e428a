//! The task around [`SitePump`]: it carries the pump's actions to the fence daemon, to hooks and to the
//! member's loop, and feeds the results back. It waits for none of them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use sitegate_api::ProblemId;
use sitegate_backend::on_thread;
use sitegate_config::{Hook, LocalTicket};
use sitegate_fence_client::findings::Kind;
use sitegate_fence_client::status::{Resetting, Status};
use sitegate_fence_client::wire::{Notice, Reason, Receipt};
use sitegate_fence_client::{Client, Event as FencedEvent, Events};
use sitegate_host::program::Runner;
use sitegate_member::event_loop::now;
use sitegate_member::journal::content::{
    Fence, FenceLevel, Nothing, Plans, Receipt as ReceiptDetail, TokenDetail,
};
use sitegate_member::journal::{Content, Draft, Moment};
use sitegate_member::site::{Lookout, OwnProblem, SiteFacts, SitePort, SiteTask};
use sitegate_member::state::settings::late_plans;
use sitegate_member::state::shared::{Preparation, TrialCheck};
use sitegate_protocol::{CheckId, CheckResult, Event, Order, TicketName, Token};
use sitegate_sans_io::SitePump;
use sitegate_sans_io::site::ActionError;
use sitegate_sans_io::site::{
    CatchUp, Lease, Line, Notice as PumpNotice, OrderOutcome, Renewal, Renewed, SiteAction, SiteFault,
    StopEvent,
};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinSet, spawn_blocking, yield_now};
use tokio::time::{Instant, sleep};
use tracing::{error, info, warn};

use super::attributes::{SiteAttributes, forward};
use super::budget::{self, Errors};
use super::checks::{Checked, Checking};
use super::convert::reports;
use super::findings::{DOWN, FenceFindings};
use super::health_check::Listeners;
use super::hooks::{Launchers, Run};
use super::link::{Linked, connect};
use super::nodes::Nodes;
use super::plans::{in_force, replicas, resetting, spans_cluster};
use super::predecessors::Predecessors;
use super::receipts::Receipts;
use super::replication::Watchers;
use super::requests;
use super::started::Started;
use super::starting::Starting;
use super::unmanaged::Unmanaged;

mod health;
mod leaving;
mod watching;

/// How many orders or answers are handled before yielding to the member's loop, which shares this thread.
const AT_ONCE: usize = 1024;

/// How many results of checks may wait for this task.
const WAITING_MAX: usize = 64;

/// Both ends of a channel from background tasks to this task.
type Channel<T> = (mpsc::Sender<T>, mpsc::Receiver<T>);

/// Both ends of a channel for the fence daemon's replies: at most one for each request that is under way.
type Replies<T> = (mpsc::UnboundedSender<T>, mpsc::UnboundedReceiver<T>);

/// The task's state.
#[derive(Debug)]
pub(super) struct SiteLoop {
    pump: SitePump,
    port: SitePort,
    nodes: Arc<Nodes>,
    /// The channel to the member's loop.
    events: mpsc::Sender<Event>,
    launchers: Launchers,
    /// Passes the current link's client to `launchers`.
    client: watch::Sender<Option<Client>>,
    lookout: Lookout,
    unmanaged: Unmanaged,
    /// The tickets whose plans reset the host only after a level has failed.
    may_reset: BTreeSet<TicketName>,
    stop_events: Replies<StopEvent>,
    /// The requests to catch up before a move, and the replies that wait for each replica.
    moves: mpsc::Receiver<Preparation>,
    preparing: BTreeMap<Lease, Vec<oneshot::Sender<CatchUp>>>,
    receipts: Receipts,
    started: Started,
    starting: Starting,
    watchers: Watchers,
    /// The tickets whose resources a cluster manager runs.
    in_cluster: BTreeSet<TicketName>,
    /// The answers to planned stops, once the standby's mark tells whether it has the last write.
    stopped: Replies<(Line, Order, OrderOutcome)>,
    health_listeners: Listeners,
    link: Option<Link>,
    /// The events that wait for room in the loop's queue. [`SitePump`] explains why there are never many.
    outbox: VecDeque<Event>,
    checking: BTreeMap<TicketName, Vec<Checking>>,
    /// The tickets whose fence plans take too long, each with the reason.
    late: BTreeMap<TicketName, String>,
    /// Why the configuration or the fence daemon keeps this site from acquiring tickets.
    obstacles: Vec<OwnProblem>,
    /// Whether the fence daemon cannot write its state.
    is_store_failed: bool,
    /// The errors in this site's configuration files.
    errors: Errors,
    /// How often the files have been examined since the start, and the results by number.
    examinations: u64,
    examined: Channel<(u64, Errors, oneshot::Sender<()>)>,
    /// The tickets whose stop has reset this host, as of the last status.
    blocked: Vec<TicketName>,
    findings: FenceFindings,
    /// How this site differs from the holders of other tickets.
    differences: watch::Receiver<Vec<OwnProblem>>,
    /// The fences whose receipt has not been counted.
    fencing: BTreeSet<TicketName>,
    predecessors: Predecessors,
    /// The tickets' attributes at this site.
    attributes: watch::Sender<SiteAttributes>,
    linked: Channel<(Line, Linked)>,
    /// The fence daemon's status after a reload here, with its count of reloads at the time of the request.
    compared: Channel<(Line, u64, Status, oneshot::Sender<()>)>,
    /// The reloads that are complete once the loop has taken all queued events.
    reloaded: Vec<oneshot::Sender<()>>,
    fenced_reloads: u64,
    answers: Replies<(Line, Order, OrderOutcome)>,
    renewed: Replies<(Line, Vec<Renewal>, Result<Renewed, ActionError>)>,
    checked: Channel<(TicketName, CheckId, CheckResult)>,
    trials: mpsc::Receiver<TrialCheck>,
    health: Channel<Checked>,
}

#[derive(Debug)]
struct Link {
    line: Line,
    client: Client,
    events: Events,
    /// Forwards the attributes over this link.
    forwarding: JoinSet<()>,
}

impl SiteLoop {
    pub(super) fn new(
        port: SitePort,
        nodes: Arc<Nodes>,
        runner: Runner,
        started: Started,
        health_listeners: Listeners,
    ) -> Self {
        let (ask, trials) = mpsc::channel(WAITING_MAX);
        port.shared.trial_checks.set(ask).expect("a process attaches one site");
        let (ask, moves) = mpsc::channel(WAITING_MAX);
        port.shared.catch_ups.set(ask).expect("a process attaches one site");
        let (client, fenced) = watch::channel(None);
        Self {
            lookout: Lookout::new(&port),
            differences: super::comparison::start(&port),
            nodes,
            trials,
            pump: SitePump::new(),
            events: port.events.clone(),
            port,
            launchers: Launchers { fenced, own: runner },
            client,
            unmanaged: Unmanaged::default(),
            may_reset: BTreeSet::new(),
            stop_events: mpsc::unbounded_channel(),
            moves,
            preparing: BTreeMap::new(),
            receipts: Receipts::default(),
            started,
            health_listeners,
            link: None,
            outbox: VecDeque::new(),
            checking: BTreeMap::new(),
            late: BTreeMap::new(),
            obstacles: Vec::new(),
            is_store_failed: false,
            errors: Errors::default(),
            examinations: 0,
            examined: mpsc::channel(1),
            blocked: Vec::new(),
            findings: FenceFindings::new(),
            fencing: BTreeSet::new(),
            predecessors: Predecessors::default(),
            attributes: watch::Sender::default(),
            linked: mpsc::channel(1),
            compared: mpsc::channel(1),
            reloaded: Vec::new(),
            fenced_reloads: 0,
            answers: mpsc::unbounded_channel(),
            renewed: mpsc::unbounded_channel(),
            checked: mpsc::channel(WAITING_MAX),
            health: mpsc::channel(WAITING_MAX),
            starting: Starting::default(),
            watchers: Watchers::default(),
            in_cluster: BTreeSet::new(),
            stopped: mpsc::unbounded_channel(),
        }
    }

    /// Works until the loop has ended.
    pub(super) async fn serve(mut self) {
        if let Err(left) = self.launchers.own.kill_left_over().await {
            warn!(%left, "hooks from before the restart are still running");
        }
        // Check the files before querying the fence daemon, so that no invalid receipt is acted on.
        self.errors = self.find_errors().await;
        self.note_plans(&self.errors);
        self.log_findings_of_start();
        self.findings_changed();
        while self.once().await {}
    }

    fn find_errors(&self) -> impl Future<Output = Errors> + use<> {
        let directory = self.port.directory.clone();
        let configuration = self.port.shared.configuration.get();
        let finding = spawn_blocking(move || Errors::find(&directory, &configuration));
        async { finding.await.unwrap_or_default() }
    }

    /// On a thread of its own, because looking for programs and users may hang.
    fn log_findings_of_start(&self) {
        let directory = self.port.directory.clone();
        let configuration = self.port.shared.configuration.get();
        let logging = on_thread("check", move || match budget::check(&directory, &configuration) {
            Ok(warnings) => warnings.iter().for_each(|warning| warn!("{warning}")),
            Err(errors) => {
                error!("the configuration has errors; correct them, and run `sitegate reload`:\n{errors}");
            }
        });
        if let Err(error) = logging {
            warn!("the programs of hooks were not checked: cannot start a thread: {error}");
        }
    }

    /// Examines the files in the background, and then compares them with the fence daemon.
    fn examine(&mut self, done: oneshot::Sender<()>) {
        self.examinations += 1;
        let number = self.examinations;
        let errors = self.find_errors();
        let examined = self.examined.0.clone();
        tokio::spawn(async move { examined.send((number, errors.await, done)).await });
    }

    fn examined(&mut self, number: u64, errors: Errors, done: oneshot::Sender<()>) {
        if number == self.examinations {
            if errors.checksums != self.errors.checksums {
                self.note_plans(&errors);
            }
            self.errors.update(errors);
        }
        if let Some(link) = &self.link {
            return self.compare(link, Duration::ZERO, done);
        }
        self.findings_changed();
        self.renew_settings();
        self.reloaded.push(done);
    }

    /// Handles one event and its consequences. False once the member's loop has ended.
    async fn once(&mut self) -> bool {
        let mut done = 0;
        while let Some(action) = self.pump.next() {
            self.carry_out(action);
            done += 1;
        }
        if self.pump.may_defer_stops() || !self.port.shared.site().awaiting_stop.is_empty() {
            self.publish_awaiting_stop();
        }
        if done >= AT_ONCE / 2 {
            yield_now().await;
        }
        if self.outbox.is_empty() {
            self.reloaded.clear();
        }
        let mut work = Vec::new();
        let mut answers = Vec::new();
        let tick_in =
            self.pump.next_timeout().map(|at| Duration::from_nanos(at.since(now().boot).as_nanos()));
        tokio::select! {
            told = send_next(&self.events, &mut self.outbox), if !self.outbox.is_empty() => return told,
            count = self.port.work.recv_many(&mut work, AT_ONCE) => {
                work.into_iter().for_each(|work| self.take_on(work));
                return count > 0;
            }
            (line, event) = next_event(&mut self.link) => match event {
                Some(FencedEvent::Resource(notice)) => self.notice(line, &notice),
                Some(FencedEvent::Reloaded(status)) => self.fenced_reloaded(&status),
                None => self.unlinked(line),
            },
            Some((line, linked)) = self.linked.1.recv() => self.linked(line, linked),
            Some((line, reloads, status, done)) = self.compared.1.recv() => {
                self.compared(line, reloads, &status);
                self.reloaded.push(done);
            }
            Some((number, errors, done)) = self.examined.1.recv() => self.examined(number, errors, done),
            _ = self.answers.1.recv_many(&mut answers, AT_ONCE) => {
                answers.into_iter().for_each(|(line, order, answer)| self.await_mark(line, order, answer));
            }
            Some((line, order, answer)) = self.stopped.1.recv() => self.answered(line, order, answer),
            Some((line, renewals, answer)) = self.renewed.1.recv() => self.pump.renewed(line, renewals, answer),
            Some((ticket, check, result)) = self.checked.1.recv() => self.pump.checked(ticket, check, result),
            Some(trial) = self.trials.recv() => self.try_check(trial),
            Some(checked) = self.health.1.recv() => self.health_checked(checked),
            Some(request) = self.moves.recv() => self.prepare(request),
            Some(event) = self.stop_events.1.recv() => self.stopping(event),
            () = sleep(tick_in.unwrap_or_default()), if tick_in.is_some() => self.stopping(StopEvent::Tick),
            () = self.findings.changed() => self.findings_changed(),
            Ok(()) = self.differences.changed() => self.findings_changed(),
            () = self.unmanaged.due() => self.findings_changed(),
            () = self.nodes.deputies.plans_changed() => {
                // Without a link, the plans are compared at the next connection.
                if let Some(link) = &self.link {
                    self.compare(link, Duration::ZERO, oneshot::channel().0);
                }
            }
        }
        true
    }

    fn take_on(&mut self, work: SiteTask) {
        match work {
            SiteTask::Order(order) => self.pump.order(order),
            SiteTask::Leaving(ticket, why, request) => self.leaving(&ticket, why, request),
            SiteTask::Predecessor(ticket, token, proof) => self.predecessors.set(ticket, token, proof),
            SiteTask::Check(ticket, check) => self.pump.check(ticket, check),
            SiteTask::Attributes(ticket, attributes) => {
                self.attributes.send_modify(|all| drop(all.insert(ticket, attributes)));
            }
            SiteTask::Reload(done) => self.reload(done),
        }
    }

    fn carry_out(&mut self, action: SiteAction) {
        match action {
            SiteAction::Tell(event) => self.outbox.push_back(event),
            SiteAction::Connect(line) => self.connect(line),
            SiteAction::Ask(line, order) => self.ask(line, order),
            SiteAction::Renew(line, renewals) => self.renew(line, renewals),
            SiteAction::Check(ticket, check) => self.check(ticket, check),
            SiteAction::Watch(ticket, token) => self.watch(&ticket, token),
            SiteAction::FailsOver(ticket) => {
                let due = self.findings.get(Kind::FailoverDue, &ticket);
                let (why, times) =
                    due.map(|it| (it.why, (it.running_at_ns, it.failed_at_ns))).unwrap_or_default();
                self.findings.dismiss(Kind::FailoverDue, &ticket);
                self.note_unhealthy(&ticket, &why, times);
            }
            SiteAction::Unwatch(ticket) => {
                self.started.end(&ticket);
                self.checking.remove(&ticket);
                self.starting.end(&ticket, Instant::now());
            }
            SiteAction::Stop(action) => self.carry_out_stop(action),
            SiteAction::Complain(order, why) => requests::complain(&order, &why),
        }
    }

    /// Sends an order to the fence daemon in the background.
    fn ask(&mut self, line: Line, order: Order) {
        match &order {
            Order::Start(ticket, token) => self.watch_replication(ticket, *token),
            Order::Fence(ticket, ..) => self.watchers.end(ticket),
            _ => {}
        }
        let Some(link) = self.link.as_ref().filter(|link| link.line == line) else { return };
        if let Order::Start(ticket, token) = &order {
            self.starting.begin(ticket, *token, self.predecessors.has(ticket), Instant::now());
            self.predecessors.send(&link.client, ticket, *token, &self.port.shared.names);
        }
        let answers = self.answers.0.clone();
        link.client.send(&requests::request(order.clone(), self.port.incarnation), move |reply| {
            let answer = requests::answer(&order, reply);
            // The receiver is dropped only when the process ends.
            let _ = answers.send((line, order, answer));
        });
    }

    /// Sets deadlines in the background.
    fn renew(&self, line: Line, renewals: Vec<Renewal>) {
        let Some(link) = self.link.as_ref().filter(|link| link.line == line) else { return };
        let renewed = self.renewed.0.clone();
        link.client.send(&requests::renewal(&renewals, self.port.incarnation), move |reply| {
            let _ = renewed.send((line, renewals, requests::renewed(reply)));
        });
    }

    fn note(&self, ticket: Option<&TicketName>, text: String, content: Content) {
        let ticket = ticket.map(ToString::to_string);
        let draft = Draft { ticket, member: None, text, content };
        let lost = self.port.journal.write(vec![draft], Moment::new(now()));
        self.port.shared.metrics.journal_lost.add(lost);
    }

    fn note_plans(&self, found: &Errors) {
        let plans = Plans { checksums: found.checksums.clone() };
        self.note(None, "read the fence plans".into(), Content::Plans(plans));
    }

    fn connect(&self, line: Line) {
        let local = &self.port.shared.configuration.get().local;
        let path = local.fence_socket.clone();
        let site = local.name.to_string();
        let linked = self.linked.0.clone();
        // The receiver is dropped only when the process ends.
        tokio::spawn(async move { linked.send((line, connect(&path, &site).await)).await });
    }

    fn linked(&mut self, line: Line, linked: Linked) {
        let Linked { client, events, status } = linked;
        self.started.inherit(&status);
        self.learn(&status);
        self.findings.follow(self.port.shared.configuration.get().local.fence_socket.clone());
        let forwarding = forward(client.clone(), &self.attributes);
        self.client.send_replace(Some(client.clone()));
        self.link = Some(Link { line, client, events, forwarding });
        let text = format!("connected to the fence daemon (version {})", status.version);
        self.note(None, text, Content::FenceUp(Nothing {}));
        // The protocol must know which tickets this site can run before it acts on the other events.
        self.renew_settings();
        self.pump.linked(line, reports(&status));
        self.await_store();
    }

    /// Handles a reload of the fence daemon, which may change the tickets that this site can run.
    fn fenced_reloaded(&mut self, status: &Status) {
        self.fenced_reloads += 1;
        self.examine(oneshot::channel().0);
        self.learn(status);
        if let Some(link) = &mut self.link {
            // A resource may now belong to another Pacemaker ticket.
            link.forwarding = forward(link.client.clone(), &self.attributes);
        }
        let text = "the fence daemon has reloaded fenced.toml".into();
        self.note(None, text, Content::FenceReloaded(Nothing {}));
        self.await_store();
        self.renew_settings();
    }

    /// Requests the fence daemon's status `after` a pause, to compare it with what this daemon knows. If there is
    /// no answer, the next connection brings the status.
    fn compare(&self, link: &Link, after: Duration, done: oneshot::Sender<()>) {
        let line = link.line;
        let reloads = self.fenced_reloads;
        let client = link.client.clone();
        let compared = self.compared.0.clone();
        tokio::spawn(async move {
            sleep(after).await;
            if let Ok(status) = client.status().await {
                // The receiver is dropped only when the process ends.
                let _ = compared.send((line, reloads, status, done)).await;
            }
        });
    }

    /// Applies the fence daemon's status, unless a newer one has arrived meanwhile.
    fn compared(&mut self, line: Line, reloads: u64, status: &Status) {
        if self.link.as_ref().is_some_and(|link| link.line == line) && reloads == self.fenced_reloads {
            self.learn(status);
            self.renew_settings();
            self.await_store();
        }
    }

    /// Keeps asking a fence daemon that cannot write, because no event tells of its recovery.
    fn await_store(&self) {
        if let Some(link) = self.link.as_ref().filter(|_| self.is_store_failed) {
            self.compare(link, Duration::from_secs(2), oneshot::channel().0);
        }
    }

    /// Passes the settings to the protocol, if the tickets that this site can run have changed.
    fn renew_settings(&mut self) {
        if self.port.shared.renew_settings() {
            self.pump.reconfigured(self.port.shared.settings.get());
        }
    }

    /// Updates the site's facts from the fence daemon's status.
    fn learn(&mut self, status: &Status) {
        let configuration = self.port.shared.configuration.get();
        let mut runnable = in_force(status, &self.nodes.deputies);
        self.late = late_plans(&configuration.formation, &runnable);
        for (name, fencing) in &mut runnable {
            fencing.is_void = self.errors.void.contains_key(name);
            fencing.failover_after = self.errors.failover_after.get(name).copied();
        }
        let unfenced = status.resources.iter().filter(|r| r.plan.levels.is_empty()).map(|r| r.name.clone());
        let site = &configuration.local.name;
        let wanted = configuration.formation.tickets.iter().filter(|(_, terms)| !terms.never.contains(site));
        let per_ticket = wanted.filter_map(|(name, _)| {
            let text = if runnable.contains_key(name) {
                format!("{site}: {}", self.late.get(name)?)
            } else {
                format!(
                    "{site} cannot acquire {name}: its fenced.toml has no [resource.{name}], or withholds it"
                )
            };
            Some((Some(name.clone()), text))
        });
        let disk = status.store_failed.iter().map(|why| {
            (None, format!("{site} cannot acquire tickets: its fence daemon cannot write its state: {why}"))
        });
        let finding = |(ticket, text)| OwnProblem::new(ProblemId::CannotAcquire, ticket, text);
        self.obstacles = disk.chain(per_ticket).map(finding).collect();
        let plans = status
            .resources
            .iter()
            .map(|it| (&it.name, Resetting::of(it.plan.levels.len(), it.plan.certain)));
        self.may_reset = plans
            .filter(|(_, when)| *when == Some(Resetting::AfterFailure))
            .map(|(name, _)| name.clone())
            .collect();
        self.blocked = self.findings.tickets_with(Kind::ResetHost);
        runnable.retain(|name, _| self.blocked.binary_search(name).is_err());
        self.in_cluster = status.resources.iter().filter(spans_cluster).map(|it| it.name.clone()).collect();
        let watched = configuration.formation.tickets.iter().filter(|(_, terms)| terms.max_lag.is_some());
        self.port.shared.set_site(SiteFacts {
            unfenced: unfenced.collect(),
            sees_only_own_starts: (status.resources.iter())
                .filter(|it| it.plan.levels.first().is_some_and(|level| level == "process"))
                .map(|it| it.name.clone())
                .collect(),
            resetting: resetting(status),
            replicas: replicas(status).into_iter().chain(watched.map(|(name, _)| name.clone())).collect(),
            awaiting_stop: self.port.shared.site().awaiting_stop.clone(),
            runnable: Some(runnable),
            nodes: status.nodes.clone(),
            node: status.node.clone().unwrap_or_default(),
            findings: self.all_findings(),
        });
        self.is_store_failed = status.store_failed.is_some();
        self.review();
    }

    /// Passes the findings on to the pump, which decides what follows from them.
    fn review(&mut self) {
        let late = self.late.keys().cloned().map(SiteFault::NotReady);
        let own = late.chain(self.is_store_failed.then_some(SiteFault::CannotArm));
        let mut causes = self.findings.causes(&self.port.shared.settings.get().dependencies);
        causes.retain(
            |cause| !matches!(cause, SiteFault::FailoverDue(ticket, _) | SiteFault::RestartDue(ticket, _) if self.unmanaged.contains(ticket)),
        );
        causes.extend(super::comparison::unready(&self.differences.borrow()).map(SiteFault::NotReady));
        self.pump.found(causes.into_iter().chain(own));
    }

    fn all_findings(&self) -> Vec<OwnProblem> {
        let site = self.port.shared.configuration.get().local.name.to_string();
        let mut findings = self.findings.problems(&site, &self.port.shared.settings.get().dependencies);
        findings.iter_mut().for_each(|finding| self.unmanaged.reword(finding, &site));
        findings.extend(self.errors.problems(&site));
        findings.extend_from_slice(&self.obstacles);
        findings.extend_from_slice(&self.differences.borrow());
        findings
    }

    fn findings_changed(&mut self) {
        let down = DOWN.map(|kind| self.findings.tickets_with(kind));
        self.unmanaged.update(down.concat(), &self.lookout);
        let facts = self.port.shared.site();
        let findings = self.all_findings();
        if facts.findings != findings {
            self.port.shared.set_site(SiteFacts { findings, ..(*facts).clone() });
        }
        self.review();
        if let Some(link) =
            self.link.as_ref().filter(|_| self.blocked != self.findings.tickets_with(Kind::ResetHost))
        {
            self.compare(link, Duration::ZERO, oneshot::channel().0);
        }
        for ticket in self.findings.tickets_with(Kind::WasReset) {
            self.note_reset(&ticket);
        }
    }

    fn note_reset(&self, ticket: &TicketName) {
        if let Some((token, why)) = self.findings.about(Kind::WasReset, ticket) {
            let text = format!("sitegate reset the host, because {why}");
            self.note(Some(ticket), text, Content::HostReset(TokenDetail { token }));
        }
        self.findings.dismiss(Kind::WasReset, ticket);
    }

    fn unlinked(&mut self, line: Line) {
        self.link = None;
        self.client.send_replace(None);
        self.findings.unfollow();
        // The protocol may already have been asked about these tickets.
        self.renew_settings();
        self.note(None, "the fence daemon does not answer".into(), Content::FenceDown(Nothing {}));
        warn!("lost the connection to the fence daemon");
        self.pump.unlinked(line);
    }

    fn notice(&mut self, line: Line, notice: &Notice) {
        let name = notice.resource().clone();
        if !matches!(notice, Notice::Receipt(it) if !self.receipts.is_new(&name, it.token, it.ended.boot)) {
            self.record(&name, notice);
            self.time_fence(notice);
        }
        if matches!(notice, Notice::Fencing { .. }) {
            self.started.end(&name);
            self.watchers.end(&name);
        }
        let notice = match notice {
            Notice::Receipt(receipt) => PumpNotice::Receipt(name, receipt.token),
            Notice::Fencing { reason, .. } if *reason == Reason::stray() => PumpNotice::Stray(name),
            Notice::Fencing { .. } => PumpNotice::Fencing(name),
            Notice::FenceFailed { token, rounds, .. } => {
                PumpNotice::Failing(name, *token, u64::from(*rounds))
            }
            Notice::LevelFailed { .. }
            | Notice::Armed { .. }
            | Notice::Extended { .. }
            | Notice::Started { .. }
            | Notice::Stopped { .. } => return,
        };
        self.pump.notice(line, notice);
    }

    fn time_fence(&mut self, notice: &Notice) {
        match notice {
            Notice::Fencing { resource, .. } => drop(self.fencing.insert(resource.clone())),
            Notice::Receipt(Receipt { resource, began, ended, .. }) if self.fencing.remove(resource) => {
                self.port
                    .shared
                    .metrics
                    .fences
                    .took(Duration::from_nanos(ended.boot.0.saturating_sub(began.boot.0)));
            }
            _ => {}
        }
    }

    fn record(&self, name: &TicketName, notice: &Notice) {
        match notice {
            Notice::Receipt(receipt) => {
                let Receipt { token, level, reason, proof, began, ended, .. } = receipt;
                let text =
                    format!("{name} is fenced (token {token}, reason: {}): {}", reason.as_str(), proof.what);
                let receipt =
                    ReceiptDetail { token: *token, level: *level, began: Some(*began), ended: Some(*ended) };
                self.note(Some(name), text, Content::Receipt(receipt));
            }
            Notice::Fencing { token, reason, .. } => {
                let text = format!("fencing {name} (token {token}): {}", reason.as_str());
                self.note(
                    Some(name),
                    text,
                    Content::Fencing(Fence { token: *token, stray: *reason == Reason::stray() }),
                );
            }
            Notice::LevelFailed { token, level, why, .. } => {
                let text = format!("level {level} of the fence plan of {name} (token {token}) failed: {why}");
                warn!("{text}");
                let detail = FenceLevel { token: *token, level: *level };
                self.note(Some(name), text, Content::FenceLevelFailed(detail));
            }
            _ => {}
        }
    }

    fn hooks(&self, ticket: &TicketName) -> Option<LocalTicket> {
        let configuration = self.port.shared.configuration.get();
        configuration.local.tickets.get(ticket).cloned()
    }

    fn run(&self, ticket: &TicketName, token: Option<Token>, reason: &'static str, hook: Hook) -> Run {
        let site = self.port.shared.configuration.get().local.name.to_string();
        Run { ticket: ticket.clone(), token, site, reason, hook }
    }

    /// The check before acquiring, which returns why it has failed. A ticket without one passes. One that
    /// could not be fenced in time, or with proof, does not.
    fn before_acquire(&self, ticket: &TicketName) -> impl Future<Output = Option<String>> + use<> {
        let late = self.late.get(ticket).or(self.errors.void.get(ticket)).cloned();
        let launchers = self.launchers.clone();
        let hook = self.hooks(ticket).and_then(|hooks| hooks.before_acquire);
        let run = hook.map(|hook| self.run(ticket, None, "before-acquire", hook));
        async move {
            if late.is_some() {
                return late;
            }
            run?.run(&launchers).await
        }
    }

    /// Runs the check before acquiring for the protocol.
    fn check(&self, ticket: TicketName, check: CheckId) {
        let failed = self.before_acquire(&ticket);
        let checked = self.checked.0.clone();
        let shared = Arc::clone(&self.port.shared);
        tokio::spawn(async move {
            let failed = failed.await;
            if let Some(why) = &failed {
                warn!(%ticket, why, "the before-acquire check failed");
            }
            let result = if failed.is_none() { CheckResult::Passed } else { CheckResult::Failed };
            shared.checked(&ticket, failed);
            // The receiver is dropped only when the process ends.
            let _ = checked.send((ticket, check, result)).await;
        });
    }

    /// Runs the check before acquiring for a dry run.
    fn try_check(&self, (ticket, reply): TrialCheck) {
        let failed = self.before_acquire(&ticket);
        tokio::spawn(async move { reply.send(failed.await) });
    }

    fn answered(&mut self, line: Line, order: Order, answer: OrderOutcome) {
        if let Order::Start(ticket, token) = &order {
            let failed = if let OrderOutcome::Failed(why) = &answer { Some(why.as_str()) } else { None };
            // A command that waits for the start must not see its end before the finding.
            if failed.is_none() && self.findings.is_down(ticket) {
                self.findings_changed();
            }
            self.port.shared.started(ticket, *token, failed);
        }
        if let Order::Stop(ticket, token) = &order
            && self.link.as_ref().is_some_and(|link| link.line == line)
            && self.may_reset.contains(ticket)
            && !self.pump.is_in_maintenance(ticket)
            && self.lookout.reason_to_spare_host(ticket).is_some()
        {
            let failure = if let OrderOutcome::Failed(why) = answer { Some(why) } else { None };
            return self.stopping(StopEvent::Spare((ticket.clone(), *token), failure));
        }
        self.pump.answered(line, order, answer);
    }

    /// Handles a reload. Checks continue under the new configuration, and the protocol gets it once it has
    /// been compared with the fence plans.
    fn reload(&mut self, done: oneshot::Sender<()>) {
        self.health_listeners.follow_configuration();
        self.examine(done);
        self.pump.watch_again();
        info!("reloaded the hooks");
    }
}

/// Sends the loop as many queued events as it has room for. False if the loop has ended. Safe to cancel.
async fn send_next(events: &mpsc::Sender<Event>, outbox: &mut VecDeque<Event>) -> bool {
    let count = events.capacity().max(1).min(outbox.len());
    let Ok(places) = events.reserve_many(count).await else { return false };
    places.zip(outbox.drain(..count)).for_each(|(place, event)| place.send(event));
    if outbox.is_empty() {
        outbox.shrink_to(WAITING_MAX);
    }
    true
}

async fn next_event(link: &mut Option<Link>) -> (Line, Option<FencedEvent>) {
    match link {
        Some(link) => (link.line, link.events.next().await),
        // Another branch of the caller's `select!` reports a new link.
        None => std::future::pending().await,
    }
}
