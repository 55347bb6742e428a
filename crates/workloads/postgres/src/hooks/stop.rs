//! The `stop` hook: a clean shutdown, and the proof that the other site has all of the WAL.

use std::path::Path;
use std::time::Duration;

use rustix::process::Signal;
use sitegate_api::Wanted;
use sitegate_host::outln;
use sitegate_host::process::{self, Process};
use sitegate_replica::disk::Trouble;
use sitegate_replica::failure::is_failing_over;
use sitegate_replica::hand_over::PlannedStop;
use sitegate_replica::marks::Marks;
use tokio::time::{Instant, sleep, timeout};

use super::catch_up::shorten_shutdown;
use crate::error::{Error, Result};
use crate::product::Postgres;
use crate::replication::Sending;
use crate::server::{ARCHIVE_WITHIN, Server};
use crate::sql::{ANSWER_WITHIN, NAME, Session};
use crate::state::State;
use crate::{archive, bypass, commits, processes};

/// How long to wait for the lock: longer than systemd takes to kill an agent that hangs.
const LOCK_WITHIN: Duration = Duration::from_secs(15);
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
    let is_failover = is_failing_over(&marks).await;
    // On a full disk, a checkpoint panics. Only the planned stop of an asynchronous primary has to try all the same.
    let trouble = server.disks().trouble().await;
    let may_kill = is_failover || server.instance.max_lag.is_none();
    if trouble.as_ref().is_some_and(|it| may_kill || matches!(it, Trouble::Stuck(_))) {
        return kill(&state, "could not write").await;
    }
    let session = match primary_session(&server).await {
        Ok(session) if commits::have_hung(&session).await => return kill(&state, "could not write").await,
        Ok(session) => Some(session),
        Err(Error::NotReady) if processes::of_kind(data_dir, "startup")?.is_some() => {
            return kill(&state, "was in recovery").await;
        }
        // The stop of a primary that has failed is not a planned one, so the standby keeps its mark.
        Err(failure @ (Error::NotRunning | Error::NotReady | Error::Silent(_))) => {
            let _lock = state.lock(LOCK_WITHIN.min(within / 6)).await;
            if server.postmaster()?.is_some() {
                server.shut_down(ANSWER_WITHIN.min(within / 4)).await?;
            }
            return state.fence().await.map(|_| format!("stopped after a failure: {failure}"));
        }
        // It refuses only the hook, and may serve its clients.
        Err(_) => None,
    };
    // The clients keep working meanwhile, and the agent still notices a standby that fails.
    if let Some(session) = session.as_ref().filter(|_| trouble.is_none()) {
        let prepare = async {
            match timeout(ARCHIVE_WITHIN, complete_archive(&server, session, &marks)).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => outln!("cannot check the WAL archive for gaps: {error}"),
                Err(_) => outln!("cannot check the WAL archive for gaps: timed out"),
            }
            shorten_shutdown(&server, session).await
        };
        let _ = timeout(within / 3, prepare).await;
    }
    let _lock = state
        .lock(LOCK_WITHIN.min(within / 6))
        .await
        .inspect_err(|error| outln!("stopping without the lock: {error}"));
    let sending = match &session {
        Some(session) => wait_for_standby(session, CONNECT_WITHIN.min(within / 12)).await.ok(),
        None => None,
    };
    let stop = PlannedStop {
        token: gate.token,
        is_synchronous: sending.is_none_or(|it| it.is_synchronous),
        is_followed: sending.is_none_or(|it| it.standby.is_some()),
        is_failover,
        quorum_within: within / 6,
    };
    let shutdown = async {
        let session = session.as_ref().filter(|_| sending.is_some());
        if let Some(session) = session.filter(|_| stop.is_followed) {
            // If this fails, the shutdown only takes longer.
            let _ = leave_archive(&server, session, &marks).await;
        }
        shut_down(&server, session, within / 4).await
    };
    let outcome = stop.run(&Postgres::new(&server), &marks, shutdown).await;
    bypass::end(&server)?;
    let outcome = outcome?;
    state.fence().await?;
    if let Ok(count @ 1..) = server.unarchived() {
        outln!(
            "{count} WAL files are not archived yet; the next primary archives them, if it has a restore_command"
        );
    }
    Ok(format!("stopped; {outcome}"))
}

async fn kill(state: &State, why: &str) -> Result<String> {
    let unkillable = |_| Error::Blocked("PostgreSQL waits for its disk, and cannot be killed".to_owned());
    timeout(KILL_WITHIN, state.fence()).await.map_err(unkillable)??;
    Ok(format!("killed the server, which {why}"))
}

/// No primary follows a revoke, but a restore may. So the files that a move has just left must be archived now.
async fn complete_archive(server: &Server, session: &Session, marks: &Marks) -> Result<()> {
    if archive::restore_command(session).await?.is_some() && is_revoked(marks).await? {
        archive::adopt_leftovers(server, session).await?;
    }
    Ok(())
}

async fn is_revoked(marks: &Marks) -> Result<bool> {
    Ok(marks.view().await?.ticket.wanted == Wanted::Revoked)
}

/// Keeps the shutdown from archiving its last files while the clients wait. The next primary archives them, and
/// otherwise this server does as its standby. After a revoke, neither may happen soon.
async fn leave_archive(server: &Server, session: &Session, marks: &Marks) -> Result<()> {
    let archives =
        "SELECT current_setting('archive_mode') = 'on' AND current_setting('archive_command') <> ''";
    if !session.run(archives).await?.is_true(0)
        || archive::restore_command(session).await?.is_none()
        || is_revoked(marks).await?
    {
        return Ok(());
    }
    bypass::skip_archiving(server)?;
    let until = Instant::now() + server.instance.standby_timeout;
    while Instant::now() < until
        && !server.is_archiver_stuck()
        && processes::command_of(server.data_dir(), "archiver")?.is_some()
    {
        sleep(ASK_AGAIN_AFTER).await;
    }
    Ok(())
}

async fn shut_down(server: &Server, session: Option<&Session>, within: Duration) -> Result<()> {
    let others = other_senders(session).await;
    let dismiss_others = async {
        sleep(OTHERS_WITHIN).await;
        for sender in others {
            // The shutdown ends with a kill anyway.
            let _ = processes::signal(sender, Signal::TERM);
        }
        std::future::pending().await
    };
    tokio::select! {
        stopped = server.shut_down(within) => stopped,
        never = dismiss_others => never,
    }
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
