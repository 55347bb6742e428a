//! Lets the target of a move compare itself with the holder first. Its regular comparison may be minutes behind.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use sitegate_api::{CommandRequest, Progress, RefusalCode, SiteDifference};
use sitegate_protocol::{Command, MemberId, TicketName};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::api::error::ApiError;
use crate::api::state::Api;

/// The route for the name of a site and some tickets. Other members may POST to it.
pub(in crate::api) const PATH: &str = "/v1/site/compare";
/// A move waits no longer for the comparison.
const WITHIN: Duration = Duration::from_secs(10);
/// A move of more tickets relies on the regular comparison.
const TICKETS_MAX: usize = 32;

pub(in crate::api) async fn compare(
    State(api): State<Arc<Api>>,
    body: Result<Json<(String, Vec<TicketName>)>, JsonRejection>,
) -> Result<Json<Vec<SiteDifference>>, ApiError> {
    let Json((site, tickets)) =
        body.map_err(|error| ApiError::bad_request(error.body_text(), "send a site and tickets"))?;
    let unknown = || ApiError::bad_request("there is no such member", "`sitegate status` lists the members");
    Ok(Json(differences(&api, api.shared.names.id(&site).ok_or_else(unknown)?, &tickets).await))
}

/// The differences that `tickets` and their followers would meet at `site`. A site that gives no answer has one, which says so.
async fn differences(api: &Api, site: MemberId, tickets: &[TicketName]) -> Vec<SiteDifference> {
    let (settings, name) = (api.shared.settings.get(), api.shared.names.name(site));
    let all = tickets.iter().flat_map(|it| settings.dependencies.with_followers(it));
    let all = Vec::from_iter(all.take(TICKETS_MAX + 1).cloned());
    let is_asked = api.monitor.outlook().is_some_and(|it| it.prospects.is_reachable(site));
    if !is_asked || all.len() > TICKETS_MAX {
        return Vec::new();
    }
    let found = async {
        if site != settings.me {
            let tickets = Vec::from_iter(tickets.iter().map(TicketName::as_str));
            return api.clients().of(site)?.compare(&name, &tickets).await.ok();
        }
        let Some(comparisons) = api.shared.comparisons.get() else { return Some(Vec::new()) };
        let (reply, result) = oneshot::channel();
        comparisons.try_send((all, reply)).ok()?;
        result.await.ok()
    };
    timeout(WITHIN, found).await.ok().flatten().unwrap_or_else(|| {
        let text = format!(
            "{name} could not be compared with the holder now, so the move relies on the last comparison"
        );
        vec![SiteDifference { text, prevents_move: false }]
    })
}

/// The notes about the differences that these moves would meet, or the refusal if the service would not work. A forced move does
/// not wait for a comparison.
pub(super) async fn before_move(
    api: &Api,
    asked: &CommandRequest,
    commands: &[&Command],
) -> Result<Vec<Progress>, Progress> {
    let (&Command::Move(_, site), false) = (commands[0], asked.force) else { return Ok(Vec::new()) };
    let found =
        differences(api, site, &Vec::from_iter(commands.iter().filter_map(|it| it.ticket().cloned()))).await;
    if let Some(fatal) = found.iter().find(|it| it.prevents_move) {
        let text = format!("{}{}", if asked.dry_run { "dry run: " } else { "" }, fatal.text);
        let hint = "nothing was changed; --force moves the ticket anyway".to_owned();
        return Err(Progress::Refused { code: RefusalCode::Unwilling, text, hint });
    }
    Ok(found.into_iter().map(|it| Progress::Note { text: it.text }).collect())
}
