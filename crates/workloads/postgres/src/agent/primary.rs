//! The agent's work while the gate is open.

use std::net::IpAddr;
use std::time::Duration;

use sitegate_api::RefusalCode;
use sitegate_api::postgres::{Request, ServerRole};
use sitegate_replica::error::Error as ReplicaError;
use sitegate_replica::marks::Marks;
use sitegate_replica::policy::{Action, Phase};
use sitegate_replica::primary::{self, Observation};
use sitegate_replica::product::Product;
use sitegate_replica::report::Pass;
use sitegate_replica::rules::may_take_over;
use sitegate_replica::store::{Side, Store};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::{debug, error, warn};

use super::cancels::Watch;
use super::policy::progress::Progress;
use crate::error::{Error, Result};
use crate::peer::Peer;
use crate::processes;
use crate::product::Postgres;
use crate::replication::Sending;
use crate::server::{POLL_EVERY, Server};
use crate::settings::Settings;
use crate::sql::{NAME, Session};
use crate::state::{PrimaryPermit, RECOVERY_SIGNAL};
use crate::wal::Lsn;
use crate::{bypass, cluster, standing};

/// How often the marks are compared with the local member's copy, to notice what an operator has set.
const VIEW_EVERY: Duration = Duration::from_secs(1);
/// How long the other site may fail to confirm that it is the one that streams, before the switch starts
/// again.
const CONFIRM_WITHIN: Duration = Duration::from_secs(20);
const PROBE_DISKS_EVERY: Duration = Duration::from_secs(3);
const NOTE_EVERY: Duration = Duration::from_secs(2);

pub(super) struct Primary<'a> {
    server: &'a Server,
    marks: &'a Marks,
    pub(super) gate: PrimaryPermit,
    /// The password to set for the replication role; `None` once it is set.
    password: Option<&'a str>,
    session: Option<Session>,
    settings: Settings,
    steps: primary::Primary,
    /// Holds the one task of [`Phase::Switching`], and aborts it when dropped.
    switching: JoinSet<Result<Lsn>>,
    /// When the marks were last read.
    viewed_at: Option<Instant>,
    probed_at: Instant,
    /// The standby's position that was last recorded, and when.
    noted: Option<(Lsn, Instant)>,
    /// Whether the standby was asked to clone itself again.
    is_reinit: bool,
    progress: Progress,
    /// Whether `progress` is from this pass.
    is_observed: bool,
    /// `None` if commits never wait for the standby.
    cancels: Option<Watch<'a>>,
    /// From where the standby has streamed since it was last disqualified.
    address: Option<IpAddr>,
    /// Why the last switch has failed.
    trouble: Option<String>,
}

impl<'a> Primary<'a> {
    pub(super) fn new(server: &'a Server, marks: &'a Marks, gate: PrimaryPermit, password: &'a str) -> Self {
        Self {
            server,
            marks,
            gate,
            password: Some(password),
            session: None,
            settings: Settings::default(),
            steps: primary::Primary::new(gate.token),
            switching: JoinSet::new(),
            viewed_at: None,
            probed_at: Instant::now(),
            noted: None,
            is_reinit: false,
            progress: Progress::new(Instant::now()),
            is_observed: false,
            cancels: server.instance.max_lag.is_none().then(|| Watch::new(&server.state)),
            address: None,
            trouble: None,
        }
    }

    pub(super) async fn pass(&mut self) -> Pass {
        if self.probed_at.elapsed() >= PROBE_DISKS_EVERY {
            self.probed_at = Instant::now();
            if let Err(error) = self.server.disks().probe().await {
                error!("cannot probe the disks: {error}");
            }
        }
        let session = match self.session.take() {
            Some(session) => session,
            None => match self.connect().await {
                Ok(Some(session)) => session,
                Ok(None) => return Pass::new(ServerRole::Standby).busy(),
                // The `status` hook reports a primary that is down.
                Err(Error::NotRunning | Error::NotReady) => {
                    return Pass::new(ServerRole::Stopped).busy();
                }
                Err(error) => return Pass::new(ServerRole::Primary).failing(&error),
            },
        };
        let result = self.replicate_and_watch(&session).await;
        let finding = Pass {
            lag: self.progress.lag(),
            replay_lag: self.progress.last.and_then(|sending| sending.unreplayed),
            problem: self
                .stall()
                .or_else(|| self.doubt())
                .or_else(|| self.settings.problem())
                .or_else(|| self.trouble.clone()),
            pending_restart: self.settings.pending_restart.clone(),
            ..Pass::new(ServerRole::Primary)
        };
        match result {
            Ok(()) => {
                self.session = Some(session);
                let is_switching =
                    matches!(self.steps.phase, Phase::Unknown | Phase::Switching | Phase::Waiting(_));
                let is_urgent = self.cancels.as_ref().is_some_and(Watch::is_urgent)
                    && self.progress.last.is_some_and(|sending| sending.is_synchronous);
                let is_busy =
                    is_urgent || (is_switching && !self.is_gone() && self.server.instance.max_lag.is_none());
                Pass { is_busy, ..finding }
            }
            Err(error @ Error::Replica(ReplicaError::Refused { code: RefusalCode::StaleToken, .. })) => {
                error!("another lease has begun, and this site has not fenced; killing the primary");
                finding.failing(&processes::kill_all(self.gate.directory).await.err().unwrap_or(error))
            }
            Err(error) => finding.failing(&error),
        }
    }

