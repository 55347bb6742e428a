//! The `stop` hook and the fence level.

use std::time::Duration;

use sitegate_fence_client::wire::Token;
use tokio::time::{Instant, sleep};

use super::{POLL, POLL_MAX, PacemakerCluster, ProofRules, Tenure, pause, within};
use crate::change::{Change, What};
use crate::constraints::READY;
use crate::error::{PacemakerError, Unproven};
use crate::gates::Gates;
use crate::maintenance::why_unmanaged;
use crate::probe::probe_all;
use crate::proof::{
    Proven, Scope, gates_something, is_proven, is_unwatched, policies, waits_for_ready_nodes,
};
use crate::settle::Settling;

/// How long a stop waits for a cluster that is busy with other resources.
const STOP_PATIENCE: Duration = Duration::from_secs(2);
/// A fence waits for this fraction of its time instead, because its record interrupts the stops of other tickets.
const FENCE_PATIENCE_SHARE: u32 = 5;

impl PacemakerCluster {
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
            let scope = self.scope();
            let proven = self.fence(&tenure, scope, rules, until).await;
            proven.map(|proven| proven.sentence(&tenure.ticket, tenure.token, scope))
        };
        tokio::select! {
            proven = revoke => proven,
            // Pacemaker may stop in the middle of the fence.
            proof = self.marks.wait_for_proof(&self.tools), if self.is_deputy => Ok(proof.to_owned()),
        }
    }

    /// Makes the cluster stop the gated resources gracefully, and then revokes the ticket. In maintenance it writes
    /// nothing.
    pub(crate) async fn stop(&self, tenure: &Tenure, until: Instant) -> Result<(), PacemakerError> {
        let ticket = &tenure.ticket;
        within(until, async |why| {
            loop {
                let view = self.look(why).await;
                let Some(cause) = why_unmanaged(&view, &self.services.at_least(&view.cib, ticket)) else {
                    break;
                };
                *why = PacemakerError::Unmanaged(cause);
                sleep(POLL_MAX).await;
            }
            self.write(tenure, What::Standby, None, why).await?;
            let (began, mut gates, mut settling) = (Instant::now(), Gates::default(), Settling::default());
            let view = loop {
                let view = self.look(why).await;
                gates.join(&view.cib.gates_of(ticket));
                match is_proven(&view, ticket, &gates, Scope::Cluster) {
                    Ok(()) => break view,
                    Err(what) => *why = what.into(),
                }
                if settling.proves((Instant::now(), STOP_PATIENCE), &view, (ticket, &gates), Scope::Cluster) {
                    break view;
                }
                pause(began).await;
            };
            self.stops.note(ticket, began.elapsed()).await;
            let withheld = view.cib.tickets.get(ticket.as_str()).filter(|state| state.is_withheld());
            self.write(
                tenure,
                withheld.map_or(What::Revoke, |state| What::Stopped(state.last_granted)),
                None,
                why,
            )
            .await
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
        let ticket = &tenure.ticket;
        let patience = until.saturating_duration_since(Instant::now()) / FENCE_PATIENCE_SHARE;
        within(until, async |why| {
            let (mut gates, mut settling) = (Gates::default(), Settling::default());
            let mut probed = None;
            match self.write(tenure, What::Revoke, None, why).await {
                // The ticket was granted again, which the seat does only after proof for all nodes that this
                // lease was over.
                Err(_) if self.is_deputy => return Ok(Proven { gates, policies: Vec::new() }),
                written => written?,
            }
            self.watch.note_revoked(ticket, tenure.token);
            loop {
                let view = self.look(why).await;
                gates.join(&view.cib.gates_of(ticket));
                let is_settled = settling.proves((Instant::now(), patience), &view, (ticket, &gates), scope);
                if view.cib.is_granted(ticket) {
                    // The ticket was granted again by hand, or by a half of the cluster that has come back.
                    *why = PacemakerError::GrantedAgain;
                    self.write(tenure, What::Revoke, None, why).await?;
                    continue;
                }
                let quiet = is_proven(&view, ticket, &gates, scope);
                let quiet =
                    quiet.and_then(|()| gates_something(&view.cib, ticket, &gates, rules.allow_empty));
                let probe = rules.probe || is_unwatched(&view, &gates);
                // A probe counts if the next view shows no change.
                if quiet.is_ok() && (!probe || probed == Some(view.cib.epoch)) {
                    return Ok(Proven { gates, policies: policies(&view, ticket) });
                }
                probed = None;
                // The next view shows whether a write has worked.
                match &quiet {
                    Ok(()) => match probe_all(&self.tools, &view, &gates).await {
                        Ok(()) => probed = Some(view.cib.epoch),
                        Err(what) => *why = what.into(),
                    },
                    Err(Unproven::Busy(_)) if is_settled => {
                        let what = What::Settle(view.cib.tickets[ticket.as_str()].last_granted);
                        drop(
                            self.writer
                                .write(Change { ticket: ticket.clone(), token: tenure.token, what }, None)
                                .await,
                        );
                    }
                    Err(Unproven::NoQuorum)
                        if scope == Scope::Here && waits_for_ready_nodes(&view, &gates) =>
                    {
                        drop(self.tools.stdout("attrd_updater", &["--name", READY, "--delete"]).await);
                    }
                    Err(_) => {}
                }
                if let Err(what) = quiet {
                    *why = what.into();
                }
                sleep(POLL).await;
            }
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
}
