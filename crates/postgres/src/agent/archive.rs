//! Closes the gap in the WAL archive that a failover would leave.
//!
//! Only a primary archives, and a standby takes all that it receives as archived. So the standby keeps, with a slot, the WAL that its
//! primary has not archived yet. Once promoted, it looks for each of those files in the archive, and gives the missing ones to its archiver.

use std::time::Duration;

use tracing::info;

use crate::error::{Error, Result};
use crate::lineage::Lineage;
use crate::peer::Peer;
use crate::server::{Server, history_file};
use crate::sql::{ARCHIVE_SLOT, Session};
use crate::wal::Lsn;

/// Where a file from the archive is put, only to be deleted.
const PROBE: &str = "pg_wal/sitegate.probe";
const RESTORE_WITHIN: Duration = Duration::from_secs(300);

/// At a streaming standby: releases the WAL that the primary has archived.
pub(super) async fn release(server: &Server, session: &Session, has_archive: bool) -> Result<()> {
    if !has_archive {
        return drop_slot(session).await;
    }
    session.ensure_slot(ARCHIVE_SLOT).await?;
    let unarchived = Peer(server).first_unarchived(server.control().await?.segment_bytes()?).await?;
    let until = format!("least('{unarchived}', pg_last_wal_replay_lsn())");
    let advance = format!(
        "SELECT pg_replication_slot_advance(slot_name, {until}) {} AND restart_lsn < {until}",
        slot()
    );
    session.run(&advance).await.map(drop)
}

/// At a primary: has the archiver store what the last primary did not. Repeating it does no harm.
pub(super) async fn complete(server: Server) -> Result<()> {
    let session = server.connect().await?;
    let sql = "SELECT restart_lsn, current_setting('restore_command'), current_setting('archive_mode') = 'on', pg_current_wal_lsn(),
                   ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint";
    let row = session.run(&format!("{sql} {}", slot())).await?;
    if let Some(restore) = row.get::<String>(1).filter(|command| !command.is_empty() && row.is_true(2)) {
        let timeline = row.require(4)?;
        let lineage = Lineage::new(timeline, &server.read(&history_file(timeline))?, row.require(3)?)?;
        let missing = find_missing(&server, &lineage, row.get(0).unwrap_or_default(), &restore).await?;
        for name in &missing {
            server.write(&format!("pg_wal/archive_status/{name}.ready"), "")?;
            server.remove(&format!("pg_wal/archive_status/{name}.done"))?;
        }
        if !missing.is_empty() {
            info!("archiving {} files that {} has not archived", missing.len(), server.instance.peer);
        }
    }
    drop_slot(&session).await
}

/// The files of earlier timelines, from position `from` on, that are here and not in the archive.
async fn find_missing(server: &Server, lineage: &Lineage, from: Lsn, restore: &str) -> Result<Vec<String>> {
    let (segment_bytes, mut missing) = (server.control().await?.segment_bytes()?, Vec::new());
    // A restore finds the latest timeline only through an unbroken series of history files.
    for (timeline, _) in lineage.forks.iter().rev() {
        let name = format!("{timeline:08X}.history");
        if !server.data_dir().join(history_file(*timeline)).exists()
            || is_archived(server, restore, &name).await?
        {
            break;
        }
        missing.push(name);
    }
    let mut files = server.wal_files()?;
    files.sort();
    for (timeline, segment) in files {
        let name = format!("{timeline:08X}{segment}");
        if segment >= from.segment(segment_bytes)
            && lineage.has_finished(timeline, &segment, segment_bytes)
            && !is_archived(server, restore, &name).await?
        {
            missing.push(name);
        }
    }
    Ok(missing)
}

/// Many archive commands fail for ever on a file that is there already, so only missing ones may be repeated.
async fn is_archived(server: &Server, restore: &str, name: &str) -> Result<bool> {
    let mut command = server.owner.command("/bin/sh".as_ref());
    command.args(["-c", &filled_in(restore, name)]).current_dir(server.data_dir());
    command.envs(server.instance.layout.environment(&server.owner));
    let restored = server.owner.output("restore_command", command, RESTORE_WITHIN).await;
    server.remove(PROBE)?;
    match restored {
        Err(Error::Program { .. }) => Ok(false),
        restored => restored.map(|_| true),
    }
}

/// `restore` with the placeholders that PostgreSQL has for it. `%r` is as when no restart point is known.
fn filled_in(restore: &str, name: &str) -> String {
    let fill = |part: &str| part.replace("%f", name).replace("%p", PROBE).replace("%r", &"0".repeat(24));
    restore.split("%%").map(fill).collect::<Vec<_>>().join("%")
}

fn slot() -> String {
    format!("FROM pg_replication_slots WHERE slot_name = '{ARCHIVE_SLOT}'")
}

async fn drop_slot(session: &Session) -> Result<()> {
    session.run(&format!("SELECT pg_drop_replication_slot(slot_name) {}", slot())).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_doubled_percent_sign_is_no_placeholder() {
        assert_eq!(
            filled_in("get %f \"%p\" 5%%f", "2.history"),
            "get 2.history \"pg_wal/sitegate.probe\" 5%f"
        );
    }
}
