//! The end of `--adopt`: the progress of the first copy, and the verdict of `health`. It only watches.

use std::time::Duration;

use sitegate_api::StatusQuery;
use sitegate_api::postgres::{Database, InSync, ServerRole};
use sitegate_host::errln;
use sitegate_setup::create::{self, CreateArgs};
use tokio::time::{Instant, sleep};

use super::health::verdict;
use crate::api::client::client_of;
use crate::api::place::PlaceArgs;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;
use sitegate_terminal::progress::Waiting;

const POLL_EVERY: Duration = Duration::from_millis(500);
/// How long the copies may get no further before the command stops watching them.
const STALLED_AFTER: Duration = Duration::from_secs(60);
/// The same while a copy runs. Its first checkpoint and its last sync report no progress.
const COPY_STALLED_AFTER: Duration = Duration::from_mins(5);
/// How long `health` may take to be OK after the copies.
const OK_WITHIN: Duration = Duration::from_secs(15);

pub(super) async fn create(args: &CreateArgs) -> Result<(), Failure> {
    let Some(adopted) = create::run(args)? else { return Ok(()) };
    let mut place = PlaceArgs::default();
    place.setup = Some(adopted.directory);
    watch(&place, &adopted.replicas, adopted.json).await
}

/// Waits until the standbys of `replicas` are in sync.
pub(super) async fn watch(place: &PlaceArgs, replicas: &[String], json: bool) -> Result<(), Failure> {
    let result = tokio::select! {
        result = follow(place, replicas, json) => result,
        _ = tokio::signal::ctrl_c() => Err(Failure::new(Exit::Interrupted, "interrupted")),
    };
    result.map_err(|failure| {
        failure.hint("the services run under sitegate, and the agents keep copying; see `sitegate status`")
    })
}

async fn follow(place: &PlaceArgs, replicas: &[String], json: bool) -> Result<(), Failure> {
    let client = client_of(place.resolve()?);
    let mut shown = Waiting::new();
    let (mut furthest, mut progressed_at) = ((0, 0), Instant::now());
    loop {
        let status = client.status(&StatusQuery::first(1)).await?;
        let is_copied = |it: &&Database| {
            let is_in_sync =
                |role| it.servers.iter().any(|it| it.role == role && it.in_sync == Some(InSync::Yes));
            is_in_sync(Some(ServerRole::Primary)) && is_in_sync(Some(ServerRole::Standby))
        };
        let (copied, waiting): (Vec<_>, Vec<_>) =
            status.databases.iter().filter(|it| replicas.contains(&it.ticket)).partition(is_copied);
        let servers = || waiting.iter().flat_map(|it| &it.servers);
        let progress = (copied.len(), servers().filter_map(|it| it.copied).map(|it| it.bytes).sum::<u64>());
        if progress > furthest {
            (furthest, progressed_at) = (progress, Instant::now());
        }
        let is_done = copied.len() == replicas.len();
        let is_copying = servers().any(|it| it.role == Some(ServerRole::Cloning));
        let patience = if is_done {
            OK_WITHIN
        } else if is_copying {
            COPY_STALLED_AFTER
        } else {
            STALLED_AFTER
        };
        let (is_ok, line) = verdict(&status);
        if (is_done && is_ok) || progressed_at.elapsed() > patience {
            shown.clear();
            if json {
                errln!("{}", line.trim_end());
            } else {
                print(&line)?;
            }
            let stalled = || {
                Failure::new(
                    Exit::Unfinished,
                    "the first copy makes no progress, so a failover is not possible yet",
                )
            };
            return if is_done { Ok(()) } else { Err(stalled()) };
        }
        if let Some(Database { ticket, text, .. }) = waiting.first() {
            shown.waits_for(&format!("first copy of {ticket}: {text}"));
        }
        sleep(POLL_EVERY).await;
    }
}
