//! The agent: `sitegate-replica.service`, with a thread for each server.
//!
//! It keeps nothing in memory that safety depends on, so it may be killed at any time. Its servers outlive
//! it.

use std::thread::JoinHandle;
use std::time::Duration;

use sitegate_api::postgres::{InSync, Request, ServerRole};
use sitegate_backend::config::Config as FenceConfig;
use sitegate_config::Configuration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info_span, warn};

use super::product::PAUSE;
use super::server::{Instance, QUICK, SLOW, levels};
use super::{awaited, role_socket};
use crate::changes::{self, Changes};
use crate::disk::Disks;
use crate::error::{Error, Result};
use crate::pair::Pair;
use crate::report::{self, Reporter};
use crate::service::{self, Loaded, Tended};
use crate::store::View;

mod context;
mod primary;
mod standby;

use context::Context;
use primary::Primary;
use standby::Standby;

/// How often the agent reads the gate, and checks whether a pass is due.
const TICK: Duration = Duration::from_millis(100);
const VIEW_WITHIN: Duration = Duration::from_secs(1);
/// How often the recipe's `check` runs.
const CHECK_EVERY: Duration = Duration::from_secs(15);

impl Instance {
    fn start_thread(&self, changes: Changes) -> Result<JoinHandle<()>> {
        self.publish()?;
        let instance = self.clone();
        service::thread(async move || {
            let _span = info_span!("replica", ticket = instance.pair.ticket).entered();
            let mut server = instance.server();
            server.recipe.keep_shell();
            let marks = instance.marks();
            let context = Context {
                instance,
                server,
                marks,
                reporter: Reporter::default(),
                restore_wanted: Notify::new(),
            };
            tokio::join!(
                context.tend(changes),
                role_socket::serve(&context.server),
                context.keep_reviewing(),
                context.keep_restoring(),
                context.reporter.run(&context.server, &context.marks)
            );
        })
    }
}

impl Tended for Instance {
    type Error = Error;

    async fn find(member: &Configuration, fenced: &FenceConfig, loaded: &mut Loaded<Self>) {
        let own = member.formation.sites().find(|site| site.name == member.local.name);
        let site_id = own.map_or(0, |site| site.id.get());
        for (directory, (ticket, options)) in levels(fenced) {
            let instance =
                |pair| Self { directory: directory.to_owned(), options: options.clone(), pair, site_id };
            loaded.add(ticket, Pair::of(member, ticket).map(|pair| pair.map(instance)));
        }
    }

    fn spawn(servers: &[Self]) -> Result<Vec<JoinHandle<()>>> {
        let pairs = Vec::from_iter(servers.iter().map(|server| &server.pair));
        let Some((changes, watcher)) = changes::spawn(&pairs)? else { return Ok(Vec::new()) };
        servers.iter().map(|server| server.start_thread(changes.clone())).chain([Ok(watcher)]).collect()
    }

    fn disks(&self) -> Option<Disks> {
        Some(self.server().disks())
    }

    async fn leave(&self, is_stopped: bool) -> Result<()> {
        if is_stopped {
            report::goodbye(&self.marks()).await;
        }
        Ok(())
    }
}

/// The state whose change makes the next pass due at once.
#[derive(PartialEq)]
struct Cue {
    gate: Option<u64>,
    token: u64,
    marks: [Option<InSync>; 2],
    is_peer_primary: bool,
    request: Option<String>,
    awaited: Option<String>,
}

