//! Lets operators leave a site that cannot commit. Such a site learns of no command, and may renew its leases
//! by itself, so `attest-dead` makes it fence its tickets and exit first.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{Extension, State};
use sitegate_api::{Progress, RefusalCode};
use sitegate_host::causes::with_causes;
use sitegate_protocol::MemberId;
use tokio::time::sleep;
use tracing::warn;

use super::error::ApiError;
use super::state::Api;
use super::who::Who;

/// The route of the request. Other members may POST to it.
pub(super) const PATH: &str = "/v1/site/stand-down";
/// The time for the reply to leave before the daemon exits.
const REPLY_TAKES: Duration = Duration::from_millis(200);

/// Fences all tickets that are armed here, and then ends this daemon. Replies with why there are no receipts,
/// or with null.
pub(super) async fn stand_down(
    State(api): State<Arc<Api>>,
    Extension(who): Extension<Who>,
) -> Result<Json<Option<String>>, ApiError> {
    let is_stuck = api.look().await?.stuck_for().is_some();
    let Some(site) = api.shared.nodes.get().filter(|_| is_stuck).cloned() else {
        return Err(ApiError::unprocessable(
            "this member commits, or is no site".into(),
            "use `sitegate standby`",
        ));
    };
    warn!(by = %who, "this site cannot commit, and is attested dead: fencing its tickets");
    // A task of its own, so that the daemon ends although the caller hangs up.
    let fencing = tokio::spawn(async move {
        let failure =
            site.fence_all(api.shared.configuration.get()).await.err().map(|error| error.to_string());
        tokio::spawn(async move {
            sleep(REPLY_TAKES).await;
            api.shared.stand_down.notify_one();
        });
        failure
    });
    Ok(Json(fencing.await.unwrap_or_else(|error| Some(error.to_string()))))
}

/// Makes `site` stand down if it answers but cannot commit. Returns a note on that, or the refusal of the
/// attestation.
pub(super) async fn before_attestation(
    api: &Api,
    site: MemberId,
) -> Result<Result<Vec<Progress>, Progress>, ApiError> {
    let is_stuck = api.outlook(&api.look().await?).is_ok_and(|it| it.prospects.cannot_commit(site));
    let Some(peer) = api.clients().of(site).filter(|_| is_stuck && site != api.shared.names.me()) else {
        return Ok(Ok(Vec::new()));
    };
    let name = api.shared.names.name(site);
    if let Some(why) = peer.stand_down().await.unwrap_or_else(|error| Some(with_causes(&error))) {
        let text = format!(
            "{name} cannot write to its state-dir, and has not proven that its tickets have stopped: {why}"
        );
        let hint = format!("power {name} off, and repeat the command");
        return Ok(Err(Progress::Refused { code: RefusalCode::Heard, text, hint }));
    }
    sleep(2 * REPLY_TAKES).await;
    let text = format!(
        "{name} cannot write to its state-dir; it has fenced its tickets, and its sitegated has exited"
    );
    Ok(Ok(vec![Progress::Note { text }]))
}
