//! Compares this site with the holder of each ticket that it could take over (docs/standby.md).
//!
//! The standby asks the holder and its own fence daemon for their facts, one ticket at a time. `differences.rs` compares
//! them, and `ledger.rs` decides which ticket is next, and which differences have lasted.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use sitegate_api::ProblemId;
use sitegate_fence_client::facts;
use sitegate_member::event_loop::Handle;
use sitegate_member::site::{OwnProblem, PeerClients, SitePort};
use sitegate_member::state::shared::Shared;
use sitegate_protocol::{MemberId, TicketName};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

mod differences;
mod ledger;
mod own;

use differences::{Difference, Pair};
use ledger::Ledger;
pub(super) use own::router;

/// The pause between two comparisons, so that their cost does not grow with the number of tickets.
const PAUSE: Duration = Duration::from_secs(2);
const LIST_EVERY: Duration = Duration::from_secs(15);
const WITHIN: Duration = Duration::from_secs(60);

/// Compares until the receiver of the problems is dropped.
pub(super) fn start(port: &SitePort) -> watch::Receiver<Vec<OwnProblem>> {
    let (problems, receiver) = watch::channel(Vec::new());
    tokio::spawn(run(Arc::clone(&port.shared), port.handle.clone(), port.clients.clone(), problems));
    receiver
}

/// The tickets whose start here is sure to fail.
pub(super) fn unready(problems: &[OwnProblem]) -> impl Iterator<Item = TicketName> {
    problems.iter().filter(|it| it.id == ProblemId::CannotAcquire).filter_map(|it| it.ticket.clone())
}

async fn run(
    shared: Arc<Shared>,
    handle: Handle,
    clients: PeerClients,
    problems: watch::Sender<Vec<OwnProblem>>,
) {
    let (mut ledger, mut list_at) = (Ledger::default(), Instant::now());
    let holder = |ticket: &TicketName| {
        let (snapshot, me) = (handle.latest()?, shared.names.me());
        snapshot
            .holder(snapshot.tickets.get(ticket)?)
            .filter(|site| *site != me && !shared.settings.get().excludes(ticket, me))
    };
    while !problems.is_closed() {
        sleep(PAUSE).await;
        if Instant::now() >= list_at
            && let Ok(Ok(tickets)) =
                timeout(WITHIN, facts::resources(&shared.configuration.get().local.fence_socket)).await
        {
            ledger.track(tickets, Instant::now());
            list_at = Instant::now() + LIST_EVERY;
        }
        if let Some((ticket, holder)) = ledger.next(Instant::now(), holder) {
            let found = timeout(WITHIN, compare(&shared, &clients, &ticket, holder)).await.ok().flatten();
            ledger.record(&ticket, found, Instant::now());
        }
        let current = ledger.problems(&shared.names.name(shared.names.me()));
        problems.send_if_modified(|shown| std::mem::replace(shown, current) != *shown);
    }
}

/// `None` if a site does not answer, as an older release does not.
async fn compare(
    shared: &Shared,
    clients: &PeerClients,
    ticket: &TicketName,
    holder: MemberId,
) -> Option<Vec<Difference>> {
    let theirs = clients.of(holder)?.facts(ticket.as_str()).await.ok()?;
    let ours =
        own::report(shared, ticket.clone(), BTreeSet::from_iter(theirs.listening().map(|it| it.port())))
            .await
            .ok()?;
    let (holder, standby) = (&shared.names.name(holder), &shared.names.name(shared.names.me()));
    Some(Pair { holder, standby, theirs: &theirs, ours: &ours }.differences())
}
