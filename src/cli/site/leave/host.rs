//! The daemons of a host that is leaving, as far as they are configured and running.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use sitegate_api::{
    Client, Command, CommandRequest, Problem, ProblemId, Progress, Status, StatusQuery, Successor,
};
use sitegate_backend::config::{Config, load};
use sitegate_config::{DEPUTY_FILE, Local, MEMBER_FILE};
use sitegate_fence::accepted::in_force;
use sitegate_fence::backends::registry;
use sitegate_fence_client::status::ResourceState;
use sitegate_fence_client::wire::{Name, Reason, Token};
use sitegate_fence_client::{Client as FenceClient, ClientError};
use sitegate_host::causes::with_causes;
use sitegate_host::diagnostic::Source;
use sitegate_host::errln;
use sitegate_host::few::few;
use sitegate_host::instance::default_path;
use sitegate_host::text::one_line;
use sitegate_site::active::{self, Fitness};
use sitegate_site::departure;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::api::client::client_of;
use crate::api::place::Place;
use sitegate_setup::environment::SOCKET_DEFAULT;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// Interval between polls of the daemons.
pub(super) const POLL: Duration = Duration::from_millis(100);
/// How long the fence daemon, or the stand-in that replaces it, may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// How long the active role may take to move to another node.
const ROLE_MOVES_WITHIN: Duration = Duration::from_secs(15);
/// A year in ns, which no lease reaches. A manual ticket is armed for ten years.
const YEAR_NS: u64 = 365 * 86_400 * 1_000_000_000;

pub(super) struct Host {
    pub(super) fenced: Config,
    /// Whether this host is a node that enrols with a seat.
    pub(super) is_node: bool,
    fenced_path: PathBuf,
    runtime_dir: PathBuf,
    member: Client,
}

/// The tickets that are armed or being fenced on this host.
#[derive(Default)]
pub(super) struct Armed {
    pub(super) leased: Vec<(Name, Token)>,
    pub(super) manual: Vec<Name>,
    /// Whether another node of the site runs `sitegated`.
    pub(super) is_deputy: bool,
    /// The tickets whose fence plan has overrun its limit.
    overdue: Vec<Name>,
}

impl Host {
    /// The host that `directory` configures, unless it has no fence daemon. A broken or missing file must not
    /// hide armed tickets, so the configuration in force comes first, and default paths stand in for
    /// `member.toml`.
    pub(super) fn find(directory: &Path) -> Option<Self> {
        let fenced_path = directory.join("fenced.toml");
        let fenced = in_force(&fenced_path, &registry()).or_else(|| load(&fenced_path, &registry()).ok())?;
        let local = Source::read(&directory.join(MEMBER_FILE)).and_then(|file| Local::parse(&file, None));
        let socket = default_path(SOCKET_DEFAULT, directory);
        let defaults = |_| (socket.clone(), socket.with_file_name(""));
        let (socket, runtime_dir) = local.map_or_else(defaults, |local| (local.socket, local.runtime_dir));
        let is_node = directory.join(DEPUTY_FILE).exists();
        let runtime_dir = if is_node { fenced.socket.with_file_name("") } else { runtime_dir };
        let place = if fenced.roster.is_shared() {
            Place::Here(socket, directory.to_path_buf())
        } else {
            Place::Socket(socket)
        };
        Some(Self { fenced, is_node, fenced_path, runtime_dir, member: client_of(place) })
    }

    /// Records the departure for the next `sitegated` on this host.
    pub(super) fn mark(&self, departing: bool) -> Result<(), Failure> {
        departure::mark(&self.runtime_dir, departing)
            .map_err(|error| Failure::new(Exit::Failed, with_causes(&error)))
    }

