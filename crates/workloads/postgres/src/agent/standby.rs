//! The agent's work while the gate is closed: keep a standby running, and have it follow the primary.
//!
//! A standby starts without an upstream, and gets one only after its history has been compared with the
//! primary's. This file observes and acts; [`policy::standby`](super::policy::standby) decides.

use std::time::Duration;

use sitegate_api::Wanted;
use sitegate_api::postgres::{InSync, ServerRole};
use sitegate_host::lock::Locked;
use sitegate_host::process::Process;
use sitegate_replica::backlog::Backlog;
use sitegate_replica::marks::Marks;
use sitegate_replica::promotion;
use sitegate_replica::report::{Pass, Reporter};
use sitegate_replica::rules::may_take_over;
use sitegate_replica::store::{Store, View};
use tokio::time::Instant;
use tracing::{info, warn};

use super::backoff::Backoff;
use super::policy::rebuild::Reason;
use super::policy::standby::{Comparison, Condition, Identity, Local, Observed, Step, Upkeep};
use super::rebuild::{Rebuild, SHUTDOWN_WITHIN};
use crate::cluster::Cluster;
use crate::control::{RECOVERY_TARGETS, raised_limits_sql};
use crate::error::{Error, Result};
use crate::lineage::{Lineage, Relation};
use crate::peer::{Peer, Primary};
use crate::processes::{self, DirectoryId};
use crate::product::Postgres;
use crate::replication::{Receiving, leftover_slots_sql};
use crate::server::{AUTO_CONF, Server};
use crate::settings::Settings;
use crate::sql::Session;
use crate::state::{Flag, RECOVERY_SIGNAL};
use crate::wal::Lsn;
use crate::{binding, bypass, cluster, standing, startup};

/// How often the surroundings of a streaming standby are observed.
const OBSERVE_EVERY: Duration = Duration::from_secs(5);
const RESTART_WITHIN: Duration = Duration::from_secs(5);
const SEE_LOG: &str = "see `journalctl -u sitegate-postgres`";

pub(super) struct Standby<'a> {
    server: &'a Server,
    marks: &'a Marks,
    reporter: &'a Reporter,
    session: Option<Session>,
    settings: Settings,
    memory: Memory,
    /// The postmaster that was last seen, and its directory.
    postmaster: Option<(Process, DirectoryId)>,
}

#[derive(Default)]
struct Memory {
    /// Starts since the server last answered, and the log's message on the last one that failed.
    starts: Backoff,
    start_failure: Option<String>,
    /// Comparisons with the primary since the standby last streamed.
    comparisons: Backoff,
    /// The token and this site's mark in the last pass.
    lease: Option<(u64, Option<InSync>)>,
    /// Why the standby still does not stream after the last comparison.
    trouble: Option<String>,
    /// Runs of `pg_rewind` since the standby last streamed.
    rewinds: u32,
    backlog: Backlog,
    /// How long the standby needs for the WAL that it has received.
    replay_time: Duration,
    /// Whether the standby was cloned, and has not streamed since.
    is_cloned: bool,
    /// The replayed position, and since when.
    position: Option<(Lsn, Instant)>,
    /// When the standby was last observed, if it was streaming then.
    streaming_at: Option<Instant>,
    bypassed_at: Option<Instant>,
    /// The cluster that a session has examined.
    examined: Option<Cluster>,
    /// The system identifier of the primary at the other site.
    primary: Option<u64>,
}

impl<'a> Standby<'a> {
    pub(super) fn new(server: &'a Server, marks: &'a Marks, reporter: &'a Reporter) -> Self {
        let (settings, memory) = Default::default();
        Self { server, marks, reporter, session: None, settings, memory, postmaster: None }
    }

    pub(super) async fn pass(&mut self) -> Pass {
        self.try_pass().await.unwrap_or_else(|error| Pass::new(ServerRole::Stopped).unready(&error))
    }

