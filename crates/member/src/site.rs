//! What a site has and an arbitrator does not, as the loop sees it: orders to the fence daemon and checks go out, and
//! their results come back. What is behind it is in `sitegated`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use sitegate_protocol::{
    Attributes, CheckId, Event, FreeReason, Identity, Incarnation, Note, Order, TicketName, Token,
};
use tokio::sync::{mpsc, oneshot};

use crate::event_loop::handle::Handle;
use crate::journal::Journal;
use crate::state::shared::Shared;

pub(crate) mod facts;

pub use facts::{SiteFacts, SiteNodes};
pub use sitegate_assess::Finding;

/// Events of a site that wait for the loop.
const EVENTS_WAITING_MAX: usize = 256;
/// How long a reload waits for the site to compare it with the fence plans in force.
const RELOAD_WITHIN: Duration = Duration::from_secs(5);

/// Something for the site to do.
#[derive(Debug)]
pub enum SiteTask {
    /// For the fence daemon.
    Order(Order),
    /// The ticket's next lease at this site follows the lease with this token, which has ended with this proof.
    Predecessor(TicketName, Token, FreeReason),
    /// Run the check before acquiring.
    Check(TicketName, CheckId),
    /// The ticket's attributes at this site have changed.
    Attributes(TicketName, Arc<Attributes>),
    /// The configuration has changed: the site renews the settings, and tells the protocol if they are others.
    /// It drops the sender when that is done.
    Reload(oneshot::Sender<()>),
}

impl SiteTask {
    /// The task that a note gives the site, if any.
    pub(crate) fn of(note: Note) -> Option<Self> {
        let Note::Follows(ticket, token, proof) = note else { return None };
        Some(Self::Predecessor(ticket, token, proof))
    }
}

/// The loop's end.
#[derive(Debug)]
pub struct SiteEnd {
    /// What the site has to say.
    pub events: mpsc::Receiver<Event>,
    /// Unbounded, as nothing may be lost and the loop may not wait; the other end empties it at once into tables with an
    /// entry for each ticket.
    work: mpsc::UnboundedSender<SiteTask>,
}

/// The site's end.
#[derive(Debug)]
pub struct SitePort {
    /// What to do, in this order.
    pub work: mpsc::UnboundedReceiver<SiteTask>,
    /// The result.
    pub events: mpsc::Sender<Event>,
    /// What the whole process shares.
    pub shared: Arc<Shared>,
    /// Where to write down what happens.
    pub journal: Journal,
    /// Which start of this member it is.
    pub incarnation: Incarnation,
    /// What `init` made up for it.
    pub identity: Identity,
    /// The way to see how the member stands.
    pub handle: Handle,
    /// The way to have the settings renewed.
    pub reload: SiteReload,
    /// The directory with the configuration.
    pub directory: PathBuf,
}

/// Answers a site's questions about the formation.
#[derive(Clone, Debug)]
pub struct Lookout {
    shared: Arc<Shared>,
    handle: Handle,
}

impl Lookout {
    /// For the site at `port`.
    #[must_use]
    pub fn new(port: &SitePort) -> Self {
        Self { shared: Arc::clone(&port.shared), handle: port.handle.clone() }
    }

    /// Whether the service of `ticket` is left to the operator.
    #[must_use]
    pub fn is_unmanaged(&self, ticket: &TicketName) -> bool {
        self.handle
            .latest()
            .is_some_and(|snapshot| snapshot.tickets.get(ticket).is_some_and(|it| it.is_unmanaged()))
    }

    /// Why a failed stop of `ticket` must not reset this host.
    #[must_use]
    pub fn reason_to_spare_host(&self, ticket: &TicketName) -> Option<String> {
        let (outlook, snapshot) = (self.shared.outlook.get()?.borrow().clone()?, self.handle.latest()?);
        outlook.facts(&snapshot).reason_to_spare_host(ticket)
    }

    /// Whether this site has stopped `ticket` only to start it again.
    pub async fn is_restarting(&self, ticket: &TicketName) -> bool {
        let snapshot = self.handle.flush().await.ok().and_then(|()| self.handle.latest());
        let state = snapshot.and_then(|snapshot| Some(snapshot.ticket(ticket)?.local.as_ref()?.state));
        state == Some(sitegate_protocol::LocalState::Held)
    }
}

/// The way to tell a site that the configuration has changed.
#[derive(Clone, Debug)]
pub struct SiteReload(mpsc::UnboundedSender<SiteTask>);

impl SiteReload {
    /// Tells it, and waits until the protocol has the new settings, unless the fence daemon hangs. False if the site has ended.
    pub async fn tell(&self) -> bool {
        let (done, is_done) = oneshot::channel();
        let told = self.0.send(SiteTask::Reload(done)).is_ok();
        // Without an answer, the settings are renewed when the fence daemon is connected again.
        let _ = tokio::time::timeout(RELOAD_WITHIN, is_done).await;
        told
    }
}

/// What both ends are made of.
#[derive(Debug)]
pub struct SiteWires {
    /// For the loop.
    pub end: SiteEnd,
    /// For [`SitePort::work`].
    pub work: mpsc::UnboundedReceiver<SiteTask>,
    /// For [`SitePort::events`].
    pub events: mpsc::Sender<Event>,
    /// For reloads.
    pub reload: SiteReload,
}

impl SiteWires {
    /// Both ends.
    #[must_use]
    pub fn new() -> Self {
        let (events, event_queue) = mpsc::channel(EVENTS_WAITING_MAX);
        let (work, work_queue) = mpsc::unbounded_channel();
        let reload = SiteReload(work.clone());
        Self { end: SiteEnd { events: event_queue, work }, work: work_queue, events, reload }
    }
}

impl Default for SiteWires {
    fn default() -> Self {
        Self::new()
    }
}

impl SiteEnd {
    pub(crate) fn give(&self, work: impl Iterator<Item = SiteTask>) {
        for one in work {
            // A site that has ended can do nothing more; the fence daemon knows its deadlines.
            let _ = self.work.send(one);
        }
    }
}
