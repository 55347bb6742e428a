//! The operations on a Pacemaker ticket and the resources that it gates.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use sitegate_backend::cluster::ClusterSetup;
use sitegate_backend::{Cluster, Health};
use sitegate_fence_client::wire::{Name, Token};
use sitegate_host::clock::unix_ms;
use tokio::time::{Instant, sleep, timeout_at};

use crate::attributes::AttributeWriter;
use crate::change::{Change, What};
use crate::error::PacemakerError;
use crate::gates::Gates;
use crate::health::{CachedView, health};
use crate::probe::probe_all;
use crate::proof::{Proven, Scope, gates_something, is_proven, is_unwatched, listed, policies, runs, shown};
use crate::started::{Started, started};
use crate::tools::Tools;
use crate::view::{View, Viewer};
use crate::watch::Watch;
use crate::writer::{Unwritten, Writer};
use crate::{check, drain};

/// The polling interval while the cluster is in transition.
const POLL: Duration = Duration::from_millis(50);

/// The cluster that this host is a node of.
#[derive(Debug)]
pub(crate) struct PacemakerCluster {
    tools: Tools,
    writer: Writer,
    viewer: Viewer,
    monitored: CachedView,
    watch: Watch,
    attributes: AttributeWriter,
    /// Whether `sitegated` runs on another node. A fence then needs proof only for this one.
    is_deputy: bool,
    /// The file that records that this node was drained before its Pacemaker stopped.
    drained: PathBuf,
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
}

impl PacemakerCluster {
    /// Starts the tasks that talk to Pacemaker. They idle until there is a ticket or a request.
    pub(crate) fn start(setup: &ClusterSetup, cfg_name: &str) -> Self {
        let ClusterSetup { leases, roster, is_seat, notify, .. } = setup;
        let tools = Tools::default();
        let drained = leases.with_file_name(drain::FILE_NAME);
        let writer = Writer::start(tools.clone(), leases.clone(), roster.clone(), cfg_name.into());
        let watch = Watch::start(tools.clone(), writer.clone(), leases.clone(), *is_seat, Arc::clone(notify));
        let viewer = Viewer::start(tools.clone());
        let attributes = AttributeWriter::start(tools.clone());
        Self {
            viewer,
            monitored: CachedView::default(),
            writer,
            watch,
            attributes,
            tools,
            is_deputy: !is_seat,
            drained,
        }
    }

    /// Runs the level, and returns the sentence for its receipt. With `stray`, the resource is not armed
    /// here, so any grant is revoked, not only those up to the token.
    pub(crate) async fn level(
        &self,
        mut tenure: Tenure,
        mut rules: ProofRules,
        stray: bool,
        until: Instant,
    ) -> Result<String, PacemakerError> {
        let revoke = async {
            if stray {
                tenure.token = self.newest(&tenure, until).await?;
                // Sitegate did not grant the ticket, so revoking it is all there is to do.
                rules.allow_empty = true;
            }
            let scope = if self.is_deputy { Scope::Here } else { Scope::Cluster };
            let proven = self.fence(&tenure, scope, rules, until).await;
            proven.map(|proven| proven.sentence(&tenure.ticket, tenure.token, scope))
        };
        tokio::select! {
            proven = revoke => proven,
            // Pacemaker may stop in the middle of the fence.
            proof = drain::drained_proof(&self.drained, &self.tools), if self.is_deputy => Ok(proof.to_owned()),
        }
    }

    /// Grants `tenure`'s ticket to `owner` for `resource`, and waits until the cluster has started the gated
    /// resources.
    pub(crate) async fn grant(
        &self,
        tenure: &Tenure,
        resource: &Name,
        owner: &str,
        until: Instant,
    ) -> Result<String, PacemakerError> {
        let owner = owner.to_owned();
        let node = String::new();
        let grant = What::Grant { owner, node, expires: 0, gates: Gates::default(), again: false };
        within(until, async |why| {
            self.write(tenure, grant, Some(resource), why).await?;
            loop {
                match started(&*self.look(why).await, &tenure.ticket, tenure.token) {
                    Started::Up(what) => return Ok(what),
                    Started::Failed(what) => return Err(PacemakerError::NotStarted(what)),
                    Started::Coming(what) => *why = PacemakerError::NotStarted(what),
                }
                sleep(POLL).await;
            }
        })
        .await
    }

    /// Makes the cluster stop the gated resources gracefully, and then revokes the ticket.
    pub(crate) async fn stop(&self, tenure: &Tenure, until: Instant) -> Result<String, PacemakerError> {
        within(until, async |why| {
            self.write(tenure, What::Standby, None, why).await?;
            let mut gates = Gates::default();
            loop {
                let view = self.look(why).await;
                gates.join(&view.gates_of(&tenure.ticket));
                match is_proven(&view, &tenure.ticket, &gates, Scope::Cluster) {
                    Ok(()) => break,
                    Err(what) => *why = what.into(),
                }
                sleep(POLL).await;
            }
            self.write(tenure, What::Revoke, None, why).await?;
            Ok(format!("ticket {} is revoked, and {} stopped", tenure.ticket, listed(&gates)))
        })
        .await
    }