    /// Connects to the primary; `None` until the promotion.
    async fn connect(&self) -> Result<Option<Session>> {
        let session = self.server.connect().await?;
        Ok((!session.is_in_recovery().await?).then_some(session))
    }

    /// Commits are cancelled just when [`replicate`](Self::replicate) waits for a quorum, so they are watched beside it.
    async fn replicate_and_watch(&mut self, session: &Session) -> Result<()> {
        let Some(mut cancels) = self.cancels.take() else { return self.replicate(session).await };
        self.is_observed = false;
        let result = tokio::select! {
            result = self.replicate(session) => result,
            never = cancels.run(session) => never,
        };
        let observed =
            cancels.observe(session, self.progress.last.filter(|_| self.is_observed && result.is_ok())).await;
        self.cancels = Some(cancels);
        result.and(observed)
    }

    async fn replicate(&mut self, session: &Session) -> Result<()> {
        let viewed = self.refresh_marks().await;
        // Without the lock, a hook is at work. The session ends with the server, so all that follows concerns
        // this lease.
        let Ok(_lock) = self.server.state.lock(Duration::ZERO).await else { return Ok(()) };
        if self.server.state.gate()? != Some(self.gate) {
            return Ok(());
        }
        self.settings.refresh(session).await?;
        let sending = Sending::of(session).await?;
        self.progress.observe(Instant::now(), sending);
        self.is_observed = true;
        self.address = self.address.or(sending.address);
        self.note_acknowledged(sending);
        if let Some(switched) = self.switching.try_join_next() {
            let switched = switched.unwrap_or_else(|error| Err(Error::Blocked(error.to_string())));
            self.trouble = switched.as_ref().err().map(ToString::to_string);
            self.steps.switched(switched.as_ref().ok().map(|position| position.0));
            switched?;
        }
        if self.viewed_at.is_none() {
            return viewed;
        }
        let seen = Observation {
            is_synchronous: sending.is_synchronous,
            position: Some(sending.flushed.0),
            standby: sending.standby.map(|position| position.0),
            confirmed: self.progress.confirmed(),
            lag: sending.lag(),
            waited: self.progress.waited(Instant::now()),
            is_gone: self.is_gone() || self.is_closed().await,
            // Another replica may have taken the slot while the standby was away.
            is_in_doubt: self.is_reinit
                || self.doubt().is_some()
                || sending.address.is_some_and(|it| Some(it) != self.address),
        };
        let product = Postgres { server: self.server, session: Some(session) };
        let stepped = self.steps.step(&product, self.marks, seen).await;
        if self.steps.phase != Phase::Switching {
            self.switching = JoinSet::new();
        }
        if stepped? == Some(Action::Switch) {
            self.switching.spawn(switch(self.server.clone()));
        }
        if self.steps.phase == Phase::Alone {
            self.address = sending.address;
        }
        if sending.slot.is_none() {
            warn!("the standby's slot is missing or has exceeded max_slot_wal_keep_size; creating it again");
            session.ensure_slot(NAME).await?;
        }
        if let Some(password) = self.password {
            session.run(&role_statements(password)).await?;
            session.run(&cluster::record_sql(cluster::system(self.server)?)).await?;
            bypass::end(self.server)?;
            // An earlier release has left this file after a restore.
            self.server.remove(RECOVERY_SIGNAL)?;
            self.password = None;
        }
        viewed
    }

    /// Keeps the record by which a later rewind notices that the next primary has lost confirmed commits.
    fn note_acknowledged(&mut self, sending: Sending) {
        let is_due = |position: &Lsn| {
            self.noted.is_none_or(|(noted, at)| noted != *position && at.elapsed() >= NOTE_EVERY)
        };
        let Some(position) = sending.standby.filter(|_| sending.is_synchronous).filter(is_due) else {
            return;
        };
        self.noted = Some((position, Instant::now()));
        if let Err(error) = standing::note_acknowledged(&self.server.state, position) {
            debug!("cannot record the standby's position: {error}");
        }
    }

