//! The server at the other site.
//!
//! It is reached only through PostgreSQL's own programs. Replication, base backups, rewinds and queries
//! therefore all give the `connection` setting the same meaning, with every option that libpq has for TLS and
//! authentication.

use std::os::unix::fs::chown;
use std::path::PathBuf;
use std::time::Duration;

use sitegate_api::postgres::PORT;
use sitegate_host::durable;
use sitegate_host::modes::PRIVATE_FILE;
use sitegate_replica::store::{View, value};
use tokio::time::Instant;

use crate::binding;
use crate::error::{Error, Result};
use crate::lineage::Lineage;
use crate::server::Server;
use crate::sql::{ARCHIVE_SLOT, NAME};
use crate::wal::Lsn;

const PASSWORD_FILE: &str = "pgpass";
const PORT_FILE: &str = "peer-port";
/// How long a query may take, beyond the time to connect.
const QUERY_WITHIN: Duration = Duration::from_secs(5);
const CONNECT_WITHIN_S: u32 = 3;
/// How long a connection may be silent, in seconds. Starting a job again would repeat all its work.
const SILENCE_MAX_S: u32 = 15;
const JOB_SILENCE_MAX_S: u32 = 300;
const CHECKPOINT_WITHIN: Duration = Duration::from_secs(3600);

