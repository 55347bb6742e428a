//! The agent's work while the gate is closed: keep a standby running, and have it follow the primary.
//!
//! A standby starts without an upstream, and gets one only after its history has been compared with the primary's.

use std::path::PathBuf;
use std::time::Duration;

use sitegate_api::Wanted;
use sitegate_api::postgres::{InSync, ServerRole};
use tokio::time::{Instant, timeout};
use tracing::{info, warn};

use super::archive;
use super::rebuild::{Rebuild, Remedy, SHUTDOWN_WITHIN};
use super::report::{Finding, Reporter};
use crate::control::{Control, RECOVERY_TARGETS, raised_limits_sql};
use crate::error::{Error, Result};
use crate::lineage::{Lineage, Relation};
use crate::marks::{Marks, may_take_over};
use crate::peer::{Peer, Primary};
use crate::processes;
use crate::replication::{Receiving, leftover_slots_sql};
use crate::server::Server;
use crate::settings::Settings;
use crate::sql::Session;
use crate::state::{Flag, RECOVERY_SIGNAL};
use crate::wal::Lsn;

/// The pause after a failure doubles from the first of these to the second.
const RETRY_AFTER: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(5));
/// How often a streaming standby checks its mark and its settings.
const REVIEW_EVERY: Duration = Duration::from_secs(5);
const RELEASE_WITHIN: Duration = Duration::from_secs(2);
/// How long a standby must stand still before WAL that the primary lacks counts as lost: without an archive, and with one.
const STUCK_AFTER: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(60)];
/// How often a rewind may succeed without making the standby stream.
const REWINDS_MAX: u32 = 2;
const DOES_NOT_START: &str = "the standby does not start; see `journalctl -u sitegate-postgres`";

pub(super) struct Standby<'a> {
    server: &'a Server,
    marks: &'a Marks,
    reporter: &'a Reporter<'a>,
    session: Option<Session>,
    settings: Settings,
    /// Starts since the server last answered.
    starts: Backoff,
    /// Comparisons with the primary since the standby last streamed.
    comparisons: Backoff,
    /// What the last of them has found.
    trouble: Option<String>,
    rewinds: u32,
    /// Whether it was cloned, and has not streamed since.
    is_cloned: bool,
    /// The replayed position, and since when.
    position: Option<(Lsn, Instant)>,
    reviewed_at: Option<Instant>,
    /// Whether the server is left stopped on purpose.
    rests: bool,
}

#[derive(Default)]
struct Backoff {
    attempts: u32,
    not_before: Option<Instant>,
}

impl Backoff {
    /// Leaves a server that has just been started the time to write its pid file.
    fn after_start() -> Self {
        Self { attempts: 0, not_before: Some(Instant::now() + RETRY_AFTER.0) }
    }

    fn is_due(&self) -> bool {
        self.not_before.is_none_or(|at| Instant::now() >= at)
    }

    fn count(&mut self) {
        let pause = RETRY_AFTER.0.saturating_mul(2_u32.saturating_pow(self.attempts / 2));
        (self.attempts, self.not_before) =
            (self.attempts.saturating_add(1), Some(Instant::now() + pause.min(RETRY_AFTER.1)));
    }
}

impl<'a> Standby<'a> {
    pub(super) fn new(server: &'a Server, marks: &'a Marks, reporter: &'a Reporter<'a>) -> Self {
        let (starts, comparisons) = Default::default();
        Self {
            server,
            marks,
            reporter,
            session: None,
            settings: Settings::default(),
            starts,
            comparisons,
            trouble: None,
            rewinds: 0,
            is_cloned: false,
            position: None,
            reviewed_at: None,
            rests: false,
        }
    }

    pub(super) async fn pass(&mut self) -> Finding {
        self.try_pass().await.unwrap_or_else(|error| Finding::new(ServerRole::Stopped).failing(&error))
    }

    async fn try_pass(&mut self) -> Result<Finding> {
        if self.server.state.has_stray_primary()? {
            let _lock = self.server.state.lock(Duration::ZERO).await?;
            if self.server.state.has_stray_primary()? {
                warn!("PostgreSQL was started or promoted without the ticket; killing it");
                self.server.state.fence().await?;
            }
        }
        if self.server.state.has(Flag::Maintenance) {
            return self.look_on().await;
        }
        let is_whole = self.server.is_whole()?;
        let local = if is_whole { self.keep_running().await } else { Err(Error::NotRunning) };
        if local.as_ref().is_ok_and(|receiving| receiving.is_streaming && !receiving.has_target)
            && self.review().await?
        {
            (self.comparisons, self.trouble, self.rewinds, self.is_cloned) = Default::default();
            return Ok(self.streaming());
        }
        if self.comparisons.is_due() {
            self.trouble = self.follow(is_whole, &local).await.err().map(|error| error.to_string());
        }
        let finding = match local {
            _ if !is_whole => Finding::new(ServerRole::Empty),
            Ok(_) => Finding::new(ServerRole::Standby),
            Err(Error::NotRunning) if self.rests => Finding::new(ServerRole::Stopped),
            Err(Error::NotReady | Error::NotRunning) if self.starts.attempts <= 2 => {
                Finding::new(ServerRole::Standby).busy()
            }
            Err(Error::NotRunning) => Finding::new(ServerRole::Stopped).failing(&DOES_NOT_START),
            Err(error) => Finding::new(ServerRole::Stopped).failing(&error),
        };
        Ok(Finding {
            problem: finding.problem.or_else(|| self.settings.problem()).or_else(|| self.trouble.clone()),
            ..finding
        })
    }

