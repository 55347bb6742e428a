//! Whether a primary that answers can also commit.
//!
//! A server that flushes WAL, or has nothing to write, is left alone: a test commit at each check would keep
//! an idle server checkpointing and archiving.

use std::time::Duration;

use tokio::time::timeout;

use crate::error::{Error, Result};
use crate::server::Server;
use crate::sql::Session;
use crate::wal::Lsn;

/// The position that the last check has found flushed.
const FLUSHED: &str = "flushed";
const TEST_COMMIT: &str = "SELECT pg_logical_emit_message(true, 'sitegate', '')";

/// Whether an earlier test commit has been waiting for `seconds`. Nothing can cancel one that waits for the
/// disk.
fn is_waiting_sql(seconds: u64) -> String {
    format!(
        "EXISTS (SELECT FROM pg_stat_activity WHERE state = 'active' AND query = $${TEST_COMMIT}$$
                 AND query_start < now() - interval '{seconds} s')"
    )
}

/// Whether no WAL was flushed since the last call, although the server is trying, and a commit does not end
/// `within` that time.
pub(crate) async fn are_stalled(server: &Server, session: &Session, within: Duration) -> Result<bool> {
    let sql = format!(
        "SELECT pg_current_wal_flush_lsn(), {}, pg_current_wal_insert_lsn() > pg_current_wal_flush_lsn()
             OR EXISTS (SELECT FROM pg_stat_activity WHERE wait_event_type = 'IO')",
        is_waiting_sql(0)
    );
    let row = session.run(&sql).await?;
    let Lsn(flushed) = row.require(0)?;
    if server.state.read(FLUSHED).ok().flatten() != Some(flushed) {
        // A full /run is no fault of the server, so the error is ignored.
        let _ = server.state.write(FLUSHED, &flushed);
        return Ok(false);
    }
    if row.is_true(1) || !row.is_true(2) {
        return Ok(row.is_true(1));
    }
    match timeout(within, session.run(TEST_COMMIT)).await {
        Err(_) | Ok(Err(Error::Silent(_))) => Ok(true),
        Ok(committed) => committed.map(|_| false),
    }
}

/// Whether a test commit has been waiting for so long that a clean shutdown would not end either.
pub(crate) async fn have_hung(session: &Session) -> bool {
    session.run(&format!("SELECT {}", is_waiting_sql(2))).await.is_ok_and(|row| row.is_true(0))
}