/// Fails on a standby, which has no current WAL position.
const PRIMARY_QUERY: &str = "
    SELECT (pg_control_system()).system_identifier, timeline, pg_current_wal_lsn(),
        (SELECT min(substr(name, 9) COLLATE \"C\") FROM pg_ls_dir('pg_wal', true, false) name WHERE name ~ '^[0-9A-F]{24}$'),
        encode(pg_read_binary_file('pg_wal/' || timeline || '.history', 0, 16777216, true), 'escape')
    FROM left(pg_walfile_name(pg_current_wal_lsn()), 8) timeline";

#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer<'a>(pub(crate) &'a Server);

/// The other site's server while it is primary.
#[derive(Debug)]
pub(crate) struct Primary {
    pub(crate) system: u64,
    pub(crate) lineage: Lineage,
    /// The oldest [segment](Lsn::segment) that it still has.
    pub(crate) oldest_segment: String,
}

/// The other site's server while it is a standby.
#[derive(Debug)]
pub(crate) struct Follower {
    pub(crate) system: u64,
    /// The timeline to which it is pinned.
    pub(crate) timeline: u32,
    pub(crate) replayed: Lsn,
    pub(crate) received: Lsn,
}

impl Peer<'_> {
    /// Puts the password where libpq finds it, so that it is on no command line.
    pub(crate) fn store_password(self, password: &str) -> Result<()> {
        let path = self.0.state.runtime_file(PASSWORD_FILE);
        let line = format!("*:*:*:{NAME}:{}\n", password.replace('\\', "\\\\").replace(':', "\\:"));
        durable::replace_with_mode(&path, line.as_bytes(), PRIVATE_FILE)?;
        chown(&path, Some(self.0.owner.0.uid), None).map_err(Error::file("change the owner of", &path))
    }

    /// Notes the port that the other site has reported. Before the first base backup, this site may have no
    /// configuration to guess from.
    pub(crate) fn learn_port(self, view: &View) -> Result<()> {
        match value(&view.ticket, &self.0.instance.pair.peer, PORT).and_then(|port| port.parse::<u16>().ok())
        {
            Some(port) if port != self.port() => self.0.state.write(PORT_FILE, &port),
            _ => Ok(()),
        }
    }

    fn port(self) -> u16 {
        self.0.state.read(PORT_FILE).ok().flatten().unwrap_or(self.0.instance.port)
    }

    /// The connection string for the standby's streaming. The primary ends a connection that hangs, which
    /// would keep the slot busy.
    pub(crate) fn for_streaming(self) -> String {
        let timeout_ms =
            (self.0.instance.standby_timeout * 2).as_millis().min(i32::MAX.unsigned_abs().into());
        format!(
            "options='-c wal_sender_timeout={timeout_ms}' {} application_name={NAME}",
            self.for_programs(SILENCE_MAX_S)
        )
    }

    /// The connection string for a rewind or a base backup, which outlasts a short outage.
    pub(crate) fn for_jobs(self) -> String {
        format!(
            "options='-c wal_sender_timeout={JOB_SILENCE_MAX_S}s' {}",
            self.for_programs(JOB_SILENCE_MAX_S)
        )
    }

    /// The connection string for other programs, which must not pass for the synchronous standby.
    fn for_programs(self, silence_max_s: u32) -> String {
        let instance = &self.0.instance;
        let security = if binding::is_required(self.0) { binding::BOUND } else { "" };
        let passfile = self.0.state.runtime_file(PASSWORD_FILE).display().to_string();
        format!(
            "host={} port={} user={NAME} dbname=postgres passfile='{}' connect_timeout={CONNECT_WITHIN_S} keepalives_idle=5 \
             keepalives_interval=2 keepalives_count=3 tcp_user_timeout={silence_max_s}000 {security} {} application_name={NAME}-agent",
            instance.pair.peer_hosts.join(","),
            self.port(),
            passfile.replace('\\', "\\\\").replace('\'', "\\'"),
            instance.connection
        )
    }

    pub(crate) async fn primary(self) -> Result<Primary> {
        let text = self.ask(PRIMARY_QUERY).await?;
        let unexpected = || Error::Unexpected { what: "the primary's answer", text: text.clone() };
        let [system, timeline, end, oldest_segment, history] = text.splitn(5, '|').collect::<Vec<_>>()[..]
        else {
            return Err(unexpected());
        };
        let timeline = u32::from_str_radix(timeline, 16).map_err(|_| unexpected())?;
        Ok(Primary {
            system: system.parse::<i64>().map_err(|_| unexpected())?.cast_unsigned(),
            lineage: Lineage::new(
                timeline,
                history.trim_suffix('\n'),
                end.parse().map_err(|()| unexpected())?,
            )?,
            oldest_segment: oldest_segment.to_owned(),
        })
    }

    /// Fails on a primary, and on a standby that follows the latest timeline.
    pub(crate) async fn follower(self) -> Result<Follower> {
        let sql = "SELECT (pg_control_system()).system_identifier, current_setting('recovery_target_timeline'),
            pg_last_wal_replay_lsn(), greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) WHERE pg_is_in_recovery()";
        let text = self.ask(sql).await?;
        let read = || {
            let mut fields = text.trim().split('|');
            Some(Follower {
                system: fields.next()?.parse::<i64>().ok()?.cast_unsigned(),
                timeline: fields.next()?.parse().ok()?,
                replayed: fields.next()?.parse().ok()?,
                received: fields.next()?.parse().ok()?,
            })
        };
        read().ok_or(Error::Unexpected { what: "the standby's answer", text })
    }

    /// How far a standby has the WAL on its disk.
    pub(crate) async fn received(self) -> Result<Lsn> {
        let sql =
            "SELECT greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) WHERE pg_is_in_recovery()";
        let text = self.ask(sql).await?;
        text.trim().parse().map_err(|()| Error::Unexpected { what: "the standby's position", text })
    }

    /// A position before which the primary has archived all WAL. An earlier release keeps no slot for it.
    pub(crate) async fn first_unarchived(self, segment_bytes: u64) -> Result<Lsn> {
        let sql = format!(
            "SELECT (SELECT restart_lsn FROM pg_replication_slots WHERE slot_name = '{ARCHIVE_SLOT}'), pg_current_wal_flush_lsn(),
                (SELECT min(substr(name, 9, 16) COLLATE \"C\") FROM pg_ls_dir('pg_wal/archive_status', true, false) name
                 WHERE name ~ '^[0-9A-F]{{24}}[.]ready$')"
        );
        let text = self.ask(&sql).await?;
        let mut fields = text.trim().split('|');
        let first = fields.next().and_then(|slot| slot.parse().ok()).or_else(|| {
            // A segment is marked for the archiver only some time after its end, and the first one has the
            // number 1.
            let Lsn(flushed) = fields.next()?.parse().ok()?;
            let finished = Lsn(flushed.saturating_sub(segment_bytes).max(segment_bytes));
            Some(
                Lsn::of_segment(fields.next()?, segment_bytes)
                    .map_or(finished, |waiting| waiting.min(finished)),
            )
        });
        first.ok_or(Error::Unexpected { what: "the archiver's position", text })
    }

    /// The locations of the tablespaces that lie outside the data directory.
    pub(crate) async fn tablespaces(self) -> Result<Vec<PathBuf>> {
        let text = self.ask("SELECT pg_tablespace_location(oid) FROM pg_tablespace").await?;
        Ok(text.lines().map(PathBuf::from).filter(|path| path.is_absolute()).collect())
    }

    /// Until its first checkpoint, a new primary has its old timeline in the control file, which is where
    /// `pg_rewind` looks.
    pub(crate) async fn checkpoint(self) -> Result<()> {
        self.query("", "CHECKPOINT", CHECKPOINT_WITHIN).await.map(drop)
    }

    /// Whether the peer accepts the ordinary connection that `pg_rewind` needs.
    pub(crate) async fn admits_rewind(self) -> bool {
        self.query("", PRIMARY_QUERY, QUERY_WITHIN).await.is_ok()
    }

    /// Logs in with these further libpq `parameters`.
    pub(crate) async fn try_login(self, parameters: &str) -> Result<()> {
        self.query(&format!("replication=database {parameters}"), "SELECT", QUERY_WITHIN).await.map(drop)
    }

    /// Runs a quick query. Applications may have taken every ordinary connection, so after a refusal it tries
    /// one for replication.
    pub(crate) async fn ask(self, sql: &str) -> Result<String> {
        let began = Instant::now();
        match self.query("", sql, QUERY_WITHIN).await {
            // The server's messages may be in any language, but a refusal comes sooner than a timeout.
            Err(error @ Error::Program { .. })
                if began.elapsed().as_secs() < (CONNECT_WITHIN_S - 1).into() =>
            {
                self.query("replication=database", sql, QUERY_WITHIN).await.or(Err(error))
            }
            answer => answer,
        }
    }

    async fn query(self, parameters: &str, sql: &str, within: Duration) -> Result<String> {
        let mut psql = self.0.command("psql");
        psql.args(["--no-psqlrc", "--no-password", "--no-align", "--tuples-only", "--quiet"]);
        psql.args([
            "--dbname",
            &format!("{} {parameters}", self.for_programs(SILENCE_MAX_S)),
            "--command",
            sql,
        ]);
        let connecting =
            Duration::from_secs(u64::from(CONNECT_WITHIN_S) * self.0.instance.pair.peer_hosts.len() as u64);
        self.0.owner.output("the query at the other site", psql, connecting + within).await
    }
}
