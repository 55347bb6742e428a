//! Reads back the settings that the agent relies on, which can change at any reload.

use std::time::Duration;

use tokio::time::Instant;

use crate::error::{Error, Result};
use crate::server::Server;
use crate::sql::Session;
use crate::startup;

const READ_EVERY: Duration = Duration::from_secs(2);
/// The query for the settings. A setting that waits for a restart "could not be applied" too, and the agent's
/// sessions have their own `synchronous_commit`.
const QUERY: &str = "
    WITH files AS (SELECT * FROM pg_file_settings)
    SELECT (SELECT coalesce(sourcefile || ':' || sourceline || ': ', '') || error FROM files
            WHERE error <> 'setting could not be applied' AND error NOT LIKE '%without restarting%' ORDER BY seqno LIMIT 1),
        (SELECT lower(setting) FROM files WHERE lower(name) = 'synchronous_commit' ORDER BY seqno DESC LIMIT 1),
        current_setting('fsync') = 'on', current_setting('archive_mode') = 'on' AND current_setting('restore_command') <> '',
        (SELECT last_failed_wal FROM pg_stat_archiver WHERE last_failed_time > coalesce(last_archived_time, '-infinity')
            AND current_setting('archive_mode') <> 'off' AND NOT pg_is_in_recovery()),
        (SELECT string_agg(name, ', ' ORDER BY name) FROM pg_settings WHERE pending_restart)";

/// The first mistake that a reload only logs. `pg_file_settings` cannot tell a wrong value from one that waits for a restart.
pub(crate) async fn rejected(server: &Server, session: &Session) -> Result<Option<String>> {
    let in_maps = "SELECT format('%s:%s: %s', current_setting('ident_file'), line_number, error) FROM pg_ident_file_mappings WHERE error <> ''";
    let mistake = match startup::test(server, Some(session), "reload").await {
        Err(Error::WouldNotStart(mistake)) => Some(mistake),
        _ => session.run(in_maps).await?.get(0),
    };
    Ok(mistake.map(|it| format!("PostgreSQL has rejected its configuration: {it}")))
}

/// The faults that the last reading of the settings has found.
#[derive(Debug, Default)]
pub(crate) struct Settings {
    read_at: Option<Instant>,
    /// A mistake in a configuration file.
    pub(crate) mistake: Option<String>,
    /// Why commits do not wait for the standby's disk.
    pub(crate) unsynchronized: Option<String>,
    lacks_fsync: bool,
    /// Whether only the primary archives, and the archive can be read.
    pub(crate) has_archive: bool,
    /// The file on which the archiver fails.
    unarchived: Option<String>,
    /// The settings that take effect at the next start.
    pub(crate) pending_restart: Option<String>,
}

impl Settings {
    /// Reads the settings again if that is due.
    pub(crate) async fn refresh(&mut self, session: &Session) -> Result<()> {
        if self.read_at.is_some_and(|at| at.elapsed() < READ_EVERY) {
            return Ok(());
        }
        let row = session.run(QUERY).await?;
        let waits = |value: &String| matches!(&**value, "on" | "true" | "yes" | "1" | "remote_apply");
        *self = Self {
            read_at: Some(Instant::now()),
            mistake: row.get::<String>(0).map(|error| {
                format!("PostgreSQL ignores reloads, so commits may wait for a lost standby for ever; correct {error}")
            }),
            unsynchronized: (row.get(1).filter(|value| !waits(value)))
                .map(|value| format!("synchronous_commit is {value}, so a failover would lose commits; set it to on")),
            lacks_fsync: !row.is_true(2),
            has_archive: row.is_true(3),
            unarchived: row.get(4),
            pending_restart: row.get(5),
        };
        Ok(())
    }

    /// A setting that an operator has to correct at either server.
    pub(crate) fn problem(&self) -> Option<String> {
        let fsync = || {
            self.lacks_fsync.then(|| "fsync is off, so a power cut loses commits; set it to on".to_owned())
        };
        let archiver = || {
            Some(format!(
                "archiving {} fails, so WAL piles up; see the server's log",
                self.unarchived.as_ref()?
            ))
        };
        self.mistake.clone().or_else(fsync).or_else(archiver)
    }
}
