//! The `stop` hook: a clean shutdown, and the proof that the other site has all of the WAL.

use std::path::Path;
use std::time::Duration;

use rustix::process::Signal;
use sitegate_api::postgres::InSync;
use sitegate_host::outln;
use sitegate_host::process::{self, Process};
use sitegate_replica::error::Error as ReplicaError;
use sitegate_replica::marks::Marks;
use tokio::time::{Instant, sleep, timeout};

use crate::error::{Error, Result};
use crate::peer::Peer;
use crate::replication::Sending;
use crate::server::{ARCHIVE_WITHIN, Server};
use crate::sql::{ANSWER_WITHIN, NAME, Session};
use crate::state::{Flag, State};
use crate::{commits, processes};

/// How long to wait for the lock: longer than systemd takes to kill an agent that hangs.
const LOCK_WITHIN: Duration = Duration::from_secs(15);
/// A lag that the standby makes up during the shutdown without a noticeable pause.
const SMALL_LAG_BYTES: u64 = 1 << 20;
/// More than a checkpoint record with a page header. A position further on is in other WAL.
const CHECKPOINT_BYTES_MAX: u64 = 512;
/// How long a standby may take to connect. After a move, the former primary has to start and to switch
/// timelines first.
const CONNECT_WITHIN: Duration = Duration::from_secs(2);
/// How long a shutdown waits for further replicas and logical consumers.
const OTHERS_WITHIN: Duration = Duration::from_secs(2);
/// How long the processes of a server whose disk hangs may take to die.
const KILL_WITHIN: Duration = Duration::from_secs(3);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// Shuts the primary down. If the other site lacks WAL, it is not marked as in sync, and refuses to start.
pub(crate) async fn stop(data_dir: &Path, within: Duration) -> Result<String> {
    let state = State::of(data_dir);
    let Some(gate) = state.gate()? else {
        return state.fence().await.map(|_| "no primary was running".to_owned());
    };
    let server = Server::published(data_dir)?;
    let marks = server.instance.marks();
    let primary = primary_session(&server).await;
    if let Ok(session) = &primary
        && commits::have_hung(session).await
    {
        let unkillable = |_| Error::Blocked("PostgreSQL waits for its disk, and cannot be killed".to_owned());
        timeout(KILL_WITHIN, state.fence()).await.map_err(unkillable)??;
        return Ok("killed the server, which could not write".to_owned());
    }
    // The clients keep working meanwhile, and the agent still notices a standby that fails.
    if let Ok(session) = &primary {
        let _ = timeout(within / 3, shorten_shutdown(&server, session)).await;
    }
    let _lock = state
        .lock(LOCK_WITHIN.min(within / 6))
        .await
        .inspect_err(|error| outln!("stopping without the lock: {error}"));
    let (sending, session) = match primary {
        Ok(session) => (wait_for_standby(&session, CONNECT_WITHIN.min(within / 12)).await, Some(session)),
        Err(error) => (Err(error), None),
    };
    // An asynchronous standby is only nearly in sync: good enough if the primary has failed, but not for a
    // planned move.
    if sending.as_ref().is_ok_and(|sending| !sending.is_synchronous || server.instance.max_lag.is_some())
        && !marks.is_proven_no(gate.token)
    {
        let until = Instant::now() + within / 6;
        while let Err(error) = marks.disqualify_peer(gate.token, None).await {
            if Instant::now() >= until || matches!(error, ReplicaError::Refused { .. }) {
                outln!("a move may lose commits: {error}");
                break;
            }
            sleep(ASK_AGAIN_AFTER).await;
        }
    }
    let others = other_senders(session.as_ref().filter(|_| sending.is_ok())).await;
    let dismiss_others = async {
        sleep(OTHERS_WITHIN).await;
        for sender in others {
            // The shutdown ends with a kill anyway.
            let _ = processes::signal(sender, Signal::TERM);
        }
        std::future::pending::<()>().await;
    };
    tokio::select! {
        stopped = server.shut_down(if sending.is_ok() { within / 4 } else { ANSWER_WITHIN.min(within / 4) }) => stopped?,
        () = dismiss_others => {}
    }
    let handed_over = match sending {
        Ok(Sending { standby: None, .. }) => Err(Error::Blocked("the standby is not connected".to_owned())),
        _ => hand_over(&server, &marks, gate.token).await,
    };
    state.fence().await?;
    if let Ok(count @ 1..) = server.unarchived() {
        outln!(
            "{count} WAL files are not archived yet; the next primary archives them, if it has a restore_command"
        );
    }
    let peer = &server.instance.pair.peer;
    Ok(match handed_over {
        Ok(()) => format!("stopped; {peer} has all WAL"),
        Err(why) => format!("stopped, but {peer} has not confirmed the last WAL: {why}"),
    })
}