    /// With `choose-active`, lowers this node's fitness, and waits until a fitter node has the active role, if there
    /// is one. After a failure, another node recovers the site's state from the other members.
    pub(super) async fn give_role(&self, fitness: Fitness) {
        if !self.fenced.choose_active {
            return;
        }
        if let Err(error) = active::mark_leaving(&self.runtime_dir, fitness) {
            return errln!("warning: this node may keep or get the active role: {error}");
        }
        let wanted = Successor { node: None, fitter_than: fitness as u8 };
        let is_here =
            |status: Status| status.nodes.iter().any(|it| it.seat && it.name == self.fenced.roster.here);
        let moving = async {
            let query = StatusQuery::first(1);
            if !self.member.status(&query).await.is_ok_and(is_here) {
                return;
            }
            if self.member.name_successor(&wanted).await.is_ok_and(|it| it.node.is_some()) {
                while self.member.status(&query).await.map_or(true, is_here) {
                    sleep(POLL).await;
                }
            }
        };
        if timeout(ROLE_MOVES_WITHIN, moving).await.is_err() {
            errln!(
                "warning: the active role has not moved to another node; is sitegate-deputy running here?"
            );
        }
    }

    /// Undoes [`give_role`](Self::give_role). The role stays where it is.
    pub(super) fn welcome_role(&self) -> Result<(), Failure> {
        active::unmark_leaving(&self.runtime_dir)
            .map_err(|error| Failure::machine("record this node's return", &error))
    }

    /// Announces the departure to the site's running `sitegated`.
    pub(super) async fn announce(&self, departing: bool) -> Result<(), Failure> {
        Ok(self.member.set_departing(departing).await.map(drop)?)
    }

    /// Warns of the tickets that no other site would start. Nothing may hold a shutdown up, so a failure to
    /// find out is ignored.
    pub(super) async fn warn_of_stops(&self) {
        let asked = async {
            let site = Some(self.member.status(&StatusQuery::first(1)).await?.member);
            self.member.check_command(&CommandRequest { site, ..CommandRequest::new(Command::Standby) }).await
        };
        for note in
            timeout(Duration::from_secs(1), asked).await.into_iter().flatten().flat_map(|it| it.refusals)
        {
            if let Progress::Note { text } = note {
                errln!("{}", one_line(&text));
            }
        }
    }

    /// How many tickets the site has not released. 0 if `sitegated` is gone, since there is nothing to wait
    /// for.
    pub(super) async fn held(&self) -> usize {
        let status = self.member.status(&StatusQuery::first(1)).await;
        status.ok().and_then(|status| status.summary.held.get(&status.member).copied()).unwrap_or(0)
    }

    /// Fails with `why` if every `armed` ticket waits for a `problem` to end. The deadlines stay in force meanwhile.
    pub(super) async fn refuse_to_wait_for(
        &self,
        (problem, why): (&ProblemId, &str),
        armed: &Armed,
    ) -> Result<(), Failure> {
        if armed.leased.is_empty() {
            return Ok(());
        }
        let Ok(status) = self.member.status(&StatusQuery::first(1)).await else { return Ok(()) };
        let is_own = |it: &&Problem| it.id == *problem && it.member.as_ref() == Some(&status.member);
        let mut found = Vec::from_iter(
            status.problems.iter().flatten().filter(is_own).filter_map(|it| it.ticket.clone()),
        );
        let mut stuck = BTreeSet::new();
        // A leader stops only after its followers.
        while !found.is_empty() {
            let tickets = self.member.status(&StatusQuery::matching(&found)).await.map(|it| it.tickets);
            stuck.extend(found);
            found = tickets
                .into_iter()
                .flatten()
                .filter_map(|it| it.with)
                .filter(|it| !stuck.contains(it))
                .collect();
        }
        let is_pointless = armed.leased.iter().all(|(name, _)| stuck.contains(name.as_str()));
        if is_pointless { Err(armed.unfinished(why)) } else { Ok(()) }
    }

