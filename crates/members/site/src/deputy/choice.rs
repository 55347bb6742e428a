//! Starts and stops `sitegated` as [`Chooser`] decides (docs/pacemaker-reference.md, "The active node").
//!
//! It is a task of its own, so that no slow tool delays a deadline.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use sitegate_api::Successor;
use sitegate_backend::Roster;
use sitegate_config::Configuration;
use sitegate_host::clock::boot_ns;
use sitegate_member::net::Resolver;
use sitegate_member::store::older::{freshness, marked};
use sitegate_protocol::Boot;
use sitegate_sans_io::active::{Chooser, Claim, Fitness, Node, Obstacle, Sight, Step, Store, Twin, Vacancy};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::cluster::{Cluster, Topic};
use crate::active::{choosers, marked_fitness};
use crate::nodes::hand_over::named_successor;

mod daemons;
mod resignation;
mod unit;

use daemons::{ANSWER_WITHIN, Daemons, works};
use unit::Unit;

/// The interval between two checks of the site. At rest, a check only reads a few files.
const TICK: Duration = Duration::from_millis(200);
/// The interval of the checks that need a process or a request, while nothing is urgent.
const ROUTINE: Duration = Duration::from_secs(2);
/// After a vacancy of this length, the leases have expired, and filling it is no longer urgent.
const URGENT_FOR: Duration = Duration::from_secs(60);
/// How long a reply of the seat shows that it runs. The deputy polls at least once a second.
const CONTACT_COUNTS: Duration = Duration::from_millis(1500);

/// A reply of the seat to this node's poll.
#[derive(Clone, Copy, Debug)]
pub(super) struct Contact {
    pub(super) at: Instant,
    pub(super) is_elsewhere: bool,
    pub(super) is_in_step: bool,
}

pub(super) struct Choice<C> {
    cluster: C,
    directory: PathBuf,
    resolver: Resolver,
    unit: Unit,
    /// Guards every change to the status of this node's store.
    stores: Arc<Mutex<()>>,
    contact: watch::Receiver<Option<Contact>>,
    fitness: watch::Sender<Option<Fitness>>,
    chooser: Chooser,
    /// Whether this node may have published a claim. An earlier process may have.
    has_claimed: bool,
    /// The last line that was logged.
    logged: String,
}

impl<C: Cluster> Choice<C> {
    pub(super) fn new(
        cluster: C,
        directory: &Path,
        resolver: Resolver,
        stores: Arc<Mutex<()>>,
        contact: watch::Receiver<Option<Contact>>,
    ) -> Self {
        Self {
            cluster,
            directory: directory.to_owned(),
            resolver,
            unit: Unit::of(directory),
            stores,
            contact,
            fitness: watch::Sender::new(None),
            chooser: Chooser::default(),
            has_claimed: true,
            logged: String::new(),
        }
    }

    /// This node's fitness; `None` while it takes no part in the choice.
    pub(super) fn fitness(&self) -> watch::Receiver<Option<Fitness>> {
        self.fitness.subscribe()
    }

    /// Never returns. Each reload reads `choose-active` again.
    pub(super) async fn run(mut self, mut reloads: watch::Receiver<Configuration>) {
        let mut roster = None;
        loop {
            let configuration = reloads.borrow_and_update().clone();
            let directory = self.directory.clone();
            let read = spawn_blocking(move || choosers(&directory)).await.ok().and_then(Result::ok);
            // The fence daemon reports a broken file, and keeps its old settings too.
            roster = read.or(roster);
            match &roster {
                Some(Some(roster)) => self.choose(&configuration, roster, &reloads).await,
                Some(None) => {
                    self.fitness.send_replace(None);
                    if reloads.changed().await.is_err() {
                        return;
                    }
                }
                None => sleep(ROUTINE).await,
            }
        }
    }

