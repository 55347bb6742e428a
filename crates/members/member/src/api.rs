//! The API: HTTP/1.1 with JSON, on a local Unix socket and, for those with a certificate, on the members'
//! port. `docs/api.md` is its manual.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::Method;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use sitegate_api::recovery::DRILL_RECORD_PATH;
use sitegate_api::{ROLL_PATH, ReloadAnswer};
use sitegate_host::message::printed;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::tls::Principal;

mod apply;
mod attribute_writer;
mod attributes;
mod catch_up;
mod commands;
mod conditions;
mod configuration;
mod connections;
mod dependencies;
mod drill;
mod error;
mod explain;
mod gate;
mod history;
mod http;
mod limits;
mod members;
mod metrics;
mod permits;
mod problems;
mod query;
mod refusal;
mod selection;
mod series;
mod serve;
mod slow_starts;
mod stand_down;
mod standing;
mod starts;
mod state;
mod status;
mod stream;
mod thread;
mod ticket;
mod verdict;
mod watch;
mod who;

pub(crate) use commands::unmanaged::follow_older_members;
pub use connections::{Connections, TooMany};
pub use error::ApiError;
pub(crate) use history::record_events;
pub use http::serve_connection;
pub use limits::Limits;
pub(crate) use problems::keep_assessing;
pub use query::ApiQuery;
pub use serve::{AttributeSocket, Server, serve_socket};
pub(crate) use slow_starts::record_slow_starts;
pub use state::{Api, Observed, Reload, ReloadRefused, observe};
pub use thread::ApiThread;
pub use who::Who;

/// How long a reload may take: files are read and checked.
const RELOAD_WITHIN: Duration = Duration::from_secs(30);

impl Api {
    /// All routes; `more` are those that only this daemon has.
    pub fn router(self: Arc<Self>, more: Router) -> Router {
        Router::new()
            .route("/v1/status", get(status::status))
            .route("/v1/problems", get(status::problems))
            .route("/v1/members", get(status::members))
            .route("/v1/members/change", post(members::change))
            .route("/v1/config", get(configuration::show).post(apply::apply))
            .route("/v1/config/history", get(configuration::history))
            .route(configuration::CHECK_PATH, post(configuration::check))
            .route("/v1/watch", get(watch::watch))
            .route("/v1/explain/{ticket}", get(explain::explain))
            .route("/v1/attributes/{ticket}", get(attributes::read))
            .merge(history::routes())
            .route("/v1/commands", post(commands::give))
            .route(commands::CHECK_PATH, post(commands::check))
            .route(stand_down::PATH, post(stand_down::stand_down))
            .route(commands::comparison::PATH, post(commands::comparison::compare))
            .route(catch_up::PATH, post(catch_up::catch_up))
            .route("/v1/starts", get(starts::starts))
            .route("/v1/starts/groups", get(starts::group_starts))
            .route("/v1/drill", post(drill::drill))
            .route(DRILL_RECORD_PATH, post(drill::record))
            .route("/v1/reload", post(reload))
            .route("/healthz", get(status::healthz))
            .route("/metrics", get(metrics::metrics))
            .route("/metrics/tickets", get(metrics::tickets))
            .with_state(Arc::clone(&self))
            .merge(more)
            .fallback(nothing_there)
            .method_not_allowed_fallback(wrong_method)
            .layer(from_fn_with_state(self, admit))
    }
}

/// Counts a request, and refuses writes from read-only callers and requests beyond the rate limit.
async fn admit(State(api): State<Arc<Api>>, request: Request, next: Next) -> Response {
    api.shared.metrics.requests.add(1);
    let who = request.extensions().get::<Who>();
    if let Some(&Who::AttributeWriter { uid }) = who {
        return match attribute_writer::admit(&api, uid, request).await {
            Ok(request) => next.run(request).await,
            Err(error) => error.into_response(),
        };
    }
    let reports = request.uri().path() == ROLL_PATH;
    match who {
        Some(Who::Deputy(_)) if reports => {}
        Some(Who::Deputy(_) | Who::Certificate(Principal::Deputy(_))) => {
            let text = "a deputy's certificate may only report to the seat of its own site";
            return ApiError::forbidden(text, "check `seat` in deputy.toml").into_response();
        }
        _ if reports => {
            let hint = "issue one with `sitegate pki issue --deputy SITE`";
            return ApiError::forbidden("only a deputy's certificate may report to the roll", hint)
                .into_response();
        }
        _ => {}
    }
    let checks = [
        configuration::CHECK_PATH,
        commands::CHECK_PATH,
        commands::comparison::PATH,
        stand_down::PATH,
        catch_up::PATH,
        DRILL_RECORD_PATH,
    ]
    .contains(&request.uri().path())
        && who.is_some_and(Who::is_member);
    let looks = checks || matches!(*request.method(), Method::GET | Method::HEAD);
    let Some(who) = who.filter(|who| looks || reports || who.may_command()) else {
        return ApiError::forbidden("this certificate is read-only", "use an operator's certificate")
            .into_response();
    };
    if (looks || reports)
        && let Err(wait) = api.limits.count(who)
    {
        return ApiError::too_many(wait).into_response();
    }
    let who = who.clone();
    match http::read_body(request).await {
        Ok(request) => api.limits.bound(&who, next.run(request).await).await,
        Err(error) => error.into_response(),
    }
}

async fn reload(State(api): State<Arc<Api>>) -> Result<axum::Json<ReloadAnswer>, ApiError> {
    let (reply, answer) = oneshot::channel();
    let gone = || ApiError::unavailable("this member is shutting down".into(), "try again in a moment");
    api.reloads.send(reply).await.map_err(|_| gone())?;
    match timeout(RELOAD_WITHIN, answer).await {
        Ok(Ok(Ok(reloaded))) => {
            let outdated = api.shared.configuration.get().outdated().map(|outdated| outdated.to_string());
            Ok(axum::Json(ReloadAnswer { reloaded, outdated }))
        }
        Ok(Ok(Err(ReloadRefused(why)))) => {
            Err(ApiError::unprocessable(printed(why), "nothing was changed; fix the files and reload again"))
        }
        Ok(Err(_)) => Err(gone()),
        Err(_elapsed) => Err(ApiError::unavailable(
            format!("the reload has not finished within {RELOAD_WITHIN:?}"),
            "the daemon's log will show the result",
        )),
    }
}

async fn nothing_there(request: Request) -> ApiError {
    let path = request.uri().path();
    if path == "/v1/departure" {
        return ApiError::not_found("an arbitrator has no tickets to hand over".into(), "ask a site");
    }
    if path.starts_with("/v1/fence/") {
        return ApiError::not_found("an arbitrator has no fence daemon".into(), "ask a site");
    }
    ApiError::not_found(format!("there is no {path}"), "docs/openapi.json lists the routes")
}

async fn wrong_method(request: Request) -> ApiError {
    let text = format!("{} does not support {}", request.uri().path(), request.method());
    ApiError::method_not_allowed(text, "docs/openapi.json lists the routes")
}