    async fn try_pass(&mut self) -> Result<Pass> {
        self.end_wrong_servers().await?;
        if self.server.state.has(Flag::Maintenance) {
            return self.look_on().await;
        }
        if promotion::is_unfinished(self.marks)
            && let Some(_lock) = self.lock().await?
        {
            promotion::resume_retreat(&Postgres::new(self.server), self.marks).await;
        }
        let asked = if self.server.is_whole()? { Some(self.ask().await) } else { None };
        let is_routine = matches!(asked, Some(Ok(it)) if it.is_streaming && !it.has_slot)
            && self.memory.streaming_at.is_some_and(|at| at.elapsed() < OBSERVE_EVERY);
        if is_routine {
            return Ok(self.finding(Condition::Streaming, None));
        }
        let view = self.marks.view().await.ok();
        let observed = self.observe(asked.as_ref(), view.as_ref()).await?;
        self.remember(&observed);
        if observed.condition() == Condition::Streaming {
            standing::begin_standby(&self.server.state)?;
            self.bind_stream().await?;
        }
        // A holder that resumes waits for this standby, so no long pause may have built up.
        let lease = view.as_ref().map(|it| (it.ticket.token, it.own.clone()));
        if std::mem::replace(&mut self.memory.lease, lease.clone()) != lease {
            self.memory.comparisons = Backoff::default();
        }
        let upkeep = observed.upkeep();
        if let Some(upkeep) = upkeep {
            self.keep_up(upkeep).await?;
        }
        // A server that was restarted has to be observed again.
        let is_unchanged = !matches!(upkeep, Some(Upkeep::AdaptLimits | Upkeep::BypassArchive));
        if let Some(view) = view.filter(|_| is_unchanged && observed.needs_comparison())
            && self.memory.comparisons.is_due()
        {
            self.memory.trouble = self.follow(&observed, &view).await.err().map(|error| error.to_string());
            self.memory.comparisons.count();
        }
        Ok(self.finding(observed.condition(), asked.and_then(Result::err)))
    }

    /// Makes a standby connect again that streams without a bound login, once that is required.
    async fn bind_stream(&self) -> Result<()> {
        let server = self.server;
        if binding::is_required(server)
            && !server.read(AUTO_CONF)?.contains(binding::BOUND)
            && let Some(_lock) = self.lock().await?
        {
            server.attach(&Peer(server).for_streaming())?;
        }
        Ok(())
    }

    /// Kills a primary without the ticket, and a standby whose directory was moved away, which would keep the
    /// port.
    async fn end_wrong_servers(&mut self) -> Result<()> {
        let state = &self.server.state;
        if state.has_stray_primary()? {
            let _lock = state.lock(Duration::ZERO).await?;
            if state.has_stray_primary()? {
                warn!("PostgreSQL was started or promoted without the ticket; killing it");
                state.fence().await?;
            }
        }
        let directory = DirectoryId::of(self.server.data_dir())?;
        if let Some((postmaster, moved)) = self.postmaster.take_if(|(_, its)| Some(*its) != directory)
            && processes::is_alive(postmaster)
            && !state.has(Flag::Maintenance)
        {
            self.session = None;
            // A shutdown would write its control file into the directory that has its path now.
            processes::kill_all(moved).await?;
        }
        Ok(())
    }

    /// Takes the lock; `None` while a hook is at work, and once the gate is open.
    async fn lock(&self) -> Result<Option<Locked>> {
        let lock = self.server.state.lock(Duration::ZERO).await.ok();
        Ok(if self.server.state.gate()?.is_none() { lock } else { None })
    }

    /// The pass during maintenance, which only observes.
    async fn look_on(&mut self) -> Result<Pass> {
        if !self.server.is_standby() && !processes::of(self.server.data_dir())?.is_empty() {
            self.server.state.note_stray()?;
        }
        let session = self.session.take();
        *self = Self::new(self.server, self.marks, self.reporter);
        // No session with a server that is no standby: it would keep `pg_upgrade` from replacing the
        // database.
        let session = match session {
            Some(session) => Some(session),
            None if self.server.is_standby() => self.server.connect().await.ok(),
            None => None,
        };
        let Some(session) = session else { return Ok(Pass::new(ServerRole::Stopped)) };
        let is_readable = Receiving::of(&session).await.map_err(|_| Error::NotRunning)?.is_streaming;
        self.session = Some(session);
        Ok(Pass { is_readable, ..Pass::new(ServerRole::Standby) })
    }

