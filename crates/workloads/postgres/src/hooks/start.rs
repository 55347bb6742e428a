//! The `start` hook. The fence daemon adopts the server between its two halves.

use std::path::Path;
use std::time::Duration;

use sitegate_host::lock::Locked;
use sitegate_host::outln;
use sitegate_replica::marks::Marks;
use sitegate_replica::promotion::{self, RESUME_WITHIN};
use tokio::time::{Instant, sleep, timeout};

use crate::control::{INHERITED_LIMITS, raised_limits_sql};
use crate::error::{Error, Result};
use crate::product::Postgres;
use crate::replication::{Receiving, Sending};
use crate::server::{POLL_EVERY, Server};
use crate::sql::{NAME, Session};
use crate::state::{Flag, RECOVERY_SIGNAL};
use crate::{bypass, standing};

/// How long the agent may take to start a standby, or to finish a step. It holds the lock for longer only
/// while it rebuilds the standby.
const AGENT_WITHIN: Duration = Duration::from_secs(12);
/// How long a process that was just spawned may not look like a postmaster.
const EXEC_WITHIN: Duration = Duration::from_secs(1);
/// A standby without a primary sleeps for `wal_retrieve_retry_interval` even after a promotion was requested.
/// The agent restores the setting when this site is a standby again.
const RETRY_AT_ONCE: &str = "10ms";
/// How long a promotion waits for the queries that hold replay up, whatever `max_standby_streaming_delay`
/// allows.
const READERS_WITHIN: Duration = Duration::from_secs(1);
const LOOK_AT_ARCHIVE_EVERY: Duration = Duration::from_millis(250);
const DISMISS_READERS: &str = "
    SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
    WHERE backend_type = 'client backend' AND xact_start IS NOT NULL AND pid <> pg_backend_pid() AND pg_is_in_recovery()
        AND EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'startup'
                    AND (wait_event_type IN ('Lock', 'BufferPin') OR wait_event LIKE 'RecoveryConflict%'))";
const HAS_TARGET: &str = "the standby has a recovery target, and would be promoted without the WAL beyond it; remove the setting, \
                          and stop the standby so that the agent restarts it";

/// Settles the marks, and opens the gate.
pub(crate) async fn claim(data_dir: &Path, token: u64) -> Result<String> {
    let server = Server::published(data_dir)?;
    if let Some(gate) = server.state.gate()? {
        if gate.token == token && matches!(server.connect().await, Ok(_) | Err(Error::Full)) {
            return Ok("an earlier run has opened the gate".to_owned());
        }
        server.state.fence().await?;
    }
    let is_original = server.is_original_primary().await;
    // A standby that hangs must not disqualify the only site that works.
    let (_lock, session) = if is_original {
        refuse_unusable(&server)?;
        (server.state.lock(AGENT_WITHIN).await?, None)
    } else {
        lock_working_standby(&server).await?
    };
    let product = Postgres { server: &server, session: session.as_ref() };
    let marks = server.instance.marks();
    promotion::claim(&product, &marks, token).await?;
    let is_resumed = promotion::is_resumed(&marks, token);
    // Until the standby follows the new timeline, its own promotion could begin another of the same number.
    server.state.set(Flag::Strayed, is_resumed)?;
    standing::begin_primary(&server.state)?;
    server.state.open_gate(token)?;
    server.state.set(Flag::Original, is_original)?;
    let Marks { site, peer, .. } = marks;
    Ok(if is_resumed { format!("{peer} can follow") } else { format!("{site} is the only site in sync") })
}

/// Takes the lock once the standby works. It waits without the lock, because the agent needs that to start
/// the standby.
async fn lock_working_standby(server: &Server) -> Result<(Locked, Option<Session>)> {
    refuse_unusable(server)?;
    server.connect_when_up(AGENT_WITHIN).await?;
    let lock = server.state.lock(AGENT_WITHIN).await?;
    // The agent may have restarted it meanwhile.
    let session = server.connect_when_up(AGENT_WITHIN).await?;
    let receiving = match &session {
        Some(session) if !session.is_in_recovery().await? => {
            return Err(Error::Blocked("PostgreSQL was started or promoted without the ticket".to_owned()));
        }
        Some(session) => Receiving::of(session).await?,
        None => Receiving { has_target: server.recovery_target().await?.is_some(), ..Receiving::default() },
    };
    refuse_target(server, receiving).map(|()| (lock, session))
}

/// Refuses a standby with a recovery target. Only a restore may have one, and its promotion fails unless
/// replay reaches it.
pub(super) fn refuse_target(server: &Server, receiving: Receiving) -> Result<()> {
    match receiving {
        Receiving { has_target: true, .. } if !server.is_restored() => {
            Err(Error::Blocked(HAS_TARGET.to_owned()))
        }
        Receiving { has_target: true, is_starved: true, .. } => Err(Error::ShortOfTarget),
        _ => Ok(()),
    }
}

async fn lock_open_gate(server: &Server, token: u64) -> Result<Locked> {
    let lock = server.state.lock(AGENT_WITHIN).await?;
    if server.state.gate()?.is_none_or(|gate| gate.token != token) {
        return Err(Error::Blocked("the gate was closed before the promotion".to_owned()));
    }
    Ok(lock)
}

