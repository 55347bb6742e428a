//! The programs that the daemons run: the hooks and the level of fenced.toml, and the check before a site
//! acquires the ticket.

use std::path::Path;
use std::time::Duration;

use sitegate_api::Wanted;
use sitegate_api::postgres::{InSync, size};
use sitegate_protocol::UNREADY;
use sitegate_replica::marks::{View, value};
use sitegate_replica::program::Answer;
use sitegate_replica::rules::may_take_over;
use tokio::time::{Instant, sleep, timeout};

use crate::error::{Error, Result};
use crate::peer::Peer;
use crate::replication::Receiving;
use crate::server::Server;
use crate::sql::Session;
use crate::state::{Flag, State};
use crate::{cluster, commits, processes, slots};

mod start;
mod stop;

pub(crate) use start::{claim, promote};
pub(crate) use stop::stop;

/// How long `ready` waits for a standby to start and to stream: a ticket may come straight back to the site
/// that has stopped it.
const READY_WITHIN: Duration = Duration::from_secs(3);
/// The longest replay for which a working primary is stopped.
const REPLAY_WITHIN: Duration = Duration::from_secs(10);
/// How long the speed of replay is measured, unless no more than this much WAL is left.
const MEASURE_FOR: Duration = Duration::from_secs(1);
const REPLAYED_AT_ONCE_BYTES: u64 = 16 << 20;
const ASK_PRIMARY_WITHIN: Duration = Duration::from_secs(2);
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// Whether there is anything to fence.
pub(crate) fn status(data_dir: &Path) -> Result<Answer> {
    let state = State::of(data_dir);
    Ok(if state.gate()?.is_some() || state.has_stray_primary()? {
        Answer::Yes("PostgreSQL is primary".to_owned())
    } else {
        Answer::NotRunning("PostgreSQL is not primary".to_owned())
    })
}

/// Whether the primary works. One that has no connection left, or is overloaded, is alive, so its state is
/// unknown.
pub(crate) async fn monitor(data_dir: &Path, within: Duration) -> Result<Answer> {
    let server = Server::published(data_dir)?;
    let ask = async {
        let session = server.connect().await?;
        Ok((session.is_in_recovery().await?, session))
    };
    match timeout(within / 2, ask).await.unwrap_or(Err(Error::Silent("PostgreSQL"))) {
        Ok((false, session)) if commits::are_stalled(&server, &session, within / 3).await? => {
            stalled(&server).await
        }
        Ok((false, _)) => Ok(Answer::Yes("PostgreSQL is primary".to_owned())),
        Ok((true, _)) => Ok(Answer::NotRunning("PostgreSQL is in recovery".to_owned())),
        Err(Error::Silent(_)) if server.is_busy(within)? => {
            Err(Error::Blocked("PostgreSQL is too busy to answer".to_owned()))
        }
        Err(down) if server.state.has(Flag::Maintenance) => {
            Err(Error::Blocked(format!("{down}, and is in maintenance")))
        }
        Err(Error::NotRunning) if server.postmaster()?.is_none() => {
            Ok(Answer::Ended(Error::NotRunning.to_string()))
        }
        Err(down @ (Error::NotRunning | Error::NotReady | Error::Silent(_))) => {
            Ok(Answer::NotRunning(down.to_string()))
        }
        Err(error) => Err(error),
    }
}

/// The answer for a primary whose disk hangs. Such a server cannot be killed, so stopping it may reset the
/// host. Only a failover is worth that.
async fn stalled(server: &Server) -> Result<Answer> {
    let why = "no commit succeeds, because PostgreSQL's disk does not complete writes".to_owned();
    let view = server.instance.marks().view().await;
    let has_successor =
        view.is_ok_and(|view| may_take_over(view.peer.as_ref()) && !is_peer_unready(server, &view));
    if has_successor && !server.state.has(Flag::Maintenance) {
        Ok(Answer::NotRunning(why))
    } else {
        Err(Error::Blocked(why))
    }
}

fn is_peer_unready(server: &Server, view: &View) -> bool {
    value(&view.ticket, &server.instance.pair.peer, UNREADY).is_some()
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
        Answer::NotRunning(_) | Answer::Ended(_) => {
            format!("no primary runs in {}, so nothing would be killed", data_dir.display())
        }
    })
}

/// Whether this site could be promoted, if need be after a hand-over. Refusing here costs the clients no
/// pause.
pub(crate) async fn ready(data_dir: &Path) -> Result<String> {
    let server = Server::published(data_dir)?;
    start::refuse_unusable(&server)?;
    let until = Instant::now() + READY_WITHIN;
    let marks = server.instance.marks();
    let view = marks.view().await?;
    // After a revoke, the agent starts the server only when the grant is recorded.
    let session = if view.ticket.wanted == Wanted::Revoked && server.is_stopped_primary().await {
        None
    } else {
        timeout(READY_WITHIN, server.connect_when_up(READY_WITHIN))
            .await
            .unwrap_or(Err(Error::Silent("the standby")))?
    };
    if let Some(session) = &session {
        cluster::refuse_foreign(&server, Some(session), view.own_system).await?;
        start::refuse_target(&server, Receiving::of(session).await.unwrap_or_default())?;
    }
    if let Some(why) = why_keep_primary(&server, session.as_ref(), &view).await
        // If the primary is gone, any promotion is better than none.
        && timeout(ASK_PRIMARY_WITHIN, Peer(&server).primary()).await.is_ok_and(|found| found.is_ok())
    {
        return Err(Error::Blocked(why));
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

/// Why a primary that works should not be stopped for this standby. A session that fails shows no reason.
async fn why_keep_primary(server: &Server, session: Option<&Session>, view: &View) -> Option<String> {
    if let Some(why) = server.full_disk() {
        return Some(why);
    }
    if server.instance.is_strict && is_peer_unready(server, view) {
        return Some(format!(
            "{} would not start as a standby, so no commit would succeed",
            server.instance.pair.peer
        ));
    }
    if let Ok(Some(bytes)) = slow_replay(session?).await {
        return Some(format!(
            "the standby has {} of WAL to replay, which would take more than {} s; is replay paused, or held up by a query?",
            size(bytes),
            REPLAY_WITHIN.as_secs()
        ));
    }
    timeout(ASK_PRIMARY_WITHIN, slots::uncopied(server, session?)).await.ok()?.ok()?
}

/// The bytes that a streaming standby has to replay, if that would take too long at its present speed.
async fn slow_replay(session: &Session) -> Result<Option<u64>> {
    let first = Receiving::of(session).await?;
    let began = Instant::now();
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
