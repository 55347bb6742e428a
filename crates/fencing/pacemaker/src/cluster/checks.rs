//! The operations that change nothing.

use std::time::Duration;

use sitegate_backend::{Fact, Facts, Health, Review};
use sitegate_fence_client::status::Found;
use sitegate_fence_client::wire::Name;
use sitegate_host::clock::unix_ms;
use tokio::time::{Instant, sleep, timeout};

use super::{POLL_MAX, PacemakerCluster, ProofRules, Tenure, within};
use crate::error::{PacemakerError, ProbeError};
use crate::health::health;
use crate::probe::probe_all;
use crate::proof::{gates_something, is_in_scope, is_unwatched, listed, runs, shown};
use crate::review::{outdated, review};
use crate::{check, facts};

/// How long a check waits for the scheduler before it calls a stop a failure.
const INTENT_WITHIN: Duration = Duration::from_secs(2);

impl PacemakerCluster {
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
            let gates = view.cib.gates_of(ticket);
            if let Some(running) =
                view.resources.iter().find(|it| runs(it, &gates) && is_in_scope(&view, it, self.scope()))
            {
                return Ok(Some(shown(running)));
            }
            view.cib.understands(ticket)?;
            // Without quorum, this node may only have missed the grant.
            if view.cib.has_quorum
                && is_unwatched(&view, &gates)
                && let Err(found @ ProbeError::Runs { .. }) = probe_all(&self.tools, &view, &gates).await
            {
                return Ok(Some(found.to_string()));
            }
            Ok(None)
        })
        .await
    }

    /// Whether the cluster still runs the resources of the granted ticket.
    pub(crate) async fn health(&self, tenure: &Tenure, until: Instant) -> Result<Health, PacemakerError> {
        within(until, async |_| {
            let view = self.readings.view(None).await?;
            let Tenure { ticket, token } = tenure;
            let judge = || {
                let service = self.services.at_least(&view.cib, ticket);
                health(&view, ticket, *token, &service, &self.operator.disabled(&view, ticket, &service))
            };
            if matches!(judge(), Health::Down(_)) {
                let _ = timeout(
                    INTENT_WITHIN.min(until.duration_since(Instant::now()) / 2),
                    self.operator.renew(&view),
                )
                .await;
            }
            Ok(judge())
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
            view.cib.understands(ticket)?;
            let gates = view.cib.gates_of(ticket);
            gates_something(&view.cib, ticket, &gates, rules.allow_empty)?;
            let running: Vec<String> = view.resources.iter().filter(|resource| runs(resource, &gates)).map(shown).collect();
            let running = if running.is_empty() { "none of them is running".to_owned() } else { running.join("; ") };
            let shooting = view.cib.constraints_of(ticket).iter().filter(|it| it.loss_policy == "fence").map(|it| {
                format!("constraint {} has loss-policy=fence, so Pacemaker shoots each node that runs its resources when the lease ends", it.id)
            });
            let warnings = check::of_ticket(&view.cib, ticket).into_iter().chain(shooting);
            let warnings: String = warnings.flat_map(|warning| [Found::WARNING.to_owned(), warning]).collect();
            Ok(format!("would revoke ticket {ticket}, which gates {}: {running}{warnings}", listed(&gates)))
        })
        .await
    }

    /// The regular test. Only the seat's findings reach the site.
    pub(crate) async fn review(
        &self,
        ticket: &Name,
        rules: ProofRules,
        (stop_time, level): (Option<Duration>, Duration),
        until: Instant,
    ) -> Result<Review, PacemakerError> {
        if self.is_deputy {
            return Ok(Found::Ready { what: String::new() }.into());
        }
        within(until, async |_| {
            let cib = self.readings.cib().await?;
            let outdated =
                stop_time.and_then(|it| outdated(&cib, &self.roster, self.services.delay(&cib, ticket), it));
            let outdated = outdated.or(self.stops.outlasts(ticket, level).await);
            Ok(Review { outdated, ..review(&cib, ticket, rules.allow_empty).into() })
        })
        .await
    }

    /// The facts for the comparison with another site.
    pub(crate) async fn facts(&self, ticket: &Name, until: Instant) -> Result<Facts, PacemakerError> {
        within(until, async |why| {
            // An election takes a moment.
            let view = loop {
                match self.readings.view(None).await {
                    Ok(view) => break view,
                    Err(what) => *why = what.into(),
                }
                sleep(POLL_MAX).await;
            };
            let (gates, mut service) = (view.cib.gated_by(ticket), self.services.at_least(&view.cib, ticket));
            // The grant may have recorded resources that the ticket no longer gates.
            let recorded = view.cib.gates_of(ticket);
            service.primitives.retain(|id, _| gates.of(id).is_some() || recorded.of(id).is_none());
            let mut found = if view.cib.is_granted(ticket) {
                facts::of_holder(&view, &service, &self.operator.disabled(&view, ticket, &service))
            } else {
                match &*self.readings.simulation().await? {
                    Ok(simulation) => facts::of_standby(&view, simulation, &service),
                    Err(error) => {
                        let text = format!("it is not known whether the resources could start: {error}");
                        [("crm_simulate".to_owned(), Fact::Defect { text })].into()
                    }
                }
            };
            facts::soften_dependents(&mut found, &gates);
            found.extend([facts::constraints(&view, ticket)]);
            Ok(found)
        })
        .await
    }
}