    async fn ask(&mut self) -> Result<Receiving> {
        // A session from the time of maintenance has not examined the cluster.
        let session = match self.session.take().filter(|_| self.memory.examined.is_some()) {
            Some(session) => session,
            None => {
                let session = self.server.connect().await?;
                let system = cluster::system(self.server)?;
                self.memory.examined = Some(Cluster { system, former: cluster::former(&session).await? });
                self.postmaster = self.server.postmaster()?.zip(DirectoryId::of(self.server.data_dir())?);
                session
            }
        };
        let receiving = Receiving::of(&session).await?;
        self.settings.refresh(&session).await?;
        if self.memory.position.is_none_or(|(before, _)| before != receiving.replayed) {
            self.memory.position = Some((receiving.replayed, Instant::now()));
        }
        self.memory.replay_time =
            self.memory.backlog.observe(Instant::now(), receiving.replayed.0, receiving.backlog());
        (self.memory.starts, self.memory.start_failure) = Default::default();
        self.session = Some(session);
        Ok(receiving)
    }

    /// Observes the standby. `asked` is `None` for a directory without data, and `view` while the member does
    /// not answer.
    async fn observe(&mut self, asked: Option<&Result<Receiving>>, view: Option<&View>) -> Result<Observed> {
        let server = self.server;
        let is_peer_holder =
            view.is_some_and(|view| view.ticket.holder.as_ref() == Some(&server.instance.pair.peer));
        let local = match asked {
            None => return Ok(Observed { is_peer_holder, ..Observed::default() }),
            Some(Ok(receiving)) => Local::Up(*receiving),
            Some(Err(Error::NotRunning)) if !processes::has_postmaster(server.data_dir())? => Local::Down,
            Some(Err(Error::NotRunning | Error::NotReady)) => Local::Starting,
            Some(Err(_)) => Local::Failing,
        };
        let is_down = matches!(local, Local::Down);
        let is_revoked = view.is_some_and(|view| view.ticket.wanted == Wanted::Revoked);
        let identity = self.identity(view, is_peer_holder).ok();
        // Any other cluster has to start, so that it can be examined.
        let is_marked = identity.is_some_and(|it| it.marked.is_none_or(|marked| marked == it.cluster.system));
        let bypassed_at = self.memory.bypassed_at.unwrap_or_else(Instant::now);
        self.memory.bypassed_at = bypass::is_on(server)?.then_some(bypassed_at);
        Ok(Observed {
            local,
            starts: self.memory.starts.attempts,
            is_start_due: self.memory.starts.is_due(),
            has_leftovers: is_down && !processes::remains(server.data_dir())?.is_empty(),
            may_rest: is_down
                && (is_revoked && is_marked && server.is_stopped_primary().await
                    || server.is_original_primary().await),
            is_foreign: identity.is_some_and(Identity::is_foreign) && !server.state.has(Flag::Original),
            is_handed_back: view
                .is_some_and(|view| view.is_handed_back_elsewhere(&server.instance.pair.site)),
            is_restored: server.is_restored(),
            is_fresh_copy: server.has_file("backup_label"),
            has_wrong_limits: self.has_wrong_limits().await?,
            is_marked_diverged: view.is_some_and(|view| view.own == Some(InSync::Diverged)),
            is_peer_holder,
            still_for: self.memory.position.map(|(_, since)| since.elapsed()).unwrap_or_default(),
            restoring_for: bypass::restoring_for(server)?,
            bypassed_for: self.memory.bypassed_at.map(|at| at.elapsed()),
        })
    }

    fn identity(&self, view: Option<&View>, is_peer_holder: bool) -> Result<Identity> {
        let system = cluster::system(self.server)?;
        let examined = self.memory.examined.filter(|it| it.system == system);
        Ok(Identity {
            cluster: examined.unwrap_or(Cluster { system, former: None }),
            is_examined: examined.is_some(),
            marked: view.and_then(|view| view.own_system),
            primary: self.memory.primary.filter(|_| is_peer_holder),
        })
    }

