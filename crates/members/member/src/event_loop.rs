//! The loop around the member's state machine ([`MemberPump`]). It waits for the next event, passes it to the
//! pump, and carries out the pump's orders. The pump decides on turns, commits, the order of events and the
//! bounds of all queues.
//!
//! Clocks are read after an event was received and before its effects are carried out, and never cached.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use sitegate_host::causes::with_causes;
use sitegate_host::clock::{Alarm, boot_ns, duration_ns, length, raw_ns, unix_ms};
use sitegate_protocol::{
    Boot, Caller, Command, CommandId, Committing, Date, Durable, Effects, Event, Fatal, FenceEvent, Frame,
    Life, MemberId, Note, Now, Raw, Reply, Start, Timeouts, Turn,
};
use sitegate_sans_io::MemberPump;
use sitegate_sans_io::member::{Lane, MemberAction, Next};
use tokio::sync::{mpsc, oneshot};
use tokio::task::yield_now;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, sleep_until};
use tracing::{debug, error, info};

use crate::daemon::service::Service;
use crate::journal::content::{Gap, Leap, Until};
use crate::journal::writes::AttributeWrites;
use crate::journal::{Content, Draft, Journal, Moment, Voted, describe, describe_command, describe_refusal};
use crate::peers::{Frames, Peers};
use crate::site::{SiteEnd, SiteTask};
use crate::state::shared::Shared;
use crate::store::{CommitError, CommitProof, Owner, Store};

mod batch;
mod burst;
mod disk;
mod ended;
pub(crate) mod handle;
mod log;
mod publisher;

use batch::Batch;
use disk::Disk;
pub use ended::Ended;
pub use handle::{Gone, Handle, Request};
use log::{log_commands, log_notes};
use publisher::Publisher;

/// The interval of the periodic work that has no event: checking the wall clock and notifying the watchdog.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The parts from which the loop is built.
#[derive(Debug)]
pub struct Parts {
    /// The state that was read from the store.
    pub durable: Durable,
    /// The store.
    pub store: Store,
    /// The proof of the store's last commit.
    pub proof: CommitProof,
    /// How this process begins.
    pub start: Start,
    /// The state that connections share.
    pub shared: Arc<Shared>,
    /// The other members.
    pub peers: Arc<Peers>,
    /// The frames from the other members.
    pub frames: Frames,
    /// The journal.
    pub journal: Journal,
    /// The fence daemon and the hooks; none on an arbitrator.
    pub site: Option<SiteEnd>,
    /// The service manager.
    pub service: Service,
}

/// The event loop; see the module's documentation.
#[derive(Debug)]
pub struct EventLoop {
    pump: MemberPump,
    shared: Arc<Shared>,
    peers: Arc<Peers>,
    frames: Frames,
    requests: mpsc::Receiver<Request>,
    site: Option<SiteEnd>,
    journal: Journal,
    service: Service,
    disk: Disk,
    alarm: Alarm,
    look: Interval,
    /// The commit that runs.
    committing: Option<Running>,
    commands: BTreeMap<CommandId, mpsc::Sender<Reply>>,
    /// The pending commands about tickets, for the journal's entry in case of a refusal.
    refusable: BTreeMap<CommandId, (Command, Caller)>,
    batch: Batch,
    /// The commands of this turn, for the journal.
    commanded: Vec<Draft>,
    publisher: Publisher,
    /// Callers that wait until the loop is idle.
    flushes: Vec<oneshot::Sender<()>>,
    attribute_writes: AttributeWrites,
    /// The time of day at which the boot clock began, in ms, as last passed to the member.
    boot_began: Option<u64>,
    /// When the newest heartbeat that a quorum has answered was sent.
    last_quorum: Option<Boot>,
    /// The commit that has failed, and until when this member stays up to repeat it.
    failed: Option<(CommitError, Boot)>,
    stopping: bool,
}

/// A commit that runs.
#[derive(Debug)]
struct Running {
    since: Instant,
    votes: Vec<Voted>,
}

