//! The routes through which `sitegate reload` reaches the fence daemon and the deputy of this host.

use std::path::PathBuf;
use std::sync::Arc;

use axum::extract::State;
use axum::routing::{get, post};
use axum::{Json, Router};
use sitegate_config::Configuration;
use sitegate_config::timing::FENCE_MARGIN;
use sitegate_host::reload::{Allowance, DEPUTY_SOCKET, Outcome, Request, ask};
use sitegate_member::event_loop::Handle;
use sitegate_member::site::{SitePort, SiteReload};
use sitegate_member::state::shared::Shared;
use sitegate_protocol::{LocalState, Takeover, TicketName, TicketView};
use tokio::task::spawn_blocking;

#[derive(Clone)]
struct Host {
    shared: Arc<Shared>,
    handle: Handle,
    reload: SiteReload,
    directory: PathBuf,
}

pub(super) fn router(port: &SitePort) -> Router {
    let shared = Arc::clone(&port.shared);
    let handle = port.handle.clone();
    Router::new()
        .route("/v1/fence/reload", post(async |host| reload_fence_daemon(host, Request::Reload {}).await))
        .route("/v1/fence/replace-plans", post(replace_plans))
        .route("/v1/fence/allow", post(allow))
        .route("/v1/fence/allowances", get(async |State(host): State<Host>| Json(host.allowances().await)))
        .route("/v1/deputy/reload", post(reload_deputy))
        .with_state(Host { shared, handle, reload: port.reload.clone(), directory: port.directory.clone() })
}

/// Why this host's files were not loaded.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error("{0}")]
    Invalid(sitegate_host::diagnostic::ConfigError),
    #[error("{0}")]
    Task(tokio::task::JoinError),
}

/// Loads this host's files, and checks that the fence plans fit the tickets.
pub(super) async fn load(directory: PathBuf) -> Result<Configuration, LoadError> {
    let loading = spawn_blocking(move || {
        let configuration = Configuration::load(&directory)?;
        super::budget::check(&directory, &configuration).map(|_| configuration)
    });
    loading.await.map_err(LoadError::Task)?.map_err(LoadError::Invalid)
}

async fn replace_plans(host: State<Host>, Json(tickets): Json<Vec<String>>) -> Json<Outcome> {
    reload_fence_daemon(host, Request::ReplacePlans { tickets }).await
}

async fn reload_fence_daemon(State(host): State<Host>, request: Request) -> Json<Outcome> {
    // A plan that does not fit formation.toml would keep this site from acquiring the ticket.
    if let Err(why) = load(host.directory.clone()).await {
        return Json(Outcome::Refused { why: why.to_string() });
    }
    let outcome = host.ask_fence_daemon(&request).await;
    let refusal = &host.shared.fence_reload_refusal;
    match &outcome {
        Outcome::Refused { why } if matches!(request, Request::Reload {}) => {
            refusal.swap(Some((host.shared.metrics.fence_losses.get(), why.clone())));
        }
        Outcome::Reloaded(_) => refusal.swap(None),
        _ => {}
    }
    Json(outcome)
}

async fn allow(State(host): State<Host>) -> Json<Outcome> {
    // No reload may shorten acquire-after until the member knows the plans that were allowed. A task of its
    // own holds the lock even if the caller goes away.
    let allowing = tokio::spawn(async move {
        let _alone = host.shared.reloading.lock().await;
        host.ask_fence_daemon(&Request::Allow { leases: host.allowances().await }).await
    });
    Json(allowing.await.unwrap_or_else(|error| Outcome::Unanswered { why: error.to_string() }))
}

async fn reload_deputy(State(host): State<Host>) -> Json<Outcome> {
    let socket = host.shared.configuration.get().local.runtime_dir.join(DEPUTY_SOCKET);
    Json(ask(&socket, &Request::Reload {}).await)
}

impl Host {
    /// Returns once the member knows the plans that are in force.
    async fn ask_fence_daemon(&self, request: &Request) -> Outcome {
        let outcome = ask(&self.shared.configuration.get().local.fence_socket, request).await;
        if matches!(&outcome, Outcome::Reloaded(report) if !report.changes.is_empty()) {
            self.reload.tell().await;
        }
        outcome
    }

    async fn allowances(&self) -> Vec<Allowance> {
        let Ok(snapshot) = self.handle.look().await else { return Vec::new() };
        (&snapshot.tickets)
            .into_iter()
            .filter_map(|(name, ticket)| self.allowance(name, &ticket.view))
            .collect()
    }

    /// The time that both the lease and this member's configuration leave for fencing. `None` unless this
    /// site holds the ticket and a majority has agreed on the lease's terms.
    fn allowance(&self, name: &TicketName, view: &TicketView) -> Option<Allowance> {
        let token = view.local.as_ref().filter(|local| local.state == LocalState::Held)?.token?;
        let settings = self.shared.settings.get();
        let mut timed = Vec::new();
        if !settings.is_manual(name) {
            let lease = view
                .ownership
                .held()
                .filter(|lease| view.chosen && view.round.is_none() && lease.token == token)?;
            let configured = settings.tickets.get(name)?;
            timed.extend([
                (lease.takeover, lease.acquire_after),
                (configured.takeover, configured.acquire_after),
            ]);
            timed.retain(|(takeover, _)| *takeover == Takeover::Timed);
        }
        let drift = self.shared.configuration.get().formation.max_clock_drift;
        let ms = timed.iter().map(|(_, after)| after.as_millis()).min().map_or(u64::MAX, |after| {
            let left = drift.shortened(std::time::Duration::from_millis(after)).saturating_sub(FENCE_MARGIN);
            u64::try_from(left.as_millis()).unwrap_or(0)
        });
        Some((name.to_string(), token.0, ms))
    }
}
