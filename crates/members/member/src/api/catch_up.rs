//! Lets the replicas of a group catch up before its move is recorded, so that a move which would stop the service
//! for long is refused with nothing stopped.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::response::Response;
use sitegate_api::{CommandRequest, Progress, RefusalCode};
use sitegate_assess::{Route, Stop, Ticket};
use sitegate_host::few::few;
use sitegate_protocol::{Command, MemberId, TicketName};
use sitegate_sans_io::site::CatchUp;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::error::ApiError;
use super::state::Api;
use super::stream::{Lines, lines};
use super::verdict::selection;
use crate::state::shared::Preparation;

/// The route on which a holder catches up. Other members may POST to it.
pub(super) const PATH: &str = "/v1/site/catch-up";
/// The longest catch-up, for a command without a timeout.
const WITHIN_MAX: Duration = Duration::from_secs(3600);
/// The part of a command's time that is kept for the refusal to arrive.
const REPLY_TAKES: Duration = Duration::from_millis(500);

/// Reports which replicas are catching up, and ends with a refusal if one has not.
pub(super) async fn catch_up(
    State(api): State<Arc<Api>>,
    body: Result<Json<CommandRequest>, JsonRejection>,
) -> Result<Response, ApiError> {
    let Json(asked) = body.map_err(|error| ApiError::bad_request(error.body_text(), "send a move"))?;
    let (lines, response) = lines();
    tokio::spawn(async move {
        if let Some(refusal) = here(&api, &asked, |line| show(&lines, None, line)).await {
            lines.write(&refusal).await;
        }
    });
    Ok(response)
}

/// The sites that would hand tickets over for `commands`, if `asked` waits for their replicas. There are none if the move
/// is expected to be refused, so that the refusal comes at once.
pub(super) async fn holders(
    api: &Api,
    asked: &CommandRequest,
    commands: &[&Command],
) -> Result<BTreeSet<MemberId>, ApiError> {
    if asked.command != sitegate_api::Command::Move || asked.force || asked.dry_run {
        return Ok(BTreeSet::new());
    }
    let observed = api.look().await?;
    let outlook = api.outlook(&observed)?;
    let before = outlook.facts(&observed.snapshot);
    let mut after = before.clone();
    let holder = |command: &&Command| match after.give(command, |_| false) {
        Ok(Route::Receipt(holder)) => Some(holder).filter(|site| outlook.prospects.is_reachable(*site)),
        _ => None,
    };
    let holders = commands.iter().filter_map(holder).collect();
    let dependencies = &outlook.prospects.settings.dependencies;
    let stopped = commands.iter().filter_map(|it| it.ticket()).flat_map(|it| dependencies.with_followers(it));
    Ok(if before.stops(&after, stopped).iter().all(Stop::is_safe) { holders } else { BTreeSet::new() })
}

/// Lets `holders` catch up for the move `asked`, and shows their progress as that of the command `request`. Fails with
/// the refusal. A holder that cannot be asked catches up once it learns of the move.
pub(super) async fn before_move(
    api: &Api,
    asked: &CommandRequest,
    holders: BTreeSet<MemberId>,
    until: Instant,
    (lines, request): (&Lines, u64),
) -> Result<(), Progress> {
    for holder in holders {
        let left = until.saturating_duration_since(Instant::now()).saturating_sub(REPLY_TAKES);
        let asked = CommandRequest {
            timeout_ms: left.as_millis().try_into().ok(),
            request: Some(request),
            ..asked.clone()
        };
        let mut refusal = None;
        if holder == api.shared.names.me() {
            refusal = here(api, &asked, |line| show(lines, Some(request), line)).await;
        } else if let Some(peer) = api.clients().of(holder)
            && let Ok(mut theirs) = peer.catch_up(&asked).await
        {
            while let Ok(Some(line)) = theirs.next().await {
                match line {
                    Progress::Refused { .. } => refusal = Some(line),
                    line => drop(show(lines, Some(request), line).await),
                }
            }
        }
        refusal.map_or(Ok(()), Err)?;
    }
    Ok(())
}

/// Writes a line of progress, after the first line of the command `request`. False once the client has gone.
async fn show(lines: &Lines, request: Option<u64>, line: Progress) -> bool {
    if let Some(request) = request {
        lines.accept(request, &[]).await;
    }
    lines.write(&line).await
}

/// Lets this site's replicas catch up, if they are among the tickets of `asked` or follow one. Returns the refusal
/// if one has not. `show` returns false once the caller has gone.
async fn here<Shown: Future<Output = bool>>(
    api: &Api,
    asked: &CommandRequest,
    mut show: impl FnMut(Progress) -> Shown,
) -> Option<Progress> {
    let replicas = api.shared.site().replicas.clone();
    let requests = api.shared.catch_ups.get().filter(|_| !replicas.is_empty())?;
    let observed = api.look().await.ok()?;
    let snapshot = &observed.snapshot;
    let moved = selection(api, asked).ok()?.page(snapshot, None, None).tickets;
    let is_here = |(_, ticket): &(_, &Ticket)| snapshot.holder(ticket) == Some(api.shared.names.me());
    let moved: BTreeSet<&TicketName> = moved.into_iter().filter(is_here).map(|(name, _)| name).collect();
    let settings = api.shared.settings.get();
    let mut open = replicas;
    open.retain(|name| moved.contains(settings.dependencies.head(name)));
    let within = asked.timeout_ms.map_or(WITHIN_MAX, Duration::from_millis).min(WITHIN_MAX);
    let mut results = JoinSet::new();
    for name in open.clone() {
        let (reply, result) = oneshot::channel();
        requests
            .send(Preparation { ticket: name.clone(), within, request: asked.request, reply })
            .await
            .ok()?;
        let late = move |_| CatchUp::Failed(format!("it took longer than {} s", within.as_secs()));
        results.spawn(async move {
            (name, timeout(within, result).await.map_or_else(late, |it| it.unwrap_or(CatchUp::Skipped)))
        });
    }
    let me = api.shared.names.name(api.shared.names.me());
    while !open.is_empty() {
        let text = format!("catching up {} before the move; {me} still serves the clients", few(open.iter()));
        show(Progress::Waiting { text }).await.then_some(())?;
        let (name, result) = results.join_next().await?.ok()?;
        let configuration = api.shared.configuration.get();
        let is_watched = configuration.formation.tickets.get(&name).is_some_and(|it| it.max_lag.is_some());
        if let Some(refusal) = refusal(&name, result, is_watched) {
            return Some(refusal);
        }
        open.remove(&name);
    }
    None
}

fn refusal(replica: &TicketName, result: CatchUp, is_watched: bool) -> Option<Progress> {
    let CatchUp::Failed(why) = result else { return None };
    let hint = if is_watched {
        "repair the replication, or wait until the standby is up to date"
    } else {
        "try again with fewer writes or a longer --timeout; --force moves it after a bounded wait"
    };
    Some(Progress::Refused {
        code: RefusalCode::Unwilling,
        text: format!("{replica} has not caught up, so nothing was stopped: {why}"),
        hint: hint.into(),
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn only_a_failed_catch_up_refuses_the_move() {
        let db = TicketName::new("db").unwrap();
        assert!(refusal(&db, CatchUp::Done, false).or(refusal(&db, CatchUp::Skipped, true)).is_none());
        let refused = refusal(&db, CatchUp::Failed("too fast".into()), false);
        assert_matches!(refused, Some(Progress::Refused { text, .. }) if text.ends_with("nothing was stopped: too fast"));
    }
}