    /// All that is done during maintenance.
    async fn look_on(&mut self) -> Result<Finding> {
        if !self.server.is_standby() && !processes::of(self.server.data_dir())?.is_empty() {
            self.server.state.note_stray()?;
        }
        let session = self.session.take();
        *self = Self::new(self.server, self.marks, self.reporter);
        // No session with a server that is no standby: it would keep `pg_upgrade` from replacing the database.
        let session = match session {
            Some(session) => Some(session),
            None if self.server.is_standby() => self.server.connect().await.ok(),
            None => None,
        };
        let Some(session) = session else { return Ok(Finding::new(ServerRole::Stopped)) };
        let is_readable = Receiving::of(&session).await.map_err(|_| Error::NotRunning)?.is_streaming;
        self.session = Some(session);
        Ok(Finding { is_readable, ..Finding::new(ServerRole::Standby) })
    }

    /// `None` while a hook is at work.
    pub(super) async fn restart_on_request(&mut self) -> Result<Option<()>> {
        let server = self.server;
        server.check_configuration().await?;
        if !self.restart(&Peer(server).for_streaming(), None, "an operator has asked for it").await? {
            return Ok(None);
        }
        let not_started = |_| Error::Blocked(DOES_NOT_START.to_owned());
        server.connect_when_up(RETRY_AFTER.1).await.map(|_| Some(())).map_err(not_started)
    }

    /// Clones the standby again. `None` until the primary, which sees the request too, has stopped waiting for it.
    pub(super) async fn reinit(&mut self) -> Result<Option<()>> {
        let server = self.server;
        if !server.instance.is_strict && may_take_over(self.marks.view().await?.own.as_ref()) {
            return Ok(None);
        }
        let primary = Peer(server).primary().await?;
        let remedy = match server.control().await {
            _ if !server.is_whole()? => Remedy::Clone,
            Ok(control) if server.state.has(Flag::Replicated) => {
                self.refuse_other_cluster(&control, &primary).map(|()| Remedy::ReplaceStale)?
            }
            _ => Remedy::ReplaceDiverged,
        };
        self.is_cloned = false;
        self.rebuild(remedy, &primary).await.map(Some)
    }

    async fn rebuild(&mut self, remedy: Remedy, primary: &Primary) -> Result<()> {
        self.session = None;
        self.rewinds += u32::from(remedy == Remedy::Rewind);
        let Self { server, marks, reporter, .. } = *self;
        Rebuild { server, marks, reporter, may_restore: !self.is_cloned }.run(remedy, primary).await?;
        self.is_cloned |= remedy != Remedy::Rewind;
        (self.starts, self.position) = (Backoff::after_start(), None);
        Ok(())
    }

    fn refuse_other_cluster(&self, control: &Control, primary: &Primary) -> Result<()> {
        if control.system()? == primary.system {
            return Ok(());
        }
        let (directory, peer) = (self.server.data_dir().display(), &self.server.instance.peer);
        Err(Error::Blocked(format!(
            "{directory} holds another cluster than {peer}; move it away, and it is cloned"
        )))
    }

    /// Such a server can neither start nor be rewound. After a clone or a rewind, it starts from its `backup_label` instead.
    fn lacks_own_checkpoint(&self, control: &Control) -> Result<bool> {
        let (directory, segment) =
            (self.server.data_dir(), control.field::<String>("Latest checkpoint's REDO WAL file")?);
        let is_missing = |path: PathBuf| path.try_exists().is_ok_and(|exists| !exists);
        Ok(is_missing(directory.join("backup_label")) && is_missing(directory.join("pg_wal").join(segment)))
    }

    fn streaming(&self) -> Finding {
        let (problem, pending_restart) = (self.settings.problem(), self.settings.pending_restart.clone());
        Finding { problem, pending_restart, is_readable: true, ..Finding::new(ServerRole::Standby) }
    }