    /// Takes part in the choice until the next reload.
    async fn choose(
        &mut self,
        configuration: &Configuration,
        roster: &Roster,
        reloads: &watch::Receiver<Configuration>,
    ) {
        let (mut routine_at, mut occupied_at) = (Instant::now(), Instant::now());
        let (mut has_cluster, mut was_ready, mut is_idle) = (true, false, false);
        while !reloads.has_changed().unwrap_or(true) {
            sleep(TICK).await;
            let contact = self.contact.borrow().filter(|it| it.at.elapsed() < CONTACT_COUNTS);
            let is_ready = contact.is_some_and(|it| it.is_in_step);
            let is_routine = Instant::now() >= routine_at || (is_ready && !was_ready);
            was_ready = is_ready;
            if is_routine {
                routine_at = Instant::now() + ROUTINE;
                let cluster = self.cluster.clone();
                is_idle = spawn_blocking(move || cluster.runs_sitegated()).await.unwrap_or(true);
                has_cluster = is_idle || self.cluster.attend(is_ready).await;
            }
            let rank = rank(roster, &roster.here).filter(|_| !is_idle);
            let marked = marked_fitness(&configuration.local.runtime_dir);
            let fitness = if has_cluster { marked } else { marked.min(Fitness::NoCluster) };
            self.fitness.send_replace(rank.map(|_| fitness));
            let Some(rank) = rank else {
                self.log(if is_idle { IDLE } else { UNLISTED });
                continue;
            };
            if !is_routine && occupied_at.elapsed() > URGENT_FOR {
                continue;
            }
            let daemons = Daemons { configuration, resolver: &self.resolver };
            let sight = match self.look(&daemons, roster, contact, (is_routine, fitness)).await {
                Ok(Some(sight)) => sight,
                Ok(None) => continue,
                Err(why) => {
                    self.log(&format!("cannot tell whether this node should be the active one: {why}"));
                    continue;
                }
            };
            if !matches!(sight, Sight::Vacant(_)) {
                occupied_at = Instant::now();
            }
            let step = self.chooser.decide(Boot(boot_ns()), Node { rank, fitness }, sight);
            self.take(step, configuration, fitness).await;
        }
    }

    /// Finds out where `sitegated` runs. `None` if it runs here, and the next routine check is soon enough.
    async fn look(
        &self,
        daemons: &Daemons<'_>,
        roster: &Roster,
        contact: Option<Contact>,
        (is_routine, fitness): (bool, Fitness),
    ) -> Result<Option<Sight>, String> {
        let local = &daemons.configuration.local;
        let has_socket = local.socket.exists();
        let has_successor = named_successor(local).is_some();
        // A store without a mark may have just been handed over.
        let is_marked = || marked(&local.state_dir).is_ok_and(|mark| mark.is_some());
        match contact {
            Some(Contact { is_elsewhere: true, .. }) if (!has_socket || !is_routine) && is_marked() => {
                return Ok(Some(Sight::Elsewhere));
            }
            Some(Contact { is_elsewhere: false, .. }) if has_socket && !has_successor && !is_routine => {
                return Ok(None);
            }
            _ => {}
        }
        let own = daemons.own().await;
        if own.is_some() || self.unit.is_running().await? {
            let works_here = own.as_ref().is_some_and(works);
            let answers = if works_here { Vec::new() } else { daemons.of_site().await? };
            let twin = answers.iter().flatten().find_map(|status| {
                let node = status.nodes.iter().find(|node| node.seat && node.name != roster.here)?;
                Some(Twin { rank: rank(roster, &node.name).unwrap_or_default(), works: works(status) })
            });
            let is_stranded = match &own {
                Some(own) => resignation::is_stranded(own, local, &self.cluster).await,
                None => false,
            };
            return Ok(Some(Sight::Here { works: works_here, has_successor, twin, is_stranded }));
        }
        let (claims, has_quorum) = tokio::join!(self.cluster.read(Topic::Claim), self.cluster.has_quorum());
        let mut claims = claims.unwrap_or_default();
        let has_claimed = claims.remove(&roster.here).is_some() && self.has_claimed;
        let rival = claims.values().filter_map(|claim| claim.parse().ok()).map(Claim).min();
        if !daemons.of_site().await?.is_empty() {
            return Ok(Some(Sight::Elsewhere));
        }
        // `sitegate site vouch` needs the store for itself.
        let store =
            if fitness == Fitness::Off { Store::Stale } else { self.store(daemons.configuration).await? };
        let (has_quorum, has_resigned) = (has_quorum == Some(true), resignation::has_resigned(local));
        let mut vacancy = Vacancy {
            store,
            has_quorum,
            has_claimed,
            rival,
            is_heard: true,
            can_recover: false,
            has_resigned,
        };
        // A dead member must not delay a hand-over.
        if store != Store::Proven || !self.chooser.starts_at_once(Boot(boot_ns())) {
            (vacancy.is_heard, vacancy.can_recover) = daemons.ask_members().await?;
        }
        Ok(Some(Sight::Vacant(vacancy)))
    }