    /// Whether the standby's limits differ from those that it needs. Replay pauses when the primary has
    /// raised a limit.
    async fn has_wrong_limits(&self) -> Result<bool> {
        let Some(session) = &self.session else { return Ok(false) };
        let sql =
            format!("SELECT pg_is_in_recovery() AND pg_is_wal_replay_paused(), {}", raised_limits_sql());
        let row = session.run(&sql).await?;
        let raised: String = row.get(1).unwrap_or_default();
        Ok((row.is_true(0) || !raised.is_empty())
            && self.server.inherited_limits().await?.join(" ") != raised)
    }

    fn remember(&mut self, observed: &Observed) {
        let memory = &mut self.memory;
        let is_streaming = observed.condition() == Condition::Streaming;
        memory.streaming_at = is_streaming.then(Instant::now);
        if is_streaming {
            (memory.rewinds, memory.is_cloned) = Default::default();
        }
        if !observed.needs_comparison() {
            (memory.comparisons, memory.trouble, memory.primary) = Default::default();
        }
        if matches!(observed.local, Local::Down) && observed.starts > 1 {
            memory.start_failure = startup::failure(self.server).or(memory.start_failure.take());
        }
    }

    /// The finding for `condition`. `error` is why the server gave no answer.
    fn finding(&self, condition: Condition, error: Option<Error>) -> Pass {
        let standby = Pass::new(ServerRole::Standby);
        let stopped = Pass::new(ServerRole::Stopped);
        let finding = match condition {
            Condition::Empty => Pass::new(ServerRole::Empty),
            Condition::Foreign => Pass::new(ServerRole::Foreign).unready(&cluster::foreign(self.server)),
            Condition::Resting => stopped,
            Condition::Starting => standby.busy(),
            Condition::DoesNotStart => {
                let why = self.memory.start_failure.as_deref().unwrap_or(SEE_LOG);
                stopped.unready(&format!("the standby does not start: {why}"))
            }
            // The review finds out whether a promotion would fail too.
            Condition::Failing => stopped.failing(&error.unwrap_or(Error::NotRunning)),
            Condition::ShortOfTarget => standby.unready(&Error::ShortOfTarget),
            Condition::Waiting => standby,
            Condition::Streaming => Pass {
                pending_restart: self.settings.pending_restart.clone(),
                is_readable: true,
                ..standby.with_backlog(self.memory.replay_time)
            },
        };
        let problem =
            finding.problem.or_else(|| self.settings.problem()).or_else(|| self.memory.trouble.clone());
        Pass { problem, ..finding }
    }

    async fn keep_up(&mut self, upkeep: Upkeep) -> Result<()> {
        let server = self.server;
        // A target before the point of consistency ends every start.
        if upkeep == Upkeep::Start && self.memory.starts.attempts > 1 && !server.is_restored() {
            self.refuse_target().await?;
        }
        let Some(_lock) = self.lock().await? else { return Ok(()) };
        match upkeep {
            Upkeep::Start => return self.start().await,
            Upkeep::AwaitLeftovers => self.memory.starts.count(),
            Upkeep::KillLeftovers => server.shut_down(Duration::ZERO).await?,
            Upkeep::Stop => {
                self.session = None;
                server.shut_down(SHUTDOWN_WITHIN).await?;
            }
            Upkeep::AdaptLimits => self.restart(None, None, "the primary's limits have changed").await?,
            Upkeep::BypassArchive => {
                warn!("restore_command hangs; restarting the standby without the WAL archive");
                self.session = None;
                self.memory.position = None;
                bypass::restart(server).await?;
                self.memory.starts = Backoff::default();
                self.memory.comparisons = Backoff::default();
            }
            Upkeep::ResumeArchive => {
                self.memory.position = None;
                bypass::end(server)?;
            }
            Upkeep::Tidy => {
                if let Some(session) = &self.session {
                    session
                        .run(&format!("SELECT pg_drop_replication_slot(slot_name) {}", leftover_slots_sql()))
                        .await?;
                }
                server.attach(&Peer(server).for_streaming())?;
            }
        }
        Ok(())
    }