    /// Asks the standby, and starts it if it does not run.
    async fn keep_running(&mut self) -> Result<Receiving> {
        let session = match self.session.take() {
            Some(session) => Ok(session),
            None => self.server.connect().await,
        };
        let session = match session {
            Err(Error::NotRunning) => return self.start().await.and(Err(Error::NotRunning)),
            session => session?,
        };
        let receiving = Receiving::of(&session).await?;
        self.settings.refresh(&session).await?;
        // Until the standby streams, the slot keeps the WAL that a rewind reads.
        if receiving.is_streaming
            && receiving.has_slot
            && let Ok(_lock) = self.server.state.lock(Duration::ZERO).await
            && self.server.state.gate()?.is_none()
        {
            session
                .run(&format!("SELECT pg_drop_replication_slot(slot_name) {}", leftover_slots_sql()))
                .await?;
        }
        if self.position.is_none_or(|(before, _)| before != receiving.replayed) {
            self.position = Some((receiving.replayed, Instant::now()));
        }
        (self.session, self.starts) = (Some(session), Backoff::default());
        Ok(receiving)
    }

    async fn start(&mut self) -> Result<()> {
        let server = self.server;
        if !self.starts.is_due() || server.postmaster()?.is_some() {
            return Ok(());
        }
        self.rests = self.may_rest().await;
        if self.rests {
            return Ok(());
        }
        // A target before the point of consistency ends every start.
        if self.starts.attempts > 1 && !server.is_restored() {
            self.refuse_target().await?;
        }
        let options = if self.starts.attempts > 0 { server.inherited_limits().await? } else { Vec::new() };
        let Ok(_lock) = server.state.lock(Duration::ZERO).await else { return Ok(()) };
        if server.state.gate()?.is_some() {
            return Ok(());
        }
        self.starts.count();
        // The backends of a postmaster that was killed end by themselves, unless they hang.
        if !processes::of(server.data_dir())?.is_empty() {
            return if self.starts.attempts > 2 { server.shut_down(Duration::ZERO).await } else { Ok(()) };
        }
        info!("starting the standby");
        self.comparisons = Backoff::default();
        server.start_standby("", None, &options).await
    }

    /// A primary that a revoke has shut down stays so until the next grant: `pg_upgrade` refuses a directory that was in recovery.
    async fn may_rest(&self) -> bool {
        !self.server.is_standby()
            && self.marks.view().await.is_ok_and(|view| view.ticket.wanted == Wanted::Revoked)
            && self.server.is_stopped_primary().await
    }

    /// Whether a streaming standby may go on.
    async fn review(&mut self) -> Result<bool> {
        if self.reviewed_at.is_some_and(|at| at.elapsed() < REVIEW_EVERY) {
            return Ok(true);
        }
        if self.marks.view().await.is_ok_and(|view| view.own == Some(InSync::Diverged)) {
            return Ok(false);
        }
        self.reviewed_at = Some(Instant::now());
        if let Some(session) = &self.session {
            // Until the next review, the standby only keeps more WAL.
            let _ =
                timeout(RELEASE_WITHIN, archive::release(self.server, session, self.settings.has_archive))
                    .await;
        }
        self.adapt_limits().await?;
        self.attach().await.map(|_| true)
    }

    /// Restarts a standby that has paused because the primary has raised a limit, or that has higher limits than it still needs. The
    /// first would shut down instead of being promoted, and the second would pass its limits on.
    async fn adapt_limits(&mut self) -> Result<()> {
        let (server, Some(session)) = (self.server, &self.session) else { return Ok(()) };
        let row = session.run(&format!("SELECT pg_is_wal_replay_paused(), {}", raised_limits_sql())).await?;
        let raised: String = row.get(1).unwrap_or_default();
        if !row.is_true(0) && raised.is_empty() {
            return Ok(());
        }
        let needed = server.inherited_limits().await?;
        if needed.join(" ") != raised {
            self.restart(&Peer(server).for_streaming(), None, "the primary's limits have changed").await?;
        }
        Ok(())
    }

    /// Returns false if a hook is at work.
    async fn restart(&mut self, upstream: &str, timeline: Option<&Lineage>, why: &str) -> Result<bool> {
        let server = self.server;
        let Ok(_lock) = server.state.lock(Duration::ZERO).await else { return Ok(false) };
        if server.state.gate()?.is_some() {
            return Ok(false);
        }
        info!("restarting the standby, because {why}");
        self.session = None;
        server.shut_down(SHUTDOWN_WITHIN).await?;
        server.start_standby(upstream, timeline, &server.inherited_limits().await?).await?;
        self.starts = Backoff::after_start();
        Ok(true)
    }

    /// Restarts a standby without its recovery target. One that the agent cannot remove keeps it from streaming, and so from being in sync.
    async fn drop_target(&mut self) -> Result<()> {
        let server = self.server;
        {
            let _lock = server.state.lock(Duration::ZERO).await?;
            if server.state.gate()?.is_some() {
                return Ok(());
            }
            server.attach("")?;
            server.remove(RECOVERY_SIGNAL)?;
            server.edit(&RECOVERY_TARGETS, &[])?;
        }
        self.refuse_target().await?;
        self.restart("", None, "it has a recovery target").await.map(drop)
    }

