//! A data directory's control file, as `pg_controldata` prints it in the C locale.

use std::str::FromStr;

use crate::error::{Error, Result};
use crate::wal::Lsn;

/// The settings that a standby must have at least as high as its last primary, each with its name in the
/// control file.
pub(crate) const INHERITED_LIMITS: [(&str, &str); 5] = [
    ("max_connections", "max_connections setting"),
    ("max_worker_processes", "max_worker_processes setting"),
    ("max_wal_senders", "max_wal_senders setting"),
    ("max_prepared_transactions", "max_prepared_xacts setting"),
    ("max_locks_per_transaction", "max_locks_per_xact setting"),
];

/// The settings that end replay early. A standby with one of them confirms WAL that it never applies.
pub(crate) const RECOVERY_TARGETS: [&str; 5] = [
    "recovery_target",
    "recovery_target_lsn",
    "recovery_target_name",
    "recovery_target_time",
    "recovery_target_xid",
];

/// An SQL expression: the options with which the server was started to raise these limits, sorted and with
/// spaces between them.
pub(crate) fn raised_limits_sql() -> String {
    let names = INHERITED_LIMITS.map(|(setting, _)| format!("'{setting}'")).join(", ");
    format!(
        "(SELECT string_agg('--' || name || '=' || setting, ' ' ORDER BY name COLLATE \"C\") FROM pg_settings
          WHERE source = 'command line' AND name IN ({names}))"
    )
}

#[derive(Debug)]
pub(crate) struct Control(pub(crate) String);

impl Control {
    pub(crate) fn field<T: FromStr>(&self, name: &'static str) -> Result<T> {
        let text = self
            .0
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
            .unwrap_or_default()
            .trim();
        text.parse().map_err(|_| Error::Unexpected { what: name, text: text.to_owned() })
    }

    /// The system identifier, which is the same in all copies of one cluster.
    pub(crate) fn system(&self) -> Result<u64> {
        self.field("Database system identifier")
    }

    pub(crate) fn segment_bytes(&self) -> Result<u64> {
        self.field("Bytes per WAL segment")
    }

    pub(crate) fn has_state(&self, state: &str) -> bool {
        self.field::<String>("Database cluster state").is_ok_and(|found| found == state)
    }

    /// Whether it is a standby that has all that a base backup or a rewind needs.
    pub(crate) fn can_be_promoted(&self) -> bool {
        self.has_state("in archive recovery")
            && self.field("Backup start location").is_ok_and(|start: Lsn| start == Lsn(0))
    }

    /// Where the shutdown checkpoint begins, if a primary has written one.
    pub(crate) fn shutdown_checkpoint(&self) -> Option<Lsn> {
        self.field("Latest checkpoint location").ok().filter(|_| self.has_state("shut down"))
    }

    /// A timeline and a position that the server has certainly reached.
    pub(crate) fn reached(&self) -> Result<(u32, Lsn)> {
        let checkpoint: Lsn = self.field("Latest checkpoint location")?;
        let timeline = self.field::<u32>("Latest checkpoint's TimeLineID")?;
        Ok((
            timeline.max(self.field("Min recovery ending loc's timeline")?),
            Lsn(checkpoint.0 + 1).max(self.field("Minimum recovery ending location")?),
        ))
    }
}