    async fn start(&mut self) -> Result<()> {
        let is_repeated = self.memory.starts.attempts > 0;
        self.memory.starts.count();
        self.memory.comparisons = Backoff::default();
        let server = Server { records_log: is_repeated, ..self.server.clone() };
        // A mistake in the configuration ends the start too, and is then in its log.
        let limits =
            if is_repeated { server.inherited_limits().await.unwrap_or_default() } else { Vec::new() };
        info!("starting the standby");
        server.start_standby("", None, &limits).await
    }

    /// Restarts the standby with its present upstream, unless another is given. Call it with the lock.
    async fn restart(&mut self, upstream: Option<&str>, timeline: Option<&Lineage>, why: &str) -> Result<()> {
        let server = self.server;
        info!("restarting the standby, because {why}");
        let present = match self.session.take() {
            Some(session) => session.run("SHOW primary_conninfo").await.ok().and_then(|row| row.get(0)),
            None => None,
        };
        let upstream = upstream.map(str::to_owned).or(present).unwrap_or_default();
        server.shut_down(SHUTDOWN_WITHIN).await?;
        server.start_standby(&upstream, timeline, &server.inherited_limits().await?).await?;
        self.memory.starts = Backoff::default();
        self.memory.position = None;
        Ok(())
    }

    /// Restarts the standby for an operator; `None` while a hook is at work.
    pub(super) async fn restart_on_request(&mut self) -> Result<Option<()>> {
        startup::test(self.server, self.session.as_ref(), "request").await?;
        let Some(lock) = self.lock().await? else { return Ok(None) };
        self.restart(None, None, "an operator has asked for it").await?;
        drop(lock);
        let not_started = |_| Error::Blocked(format!("the standby does not start; {SEE_LOG}"));
        self.server.connect_when_up(RESTART_WITHIN).await.map(|_| Some(())).map_err(not_started)
    }

    /// Clones the standby again. `None` until the primary, which sees the request too, has stopped waiting
    /// for it.
    pub(super) async fn reinit(&mut self) -> Result<Option<()>> {
        let server = self.server;
        let view = self.marks.view().await?;
        if !server.instance.is_strict && may_take_over(view.own.as_ref()) {
            return Ok(None);
        }
        let primary = Peer(server).primary().await?;
        let system = cluster::system(server).ok().filter(|_| server.is_whole().unwrap_or(false));
        if let Some(system) = system {
            self.refuse_other_cluster(system, &primary, &view)?;
        }
        self.memory.is_cloned = false;
        let is_replicated = system.is_some()
            && server.state.has(Flag::Replicated)
            && standing::cancelled(&server.state).is_none();
        self.rebuild(Reason::Requested { is_replicated }, &primary).await.map(Some)
    }

    async fn rebuild(&mut self, reason: Reason, primary: &Primary) -> Result<()> {
        self.session = None;
        let Self { server, marks, reporter, ref mut memory, .. } = *self;
        let rebuild = Rebuild { server, marks, reporter, may_restore: !memory.is_cloned };
        rebuild.run(reason, primary, &mut memory.rewinds).await?;
        memory.is_cloned |= reason != Reason::Forked;
        memory.starts = Backoff::default();
        memory.position = None;
        Ok(())
    }

    fn refuse_other_cluster(&self, system: u64, primary: &Primary, view: &View) -> Result<()> {
        match () {
            () if system == primary.system => Ok(()),
            () if view.own_system == Some(system) => Err(Error::Blocked(format!(
                "{} runs another cluster than the one here, which was in sync; keep both directories, and find out which is right",
                self.server.instance.pair.peer
            ))),
            () => Err(cluster::foreign(self.server)),
        }
    }

    /// Restarts a standby without its recovery target. One that the agent cannot remove keeps it from
    /// streaming, and so from being in sync.
    async fn drop_target(&mut self) -> Result<()> {
        let server = self.server;
        let Some(_lock) = self.lock().await? else { return Ok(()) };
        server.attach("")?;
        server.remove(RECOVERY_SIGNAL)?;
        server.edit(&RECOVERY_TARGETS, &[])?;
        self.refuse_target().await?;
        self.restart(Some(""), None, "it has a recovery target").await
    }

