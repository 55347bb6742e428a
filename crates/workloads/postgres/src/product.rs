//! The server as the engine's [`Product`].

use serde_json::{Value, json};
use sitegate_api::postgres::{Copied, PORT};
use sitegate_replica::product::{Product, Standing, Surroundings, Terms, kept_problem};
use sitegate_replica::store::View;

use crate::error::{Error, Result};
use crate::peer::Peer;
use crate::replication::Sending;
use crate::server::Server;
use crate::sql::Session;
use crate::state::Flag;
use crate::wal::Lsn;
use crate::{archive, bypass, cluster, kept, standing};

/// More than a checkpoint record with a page header. A position further on is in other WAL.
const CHECKPOINT_BYTES_MAX: u64 = 512;

/// The server, with the session that the work began with. That session ends with the server, so nothing that is
/// done through it reaches the server of another lease.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Postgres<'a> {
    pub(crate) server: &'a Server,
    pub(crate) session: Option<&'a Session>,
}

impl<'a> Postgres<'a> {
    pub(crate) fn new(server: &'a Server) -> Self {
        Self { server, session: None }
    }
}

impl Product for Postgres<'_> {
    type Error = Error;

    fn terms(&self) -> Terms {
        let instance = &self.server.instance;
        Terms {
            max_lag: instance.max_lag,
            is_strict: instance.is_strict,
            standby_timeout: instance.standby_timeout,
            hand_over_within: instance.standby_timeout,
        }
    }

    async fn admit(&self, marked: Option<u64>, _is_forced: bool) -> Result<u64> {
        cluster::refuse_foreign(self.server, self.session, marked).await?;
        cluster::system(self.server)
    }

    /// The promotion replays the WAL, and reads the archive only if that may have commits which the standby lacks.
    async fn drain(&self, is_forced: bool) -> Result<()> {
        let is_handed_over = std::env::var("SITEGATE_PROOF").is_ok_and(|proof| proof == "receipt");
        let is_complete =
            !is_forced && !self.is_restored() && (self.server.instance.max_lag.is_none() || is_handed_over);
        if !is_complete || self.server.is_original_primary().await {
            return bypass::end(self.server);
        }
        match self.session {
            Some(session) if archive::restore_command(session).await?.is_none() => Ok(()),
            _ => bypass::skip_restores(self.server),
        }
    }

    async fn compare(&self) -> Standing {
        let Some(session) = self.session else { return Standing::Unknown };
        standing::of_peer(self.server, session).await.unwrap_or(Standing::Unknown)
    }

    fn is_restored(&self) -> bool {
        self.server.is_restored()
    }

    /// A server writes the history file of its new timeline before it accepts a write.
    async fn fingerprint(&self) -> Result<Option<Value>> {
        let histories = self.server.list("pg_wal")?.into_iter().filter(|name| name.ends_with(".history"));
        Ok(Some(json!({ "system": cluster::system(self.server)?, "newest_history": histories.max() })))
    }

    async fn abort_promotion(&self) -> Result<()> {
        self.server.state.fence().await.map(drop)
    }

    async fn set_synchronous(&self, is_synchronous: bool) -> Result<()> {
        self.session.ok_or(Error::NotRunning)?.set_synchronous(is_synchronous).await
    }

    /// This takes two checkpoints.
    async fn synchronous_from(&self) -> Result<Option<u64>> {
        Ok(None)
    }

    /// The shutdown checkpoint is the last record.
    async fn last_position(&self) -> Result<u64> {
        let checkpoint = self.server.control().await?.shutdown_checkpoint();
        checkpoint
            .map(|Lsn(begin)| begin + 1)
            .ok_or_else(|| Error::Blocked("the shutdown was not clean".to_owned()))
    }

    /// Without a session the primary has been shut down, so the other site is asked.
    async fn has_received(&self, position: u64) -> Result<bool> {
        if let Some(session) = self.session {
            return Ok(Sending::of(session).await?.standby >= Some(Lsn(position)));
        }
        let received = Peer(self.server).received().await?;
        if received.bytes_since(Lsn(position)) >= CHECKPOINT_BYTES_MAX {
            return Err(Error::Blocked(format!("it is at {received}, beyond the shutdown checkpoint")));
        }
        Ok(received.0 >= position)
    }

    fn is_replicated(&self) -> bool {
        self.server.state.has(Flag::Replicated)
    }

    fn set_replicated(&self, is_replicated: bool) -> Result<()> {
        self.server.state.set(Flag::Replicated, is_replicated)
    }

    fn anchors(&self) -> Vec<std::path::PathBuf> {
        vec![self.server.data_dir().join("global/pg_control")]
    }

    fn surroundings(&self) -> Surroundings {
        let server = self.server;
        let ticket = &server.instance.pair.ticket;
        let maintenance = || {
            server.state.has(Flag::Maintenance).then(|| {
                format!("in maintenance, so it is neither restarted nor promoted; end that with `sitegate postgres maintenance {ticket} off`")
            })
        };
        Surroundings {
            grave: server.full_disk().or_else(maintenance),
            lasting: archive::gap(server),
            kept: kept::list(&kept::resolved(server.data_dir()))
                .first()
                .map(|path| (path.clone(), kept_problem(&path.display()))),
        }
    }

    fn attributes(&self, view: &View) -> Result<Vec<(&'static str, String)>> {
        Peer(self.server).learn_port(view)?;
        let pid_file = self.server.read("postmaster.pid").unwrap_or_default();
        Ok(pid_file.lines().nth(3).map(|port| (PORT, port.trim().to_owned())).into_iter().collect())
    }

    async fn copied(&self) -> Option<Copied> {
        let sql = "SELECT concat_ws('/', backup_streamed, backup_total) FROM pg_stat_progress_basebackup
                   JOIN pg_stat_activity USING (pid) WHERE usename = current_user ORDER BY backend_start DESC LIMIT 1";
        Copied::of(Peer(self.server).ask(sql).await.ok()?.trim())
    }
}