    /// Revokes the ticket, and proves that no gated resource runs any more in `scope`.
    pub(crate) async fn fence(
        &self,
        tenure: &Tenure,
        scope: Scope,
        rules: ProofRules,
        until: Instant,
    ) -> Result<Proven, PacemakerError> {
        within(until, async |why| {
            let mut gates = Gates::default();
            let mut probed = None;
            match self.write(tenure, What::Revoke, None, why).await {
                // The ticket was granted again, which the seat does only after proof for all nodes that this
                // lease was over.
                Err(_) if self.is_deputy => return Ok(Proven { gates, policies: Vec::new() }),
                written => written?,
            }
            loop {
                let view = self.look(why).await;
                gates.join(&view.gates_of(&tenure.ticket));
                if view.cib.tickets.get(tenure.ticket.as_str()).is_some_and(|state| state.granted) {
                    // The ticket was granted again by hand, or by a half of the cluster that has come back.
                    *why = PacemakerError::GrantedAgain;
                    self.write(tenure, What::Revoke, None, why).await?;
                    continue;
                }
                let quiet = is_proven(&view, &tenure.ticket, &gates, scope)
                    .and_then(|()| gates_something(&tenure.ticket, &gates, rules.allow_empty));
                let probe = rules.probe || is_unwatched(&view, &gates);
                // A probe counts if the next view shows no change.
                if quiet.is_ok() && (!probe || probed == Some(view.cib.epoch)) {
                    return Ok(Proven { gates, policies: policies(&view, &tenure.ticket) });
                }
                probed = None;
                match quiet {
                    Ok(()) => match probe_all(&self.tools, &view, &gates).await {
                        Ok(()) => probed = Some(view.cib.epoch),
                        Err(what) => *why = what.into(),
                    },
                    Err(what) => *why = what.into(),
                }
                sleep(POLL).await;
            }
        })
        .await
    }

    /// Describes the ticket's resources that run or are allowed to; `None` if there are none.
    pub(crate) async fn running(
        &self,
        ticket: &Name,
        until: Instant,
    ) -> Result<Option<String>, PacemakerError> {
        within(until, async |_| {
            let view = self.viewer.look().await?;
            if let Some(state) = view.cib.tickets.get(ticket.as_str()).filter(|state| state.granted) {
                // Resources that the seat has granted may run here, because this node is about to keep their
                // deadline too.
                let by_seat = self.is_deputy && !view.cib.is_over(state, unix_ms() / 1000);
                return Ok((!by_seat).then(|| format!("ticket {ticket} is granted in the CIB")));
            }
            let gates = view.gates_of(ticket);
            let running = view.resources.iter().find(|resource| runs(resource, &gates));
            if running.is_none() {
                view.understands(ticket)?;
            }
            Ok(running.map(shown))
        })
        .await
    }

    /// Whether the cluster still runs the resources of the granted ticket.
    pub(crate) async fn health(&self, tenure: &Tenure, until: Instant) -> Result<Health, PacemakerError> {
        within(until, async |_| {
            Ok(health(&*self.monitored.get(&self.tools).await?, &tenure.ticket, tenure.token))
        })
        .await
    }

    /// Describes the effect that a fence would have.
    pub(crate) async fn test(
        &self,
        ticket: &Name,
        rules: ProofRules,
        until: Instant,
    ) -> Result<String, PacemakerError> {
        within(until, async |_| {
            let view = self.viewer.look().await?;
            view.understands(ticket)?;
            let gates = view.gates_of(ticket);
            gates_something(ticket, &gates, rules.allow_empty)?;
            let running: Vec<String> =
                view.resources.iter().filter(|resource| runs(resource, &gates)).map(shown).collect();
            let running =
                if running.is_empty() { "none of them is running".to_owned() } else { running.join("; ") };
            let warnings: String =
                check::of_ticket(&view.cib, ticket).iter().map(|w| format!("; WARNING: {w}")).collect();
            Ok(format!("would revoke ticket {ticket}, which gates {}: {running}{warnings}", listed(&gates)))
        })
        .await
    }

    /// The token that the ticket is granted under, if that is later.
    async fn newest(&self, tenure: &Tenure, until: Instant) -> Result<Token, PacemakerError> {
        within(until, async |why| {
            let view = self.look(why).await;
            let state = view.cib.tickets.get(tenure.ticket.as_str());
            let granted = state.and_then(|state| state.token).map_or(tenure.token, Token);
            Ok(granted.max(tenure.token))
        })
        .await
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