impl Context {
    async fn tend(&self, mut changes: Changes) {
        let mut primary: Option<Primary> = None;
        let mut standby = Standby::default();
        let mut last: Option<(Cue, Instant)> = None;
        let mut needs_view = true;
        loop {
            needs_view |= timeout(TICK, changes.changed()).await.is_ok();
            let is_idle = |(cue, due): &(Cue, Instant)| {
                Instant::now() < *due && self.server.gate().is_ok_and(|gate| gate == cue.gate)
            };
            if !needs_view && last.as_ref().is_some_and(is_idle) {
                continue;
            }
            // A member that hangs must not keep the agent from its server.
            let view = timeout(VIEW_WITHIN, self.marks.view()).await.ok().and_then(Result::ok);
            needs_view = view.is_none();
            let Ok(gate) = self.server.gate() else { continue };
            let cue = self.cue(gate, view.as_ref());
            if cue.request.as_deref().map(Request::of) == Some(Request::Restore) {
                self.restore_wanted.notify_one();
            }
            if last.as_ref().is_some_and(|(before, due)| *before == cue && Instant::now() < *due) {
                continue;
            }
            let began = Instant::now();
            let report = match gate {
                Some(token) => {
                    standby = Standby::default();
                    primary.take_if(|primary| primary.token != token);
                    primary.get_or_insert_with(|| Primary::new(token)).pass(self, view.as_ref()).await
                }
                None => {
                    primary = None;
                    tokio::select! {
                        report = standby.pass(self, view.as_ref()) => report,
                        () = self.interrupted() => None,
                    }
                }
            };
            let is_in_sync = cue.marks.iter().all(|it| *it == Some(InSync::Yes));
            let pause = match &report {
                Some(report) if !report.is_busy => self.server.pause(began.elapsed(), is_in_sync),
                _ => Duration::ZERO,
            };
            report.into_iter().for_each(|report| self.reporter.set(report));
            last = Some((cue, Instant::now() + pause));
        }
    }

    /// Runs the recipe's `check` and `upkeep` regularly.
    async fn keep_reviewing(&self) {
        loop {
            if let Err(error) = self.server.watch_disks().await {
                warn!("cannot watch the server's disks: {error}");
            }
            sleep(if self.review().await { PAUSE } else { CHECK_EVERY }).await;
        }
    }

    /// Carries out `sitegate replica restore` beside the passes, which must keep enforcing the lag limit.
    async fn keep_restoring(&self) {
        loop {
            self.restore_wanted.notified().await;
            let Ok(view) = self.marks.view().await else { continue };
            let request = view.unanswered(&self.marks.site).filter(|it| Request::of(it) == Request::Restore);
            if let Some(request) = request
                && let Err(error) = self.reply(request, self.restore().await).await
            {
                warn!("cannot reply to the request {request}: {error}");
            }
        }
    }

    /// Runs the verb `restore` for as long as this site is primary.
    async fn restore(&self) -> Result<()> {
        let recipe = &self.server.recipe;
        if !recipe.has("restore", QUICK).await? {
            return Err(Error::Blocked(format!("the recipe {} cannot restore kept data", recipe.name())));
        }
        let demoted = async {
            while matches!(self.server.gate(), Ok(Some(_))) {
                sleep(TICK).await;
            }
        };
        tokio::select! {
            biased;
            () = demoted => Err(Error::Blocked("it is not the primary".to_owned())),
            restored = recipe.run("restore", &[], SLOW) => restored.map(drop),
        }
    }

    fn cue(&self, gate: Option<u64>, view: Option<&View>) -> Cue {
        Cue {
            gate,
            token: view.map_or(0, |view| view.ticket.token),
            marks: view.map(|view| [view.own.clone(), view.peer.clone()]).unwrap_or_default(),
            is_peer_primary: view.and_then(|view| self.peer_role(view)) == Some(ServerRole::Primary),
            request: view.and_then(|view| view.unanswered(&self.instance.pair.site)).map(str::to_owned),
            awaited: view.and_then(|view| awaited::of(view, &self.instance.pair.peer)).map(str::to_owned),
        }
    }

    /// Ends when a promotion needs the lock.
    async fn interrupted(&self) {
        while self.server.interrupt(Duration::ZERO).await.is_ok() {
            sleep(TICK).await;
        }
    }
}
