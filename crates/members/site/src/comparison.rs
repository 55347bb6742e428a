//! Compares this site with the holder of each ticket that it could take over (docs/standby.md).
//!
//! The standby asks the holder and its own fence daemon for their facts, one ticket at a time. `differences.rs` compares
//! them, and `ledger.rs` decides which ticket is next, and which differences have lasted. A site that has taken
//! the ticket over goes on comparing while it has a finding or a failing service, with the facts in `reference.rs`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use sitegate_api::{Error, ProblemId};
use sitegate_fence_client::facts;
use sitegate_member::event_loop::Handle;
use sitegate_member::site::{OwnProblem, PeerClients, SitePort};
use sitegate_member::state::shared::{ComparisonRequest, Shared};
use sitegate_protocol::{MemberId, TicketName};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

mod differences;
mod ledger;
mod own;
mod ports;
mod reference;

use differences::Pair;
use ledger::{Comparison, Ledger, Occasion, Unmade};
pub(super) use own::router;
use reference::References;

/// The pause between two comparisons, so that their cost does not grow with the number of tickets.
const PAUSE: Duration = Duration::from_secs(2);
const LIST_EVERY: Duration = Duration::from_secs(15);
const WITHIN: Duration = Duration::from_secs(60);
const ANSWER_WITHIN: Duration = Duration::from_secs(45);
/// How long a move waits for a standby that has only just started, and cannot tell its facts yet.
const ANSWERS_AFTER: Duration = Duration::from_secs(4);
/// How many moves may wait for a comparison.
const WAITING_MAX: usize = 16;

/// Compares until the receiver of the problems is dropped.
pub(super) fn start(port: &SitePort) -> watch::Receiver<Vec<OwnProblem>> {
    let (problems, receiver) = watch::channel(Vec::new());
    let (ask, requests) = mpsc::channel(WAITING_MAX);
    port.shared.comparisons.set(ask).expect("a process attaches one site");
    let comparer = Comparer {
        shared: Arc::clone(&port.shared),
        handle: port.handle.clone(),
        clients: port.clients.clone(),
        ledger: Ledger::default(),
        references: References::default(),
        list_at: Instant::now(),
    };
    tokio::spawn(comparer.run(requests, problems));
    receiver
}

/// The tickets that this site is not ready for.
pub(super) fn unready(problems: &[OwnProblem]) -> impl Iterator<Item = TicketName> {
    problems.iter().filter(|it| it.id == ProblemId::CannotAcquire).filter_map(|it| it.ticket.clone())
}

struct Comparer {
    shared: Arc<Shared>,
    handle: Handle,
    clients: PeerClients,
    ledger: Ledger,
    references: References,
    /// When the tickets that have facts are listed again.
    list_at: Instant,
}

impl Comparer {
    async fn run(
        mut self,
        mut requests: mpsc::Receiver<ComparisonRequest>,
        problems: watch::Sender<Vec<OwnProblem>>,
    ) {
        let mut turn = Box::pin(sleep(PAUSE));
        while !problems.is_closed() {
            let request = tokio::select! {
                request = requests.recv() => request,
                () = &mut turn => None,
            };
            self.list(request.is_some()).await;
            let me = self.shared.names.name(self.shared.names.me());
            if let Some((mut tickets, reply)) = request {
                tickets.retain(|it| self.ledger.tracks(it) && holder(&self.handle, it).is_some());
                let until = Instant::now() + ANSWERS_AFTER;
                for ticket in tickets.iter().take_while(|_| !reply.is_closed()) {
                    while !self.compare(ticket, Occasion::Move).await && Instant::now() < until {
                        sleep(PAUSE / 8).await;
                    }
                }
                drop(reply.send(self.ledger.differences(&me, &tickets)));
            } else {
                self.take_turn().await;
                turn = Box::pin(sleep(PAUSE));
            }
            let current = self.ledger.problems(&me);
            problems.send_if_modified(|shown| std::mem::replace(shown, current) != *shown);
        }
    }