/// The processes that send WAL or changes to anybody but the standby. A shutdown waits until each client has
/// confirmed everything.
async fn other_senders(session: Option<&Session>) -> Vec<Process> {
    let sql = format!(
        "SELECT string_agg(pid::text, ' ') FROM pg_stat_replication WHERE application_name <> '{NAME}'"
    );
    let Some(session) = session else { return Vec::new() };
    let pids: String = session.run(&sql).await.ok().and_then(|row| row.get(0)).unwrap_or_default();
    pids.split(' ').filter_map(|pid| Some(process::stat(pid.parse().ok()?)?.process)).collect()
}

async fn primary_session(server: &Server) -> Result<Session> {
    let session = server.connect().await?;
    if session.is_in_recovery().await? { Err(Error::NotReady) } else { Ok(session) }
}

/// Returns the state of replication once the standby is connected, or after `within`.
async fn wait_for_standby(session: &Session, within: Duration) -> Result<Sending> {
    let until = Instant::now() + within;
    loop {
        let sending = Sending::of(session).await?;
        if sending.standby.is_some() || Instant::now() >= until {
            return Ok(sending);
        }
        sleep(ASK_AGAIN_AFTER).await;
    }
}

/// Lets the archiver reduce its backlog for as long as that shrinks. Both sites would recycle the rest.
async fn drain_archive(server: &Server, session: &Session) -> Result<()> {
    let works = "SELECT current_setting('archive_mode') <> 'off' AND (last_failed_time > coalesce(last_archived_time, '-infinity')) IS NOT TRUE
                 FROM pg_stat_archiver";
    let mut least = usize::MAX;
    let mut gained_at = Instant::now();
    while gained_at.elapsed() < ARCHIVE_WITHIN {
        match server.unarchived()? {
            0 => break,
            _ if !session.run(works).await?.is_true(0) => break,
            count if count < least => (least, gained_at) = (count, Instant::now()),
            _ => {}
        }
        sleep(ASK_AGAIN_AFTER).await;
    }
    Ok(())
}

/// Writes the dirty pages, and lets a standby catch up for as long as it gains.
async fn shorten_shutdown(server: &Server, session: &Session) -> Result<()> {
    drain_archive(server, session).await?;
    session.checkpoint().await?;
    let mut least = u64::MAX;
    let mut gained_at = Instant::now();
    while gained_at.elapsed() < server.instance.standby_timeout {
        let sending = Sending::of(session).await?;
        match sending.standby.and(sending.lag()) {
            None | Some(..=SMALL_LAG_BYTES) => break,
            Some(lag) if lag < least => (least, gained_at) = (lag, Instant::now()),
            Some(_) => {}
        }
        sleep(ASK_AGAIN_AFTER).await;
    }
    Ok(())
}

/// Marks the other site as in sync once it has the shutdown checkpoint, which is the last record.
async fn hand_over(server: &Server, marks: &Marks, token: u64) -> Result<()> {
    let checkpoint = async {
        let unclean = || Error::Blocked("the shutdown was not clean".to_owned());
        server.control().await?.shutdown_checkpoint().ok_or_else(unclean)
    };
    let (checkpoint, mut received) = tokio::try_join!(checkpoint, Peer(server).received())?;
    let until = Instant::now() + server.instance.standby_timeout;
    while received <= checkpoint && Instant::now() < until {
        sleep(ASK_AGAIN_AFTER).await;
        received = Peer(server).received().await?;
    }
    if !(1..=CHECKPOINT_BYTES_MAX).contains(&received.bytes_since(checkpoint)) {
        return Err(Error::Blocked(format!(
            "it is at {received}, and the shutdown checkpoint at {checkpoint}"
        )));
    }
    // A synchronous standby needs no write. If the local view is wrong, the other site refuses to start,
    // which is safe.
    if server.instance.max_lag.is_some()
        || marks.view().await?.peer != Some(InSync::Yes)
        || !server.state.has(Flag::Replicated)
    {
        marks.qualify_peer(token, None).await?;
    }
    server.state.set(Flag::Replicated, true)
}
