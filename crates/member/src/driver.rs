//! The loop around the member's state machine ([`MemberPump`]): it waits for whatever comes next, hands it over, and does what the
//! pump wants done. Turns, commits, the order of events and the bounds of all queues are the pump's.
//!
//! Clocks are read after an event was received and before its effects are done, and never kept.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use sitegate_host::clock::{Alarm, boot_ns, raw_ns};
use sitegate_protocol::{Boot, Command, CommandId, Durable, Event, Life, Now, Raw, Reply, Start, Timeouts};
use sitegate_sans_io::MemberPump;
use sitegate_sans_io::member::Lane;
use tokio::sync::mpsc;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, sleep_until};

use crate::journal::{Draft, Journal, Voted};
use crate::peers::{Frames, Peers};
use crate::service::Service;
use crate::shared::Shared;
use crate::site::SiteEnd;
use crate::store::{RunRecord, Store};

mod batch;
mod burst;
mod disk;
mod effects;
mod ended;
pub(crate) mod handle;
mod lag;
mod log;
mod publisher;
mod turn;

pub use ended::Ended;
pub use handle::{Gone, Handle, Request};

use batch::Batch;
use disk::Disk;
use publisher::Publisher;

/// How often the loop looks at what has no event of its own: the wall clock, the watchdog.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// What the loop works with.
#[derive(Debug)]
pub struct Parts {
    /// What the store held.
    pub durable: Durable,
    /// The store.
    pub store: Store,
    /// Its proof.
    pub proof: RunRecord,
    /// How this process begins.
    pub start: Start,
    /// What connections share.
    pub shared: Arc<Shared>,
    /// The other members.
    pub peers: Arc<Peers>,
    /// What they say.
    pub frames: Frames,
    /// Where to write down what happens.
    pub journal: Journal,
    /// The fence daemon and the hooks; none on an arbitrator.
    pub site: Option<SiteEnd>,
    /// The service manager.
    pub service: Service,
}

/// The loop. See the module.
#[derive(Debug)]
pub struct Driver {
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
    batch: Batch,
    /// Those of this turn, to be written down.
    commanded: Vec<Draft>,
    publisher: Publisher,
    /// What time of day it was when the boot clock began, in ms, as the member was told last.
    boot_began: Option<u64>,
    stopping: bool,
}

/// A commit that runs.
#[derive(Debug)]
struct Running {
    since: Instant,
    votes: Vec<Voted>,
    /// Whether readers are shown what it covers as soon as it ends.
    frozen: bool,
}

impl Driver {
    /// Starts the member; [`Driver::run`] does the rest. Needs the runtime that it will run in.
    ///
    /// # Errors
    /// If the machine gives no timer or thread.
    pub fn start(parts: Parts) -> std::io::Result<(Self, Handle)> {
        let (settings, stored) = (parts.shared.settings.get(), parts.durable.membership.clone());
        let (mut pump, first) = MemberPump::start(Arc::clone(&settings), parts.durable, parts.start, now());
        pump.add(first, now());
        // The store is older than the copy of the membership beside it. The queues are empty, so there is room.
        if let Some(newer) = settings.membership.clone().filter(|known| Some(known) != stored.as_ref()) {
            let _ = pump.offer(Event::Membership(newer));
        }
        let (publisher, published) = Publisher::new(pump.member(), now());
        let (handle, requests) = Handle::new(published);
        let mut look = interval(parts.service.look_every(LOOK_EVERY));
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let driver = Self {
            pump,
            shared: parts.shared,
            peers: parts.peers,
            frames: parts.frames,
            requests,
            site: parts.site,
            journal: parts.journal,
            service: parts.service,
            disk: Disk::start(parts.store, parts.proof)?,
            alarm: Alarm::new()?,
            look,
            committing: None,
            commands: BTreeMap::new(),
            batch: Batch::default(),
            commanded: Vec::new(),
            publisher,
            boot_began: None,
            stopping: false,
        };
        Ok((driver, handle))
    }

    /// The life of this process.
    #[must_use]
    pub fn life(&self) -> Life {
        self.pump.member().life()
    }

    /// Runs until something ends it.
    pub async fn run(mut self) -> Ended {
        loop {
            if let Err(ended) = self.once().await {
                if matches!(ended, Ended::StartAgain) {
                    self.disk.withdraw_proof();
                }
                return ended;
            }
        }
    }

    async fn once(&mut self) -> Result<(), Ended> {
        self.work().await?;
        self.publish_if_settled();
        if self.stopping && self.pump.is_settled() {
            return Err(Ended::Stopped);
        }
        if !self.pump.is_committing() {
            self.alarm.set(alarm_time(self.pump.next_timeout()))?;
        }
        let room = |lane| self.pump.has_room(lane);
        let gathers = self.batch.gathers_until(self.requests.len(), Instant::now());
        let room_for_requests = gathers.is_none() && self.requests_have_room();
        let lags = self.publisher.lag.until().filter(|_| self.pump.is_settled());
        let wakes = gathers.into_iter().chain(lags).min();
        tokio::select! {
            biased;
            _ = self.look.tick() => self.look_around(),
            done = self.disk.done() => self.committed(done)?,
            Some(frame) = self.frames.prompt.recv(), if room(Lane::Prompt) => self.offer(Event::Frame(frame)),
            Some(event) = next_event(&mut self.site), if room(Lane::Site) => self.offer(event),
            Some(request) = self.requests.recv(), if room_for_requests => self.request(request),
            Some(frame) = self.frames.other.recv(), if room(Lane::Other) => self.offer(Event::Frame(frame)),
            Some(membership) = self.frames.memberships.recv() => {
                // If there is no room for it now, the next handshake brings it again.
                let _ = self.pump.offer(Event::Membership(membership));
            }
            rang = self.alarm.ring(), if !self.pump.is_committing() => rang?,
            () = sleep_until(wakes.unwrap_or_else(Instant::now)), if wakes.is_some() => {}
        }
        self.take_queued();
        if room_for_requests {
            self.take_requests();
        }
        self.note_commands();
        Ok(())
    }

    /// Hands over what else has come from peers and the site, as far as there is room for it.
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

    /// Whether there is room for whatever is asked next: an arbitrator's new settings wait where those of a site do.
    fn requests_have_room(&self) -> bool {
        self.pump.has_room(Lane::Requests) && self.pump.has_room(Lane::Site)
    }

    /// Only where there is room: nothing is offered that would be refused.
    fn offer(&mut self, event: Event) {
        let refused = self.pump.offer(event);
        assert!(refused.is_ok(), "there was room for it");
    }

    fn request(&mut self, request: Request) {
        match request {
            Request::Command(id, command, caller, replies) => {
                self.shared.metrics.commands.add(1);
                self.note_command(&command, &caller);
                self.commands.insert(id, replies);
                if !matches!(command, Command::Inspect(_)) {
                    self.batch.begun(id, Instant::now());
                }
                self.offer(Event::Command(id, command, caller));
            }
            Request::Abandon(id) => {
                self.commands.remove(&id);
                self.offer(Event::Abandon(id));
            }
            Request::Reload => self.offer(Event::Reload(self.shared.settings.get())),
            Request::Departing(departing) => self.offer(Event::Departing(departing)),
            Request::Stop => self.stopping = true,
        }
    }
}

/// Both clocks, now.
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