impl EventLoop {
    /// Starts the member; [`EventLoop::run`] does the rest. Needs the runtime that it will run in.
    ///
    /// # Errors
    /// If a timer or thread cannot be created.
    pub fn start(parts: Parts) -> std::io::Result<(Self, Handle)> {
        let settings = parts.shared.settings.get();
        let stored = parts.durable.membership.clone();
        let (mut pump, first) = MemberPump::start(Arc::clone(&settings), parts.durable, parts.start, now());
        pump.add(first, now());
        // The store is older than the copy of the membership beside it. The queues are empty, so there is
        // room.
        if let Some(newer) = settings.membership.clone().filter(|known| Some(known) != stored.as_ref()) {
            let _ = pump.offer(Event::Membership(newer));
        }
        let (publisher, published) = Publisher::new(pump.member(), now());
        let (handle, requests) = Handle::new(published);
        let mut look = interval(parts.service.look_every(LOOK_EVERY));
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let owner = Owner::of(&parts.shared.configuration.get());
        let driver = Self {
            pump,
            shared: parts.shared,
            peers: parts.peers,
            frames: parts.frames,
            requests,
            site: parts.site,
            journal: parts.journal,
            service: parts.service,
            disk: Disk::start(parts.store, owner, parts.proof)?,
            alarm: Alarm::new()?,
            look,
            committing: None,
            commands: BTreeMap::new(),
            refusable: BTreeMap::new(),
            batch: Batch::default(),
            commanded: Vec::new(),
            publisher,
            flushes: Vec::new(),
            attribute_writes: AttributeWrites::default(),
            boot_began: None,
            last_quorum: None,
            failed: None,
            stopping: false,
        };
        Ok((driver, handle))
    }

    /// The life of this process.
    #[must_use]
    pub fn life(&self) -> Life {
        self.pump.member().life()
    }

    /// Runs until the daemon is stopped or fails.
    pub async fn run(mut self) -> Ended {
        loop {
            if let Err(ended) = self.once().await {
                if matches!(ended, Ended::StartAgain) {
                    self.disk.withdraw_commit_proof();
                }
                return ended;
            }
        }
    }

    async fn once(&mut self) -> Result<(), Ended> {
        self.work().await?;
        self.note_gap();
        self.publish_if_settled();
        let has_input =
            !self.pump.is_idle() || self.site.as_ref().is_some_and(|site| !site.events.is_empty());
        if self.pump.is_settled() && !has_input {
            self.flushes.clear();
        }
        if let Some((failed, _)) = self.failed.take_if(|(_, until)| self.stopping || now().boot >= *until) {
            return Err(failed.into());
        }
        if self.stopping && self.pump.is_settled() {
            return Err(Ended::Stopped);
        }
        let timeouts = self.pump.next_timeout();
        let has_alarm = !self.pump.is_committing() || timeouts != Timeouts::default();
        if has_alarm {
            self.alarm.set(alarm_time(timeouts))?;
        }
        let room = |lane| self.pump.has_room(lane);
        let gathers = self.batch.gathers_until(self.requests.len(), Instant::now());
        let room_for_requests = gathers.is_none() && self.requests_have_room();
        tokio::select! {
            biased;
            _ = self.look.tick() => self.look_around(),
            () = self.shared.stand_down.notified() => return Err(Ended::StoodDown),
            done = self.disk.done() => self.committed(done)?,
            Some(frame) = self.frames.prompt.recv(), if room(Lane::Prompt) => self.offer(Event::Frame(frame)),
            Some(event) = next_event(&mut self.site), if room(Lane::Site) => self.offer(event),
            Some(request) = self.requests.recv(), if room_for_requests => self.request(request),
            Some(frame) = self.frames.other.recv(), if room(Lane::Other) => self.offer(Event::Frame(frame)),
            Some(membership) = self.frames.memberships.recv() => {
                // If the queue is full, the next handshake brings the membership again.
                let _ = self.pump.offer(Event::Membership(membership));
            }
            rang = self.alarm.ring(), if has_alarm => rang?,
            () = sleep_until(gathers.unwrap_or_else(Instant::now)), if gathers.is_some() => {}
        }
        self.take_queued();
        if room_for_requests {
            self.take_requests();
        }
        self.note_commands();
        Ok(())
    }

