//! Keeps a connection to each member open on each lane.
//!
//! A connection that is silent or outdated stays in use until its successor is open. A false alarm on a slow
//! link therefore costs nothing, and neither does a reload while no new connection can be made.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, info, warn};

use super::call::{Call, CallError, Called};
use super::connection::{Connection, Health};
use super::link::{Calling, Link};
use super::mesh::Peers;
use super::path::keep_checking;
use crate::peers::repeats::{Repeats, Tally};
use crate::wire::{Lane, VERSION_PROBES};

/// The shortest pause between attempts.
const BACKOFF_MIN: Duration = Duration::from_millis(10);
/// The longest pause between attempts that fail for a reason which only an operator can remove.
const BACKOFF_MISMATCH_MAX: Duration = Duration::from_secs(5);
/// How long a member may be unreachable before that is logged: it may just be starting.
const TELL_AFTER: Duration = Duration::from_secs(1);
/// How often names are looked up while no connection needs them, so that the last known addresses are recent.
const LOOK_UP_EVERY: Duration = Duration::from_secs(300);

impl Peers {
    /// Starts connecting to all members, and keeps the connections open.
    pub fn call(self: &Arc<Self>) {
        tokio::spawn(keep_looking_up(Arc::clone(self)));
        self.links.get().values().for_each(|link| self.keep_up(link));
    }

    /// Call after the configuration has changed. New members are called, and connections with former ones are
    /// closed. If the formation or our certificate has changed, each other connection is replaced once a new
    /// one is open.
    pub fn reloaded(self: &Arc<Self>) {
        self.renew_links().iter().for_each(|link| self.keep_up(link));
        self.reloads.send_replace(());
    }

    /// Keeps the connections of `link` open until it is closed.
    fn keep_up(self: &Arc<Self>, link: &Arc<Link>) {
        let peers = Arc::clone(self);
        let checked = Arc::clone(link);
        tokio::spawn(async move { checked.while_open(keep_checking(peers, Arc::clone(&checked))).await });
        for lane in Lane::ALL {
            let peers = Arc::clone(self);
            let link = Arc::clone(link);
            tokio::spawn(
                async move { link.while_open(keep_connected(peers, Arc::clone(&link), lane)).await },
            );
        }
    }
}

async fn keep_looking_up(peers: Arc<Peers>) {
    let mut reloads = peers.reloads.subscribe();
    loop {
        peers.look_up();
        tokio::select! {
            () = sleep(LOOK_UP_EVERY) => {}
            _ = reloads.changed() => {}
        }
    }
}

async fn keep_connected(peers: Arc<Peers>, link: Arc<Link>, lane: Lane) {
    let mut dialer = Dialer::new(&peers, &link, lane);
    let health = watch::Sender::new(Health::Closed);
    let mut called = dialer.successor(&health).await;
    loop {
        let mut connection = Connection::new(called);
        health.send_replace(Health::Good);
        let mut successor = pin!(dialer.successor(&health));
        let ended = tokio::select! {
            biased;
            why = connection.carry(&peers, &link, lane, &health) => Err(why),
            called = &mut successor => Ok(called),
        };
        called = match ended {
            Ok(called) => {
                if *health.borrow() == Health::Silent {
                    link.with_state(|state| state.replaced_silent = Some(Instant::now().into_std()));
                    peers.shared.complaints.about_member(&link.name, || {
                        format!("replaced a silent connection on the {} lane", lane.name())
                    });
                }
                tokio::spawn(connection.retire());
                called
            }
            Err(why) => {
                drop(connection);
                info!(member = %link.name, lane = lane.name(), why, "disconnected");
                link.set_calling(lane, Calling::Failed(why));
                health.send_replace(Health::Closed);
                successor.await
            }
        };
    }
}

/// Opens the connections of one lane, one after the other.
struct Dialer<'a> {
    peers: &'a Arc<Peers>,
    link: &'a Arc<Link>,
    lane: Lane,
    repeats: Repeats,
    /// When the last connection was opened.
    opened: Option<Instant>,
    /// The least time from one connection to the next. It grows while connections do not last.
    spacing: Duration,
}

