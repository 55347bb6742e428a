//! The state of replication, as the local server reports it.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::control::RECOVERY_TARGETS;
use crate::error::Result;
use crate::sql::{NAME, Session};
use crate::wal::Lsn;

/// So much WAL is replayed without a noticeable pause.
const REPLAYED_AT_ONCE_BYTES: u64 = 16 << 20;

/// The slots that a standby has from its time as primary. They would keep WAL for ever, and PostgreSQL cannot
/// copy a logical slot over one of its name. The columns for that exist since version 17.
pub(crate) fn leftover_slots_sql() -> String {
    format!(
        "FROM pg_replication_slots slot WHERE NOT active
            AND (slot_name = '{NAME}' OR to_jsonb(slot) @> '{{\"failover\": true, \"synced\": false}}')"
    )
}

/// The state of replication at a primary.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sending {
    /// Whether this session's configuration makes commits wait for the standby.
    pub(crate) is_synchronous: bool,
    pub(crate) flushed: Lsn,
    /// How far the standby has flushed, if it is connected.
    pub(crate) standby: Option<Lsn>,
    /// The bytes that the standby has received and not replayed, if it is connected.
    pub(crate) unreplayed: Option<u64>,
    /// The address from which the standby is connected.
    pub(crate) address: Option<IpAddr>,
    /// Whether a sender that lacks the standby's slot has its name, and so confirms commits in its place.
    pub(crate) has_namesake: bool,
    /// How far the standby had flushed when it was last connected; `None` without a usable slot.
    pub(crate) slot: Option<Lsn>,
    /// Identifies the oldest statement whose commit waits for the standby, if there is one.
    pub(crate) waiter: Option<u64>,
}

impl Sending {
    /// Queries the primary. A diverged standby reports a position in its own WAL, so WAL that it was not sent
    /// does not count.
    pub(crate) async fn of(session: &Session) -> Result<Self> {
        let sql = format!(
            "WITH slot AS (SELECT * FROM pg_replication_slots WHERE slot_name = '{NAME}'),
                named AS (SELECT *, pid IN (SELECT active_pid FROM slot) IS TRUE AS has_slot FROM pg_stat_replication
                          WHERE lower(application_name) = '{NAME}' AND flush_lsn IS NOT NULL)
             SELECT current_setting('synchronous_standby_names') = '{NAME}', pg_current_wal_flush_lsn(), least(flush_lsn, sent_lsn),
                (SELECT restart_lsn FROM slot WHERE wal_status <> 'lost'), host(client_addr),
                EXISTS (SELECT FROM named WHERE NOT has_slot AND state IN ('catchup', 'streaming')), flush_lsn - replay_lsn,
                (SELECT (extract(epoch FROM min(coalesce(query_start, backend_start))) * 1e6)::bigint FROM pg_stat_activity
                 WHERE wait_event = 'SyncRep')
             FROM (SELECT) one LEFT JOIN named ON has_slot AND state IN ('catchup', 'streaming')"
        );
        let row = session.run(&sql).await?;
        Ok(Self {
            is_synchronous: row.is_true(0),
            flushed: row.require(1)?,
            standby: row.get(2),
            slot: row.get(3),
            address: row.get(4),
            has_namesake: row.is_true(5),
            unreplayed: row.get(6),
            waiter: row.get(7),
        })
    }

    /// The bytes of WAL that the standby lacks.
    pub(crate) fn lag(&self) -> Option<u64> {
        self.standby.or(self.slot).map(|standby| self.flushed.bytes_since(standby))
    }
}

/// The commits that wait for the standby, and the positions just afterwards.
#[derive(Clone, Debug, Default)]
pub(crate) struct Waits {
    /// A name for each that no later commit has.
    pub(crate) commits: BTreeSet<String>,
    pub(crate) standby: Lsn,
    pub(crate) flushed: Lsn,
}

impl Waits {
    /// Queries the primary. `known` is a recent state if no commit has been waiting, which spares the query.
    pub(crate) async fn of(session: &Session, known: Option<Sending>) -> Result<Self> {
        let (commits, sending) = match known.filter(|it| it.waiter.is_none()) {
            Some(sending) => (String::new(), sending),
            None => {
                let sql = "SELECT string_agg(concat_ws(':', pid, backend_xid, extract(epoch FROM query_start)), ' ')
                           FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
                (session.run(sql).await?.get(0).unwrap_or_default(), Sending::of(session).await?)
            }
        };
        Ok(Self {
            commits: commits.split_whitespace().map(str::to_owned).collect(),
            standby: sending.standby.or(sending.slot).unwrap_or_default(),
            flushed: sending.flushed,
        })
    }
}

/// The state of replication at a standby.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Receiving {
    pub(crate) is_streaming: bool,
    pub(crate) replayed: Lsn,
    /// The bytes that it has received and not replayed.
    pub(crate) unreplayed: u64,
    /// Whether the standby has [leftover slots](leftover_slots_sql).
    pub(crate) has_slot: bool,
    /// Whether the standby was started with a recovery target.
    pub(crate) has_target: bool,
    /// Whether replay is paused: by an operator, by a limit that the primary has raised, or at the recovery
    /// target.
    pub(crate) is_paused: bool,
    /// Whether the standby has replayed all WAL that it can find, and waits for more.
    pub(crate) is_starved: bool,
}

impl Receiving {
    /// The bytes that it has not replayed, unless they are too few to delay a promotion.
    pub(crate) fn backlog(&self) -> u64 {
        if self.unreplayed > REPLAYED_AT_ONCE_BYTES { self.unreplayed } else { 0 }
    }

    /// Queries the standby. One that has replayed beyond what it receives is on another timeline.
    pub(crate) async fn of(session: &Session) -> Result<Self> {
        let targets = RECOVERY_TARGETS.map(|name| format!("current_setting('{name}')")).join(" || ");
        let sql = format!(
            "SELECT pg_last_wal_replay_lsn(), (SELECT latest_end_lsn FROM pg_stat_wal_receiver WHERE status = 'streaming'),
                EXISTS (SELECT {}), {targets} <> '', pg_last_wal_receive_lsn(),
                CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused() END,
                (SELECT wait_event IN ('RecoveryRetrieveRetryInterval', 'RecoveryWalStream') FROM pg_stat_activity
                 WHERE backend_type = 'startup')",
            leftover_slots_sql()
        );
        let row = session.run(&sql).await?;
        let replayed: Lsn = row.require(0)?;
        Ok(Self {
            is_streaming: row.get(1) >= Some(replayed),
            replayed,
            unreplayed: row.get(4).unwrap_or(replayed).bytes_since(replayed),
            has_slot: row.is_true(2),
            has_target: row.is_true(3),
            is_paused: row.is_true(5),
            is_starved: row.is_true(6),
        })
    }
}