    /// Passes further queued events from peers and the site to the pump, as far as it has room.
    fn take_queued(&mut self) {
        while self.pump.has_room(Lane::Prompt)
            && let Ok(frame) = self.frames.prompt.try_recv()
        {
            self.offer(Event::Frame(frame));
        }
        while self.pump.has_room(Lane::Site)
            && let Some(event) = self.site.as_mut().and_then(|site| site.events.try_recv().ok())
        {
            self.offer(event);
        }
        while self.pump.has_room(Lane::Other)
            && let Ok(frame) = self.frames.other.try_recv()
        {
            self.offer(Event::Frame(frame));
        }
    }

    fn take_requests(&mut self) {
        while self.requests_have_room()
            && let Ok(request) = self.requests.try_recv()
        {
            self.request(request);
        }
    }

    /// Whether the pump has room for any kind of request. An arbitrator's new settings use the same queue as
    /// a site's.
    fn requests_have_room(&self) -> bool {
        self.pump.has_room(Lane::Requests) && self.pump.has_room(Lane::Site)
    }

    /// Passes an event to the pump. The caller must have checked that there is room.
    fn offer(&mut self, event: Event) {
        if matches!(event, Event::Fence(FenceEvent::Down)) && self.publisher.was_fence_up() {
            self.shared.metrics.fence_losses.add(1);
        }
        let refused = self.pump.offer(event);
        assert!(refused.is_ok(), "there was room for it");
    }

    fn request(&mut self, request: Request) {
        match request {
            Request::Command(id, command, caller, replies) => {
                self.shared.metrics.commands.add(1);
                if self.attribute_writes.is_recorded(&command, &caller, Instant::now().into()) {
                    self.note_command(&command, &caller);
                }
                self.commands.insert(id, replies);
                if command.ticket().is_some()
                    && !command.is_read()
                    && !matches!(command, Command::Attribute(..))
                {
                    self.refusable.insert(id, (command.clone(), caller.clone()));
                }
                if !command.is_read() {
                    self.batch.begun(id, Instant::now());
                }
                self.offer(Event::Command(id, command, caller));
            }
            Request::Abandon(id) => {
                self.commands.remove(&id);
                self.refusable.remove(&id);
                self.offer(Event::Abandon(id));
            }
            Request::Reload => self.offer(Event::Reload(self.shared.settings.get())),
            Request::Flush(done) => {
                self.flushes.retain(|earlier| !earlier.is_closed());
                self.flushes.push(done);
            }
            Request::Departing(departing) => self.offer(Event::Departing(departing)),
            Request::Drill(ticket, token, on) => self.offer(Event::Drill(ticket, token, on)),
            Request::CheckRecovered(ticket) => self.offer(Event::CheckRecovered(ticket)),
            Request::Stop => self.stopping = true,
        }
    }

    /// Carries out the pump's pending work, and reads the clocks again at each step.
    async fn work(&mut self) -> Result<(), Ended> {
        loop {
            match self.pump.next(now()) {
                Next::Handled(handled) => {
                    self.shared.metrics.events.add(1);
                    self.publisher.handled(self.pump.member());
                    self.pump.add(handled, now());
                }
                Next::Do(MemberAction::Commit(turn, proposals)) => self.commit(*turn, proposals).await?,
                Next::Do(MemberAction::Effects(effects)) => {
                    let has_orders = !effects.orders.is_empty();
                    self.carry_out(effects)?;
                    if has_orders && !self.pump.is_idle() {
                        yield_now().await; // the fence daemon works on one slice while the loop handles the next
                    }
                }
                Next::Wait => return Ok(()),
            }
        }
    }

    async fn commit(&mut self, turn: Turn, proposals: Vec<(MemberId, Frame)>) -> Result<(), Ended> {
        let member = self.pump.member();
        let votes =
            turn.records().filter_map(|record| Voted::of(record, |ticket| member.last_renewal(ticket)));
        let since = Instant::now();
        let votes = votes.collect();
        self.disk.commit(turn)?;
        self.send(proposals);
        // Connections are served by this thread. Disk and peers get their work first, readers their snapshot
        // meanwhile.
        yield_now().await;
        self.publisher.freeze(self.pump.member());
        self.committing = Some(Running { since, votes });
        Ok(())
    }