    /// Reads the marks again.
    async fn refresh_marks(&mut self) -> Result<()> {
        if self.viewed_at.is_some_and(|at| at.elapsed() < VIEW_EVERY) {
            return Ok(());
        }
        // A member that hangs must not keep the lag limit from being enforced.
        let viewed = tokio::time::timeout(VIEW_EVERY, self.marks.view())
            .await
            .map_or(Err(Error::Silent("sitegated")), |viewed| Ok(viewed?));
        let view = viewed.inspect_err(|_| self.viewed_at = self.viewed_at.map(|_| Instant::now()))?;
        self.is_reinit =
            view.unanswered(&self.server.instance.pair.peer).map(Request::of) == Some(Request::Reinit);
        self.viewed_at = Some(Instant::now());
        self.steps.follow(self.marks, view.own.as_ref(), view.peer.as_ref()).await?;
        // A `yes` from before a major upgrade refers to the old cluster until it is replaced.
        let system = cluster::system(self.server)?;
        let peer_system =
            view.peer_system.map(|it| if may_take_over(view.peer.as_ref()) { system } else { it });
        for (side, stored) in [(Side::Own, view.own_system), (Side::Peer, peer_system)] {
            if stored != Some(system) {
                self.marks.store.write_system(side, self.gate.token, system).await?;
            }
        }
        Ok(())
    }

    fn is_gone(&self) -> bool {
        self.progress.has_stalled(Instant::now(), self.server.instance.standby_timeout)
    }

    /// Whether the standby's connection is closed while the primary works. A primary that is crashing or
    /// shutting down closes the connection too, and the standby must then stay in sync. Such a primary
    /// accepts no session.
    async fn is_closed(&self) -> bool {
        !self.server.instance.is_strict
            && self.progress.blocks_commits(Instant::now())
            && matches!(self.server.connect().await, Ok(_) | Err(Error::Full))
    }

    fn stall(&self) -> Option<String> {
        let peer = &self.server.instance.pair.peer;
        if self.server.instance.is_strict && self.is_gone() {
            return Some(format!(
                "NO COMMIT SUCCEEDS until {peer} streams again; to go on alone, set mode = \"sync\" in fenced.toml, and reload"
            ));
        }
        // The members report a lost standby themselves.
        self.steps
            .stall(Postgres::new(self.server).terms(), peer)
            .filter(|_| self.progress.confirmed().is_some())
    }

    /// Why commits may be acknowledged without the standby.
    fn doubt(&self) -> Option<String> {
        let unsynchronized =
            self.settings.unsynchronized.clone().filter(|_| self.server.instance.max_lag.is_none());
        let namesake = self.progress.last.filter(|sending| sending.has_namesake).map(|_| {
            format!(
                "another replica has application_name={NAME}, and confirms commits in place of {}; find it in pg_stat_replication, \
                 and rename it",
                self.server.instance.pair.peer
            )
        });
        namesake.or(unsynchronized)
    }
}

/// Makes commits wait for the standby. Returns [`last_unsynchronized`] once the other site itself confirms
/// that position, because any replica can have its name and its slot.
async fn switch(server: Server) -> Result<Lsn> {
    let position = last_unsynchronized(&server).await?;
    let began = Instant::now();
    loop {
        let why = match Peer(&server).received().await {
            Ok(received) if received >= position => return Ok(position),
            Ok(_) => "it does not catch up".to_owned(),
            Err(error) => error.to_string(),
        };
        if began.elapsed() > CONFIRM_WITHIN {
            return Err(Error::Blocked(format!(
                "cannot confirm that {} has the WAL: {why}",
                server.instance.pair.peer
            )));
        }
        sleep((began.elapsed() / 4).clamp(POLL_EVERY, VIEW_EVERY)).await;
    }
}

/// After the synchronous setting was made: a position beyond which every commit waits for the standby.
///
/// Commits wait only once the checkpointer has read the setting, whatever `pg_stat_replication` shows. A new
/// session that has the setting proves that the postmaster has signalled the checkpointer, which handles
/// signals between two checkpoints.
async fn last_unsynchronized(server: &Server) -> Result<Lsn> {
    loop {
        let session = server.connect().await?;
        if Sending::of(&session).await?.is_synchronous {
            session.checkpoint().await?;
            session.checkpoint().await?;
            let sending = Sending::of(&session).await?;
            return sending.is_synchronous.then_some(sending.flushed).ok_or(Error::NotReady);
        }
        sleep(POLL_EVERY * 10).await;
    }
}

/// Creates the role with which the other site streams, clones and rewinds. The functions are those that
/// `pg_rewind` needs.
fn role_statements(password: &str) -> String {
    let verifier = postgres_protocol::password::scram_sha_256(password.as_bytes());
    format!(
        "DO $$ BEGIN CREATE ROLE {NAME}; EXCEPTION WHEN duplicate_object THEN END $$;
         ALTER ROLE {NAME} LOGIN REPLICATION PASSWORD '{verifier}';
         GRANT pg_checkpoint TO {NAME};
         GRANT CONNECT ON DATABASE postgres TO {NAME};
         GRANT EXECUTE ON FUNCTION pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean), pg_read_binary_file(text),
             pg_read_binary_file(text, bigint, bigint, boolean) TO {NAME}"
    )
}
