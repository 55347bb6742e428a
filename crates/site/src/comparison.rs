//! Compares this site with the holder of each ticket that it could take over (docs/standby.md).
//!
//! The standby asks the holder and its own fence daemon for their facts, one ticket at a time. `differences.rs` compares
//! them, and `ledger.rs` decides which ticket is next, and which differences have lasted.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use sitegate_api::{Error, ProblemId};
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
use ledger::{Ledger, Unmade};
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
            let found = timeout(WITHIN, compare(&shared, &clients, &ticket, holder)).await;
            let late = |_| Err(Unmade::Failed(format!("it takes more than {WITHIN:?}")));
            ledger.record(&ticket, found.unwrap_or_else(late), Instant::now());
        }
        let current = ledger.problems(&shared.names.name(shared.names.me()));
        problems.send_if_modified(|shown| std::mem::replace(shown, current) != *shown);
    }
}

async fn compare(
    shared: &Shared,
    clients: &PeerClients,
    ticket: &TicketName,
    holder: MemberId,
) -> Result<Vec<Difference>, Unmade> {
    let theirs = match clients.of(holder).ok_or(Unmade::NoHolder)?.facts(ticket.as_str()).await {
        Ok(report) => report,
        Err(error) if error.is_not_found() || matches!(error, Error::Connect { .. }) => {
            return Err(Unmade::NoHolder);
        }
        Err(error) => return Err(Unmade::Failed(format!("{}: {error}", shared.names.name(holder)))),
    };
    let ours =
        own::report(shared, ticket.clone(), BTreeSet::from_iter(theirs.listening().map(|it| it.port())))
            .await
            .map_err(|error| Unmade::Failed(error.to_string()))?;
    let (holder, standby) = (&shared.names.name(holder), &shared.names.name(shared.names.me()));
    Ok(Pair { holder, standby, theirs: &theirs, ours: &ours }.differences())
}