    /// Handles the end of the running commit.
    fn committed(&mut self, done: Option<Result<Committing, CommitError>>) -> Result<(), Ended> {
        let committed = match done.ok_or(Ended::DiskGone)? {
            Ok(committed) => committed,
            // To the pump the commit hangs, so nothing that depends on it is done meanwhile.
            Err(failed) => {
                if self.failed.is_none() {
                    error!("{}; not voting until the disk works again", with_causes(&failed));
                    self.failed = Some((failed, self.pump.member().leases_end(now())));
                }
                return Ok(());
            }
        };
        if self.failed.take().is_some() {
            info!("the disk works again: rewrote the store, and repeated the failed commit");
        }
        if let Some(running) = self.committing.take() {
            self.shared.metrics.commits.took(running.since.elapsed());
            let shared = Arc::clone(&self.shared);
            self.write_down(
                running.votes.into_iter().filter_map(move |voted| voted.describe(&shared.names)),
                now(),
            );
            self.publish(); // before any client learns the result of this commit
        }
        self.pump.committed(committed, now());
        Ok(())
    }

    /// Publishes changes that needed no commit.
    fn publish_if_settled(&mut self) {
        if self.pump.is_settled() {
            self.publisher.freeze(self.pump.member());
            self.publish();
        }
    }

    /// Publishes the last frozen state, which is durable now.
    fn publish(&mut self) {
        self.publisher.publish(now());
        let changed_attributes = self.publisher.take_attributes();
        if let Some(site) = &self.site {
            site.give(
                changed_attributes
                    .into_iter()
                    .map(|(ticket, changed_attributes)| SiteTask::Attributes(ticket, changed_attributes)),
            );
        }
    }

    fn send(&self, frames: Vec<(MemberId, Frame)>) {
        let boot = now().boot;
        for (to, frame) in frames {
            self.peers.send(to, boot, frame);
        }
    }

    /// Carries out the effects of a committed turn: frames, orders, replies, journal.
    fn carry_out(&mut self, effects: Effects) -> Result<(), Ended> {
        let now = now();
        let Effects { frames, orders, checks, replies, mut notes, fatal } = effects;
        let tasks = Vec::from_iter(notes.iter().filter_map(|note| SiteTask::of(note, self.pump.member())));
        notes.retain(|note| !matches!(note, Note::Follows(..)));
        // This comes first, so that a client with a reply can wait for the configuration to catch up.
        notes.iter().for_each(|note| self.follow(note));
        self.send(frames);
        if let Some(site) = &self.site {
            orders.iter().for_each(|order| self.shared.ordered(order));
            site.give(tasks.into_iter());
            site.give(orders.into_iter().map(SiteTask::Order));
            site.give(checks.into_iter().map(|(ticket, check)| SiteTask::Check(ticket, check)));
        }
        if !replies.is_empty() {
            self.reply(replies);
        }
        self.write_notes(notes, now);
        match fatal {
            Some(Fatal::StartAgain) => Err(Ended::StartAgain),
            None => Ok(()),
        }
    }

    fn follow(&self, note: &Note) {
        // An older store passes through memberships that the configuration has left behind.
        if let Note::Membership(membership) = note
            && Some(membership.rank()) >= self.shared.configuration.get().committed().rank()
        {
            self.shared.names.follow(membership);
        }
        self.shared.following.report(note);
    }

    fn reply(&mut self, replies: Vec<(CommandId, Reply)>) {
        self.publish_if_settled();
        let mut ended = Vec::new();
        let mut refused = Vec::new();
        for (id, reply) in replies {
            let last = !matches!(reply, Reply::Recorded);
            if let (Some((command, caller)), Reply::Refused(_)) = (self.refusable.remove(&id), &reply) {
                refused.push(describe_refusal(&command, &caller, &self.shared.names));
            }
            if self.commands.get(&id).is_some_and(|replies| replies.try_send(reply).is_err()) {
                debug!(id = id.0, "dropped the reply to a command whose client has gone");
            }
            if last {
                self.commands.remove(&id);
                ended.push(id);
            }
        }
        if !refused.is_empty() {
            self.write_down(refused, now());
        }
        self.batch.ended(&ended, self.requests.len(), Instant::now());
    }