impl<'a> Dialer<'a> {
    fn new(peers: &'a Arc<Peers>, link: &'a Arc<Link>, lane: Lane) -> Self {
        let repeats = Repeats::with_grace(TELL_AFTER);
        Self { peers, link, lane, repeats, opened: None, spacing: BACKOFF_MIN }
    }

    /// Opens a connection once the current one needs a successor. Stops trying whenever that one recovers.
    async fn successor(&mut self, health: &watch::Sender<Health>) -> Called {
        let mut changes = health.subscribe();
        loop {
            drop(changes.wait_for(|health| *health != Health::Good).await);
            let recovered = async { drop(changes.wait_for(|health| *health == Health::Good).await) };
            tokio::select! {
                called = self.dial(health) => return called,
                () = recovered => {}
            }
            self.repeats.succeeded();
            self.link.set_calling(self.lane, Calling::Connected);
        }
    }

    async fn dial(&mut self, health: &watch::Sender<Health>) -> Called {
        let backoff_max = self.peers.pace().backoff_max;
        if let Some(opened) = self.opened {
            let has_lasted = opened.elapsed() > backoff_max;
            self.spacing = if has_lasted { BACKOFF_MIN } else { (self.spacing * 2).min(backoff_max) };
            sleep_until(opened + self.spacing).await;
        }
        let mut backoff = BACKOFF_MIN;
        let mut unanswered = 0_u32;
        loop {
            let began = Instant::now();
            let mut call = Call::new(self.peers, self.link, self.lane);
            call.pace = call.pace.after_unanswered(unanswered);
            let backoff_max = call.pace.backoff_max;
            let error = match call.make().await {
                Ok(called) => {
                    self.connected(&called);
                    return called;
                }
                Err(error) => error,
            };
            unanswered =
                if matches!(error, CallError::Unanswered(_)) { unanswered.saturating_add(1) } else { 0 };
            let health = *health.borrow();
            self.failed(&error, health);
            // The time that an unanswered call took counts towards the pause.
            self.rest(backoff.saturating_sub(began.elapsed()).max(BACKOFF_MIN)).await;
            let is_urgent = matches!(error, CallError::Unreachable(..) | CallError::Unanswered(_))
                && health != Health::Outdated;
            backoff = (backoff * 2).min(if is_urgent { backoff_max } else { BACKOFF_MISMATCH_MAX });
        }
    }

    fn connected(&mut self, called: &Called) {
        let link = self.link;
        let lane = self.lane;
        info!(member = %link.name, lane = lane.name(), failures = self.repeats.succeeded(), "connected");
        self.opened = Some(Instant::now());
        link.set_calling(lane, Calling::Connected);
        if lane == Lane::Bulk {
            let address = called.stream.get_ref().0.peer_addr().ok();
            link.path.send_replace(address.filter(|_| called.version >= VERSION_PROBES));
        }
    }

    fn failed(&mut self, error: &CallError, health: Health) {
        let link = self.link;
        let lane = self.lane;
        let why = error.to_string();
        match self.repeats.failed(&why, Instant::now().into_std()) {
            Some(Tally { failures, for_s }) => {
                warn!(member = %link.name, lane = lane.name(), why, failures, for_s, "cannot connect");
            }
            None => debug!(member = %link.name, lane = lane.name(), why, "cannot connect"),
        }
        link.with_state(|state| state.fault = error.fault());
        if matches!(error, CallError::Refused(_)) {
            link.with_state(|state| state.refused = Some(why.clone()));
        }
        link.set_calling(
            lane,
            if health == Health::Outdated { Calling::Outdated(why) } else { Calling::Failed(why) },
        );
    }

    /// Waits for about `backoff`, or until the member connects to this one, or a reload may have removed the
    /// cause.
    async fn rest(&self, backoff: Duration) {
        let now = Instant::now();
        // The jitter keeps members that lost each other from reconnecting in step.
        let spread = f64::from(getrandom::u32().unwrap_or(0)) / f64::from(u32::MAX);
        let mut reloads = self.peers.reloads.subscribe();
        tokio::select! {
            () = sleep_until(now + backoff.mul_f64(0.5 + spread / 2.0)) => {}
            () = self.link.shown[&self.lane].notified() => sleep_until(now + BACKOFF_MIN).await,
            _ = reloads.changed() => {}
        }
    }
}
