//! The operations on a Pacemaker ticket and the resources that it gates.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use sitegate_backend::cluster::{ClusterSetup, Notify};
use sitegate_backend::{BoxFuture, Cluster, Roster, leases};
use sitegate_fence_client::replication::Replication;
use sitegate_fence_client::wire::{Name, Token};
use sitegate_host::clock::boot_id;
use tokio::time::{Instant, sleep, timeout_at};

use crate::attributes::AttributeWriter;
use crate::cached::Readings;
use crate::change::{Change, What};
use crate::drain::Marks;
use crate::error::PacemakerError;
use crate::measured::MeasuredStops;
use crate::operator::Operator;
use crate::proof::Scope;
use crate::replication;
use crate::service::known::Services;
use crate::tools::Tools;
use crate::view::{View, Viewer};
use crate::watch::Watch;
use crate::writer::{Unwritten, Writer};

mod checks;
mod start;
mod stop;

/// The polling interval while the cluster is in transition.
const POLL: Duration = Duration::from_millis(50);
/// The longest polling interval of a start or stop.
const POLL_MAX: Duration = Duration::from_secs(1);

/// The cluster that this host is a node of.
pub(crate) struct PacemakerCluster {
    tools: Tools,
    writer: Writer,
    viewer: Viewer,
    readings: Arc<Readings>,
    services: Services,
    operator: Operator,
    roster: Roster,
    notify: Notify,
    watch: Watch,
    attributes: AttributeWriter,
    /// Whether `sitegated` runs on another node. A fence then needs proof only for this one.
    is_deputy: bool,
    marks: Marks,
    stops: MeasuredStops,
    /// The leases that this node had as a deputy, before it became the seat.
    inherited: BTreeMap<Name, Token>,
}

impl std::fmt::Debug for PacemakerCluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PacemakerCluster").finish_non_exhaustive()
    }
}

/// The keys of a level that decide what counts as proof.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ProofRules {
    /// Whether a fence asks the resources' agents on this node too.
    pub(crate) probe: bool,
    /// Whether a ticket that gates no resource counts as fenced.
    pub(crate) allow_empty: bool,
}

/// A ticket, under a token of sitegate's.
#[derive(Clone, Debug)]
pub(crate) struct Tenure {
    pub(crate) ticket: Name,
    pub(crate) token: Token,
}

impl Cluster for PacemakerCluster {
    fn set_tickets(&self, tickets: BTreeMap<Name, Name>) {
        self.watch.set_tickets(tickets);
    }

    fn set_site(&self, site: Option<Name>) {
        self.watch.set_site(site);
    }

    fn set_token(&self, resource: &Name, token: Option<Token>) {
        self.watch.set_token(resource, token);
    }

    fn set_attributes(&self, ticket: Name, attributes: BTreeMap<String, String>) {
        self.attributes.set(ticket, attributes);
    }

    fn replication(self: Arc<Self>, ticket: Name) -> BoxFuture<Replication> {
        Box::pin(async move {
            let me = self.roster.is_shared().then_some(self.roster.here.as_str());
            match self.readings.cib().await {
                Ok(cib) => replication::of_ticket(&self.tools, &cib, &ticket, me).await,
                Err(error) => Replication::Unanswered { why: format!("Pacemaker does not answer: {error}") },
            }
        })
    }
}

impl PacemakerCluster {
    /// Starts the tasks that talk to Pacemaker. They idle until there is a ticket or a request.
    pub(crate) fn start(setup: &ClusterSetup, cfg_name: &str) -> Self {
        let ClusterSetup { leases, roster, is_seat, notify, .. } = setup;
        let tools = Tools::default();
        let marks = Marks::new(leases.parent().unwrap_or(leases));
        let writer = Writer::start(tools.clone(), leases.clone(), roster.clone(), cfg_name.into());
        let watch = Watch::start(tools.clone(), writer.clone(), leases.clone(), *is_seat, Arc::clone(notify));
        let (readings, services) = (Arc::default(), Services::start(tools.clone()));
        let operator = Operator::start(tools.clone());
        if *is_seat {
            tokio::spawn(operator.clone().follow(
                watch.clone(),
                Arc::clone(&readings),
                services.clone(),
                Arc::clone(notify),
            ));
        } else {
            tokio::spawn(replication::publish(tools.clone(), Arc::clone(&readings), watch.subscribe().0));
        }
        if roster.is_shared() {
            tokio::spawn(marks.clone().note_first_run(watch.subscribe().1));
        }
        let boot = boot_id().ok().filter(|_| roster.is_shared());
        let inherited = boot.and_then(|boot| leases::read(leases, &boot).ok()).unwrap_or_default();
        Self {
            viewer: Viewer::start(tools.clone()),
            attributes: AttributeWriter::start(tools.clone()),
            readings,
            services,
            operator,
            roster: roster.clone(),
            notify: Arc::clone(notify),
            writer,
            watch,
            tools,
            is_deputy: !is_seat,
            marks,
            stops: MeasuredStops::new(leases.parent().unwrap_or(leases)),
            inherited: inherited.iter().map(|(resource, lease)| (resource.clone(), lease.token)).collect(),
        }
    }

    /// The nodes that this one answers for.
    const fn scope(&self) -> Scope {
        if self.is_deputy { Scope::Here } else { Scope::Cluster }
    }

    /// Retries a write until it has succeeded, or must no longer be made.
    async fn write(
        &self,
        tenure: &Tenure,
        what: What,
        armed: Option<&Name>,
        why: &mut PacemakerError,
    ) -> Result<(), PacemakerError> {
        let change = Change { ticket: tenure.ticket.clone(), token: tenure.token, what };
        loop {
            match self.writer.write(change.clone(), armed).await {
                Ok(_) => return Ok(()),
                Err(Unwritten::Overtaken(what)) => return Err(PacemakerError::Overtaken(what)),
                Err(Unwritten::Failed(what)) => *why = what.into(),
            }
            sleep(POLL).await;
        }
    }

    /// Retries until a view of the cluster is available.
    async fn look(&self, why: &mut PacemakerError) -> Arc<View> {
        loop {
            match self.viewer.look().await {
                Ok(view) => return view,
                Err(what) => *why = what.into(),
            }
            sleep(POLL).await;
        }
    }
}

/// Runs `work` with a time limit. `work` records its current obstacle in its argument, which becomes the
/// error after a timeout.
async fn within<T>(
    until: Instant,
    work: impl AsyncFnOnce(&mut PacemakerError) -> Result<T, PacemakerError>,
) -> Result<T, PacemakerError> {
    let mut why = PacemakerError::Silent;
    let done = timeout_at(until, work(&mut why)).await;
    done.unwrap_or(Err(why))
}

/// The pause before the next view in a start or stop that `began` then. Each view costs several processes.
async fn pause(began: Instant) {
    sleep((began.elapsed() / 50).clamp(POLL, POLL_MAX)).await;
}
