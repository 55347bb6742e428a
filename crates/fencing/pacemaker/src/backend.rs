//! Pacemaker as a [`Backend`].

use std::sync::{Arc, OnceLock};

use sitegate_backend::cluster::ClusterSetup;
use sitegate_backend::drivers::pacemaker::Pacemaker;
use sitegate_backend::{
    Attempt, Backend, BackendError, BoxFuture, CheckContext, Cluster, Facts, Health, Machine, Outcome,
    Presence, Review, Usage, found, report_by,
};
use sitegate_fence_client::status::Found;
use sitegate_fence_client::wire::{Name, Reason};
use tokio::time::Instant;

use crate::cfg_name::cfg_name;
use crate::check;
use crate::cluster::{PacemakerCluster, ProofRules, Tenure};
use crate::error::PacemakerError;

/// Grants and revokes tickets in the CIB of the cluster that this host is a node of.
#[derive(Debug, Default)]
pub struct PacemakerBackend {
    /// The link to the cluster, which is set when the daemon starts.
    cluster: OnceLock<Arc<PacemakerCluster>>,
}

impl Backend for PacemakerBackend {
    type Settings = Pacemaker;

    fn start(&self, hook: &Pacemaker, attempt: Attempt) -> Outcome<()> {
        let resource = attempt.resource.clone();
        let site = attempt.environment.site.clone();
        let is_patient = attempt.within == Pacemaker::START_WITHIN_MAX;
        self.operation(hook, attempt, move |cluster, tenure, until| async move {
            cluster
                .grant(&tenure, (&resource, site.as_ref().map_or("", Name::as_str)), until, is_patient)
                .await
        })
    }

    fn facts(&self, hook: &Pacemaker, attempt: Attempt) -> Outcome<Facts> {
        self.operation(hook, attempt, |cluster, tenure, until| async move {
            cluster.facts(&tenure.ticket, until).await
        })
    }

    fn stop(&self, hook: &Pacemaker, attempt: Attempt) -> Outcome<()> {
        self.operation(
            hook,
            attempt,
            |cluster, tenure, until| async move { cluster.stop(&tenure, until).await },
        )
    }

    fn status(&self, hook: &Pacemaker, attempt: Attempt) -> Outcome<Presence> {
        self.operation(hook, attempt, |cluster, tenure, until| async move {
            let running = cluster.running(&tenure.ticket, until).await?;
            Ok(running.map_or(Presence::Stopped, |_| Presence::Running))
        })
    }

    fn monitor(&self, hook: &Pacemaker, attempt: Attempt) -> Outcome<Health> {
        self.operation(
            hook,
            attempt,
            |cluster, tenure, until| async move { cluster.health(&tenure, until).await },
        )
    }

    fn fence(&self, level: &Pacemaker, attempt: Attempt, _machine: &mut dyn Machine) -> Outcome<String> {
        let rules = rules(level);
        let stray = attempt.environment.reason == Reason::stray();
        self.operation(level, attempt, move |cluster, tenure, until| async move {
            cluster.level(tenure, rules, stray, until).await
        })
    }

    fn test(&self, level: &Pacemaker, attempt: Attempt) -> BoxFuture<Found> {
        let rules = rules(level);
        let test = self.operation(level, attempt, move |cluster, tenure, until| async move {
            cluster.test(&tenure.ticket, rules, until).await
        });
        Box::pin(async { found(test.await) })
    }

    fn review(&self, level: &Pacemaker, attempt: Attempt) -> BoxFuture<Review> {
        let (rules, limits) = (rules(level), (level.stop_time, level.within));
        let review = self.operation(level, attempt, move |cluster, tenure, until| async move {
            cluster.review(&tenure.ticket, rules, limits, until).await
        });
        Box::pin(async { review.await.unwrap_or_else(|why| Found::Failed { why: why.to_string() }.into()) })
    }

    fn warnings(&self, usages: &[Usage<'_, Pacemaker>], context: CheckContext<'_>) -> Vec<String> {
        check::warnings(usages, context)
    }

    fn join_cluster(&self, setup: &ClusterSetup) -> Option<Arc<dyn Cluster>> {
        let start = || Arc::new(PacemakerCluster::start(setup, &cfg_name(&setup.config_file)));
        Some(self.cluster.get_or_init(start).clone())
    }
}

impl PacemakerBackend {
    /// Runs `work` until it ends or the attempt is cancelled. Dropping the work kills the tools that it waits
    /// for.
    fn operation<T, F>(
        &self,
        settings: &Pacemaker,
        attempt: Attempt,
        work: impl FnOnce(Arc<PacemakerCluster>, Tenure, Instant) -> F + Send + 'static,
    ) -> Outcome<T>
    where
        F: Future<Output = Result<T, PacemakerError>> + Send,
    {
        let Attempt { token, within, cancel, .. } = attempt;
        let cluster = self.cluster.get().cloned();
        let tenure = Tenure { ticket: settings.ticket.clone(), token };
        Box::pin(async move {
            let cluster = cluster
                .ok_or_else(|| BackendError::other("the daemon has not joined the cluster: this is a bug"))?;
            tokio::select! {
                done = work(cluster, tenure, report_by(within)) => done.map_err(BackendError::other),
                _ = cancel => Err(BackendError::Cancelled),
            }
        })
    }
}

fn rules(level: &Pacemaker) -> ProofRules {
    ProofRules { probe: level.probe, allow_empty: level.allow_empty }
}