    pub(super) async fn armed(&self) -> Result<Armed, Failure> {
        let until = Instant::now() + ANSWER_WITHIN;
        let status = loop {
            let asked = async { FenceClient::open(&self.fenced.socket).await?.status().await };
            let why = match timeout(ANSWER_WITHIN, asked).await {
                Ok(Ok(status)) => break status,
                Ok(Err(error)) => with_causes(&error),
                Err(_) => "timed out".to_owned(),
            };
            if in_force(&self.fenced_path, &registry()).is_none() {
                return Ok(Armed::default());
            }
            if Instant::now() >= until {
                let text = format!("tickets are armed, and sitegate-fenced does not answer: {why}");
                return Err(
                    Failure::new(Exit::Unreachable, text).hint("run `systemctl start sitegate-fenced`")
                );
            }
            sleep(POLL).await;
        };
        let mut armed = Armed { is_deputy: status.deputy, ..Armed::default() };
        for resource in status.resources {
            match resource.state {
                ResourceState::Unarmed => {}
                ResourceState::Armed { deadline, .. }
                    if deadline.remaining(status.now).as_nanos() > YEAR_NS && !self.is_node =>
                {
                    armed.manual.push(resource.name);
                }
                ResourceState::Arming { token } | ResourceState::Armed { token, .. } => {
                    armed.leased.push((resource.name, token));
                }
                ResourceState::Fencing { token, began, .. } => {
                    if status.now.boot.since(began.boot).as_millis() > 2 * resource.plan.within_all_ms {
                        armed.overdue.push(resource.name.clone());
                    }
                    armed.leased.push((resource.name, token));
                }
            }
        }
        Ok(armed)
    }

    /// Stops the leased resources in order, and then fences them, without `sitegated`.
    pub(super) async fn stop_and_fence(&self, armed: &Armed, until: Instant) -> Result<(), Failure> {
        // The fence plan deals with a stop that fails.
        let _ =
            self.for_each(armed, until, |client, name, token| async move {
                client.stop(name, token).await.map(drop)
            })
            .await;
        self.fence(armed, until).await
    }

    /// Fences the leased resources, and waits for the receipts.
    pub(super) async fn fence(&self, armed: &Armed, until: Instant) -> Result<(), Failure> {
        // Twice a short plan would leave no time for the pause before a second round.
        let until = until.min(Instant::now() + 2 * self.fenced.over_within() + ANSWER_WITHIN);
        self.for_each(armed, until, |client, name, token| async move {
            client.fence(name, token, Reason::new("release").expect("a word is a reason")).await.map(drop)
        })
        .await
    }

    async fn for_each<F: Future<Output = Result<(), ClientError>> + Send + 'static>(
        &self,
        armed: &Armed,
        until: Instant,
        request: impl Fn(FenceClient, Name, Token) -> F,
    ) -> Result<(), Failure> {
        if armed.leased.is_empty() {
            return Ok(());
        }
        let failed = |error: ClientError| Failure::new(Exit::Unreachable, with_causes(&error));
        let client = FenceClient::open(&self.fenced.socket).await.map_err(failed)?;
        let all: JoinSet<_> =
            armed.leased.iter().map(|(name, token)| request(client.clone(), name.clone(), *token)).collect();
        let answers = timeout_at(until, all.join_all()).await.map_err(|_| armed.unfinished("timed out"))?;
        answers.into_iter().collect::<Result<(), _>>().map_err(failed)
    }
}

impl Armed {
    /// Fails if waiting any longer is pointless.
    pub(super) fn check_progress(&self, until: Instant) -> Result<(), Failure> {
        if !self.leased.is_empty() && self.overdue.len() == self.leased.len() {
            return Err(self.unfinished("fencing fails"));
        }
        if Instant::now() >= until { Err(self.unfinished("timed out")) } else { Ok(()) }
    }

    fn unfinished(&self, why: &str) -> Failure {
        let names = few(self.leased.iter().map(|(name, _)| name));
        Failure::new(Exit::Unfinished, format!("{why}: {names} may still run on this host"))
            .hint("`journalctl -u sitegate-fenced` shows why; `sitegate site return` lets this site take tickets again")
    }
}
