//! What the daemons run: the hooks and the level of fenced.toml, and the check before a site acquires the ticket.

use std::path::Path;
use std::time::Duration;

use sitegate_api::Wanted;
use sitegate_api::postgres::{InSync, size};
use tokio::time::{Instant, sleep, timeout};

use crate::error::{Error, Result};
use crate::marks::{Marks, may_take_over};
use crate::peer::Peer;
use crate::processes;
use crate::replication::Receiving;
use crate::server::Server;
use crate::sql::Session;
use crate::state::{Flag, State};

mod start;
mod stop;

pub(crate) use start::{claim, promote};
pub(crate) use stop::stop;

/// How long `ready` waits for a standby to start and to stream: a ticket may come straight back to the site that has stopped it.
const READY_WITHIN: Duration = Duration::from_secs(3);
/// The longest replay for which a working primary is stopped.
const REPLAY_WITHIN: Duration = Duration::from_secs(10);
/// How long the speed of replay is measured, unless no more than this much WAL is left.
const MEASURE_FOR: Duration = Duration::from_secs(1);
const REPLAYED_AT_ONCE_BYTES: u64 = 16 << 20;
const ASK_PRIMARY_WITHIN: Duration = Duration::from_secs(2);
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// The answer of a hook.
#[derive(Debug)]
pub(crate) enum Answer {
    Yes(String),
    /// No primary runs, and why not.
    NotRunning(String),
    /// The primary has no process left.
    Ended,
}

/// Whether there is anything to fence.
pub(crate) fn status(data_dir: &Path) -> Result<Answer> {
    let state = State::of(data_dir);
    Ok(if state.gate()?.is_some() || state.has_stray_primary()? {
        Answer::Yes("PostgreSQL is primary".to_owned())
    } else {
        Answer::NotRunning("PostgreSQL is not primary".to_owned())
    })
}

/// Whether the primary works. One that has no connection left, or is overloaded, is alive, so its state is unknown.
pub(crate) async fn monitor(data_dir: &Path, within: Duration) -> Result<Answer> {
    let server = Server::published(data_dir)?;
    let asked = timeout(within / 2, async { server.connect().await?.is_in_recovery().await }).await;
    match asked.unwrap_or(Err(Error::Silent("PostgreSQL"))) {
        Ok(false) => Ok(Answer::Yes("PostgreSQL is primary".to_owned())),
        Ok(true) => Ok(Answer::NotRunning("PostgreSQL is in recovery".to_owned())),
        Err(Error::Silent(_)) if server.is_busy(within)? => {
            Err(Error::Blocked("PostgreSQL is too busy to answer".to_owned()))
        }
        Err(down) if server.state.has(Flag::Maintenance) => {
            Err(Error::Blocked(format!("{down}, and is in maintenance")))
        }
        Err(Error::NotRunning) if server.postmaster()?.is_none() => Ok(Answer::Ended),
        Err(down @ (Error::NotRunning | Error::NotReady | Error::Silent(_))) => {
            Ok(Answer::NotRunning(down.to_string()))
        }
        Err(error) => Err(error),
    }
}

pub(crate) async fn fence(data_dir: &Path) -> Result<String> {
    let proof =
        if State::of(data_dir).fence().await? { "killed every process of" } else { "no primary runs in" };
    Ok(format!("{proof} {}", data_dir.display()))
}

pub(crate) fn test(data_dir: &Path) -> Result<String> {
    let count = processes::of(data_dir)?.len();
    Ok(match status(data_dir)? {
        Answer::Yes(_) => {
            format!("would kill the {count} processes of the primary in {}", data_dir.display())
        }
        Answer::NotRunning(_) | Answer::Ended => {
            format!("no primary runs in {}, so nothing would be killed", data_dir.display())
        }
    })
}

/// Whether this site could be promoted, if need be after a hand-over. Refusing here costs the clients no pause.
pub(crate) async fn ready(data_dir: &Path) -> Result<String> {
    let server = Server::published(data_dir)?;
    start::refuse_unusable(&server)?;
    let (until, marks) = (Instant::now() + READY_WITHIN, Marks::new(&server.instance));
    let view = marks.view().await?;
    // After a revoke, the agent starts it only when the grant is recorded.
    let session = if view.ticket.wanted == Wanted::Revoked && server.is_stopped_primary().await {
        None
    } else {
        timeout(READY_WITHIN, server.connect_when_up(READY_WITHIN))
            .await
            .unwrap_or(Err(Error::Silent("the standby")))?
    };
    // A session that fails has no lag to show.
    if let Some(session) = &session
        && let Ok(Some(bytes)) = slow_replay(session).await
        // If the primary is gone, a slow promotion is better than none.
        && timeout(ASK_PRIMARY_WITHIN, Peer(&server).primary()).await.is_ok_and(|found| found.is_ok())
    {
        return Err(Error::Blocked(format!(
            "the standby has {} of WAL to replay, which would take more than {} s; is replay paused, or held up by a query?",
            size(bytes),
            REPLAY_WITHIN.as_secs()
        )));
    }
    let view = marks.view().await?;
    if may_take_over(view.own.as_ref()) || (view.own.is_none() && view.peer.is_none()) {
        return Ok("this site may become primary".to_owned());
    }
    while view.own != Some(InSync::Diverged) {
        // The agent may be restarting it.
        let receiving = async { Receiving::of(&server.connect().await?).await };
        if receiving.await.is_ok_and(|receiving| receiving.is_streaming) {
            return Ok("the standby is streaming".to_owned());
        }
        if Instant::now() >= until {
            break;
        }
        sleep(LOOK_AGAIN_AFTER).await;
    }
    Err(Error::Blocked("the standby is neither in sync nor streaming".to_owned()))
}

/// The bytes that a streaming standby has to replay, if that would take too long at its present speed.
async fn slow_replay(session: &Session) -> Result<Option<u64>> {
    let (first, began) = (Receiving::of(session).await?, Instant::now());
    let mut last = first;
    while last.is_streaming && last.unreplayed > REPLAYED_AT_ONCE_BYTES {
        if began.elapsed() >= MEASURE_FOR {
            let per_second = last.replayed.bytes_since(first.replayed) / MEASURE_FOR.as_secs();
            return Ok((last.unreplayed > per_second * REPLAY_WITHIN.as_secs()).then_some(last.unreplayed));
        }
        sleep(LOOK_AGAIN_AFTER).await;
        last = Receiving::of(session).await?;
    }
    Ok(None)
}