    /// Does the periodic work that has no event of its own.
    fn look_around(&mut self) {
        self.service.alive();
        self.shared.suspicion.look_at_wall();
        self.tell_date();
        if self.publisher.burst.is_over() {
            sitegate_sys::trim_heap();
        }
        let Some(leap) = self.shared.suspicion.verdict() else { return };
        error!(
            ?leap,
            "this machine was paused or restored from a snapshot: its clock fell behind the other clocks"
        );
        let draft = Draft::new(
            format!("this machine was paused for {leap:?}, according to at least two other clocks"),
            Content::ClockLeap(Leap { leap_ns: duration_ns(leap) }),
        );
        self.write_down(vec![draft], now());
        // If the pump has no room now, the next check finds the same again.
        let _ = self.pump.offer(Event::Suspect);
    }

    /// Records how long this site has lacked a quorum, for `sitegate tune`. A single lost heartbeat is
    /// ignored.
    fn note_gap(&mut self) {
        let Some((at, period)) = self.pump.member().last_quorum() else { return };
        let gap = self.last_quorum.replace(at).map(|before| at.since(before));
        if let Some(gap) = gap.filter(|gap| *gap > period.times(5).divided(2)) {
            let text = format!("no quorum answered for {}", length(gap.as_millis()));
            self.write_down([Draft::new(text, Content::RenewalGap(Gap { gap_ns: gap.as_nanos() }))], now());
        }
    }

    /// Passes the time of day to the member, at the start and after the clock has been set.
    fn tell_date(&mut self) {
        /// The smallest step of the clock that matters to the age of attributes, in ms.
        const STEP_MIN: u64 = 1000;
        let boot_began = unix_ms().saturating_sub(boot_ns() / 1_000_000);
        let news = self.boot_began.is_none_or(|told| told.abs_diff(boot_began) >= STEP_MIN);
        if news && self.pump.offer(Event::Dated(Date(boot_began))).is_ok() {
            self.boot_began = Some(boot_began);
        }
    }

    fn write_notes(&mut self, notes: Vec<Note>, now: Now) {
        for note in &notes {
            match note {
                Note::FenceFailing(ticket, _) => self.publisher.fencing(ticket, true),
                Note::Fenced(ticket, _) => self.publisher.fencing(ticket, false),
                _ => {}
            }
        }
        log_notes(&notes, &self.shared.names, now);
        let noted: Vec<_> = notes.into_iter().map(|note| (self.held_until(&note), note)).collect();
        let shared = Arc::clone(&self.shared);
        let drafts = noted.into_iter().map(move |(until, note)| {
            let mut draft = describe(&note, &shared.names, now);
            if let Content::Relinquishing(giving_up) = &mut draft.content {
                giving_up.until = until;
            }
            draft
        });
        self.write_down(drafts, now);
    }

    /// The deadline in force when a ticket is given up. The journal records it as the latest end of the
    /// lease.
    fn held_until(&self, note: &Note) -> Option<Until> {
        let Note::Relinquishing(ticket, ..) = note else { return None };
        self.pump.member().ticket_view(ticket).local?.deadline.map(Until::from)
    }

    fn write_down(&self, drafts: impl IntoIterator<Item = Draft, IntoIter: Send + 'static>, now: Now) {
        self.shared.metrics.journal_lost.add(self.journal.write(drafts, Moment::new(now)));
    }

    /// Queues a command for the journal. Reads and dry runs get no entry.
    fn note_command(&mut self, command: &Command, caller: &Caller) {
        if command.is_read() || matches!(command, Command::Members(request) if request.dry_run) {
            return;
        }
        self.commanded.push(describe_command(command, caller, &self.shared.names));
    }

    /// Writes the queued commands to the journal, ahead of their effects.
    fn note_commands(&mut self) {
        if !self.commanded.is_empty() {
            let commanded = std::mem::take(&mut self.commanded);
            log_commands(&commanded);
            self.write_down(commanded, now());
        }
    }
}

/// The current reading of both clocks.
#[must_use]
pub fn now() -> Now {
    Now { boot: Boot(boot_ns()), raw: Raw(raw_ns()) }
}

fn alarm_time(timeouts: Timeouts) -> Option<(u64, u64)> {
    match (timeouts.boot, timeouts.raw) {
        (None, None) => None,
        (boot, raw) => Some((boot.map_or(u64::MAX, |at| at.0), raw.map_or(u64::MAX, |at| at.0))),
    }
}

async fn next_event(site: &mut Option<SiteEnd>) -> Option<Event> {
    match site {
        Some(site) => site.events.recv().await,
        None => None,
    }
}
