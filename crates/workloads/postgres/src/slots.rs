//! The operator's replication slots at a standby.

use sitegate_api::postgres::size;

use crate::error::Result;
use crate::peer::Peer;
use crate::server::Server;
use crate::sql::{ARCHIVE_SLOT, NAME, Session};

/// Names a slot without a client that keeps more WAL than the server would otherwise have, such as one from
/// its time as primary. It is not dropped, because its replica may return.
pub(crate) async fn abandoned(session: &Session) -> Result<Option<String>> {
    let sql = format!(
        "SELECT slot_name, pg_last_wal_replay_lsn() - restart_lsn FROM pg_replication_slots slot
         WHERE NOT active AND slot_name NOT IN ('{NAME}', '{ARCHIVE_SLOT}') AND NOT to_jsonb(slot) @> '{{\"synced\": true}}'
             AND pg_last_wal_replay_lsn() - restart_lsn
                 > pg_size_bytes(current_setting('max_wal_size')) + pg_size_bytes(current_setting('wal_keep_size'))
         ORDER BY restart_lsn LIMIT 1"
    );
    let row = session.run(&sql).await?;
    Ok(row.get::<String>(0).zip(row.get(1)).map(|(name, bytes)| {
        format!(
            "the unused slot {name} keeps {} of WAL; drop it with pg_drop_replication_slot('{name}')",
            size(bytes)
        )
    }))
}

/// Names a failover slot of the primary that a promotion would lose. Fails if no primary answers.
pub(crate) async fn uncopied(server: &Server, session: &Session) -> Result<Option<String>> {
    if !session.copies_slots().await? {
        return Ok(None);
    }
    let names = "SELECT string_agg(slot_name, ' ') FROM pg_replication_slots WHERE invalidation_reason IS NULL AND NOT temporary";
    let wanted = Peer(server).ask(&format!("{names} AND failover AND NOT pg_is_in_recovery()")).await?;
    let copied: String = session.run(&format!("{names} AND synced")).await?.get(0).unwrap_or_default();
    let missing = wanted.split_whitespace().find(|name| !copied.split(' ').any(|copy| copy == *name));
    Ok(missing.map(|name| {
        format!(
            "the logical slot {name} is not copied yet, so a promotion would lose it; let its consumer catch up, or drop it"
        )
    }))
}