/// Starts the [original primary](Server::is_original_primary), which needs no promotion.
pub(crate) async fn launch(data_dir: &Path, token: u64) -> Result<String> {
    let server = Server::published(data_dir)?;
    let _lock = lock_open_gate(&server, token).await?;
    if !server.is_original_primary().await {
        return Err(Error::NotRunning);
    }
    server.edit(&[], &[("synchronous_standby_names", if server.instance.is_strict { NAME } else { "" })])?;
    promotion::finish(&server.instance.marks())?;
    server.spawn(&[])?;
    loop {
        match server.connect_when_up(EXEC_WITHIN).await {
            // Its pid file is not complete yet.
            Err(Error::NotRunning) if server.postmaster()?.is_some() => sleep(POLL_EVERY).await,
            Ok(_) | Err(Error::Full) => {
                return server.state.set(Flag::Original, false).map(|()| "started".to_owned());
            }
            Err(error) => return Err(error),
        }
    }
}

/// Promotes the standby in place. Unless it resumes or is strict, its commits do not wait until the agent has found
/// the other site following.
pub(crate) async fn promote(data_dir: &Path, token: u64, within: Duration) -> Result<String> {
    let began = Instant::now();
    let server = Server::published(data_dir)?;
    let _lock = lock_open_gate(&server, token).await?;
    let marks = server.instance.marks();
    let is_resumed = promotion::is_resumed(&marks, token);
    let must_wait = is_resumed || server.instance.is_strict;
    let late = || Err(Error::Blocked("the promotion has taken too long".to_owned()));
    // Reserve the rest of the time for undoing the promotion.
    let promoted =
        timeout(within * 9 / 10, end_recovery_in_time(&server, must_wait)).await.unwrap_or_else(|_| late());
    let has_inherited_limits = match promoted {
        Ok(has_inherited_limits) => has_inherited_limits,
        Err(error) => return Err(promotion::retreat(&Postgres::new(&server), &marks, error).await),
    };
    promotion::finish(&marks)?;
    // Beside standby.signal, PostgreSQL leaves recovery.signal in place, and every clone would inherit it.
    server.remove(RECOVERY_SIGNAL)?;
    // Only a primary can start with lower limits than before.
    if has_inherited_limits {
        server.shut_down(within / 2).await?;
        server.spawn(&[])?;
        server.connect_when_up(AGENT_WITHIN).await?;
    }
    if !is_resumed {
        return Ok("promoted".to_owned());
    }
    let session = server.connect_when_up(AGENT_WITHIN).await?.ok_or(Error::Full)?;
    let product = Postgres { server: &server, session: Some(&session) };
    let position = async { Ok(Sending::of(&session).await?.flushed.0) };
    let within = RESUME_WITHIN.min(within.saturating_sub(began.elapsed()) / 2);
    let outcome = promotion::conclude(&product, &marks, token, position, within).await?;
    server.state.set(Flag::Strayed, false).map(|()| format!("promoted; {outcome}"))
}

async fn end_recovery_in_time(server: &Server, must_wait: bool) -> Result<bool> {
    tokio::select! {
        promoted = end_recovery(server, must_wait, Duration::ZERO) => promoted,
        // A restore needs its archive. Any other standby has every acknowledged commit in its own WAL.
        () = archive_hangs(server), if !server.is_restored() => {
            outln!("restore_command hangs; restarting the standby without the WAL archive");
            bypass::restart(server).await?;
            end_recovery(server, must_wait, AGENT_WITHIN).await
        }
    }
}

async fn archive_hangs(server: &Server) {
    loop {
        sleep(LOOK_AT_ARCHIVE_EVERY).await;
        if bypass::restoring_for(server).is_ok_and(|lasted| lasted > Some(bypass::HANGS_AFTER)) {
            return;
        }
    }
}

/// Promotes the server. Returns whether it runs with the limits of its last primary.
async fn end_recovery(server: &Server, must_wait: bool, absent_for: Duration) -> Result<bool> {
    bypass::await_effect(server).await?;
    Ok(match server.connect_when_up(absent_for).await? {
        Some(session) if !session.is_in_recovery().await? => false,
        Some(session) => promote_in(&session, must_wait).await?,
        // The agent creates the slot.
        None => {
            let names = if must_wait { NAME } else { "" };
            let settings =
                [("wal_retrieve_retry_interval", RETRY_AT_ONCE), ("synchronous_standby_names", names)];
            server.promote_by_signal(&settings).await?;
            let options = server.read("postmaster.opts")?;
            INHERITED_LIMITS.iter().any(|(setting, _)| options.contains(&format!("--{setting}=")))
        }
    })
}

async fn promote_in(session: &Session, must_wait: bool) -> Result<bool> {
    session.ensure_slot(NAME).await?;
    session.run(&format!("ALTER SYSTEM SET wal_retrieve_retry_interval = '{RETRY_AT_ONCE}'")).await?;
    // This also makes the last setting take effect.
    session.set_synchronous(must_wait).await?;
    let sql = format!("SELECT pg_promote(false), {} IS NOT NULL", raised_limits_sql());
    let has_inherited_limits = session.run(&sql).await?.is_true(1);
    let mut dismiss_at = Instant::now() + READERS_WITHIN;
    loop {
        if Instant::now() >= dismiss_at {
            dismiss_at = Instant::now() + READERS_WITHIN;
            // If this fails, the next poll finds the cause.
            let _ = session.run(DISMISS_READERS).await;
        }
        match session.is_in_recovery().await {
            Ok(false) => return Ok(has_inherited_limits),
            Ok(true) | Err(Error::Silent(_)) => sleep(POLL_EVERY).await,
            Err(error) => return Err(error),
        }
    }
}

pub(super) fn refuse_unusable(server: &Server) -> Result<()> {
    if server.state.has(Flag::Maintenance) {
        return Err(Error::Blocked(format!("PostgreSQL at {} is in maintenance", server.instance.pair.site)));
    }
    if !server.is_whole()? {
        return Err(Error::Blocked("the standby has no complete copy of the data yet".to_owned()));
    }
    Ok(())
}
