//! The work that shortens a hand-over, and that the primary can do while it serves.

use std::path::Path;
use std::time::Duration;

use sitegate_replica::catch_up::{Limits, SHORT, while_gaining};
use sitegate_replica::failure::skip_catch_up;

use crate::commits;
use crate::error::Result;
use crate::replication::Sending;
use crate::server::{ARCHIVE_WITHIN, Server};
use crate::sql::Session;

/// A lag that the standby makes up during the shutdown without a noticeable pause.
const SMALL_LAG_BYTES: u64 = 1 << 20;
/// A checkpoint that takes longer makes a move no better than a failover.
const CHECKPOINT_WITHIN: Duration = Duration::from_secs(30);

/// Repeats checkpoints until one is short. A primary that does not work is left to the stop.
pub(crate) async fn catch_up(data_dir: &Path) -> Result<String> {
    let server = Server::published(data_dir)?;
    if let Some(trouble) = server.disks().trouble().await {
        return Ok(skip_catch_up(&trouble, server.instance.max_lag.is_some())?);
    }
    let session = match server.connect().await {
        Ok(session) if !commits::have_hung(&session).await => session,
        _ => return Ok("the primary does not work, so there is nothing to catch up".to_owned()),
    };
    // The archiver may keep up as well as it can, and still delay every round.
    drain_archive(&server, &session).await?;
    let limits = Limits { short: SHORT, tolerable: CHECKPOINT_WITHIN };
    limits.converge(async || flush(&server, &session).await).await
}

/// Lets the archiver, the disk and the standby reduce their backlogs.
pub(super) async fn shorten_shutdown(server: &Server, session: &Session) -> Result<()> {
    drain_archive(server, session).await?;
    flush(server, session).await
}

/// Lets the archiver reduce its backlog for as long as that shrinks. Both sites would recycle the rest.
async fn drain_archive(server: &Server, session: &Session) -> Result<()> {
    let works = "SELECT current_setting('archive_mode') <> 'off' AND (last_failed_time > coalesce(last_archived_time, '-infinity')) IS NOT TRUE
                     AND current_setting('archive_command') || current_setting('archive_library') <> ''
                 FROM pg_stat_archiver";
    let unarchived = async || {
        let count = server.unarchived()? as u64;
        Ok((count > 0 && !server.is_archiver_stuck() && session.run(works).await?.is_true(0))
            .then_some(count))
    };
    while_gaining(ARCHIVE_WITHIN, unarchived).await
}

/// Writes the dirty pages, and lets a standby receive and replay its WAL for as long as it gains.
async fn flush(server: &Server, session: &Session) -> Result<()> {
    session.checkpoint().await?;
    let behind = async || {
        let sending = Sending::of(session).await?;
        let lag = sending.standby.and(sending.lag());
        Ok(lag.map(|lag| lag + sending.unreplayed.unwrap_or(0)).filter(|bytes| *bytes > SMALL_LAG_BYTES))
    };
    while_gaining(server.instance.standby_timeout, behind).await
}