    async fn refuse_target(&self) -> Result<()> {
        let Ok(Some(name)) = self.server.recovery_target().await else { return Ok(()) };
        let file = self.server.instance.layout.config_file.display();
        Err(Error::Blocked(format!(
            "{name} is set, so the standby would not replay all WAL; remove it from {file}"
        )))
    }

    /// Finds out why the standby does not stream, and removes the cause. Holds no lock while it waits for the
    /// other site, which may be lost.
    async fn follow(&mut self, observed: &Observed, view: &View) -> Result<()> {
        let server = self.server;
        let peer = &self.server.instance.pair.peer;
        Peer(server).learn_port(view)?;
        let unreachable = |error| Error::Blocked(format!("cannot follow {peer}: {error}"));
        let primary = Peer(server).primary().await.map_err(unreachable)?;
        self.memory.primary = Some(primary.system);
        if matches!(observed.local, Local::Empty) {
            return self.rebuild(Reason::NoData, &primary).await;
        }
        if server.state.has(Flag::Original) {
            return self.rebuild(Reason::Superseded, &primary).await;
        }
        self.refuse_other_cluster(cluster::system(server)?, &primary, view)?;
        let step = observed.step(&self.compare(observed, &primary).await?);
        match step {
            Step::Wait => return Ok(()),
            Step::DropTarget => return self.drop_target().await,
            Step::Rebuild(reason) => return self.rebuild(reason, &primary).await,
            Step::SwitchTimeline | Step::Attach => {}
        }
        let Some(_lock) = self.lock().await? else { return Ok(()) };
        let upstream = Peer(server).for_streaming();
        if step == Step::SwitchTimeline {
            self.restart(Some(&upstream), Some(&primary.lineage), &format!("{peer} is on a new timeline"))
                .await?;
        } else if !server.attach(&upstream)? {
            let advice = match observed.local {
                Local::Up(it) if it.is_paused => "its replay is paused; run pg_wal_replay_resume()",
                _ if observed.restoring_for > Some(bypass::HANGS_AFTER) => "its restore_command hangs",
                _ => SEE_LOG,
            };
            return Err(Error::Blocked(format!("the standby does not stream from {peer}; {advice}")));
        }
        info!("following {peer}");
        server.state.set(Flag::Replicated, true)
    }

    async fn compare(&self, observed: &Observed, primary: &Primary) -> Result<Comparison> {
        let server = self.server;
        let control = self.server.control().await?;
        let receiving = if let Local::Up(receiving) = observed.local { Some(receiving) } else { None };
        let lineage = server.lineage(&control, receiving.map(|it| it.replayed))?;
        let redo: String = control.field("Latest checkpoint's REDO WAL file")?;
        let is_missing = |name: &str| server.data_dir().join(name).try_exists().is_ok_and(|exists| !exists);
        let segment_bytes = control.segment_bytes()?;
        let next = receiving.map(|it| Lsn(it.replayed.0 + it.unreplayed).segment(segment_bytes));
        let relation = lineage.relation_to(&primary.lineage);
        if let Some(fork) =
            primary.lineage.fork_from(lineage.timeline).filter(|_| relation == Relation::Diverged)
        {
            standing::guard_beyond(&server.state, fork)?;
        }
        Ok(Comparison {
            relation,
            is_marked_diverged: self.marks.store.read().await?.0.mark == Some(InSync::Diverged),
            has_read_own_wal: control.has_state("in archive recovery"),
            // After a clone or a rewind, a server starts from its `backup_label` instead.
            lacks_own_checkpoint: is_missing("backup_label") && is_missing(&format!("pg_wal/{redo}")),
            has_strayed: server.state.has(Flag::Strayed),
            is_on_other_timeline: server.pinned_timeline()?.is_some_and(|it| it != primary.lineage.timeline),
            is_next_wal_deleted: next.is_some_and(|next| next < primary.oldest_segment),
            has_archive: self.settings.has_archive,
            rewinds: self.memory.rewinds,
        })
    }
}