    async fn refuse_target(&self) -> Result<()> {
        let Some(name) = self.server.recovery_target().await? else { return Ok(()) };
        let file = self.server.instance.layout.config_file.display();
        Err(Error::Blocked(format!(
            "{name} is set, so the standby would not replay all WAL; remove it from {file}"
        )))
    }

    /// Returns whether the standby had another upstream, or none.
    async fn attach(&self) -> Result<bool> {
        let Ok(_lock) = self.server.state.lock(Duration::ZERO).await else { return Ok(false) };
        Ok(self.server.state.gate()?.is_none() && self.server.attach(&Peer(self.server).for_streaming())?)
    }

    /// Finds out why the standby does not stream, and removes the cause. Holds no lock while it waits for the other site, which may be lost.
    async fn follow(&mut self, is_whole: bool, local: &Result<Receiving>) -> Result<()> {
        let (server, peer) = (self.server, &self.server.instance.peer);
        let view = self.marks.view().await;
        // Without a primary there is nothing to follow, and the members report that themselves.
        let Some(view) = view.ok().filter(|view| view.ticket.holder.as_ref() == Some(peer)) else {
            self.comparisons = Backoff::default();
            return Ok(());
        };
        Peer(server).learn_port(&view)?;
        let result = async {
            let primary = Peer(server)
                .primary()
                .await
                .map_err(|error| Error::Blocked(format!("cannot follow {peer}: {error}")))?;
            let remedy = if is_whole { self.diagnose(&primary, local).await? } else { Some(Remedy::Clone) };
            let Some(remedy) = remedy else { return Ok(()) };
            self.rebuild(remedy, &primary).await
        };
        let result = result.await;
        self.comparisons.count();
        result
    }

    /// Attaches a standby that can follow, and otherwise names the remedy.
    async fn diagnose(&mut self, primary: &Primary, local: &Result<Receiving>) -> Result<Option<Remedy>> {
        let (server, peer) = (self.server, &self.server.instance.peer);
        let control = server.control().await?;
        self.refuse_other_cluster(&control, primary)?;
        if self.marks.read().await?.0.mark == Some(InSync::Diverged) {
            return Ok(Some(Remedy::ReplaceDiverged));
        }
        // Until crash recovery has read all local WAL, nobody knows where that ends.
        if local.is_err() && !control.has_state("in archive recovery") && self.starts.attempts <= 2 {
            return Ok(None);
        }
        if server.is_restored() || local.as_ref().is_ok_and(|receiving| receiving.has_target) {
            return self.drop_target().await.map(|()| None);
        }
        if matches!(local, Err(Error::NotRunning))
            && self.starts.attempts > 2
            && self.lacks_own_checkpoint(&control)?
        {
            return Ok(Some(Remedy::ReplaceDiverged));
        }
        let lineage = server.lineage(&control, local.as_ref().ok().map(|receiving| receiving.replayed))?;
        match lineage.relation_to(&primary.lineage) {
            Relation::Diverged if self.rewinds < REWINDS_MAX => Ok(Some(Remedy::Rewind)),
            Relation::Diverged | Relation::Conflicts => Ok(Some(Remedy::ReplaceDiverged)),
            Relation::Follows if server.state.has(Flag::Strayed) => Ok(Some(Remedy::ReplaceDiverged)),
            Relation::Follows if self.is_left_behind(primary, &control)? => Ok(Some(Remedy::ReplaceStale)),
            Relation::Follows
                if server.pinned_timeline()?.is_some_and(|pinned| pinned != primary.lineage.timeline) =>
            {
                let why = format!("{peer} is on a new timeline");
                if self.restart(&Peer(server).for_streaming(), Some(&primary.lineage), &why).await? {
                    info!("following {peer}");
                    server.state.set(Flag::Replicated, true)?;
                }
                Ok(None)
            }
            Relation::Follows if self.attach().await? => {
                info!("following {peer}");
                server.state.set(Flag::Replicated, true).map(|()| None)
            }
            Relation::Follows => Err(Error::Blocked(format!(
                "the standby does not stream from {peer}; see `journalctl -u sitegate-postgres`"
            ))),
        }
    }

    fn is_left_behind(&self, primary: &Primary, control: &Control) -> Result<bool> {
        let segment_bytes = control.segment_bytes()?;
        let is_lost = |(replayed, since): (Lsn, Instant)| {
            since.elapsed() > STUCK_AFTER[usize::from(self.settings.has_archive)]
                && replayed.segment(segment_bytes) < primary.oldest_segment
        };
        Ok(self.session.is_some() && self.position.is_some_and(is_lost))
    }
}
