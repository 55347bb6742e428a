//! The event loop's interface to a site: orders for the fence daemon and checks go out, and their results
//! come back. `sitegated` implements the other end, and an arbitrator has none.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use sitegate_api::ProblemId;
use sitegate_protocol::{
    Attributes, CheckId, Event, FreeReason, GiveUp, Identity, Incarnation, Note, Order, TicketName, Token,
};
use tokio::sync::{mpsc, oneshot};

use crate::event_loop::handle::Handle;
use crate::journal::Journal;
use crate::state::shared::Shared;

pub(crate) mod facts;

pub use crate::peer_clients::{PeerClients, member_client};
pub use facts::{NoReceipt, SiteFacts, SiteNodes};
pub use sitegate_assess::OwnProblem;

/// How many events of the site may wait for the loop.
const EVENTS_WAITING_MAX: usize = 256;
/// How long a reload waits for the site to compare it with the fence plans in force.
const RELOAD_WITHIN: Duration = Duration::from_secs(5);

/// A task for the site.
#[derive(Debug)]
pub enum SiteTask {
    /// An order for the fence daemon.
    Order(Order),
    /// The ticket's next lease at this site follows the lease with this token, which has ended with this
    /// proof.
    Predecessor(TicketName, Token, FreeReason),
    /// The site gives the ticket up, for a move with the id of its command. This precedes the orders to stop the
    /// ticket and its followers.
    Leaving(TicketName, GiveUp, Option<u64>),
    /// Run the check before acquiring.
    Check(TicketName, CheckId),
    /// The ticket's attributes at this site have changed.
    Attributes(TicketName, Arc<Attributes>),
    /// The configuration has changed. The site derives its settings again, passes them to the protocol if
    /// they differ, and then drops the sender.
    Reload(oneshot::Sender<()>),
}

impl SiteTask {
    /// The task that a note gives the site, if any.
    pub(crate) fn of(note: &Note, member: &sitegate_protocol::Member) -> Option<Self> {
        match note {
            Note::Follows(ticket, token, proof) => Some(Self::Predecessor(ticket.clone(), *token, *proof)),
            Note::Relinquishing(ticket, _, why) => {
                let intent = (*why == GiveUp::Vacate).then(|| member.ticket_view(ticket).intent).flatten();
                Some(Self::Leaving(ticket.clone(), *why, intent.map(|it| it.request)))
            }
            _ => None,
        }
    }
}

/// The event loop's end of the interface.
#[derive(Debug)]
pub struct SiteEnd {
    /// The site's events.
    pub events: mpsc::Receiver<Event>,
    /// Unbounded, because no task may be lost and the loop must not wait. The site moves tasks at once into
    /// tables with one entry per ticket.
    work: mpsc::UnboundedSender<SiteTask>,
}

/// The site's end of the interface.
#[derive(Debug)]
pub struct SitePort {
    /// The site's tasks, in order.
    pub work: mpsc::UnboundedReceiver<SiteTask>,
    /// The site's events for the loop.
    pub events: mpsc::Sender<Event>,
    /// The state that the whole process shares.
    pub shared: Arc<Shared>,
    /// The journal.
    pub journal: Journal,
    /// The number of this start of the member.
    pub incarnation: Incarnation,
    /// The member's identity, which `init` generated.
    pub identity: Identity,
    /// The handle for reading the member's snapshots.
    pub handle: Handle,
    /// The handle for requesting new settings.
    pub reload: SiteReload,
    /// The directory with the configuration.
    pub directory: PathBuf,
    /// Creates clients of the other members' APIs.
    pub clients: PeerClients,
}

/// Answers a site's questions about the formation.
#[derive(Clone, Debug)]
pub struct Lookout {
    shared: Arc<Shared>,
    handle: Handle,
}

impl Lookout {
    /// A lookout for the site at `port`.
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

    /// Whether the cluster manager leaves the service of `ticket` to the operator, or has stopped it for one.
    #[must_use]
    pub fn is_in_maintenance(&self, ticket: &TicketName) -> bool {
        let is_disabled =
            |it: &OwnProblem| it.id == ProblemId::ServiceDisabled && it.ticket.as_ref() == Some(ticket);
        self.shared.site().findings.iter().any(is_disabled)
            || self.handle.latest().is_some_and(|snapshot| snapshot.view.reviews.of(ticket).is_in_maintenance)
    }

    /// Why a failed stop of `ticket` must not reset this host.
    #[must_use]
    pub fn reason_to_spare_host(&self, ticket: &TicketName) -> Option<String> {
        let outlook = self.shared.outlook.get()?.borrow().clone()?;
        let snapshot = self.handle.latest()?;
        outlook.facts(&snapshot).reason_to_spare_host(ticket)
    }

    /// Whether this site has stopped `ticket` only to start it again.
    pub async fn is_restarting(&self, ticket: &TicketName) -> bool {
        let snapshot = self.handle.flush().await.ok().and_then(|()| self.handle.latest());
        let state = snapshot.and_then(|snapshot| Some(snapshot.ticket(ticket)?.local.as_ref()?.state));
        state == Some(sitegate_protocol::LocalState::Held)
    }
}

/// Notifies a site that the configuration has changed.
#[derive(Clone, Debug)]
pub struct SiteReload(mpsc::UnboundedSender<SiteTask>);

impl SiteReload {
    /// Notifies the site, and waits until the protocol has the new settings, unless the fence daemon hangs.
    /// False if the site has ended.
    pub async fn tell(&self) -> bool {
        let (done, is_done) = oneshot::channel();
        let told = self.0.send(SiteTask::Reload(done)).is_ok();
        // Without an answer, the settings are renewed when the fence daemon is connected again.
        let _ = tokio::time::timeout(RELOAD_WITHIN, is_done).await;
        told
    }
}

/// The channels between the event loop and a site.
#[derive(Debug)]
pub struct SiteWires {
    /// The event loop's end.
    pub end: SiteEnd,
    /// The channel for [`SitePort::work`].
    pub work: mpsc::UnboundedReceiver<SiteTask>,
    /// The channel for [`SitePort::events`].
    pub events: mpsc::Sender<Event>,
    /// The handle that reloads the site.
    pub reload: SiteReload,
}

impl SiteWires {
    /// Creates the channels.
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
            // If the site has ended, the task is lost, and the fence daemon still enforces its deadlines.
            let _ = self.work.send(one);
        }
    }
}
