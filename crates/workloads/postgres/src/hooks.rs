//! The programs that the daemons run: the hooks and the level of fenced.toml, and the check before a site
//! acquires the ticket.

use std::path::Path;
use std::time::Duration;

use sitegate_api::Wanted;
use sitegate_api::postgres::{InSync, size};
use sitegate_protocol::UNREADY;
use sitegate_replica::backlog::{APPLY_WITHIN, MEASURE_FOR, time_for};
use sitegate_replica::disk::Trouble;
use sitegate_replica::failure::{Failure, has_successor};
use sitegate_replica::program::Answer;
use sitegate_replica::rules::may_take_over;
use sitegate_replica::store::{View, value};
use tokio::time::{Instant, sleep, timeout};

use crate::error::{Error, Result};
use crate::peer::Peer;
use crate::replication::Receiving;
use crate::server::Server;
use crate::sql::Session;
use crate::state::{Flag, State};
use crate::{archive, bypass, cluster, commits, processes, slots};

mod catch_up;
mod start;
mod stop;

pub(crate) use catch_up::catch_up;
pub(crate) use start::{claim, launch, promote};
pub(crate) use stop::stop;

/// How long `ready` waits for a standby to start and to stream: a ticket may come straight back to the site
/// that has stopped it.
const READY_WITHIN: Duration = Duration::from_secs(3);
/// How long a crash recovery may take before the standby is quicker.
const RECOVERY_WITHIN: Duration = Duration::from_secs(3);
/// How long `ready` waits for the archive.
const ARCHIVE_WITHIN: Duration = Duration::from_secs(3);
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
    let trouble = server.disks().trouble().await;
    let (failure, why) = match timeout(within / 2, ask).await.unwrap_or(Err(Error::Silent("PostgreSQL"))) {
        Ok((false, _)) | Err(Error::Silent(_)) if let Some(stuck @ Trouble::Stuck(_)) = &trouble => {
            (Failure::Stuck, stuck.to_string())
        }
        Ok((false, _)) if let Some(full) = &trouble => (Failure::Full, full.to_string()),
        Ok((false, session)) if commits::are_stalled(&server, &session, within / 3).await? => (
            Failure::Stuck,
            "no commit succeeds, because PostgreSQL's disk does not complete writes".to_owned(),
        ),
        Ok((false, _)) => return Ok(Answer::Yes("PostgreSQL is primary".to_owned())),
        Ok((true, _)) => return Ok(Answer::NotRunning("PostgreSQL is in recovery".to_owned())),
        Err(Error::Silent(_)) if server.is_busy(within)? => {
            return Err(Error::Blocked("PostgreSQL is too busy to answer".to_owned()));
        }
        Err(down @ (Error::NotRunning | Error::NotReady | Error::Silent(_))) => match down {
            Error::NotRunning if server.postmaster()?.is_none() => (Failure::Ended, down.to_string()),
            Error::NotReady if recovers_slowly(data_dir, within * 2 / 3).await? => {
                (Failure::Recovering, "PostgreSQL has crashed, and is still recovering".to_owned())
            }
            _ if server.state.has(Flag::Maintenance) => return Err(in_maintenance(&down)),
            _ => return Ok(Answer::NotRunning(down.to_string())),
        },
        // A server that cannot write may refuse new sessions.
        Err(_) if let Some(trouble) = &trouble => (trouble.into(), trouble.to_string()),
        Err(error) => return Err(error),
    };
    if server.state.has(Flag::Maintenance) {
        return Err(in_maintenance(&why));
    }
    // A member that hangs must not hide the crash.
    let has_successor = failure != Failure::Ended && has_successor(&server.instance.marks()).await;
    Ok(failure.answer(why, server.instance.max_lag.is_some(), has_successor)?)
}

fn in_maintenance(why: &impl std::fmt::Display) -> Error {
    Error::Blocked(format!("{why}, and it is in maintenance"))
}

/// Whether a crash recovery lasts for [`RECOVERY_WITHIN`]. Waits for that, up to `within`.
async fn recovers_slowly(data_dir: &Path, within: Duration) -> Result<bool> {
    let until = Instant::now() + within;
    while let Some(startup) = processes::of_kind(data_dir, "startup")? {
        let is_slow = processes::age(startup) >= RECOVERY_WITHIN;
        if is_slow || Instant::now() >= until {
            return Ok(is_slow);
        }
        sleep(2 * LOOK_AGAIN_AFTER).await;
    }
    Ok(false)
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
        _ => {
            format!("no primary runs in {}, so nothing would be killed", data_dir.display())
        }
    })
}

/// Whether this site could be promoted, if need be after a hand-over. Refusing here costs the clients no
/// pause.
pub(crate) async fn ready(data_dir: &Path) -> Result<String> {
    let server = Server::published(data_dir)?;
    let until = Instant::now() + READY_WITHIN;
    let marks = server.instance.marks();
    let view = marks.view().await?;
    start::refuse_unusable(&server)?;
    // After a revoke, the agent starts the server only when the grant is recorded.
    let is_resting = view.ticket.wanted == Wanted::Revoked && server.is_stopped_primary().await;
    let session = if is_resting || server.is_original_primary().await {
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
    if let Some(session) = session.filter(|_| view.own == Some(InSync::Yes)) {
        // If this fails, the promotion is only slower.
        let _ = leave_archive(&server, &session).await;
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

/// Finishes with the archive while the primary still serves. A standby asks for the next file as soon as its
/// stream ends, and a promotion would wait for the answer.
async fn leave_archive(server: &Server, session: &Session) -> Result<()> {
    let Some(command) = archive::restore_command(session).await? else { return Ok(()) };
    if bypass::is_on(server)? || !Receiving::of(session).await?.is_streaming {
        return Ok(());
    }
    let _ = timeout(ARCHIVE_WITHIN, archive::fetch_timelines(server, &command)).await;
    let _lock = server.state.lock(LOOK_AGAIN_AFTER).await?;
    if server.state.gate()?.is_none() { bypass::skip_restores(server) } else { Ok(()) }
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
            APPLY_WITHIN.as_secs()
        ));
    }
    timeout(ASK_PRIMARY_WITHIN, slots::uncopied(server, session?)).await.ok()?.ok()?
}

/// The bytes that a streaming standby has to replay, if that would take too long at its present speed.
async fn slow_replay(session: &Session) -> Result<Option<u64>> {
    let first = Receiving::of(session).await?;
    let began = Instant::now();
    let mut last = first;
    while last.is_streaming && last.backlog() > 0 {
        if began.elapsed() >= MEASURE_FOR {
            let needed =
                time_for(last.unreplayed, last.replayed.bytes_since(first.replayed), began.elapsed());
            return Ok(needed.is_none_or(|needed| needed > APPLY_WITHIN).then_some(last.unreplayed));
        }
        sleep(LOOK_AGAIN_AFTER).await;
        last = Receiving::of(session).await?;
    }
    Ok(None)
}