    async fn store(&self, configuration: &Configuration) -> Result<Store, String> {
        let (stores, configuration) = (Arc::clone(&self.stores), configuration.clone());
        let read = spawn_blocking(move || {
            let _alone = stores.lock();
            freshness(&configuration).map_err(|error| error.to_string())
        });
        read.await.map_err(|error| error.to_string())?
    }

    async fn take(&mut self, step: Step, configuration: &Configuration, fitness: Fitness) {
        let local = &configuration.local;
        if matches!(step, Step::Rest | Step::Start) && resignation::has_resigned(local) {
            resignation::end(local);
        }
        let done = match step {
            Step::Rest => Ok(()),
            Step::Wait(obstacle) => {
                self.log(&format!(
                    "no node runs sitegated, and this one does not start it: {}",
                    describe(obstacle)
                ));
                if resignation::has_resigned(local) {
                    resignation::become_deputy(local).await
                } else {
                    Ok(())
                }
            }
            Step::Claim(Claim(claim)) => {
                self.has_claimed = true;
                self.cluster
                    .publish(Topic::Claim, &claim.to_string())
                    .await
                    .map_err(|error| error.to_string())
            }
            Step::Start => {
                self.log("taking the active role: starting sitegated");
                self.unit.start().await
            }
            Step::Offer => {
                let own = sitegate_api::Client::unix(&configuration.local.socket);
                let wanted = Successor { node: None, fitter_than: fitness as u8 };
                // Ignore the result: the offer is repeated, and the next check finds its effect.
                drop(timeout(ANSWER_WITHIN, own.name_successor(&wanted)).await);
                Ok(())
            }
            Step::HandOver => {
                self.log("giving the active role to another node: stopping sitegated");
                self.unit.stop().await
            }
            Step::Yield => {
                self.log("another node runs sitegated too: stopping it here");
                self.unit.stop().await
            }
            Step::Resign => {
                self.log("the cluster has lost quorum, and a service is down: stopping sitegated, so that the leases expire");
                let resign = async {
                    resignation::begin(local)?;
                    self.unit.stop().await?;
                    resignation::become_deputy(local).await
                };
                resign.await
            }
        };
        if let Err(why) = done {
            warn!("{why}");
        }
        if self.has_claimed && !matches!(step, Step::Claim(_)) {
            // If this fails, the cluster manager has stopped and forgotten the claim, or the other nodes outwait it.
            drop(self.cluster.withdraw(Topic::Claim).await);
            self.has_claimed = false;
        }
    }

    /// Logs `line`, unless it was the last one.
    fn log(&mut self, line: &str) {
        if self.logged != line {
            info!("{line}");
            line.clone_into(&mut self.logged);
        }
    }
}

const IDLE: &str = "`choose-active` has no effect until the clone of ocf:sitegate:site is deleted";
const UNLISTED: &str = "this node cannot become the active one: `nodes` in fenced.toml does not list it";

fn rank(roster: &Roster, node: &str) -> Option<u16> {
    roster.nodes.iter().position(|it| it == node)?.try_into().ok()
}

const fn describe(obstacle: Obstacle) -> &'static str {
    match obstacle {
        Obstacle::Off => "the runtime directory has the file `not-active`",
        Obstacle::FailedStart => "it has just failed here; see its log",
        Obstacle::Heard => "another member still reaches this site",
        Obstacle::NoQuorum => "Pacemaker is not running here, or has no quorum",
        Obstacle::CannotRecover => {
            "the store here is stale, and too few members answer to recover it; bring back the last active node, or the other members"
        }
        Obstacle::Rival => "another node may have a newer store",
    }
}