    async fn list(&mut self, at_once: bool) {
        if (at_once || Instant::now() >= self.list_at)
            && let Ok(Ok(mut tickets)) =
                timeout(WITHIN, facts::resources(&self.shared.configuration.get().local.fence_socket)).await
        {
            let settings = self.shared.settings.get();
            tickets.retain(|it| !settings.excludes(it, settings.me));
            self.references.retain(|it| tickets.contains(it));
            self.ledger.track(tickets, Instant::now());
            self.list_at = Instant::now() + LIST_EVERY;
        }
    }

    async fn take_turn(&mut self) {
        let (settings, site) = (self.shared.settings.get(), self.shared.site());
        let failing = site
            .findings
            .iter()
            .filter(|it| matches!(it.id, ProblemId::ServiceDown | ProblemId::StartFailed));
        let failing = BTreeSet::from_iter(
            failing.filter_map(|it| Some(settings.dependencies.head(it.ticket.as_ref()?))),
        );
        let is_failing = |ticket: &TicketName| failing.contains(settings.dependencies.head(ticket));
        if let Some(ticket) =
            self.ledger.next(Instant::now(), |it| holder(&self.handle, it).is_some(), is_failing)
        {
            self.compare(&ticket, if is_failing(&ticket) { Occasion::Failing } else { Occasion::Routine })
                .await;
        }
    }

    /// Returns false if this site has not had all its facts.
    async fn compare(&mut self, ticket: &TicketName, occasion: Occasion) -> bool {
        let Self { shared, clients, references, .. } = self;
        let settings = shared.settings.get();
        let is_other = |site: &MemberId| {
            *site != settings.me && settings.is_site(*site) && !settings.excludes(ticket, *site)
        };
        let former =
            || references.site(ticket).into_iter().chain(shared.names.all().map(|(id, _)| id)).find(is_other);
        let holder = holder(&self.handle, ticket);
        let found = match holder.or_else(former) {
            Some(other) => {
                let compare = compare(shared, clients, references, ticket, (other, holder.is_some()));
                let late = |_| Err(Unmade::Failed(format!("it takes more than {WITHIN:?}")));
                timeout(WITHIN, compare).await.unwrap_or_else(late)
            }
            None => Ok(Comparison { is_complete: true, ..Comparison::default() }),
        };
        let is_partial = found.as_ref().is_ok_and(|it| !it.is_complete);
        self.ledger.record(ticket, found, (holder.is_some(), occasion), Instant::now());
        !is_partial
    }
}

/// The other site that holds `ticket`.
fn holder(handle: &Handle, ticket: &TicketName) -> Option<MemberId> {
    let snapshot = handle.latest()?;
    snapshot.holder(snapshot.tickets.get(ticket)?).filter(|site| *site != snapshot.view.me)
}

async fn compare(
    shared: &Shared,
    clients: &PeerClients,
    references: &mut References,
    ticket: &TicketName,
    (other, is_holder): (MemberId, bool),
) -> Result<Comparison, Unmade> {
    let answer = match timeout(
        ANSWER_WITHIN,
        clients.of(other).ok_or(Unmade::NoFacts)?.facts(ticket.as_str()),
    )
    .await
    {
        Ok(Ok(report)) => Some(report),
        Ok(Err(error)) if error.is_not_found() || matches!(error, Error::Connect { .. }) => None,
        _ if !is_holder => None,
        Ok(Err(error)) => return Err(Unmade::Failed(format!("{}: {error}", shared.names.name(other)))),
        Err(_) => return Err(Unmade::Failed(format!("it takes more than {ANSWER_WITHIN:?}"))),
    };
    let theirs = references.complete(ticket, other, is_holder, answer).ok_or(Unmade::NoFacts)?;
    let ports = BTreeSet::from_iter(theirs.listening().map(|it| it.port()));
    let report = || own::report(shared, ticket.clone(), ports.clone());
    let ours = if is_holder { report().await } else { ports::without_own(report).await };
    let mut ours = ours.map_err(|error| Unmade::Failed(error.to_string()))?;
    references.recall_libraries(ticket, is_holder, &mut ours);
    let (holder, standby) = (&shared.names.name(other), &shared.names.name(shared.names.me()));
    let differences =
        Pair { ticket: ticket.as_str(), holder, standby, theirs: &theirs, ours: &ours }.differences();
    Ok(Comparison { differences, is_complete: ours.is_complete(), named_elsewhere: theirs.named })
}
