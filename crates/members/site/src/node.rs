//! `sitegate-deputy` on a node of a site without a cluster manager (docs/nodes.md): the task around
//! [`Deputy`].

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use sitegate_backend::leases;
use sitegate_fence_client::request::{Reply, Request};
use sitegate_fence_client::roll::{Node, Standing};
use sitegate_fence_client::status::{ResourceState, Status};
use sitegate_fence_client::wire::{Deadline, Extension, Incarnation, Name, Reason, Span, Token, Whose};
use sitegate_fence_client::{Client, ClientError};
use sitegate_host::causes::with_causes;
use sitegate_host::clock::duration_ns;
use sitegate_host::diagnostic::ConfigError;
use sitegate_host::errln;
use sitegate_host::log::{self, Log, LogFormat};
use sitegate_member::peers::repeats::{Repeats, Tally};
use sitegate_protocol::Drift;
use sitegate_sans_io::node::{Deputy, Local, NodeRequest};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, info, warn};

pub(crate) mod config;
mod error;
mod line;

use crate::findings::FenceFindings;
use config::NodeConfig;
use error::NodeError;
use line::Line;

/// The pause between two polls of a node that is enrolled or wants to be. The next constant is for other
/// nodes.
const BUSY_EVERY: Duration = Duration::from_millis(250);
const IDLE_EVERY: Duration = Duration::from_secs(1);
/// How often `wanted-dir` is read meanwhile, which is also the shortest pause.
const LOOK_EVERY: Duration = Duration::from_millis(25);
/// How long the seat and the fence daemon may take for one turn.
const TURN_WITHIN: Duration = Duration::from_secs(4);
/// How long `--leave` tries to hand in its receipts.
const HAND_IN_WITHIN: Duration = Duration::from_secs(5);

/// Runs until it is killed, or with `leaves` until this node is off the roll. `name` replaces the one in
/// deputy.toml.
pub(crate) fn main(directory: &Path, name: Option<String>, leaves: bool) -> ExitCode {
    let loaded = NodeConfig::load(directory).and_then(|config| {
        let node = config.node(name)?;
        Ok((Line::new(directory, &config)?, node, config))
    });
    let (line, node, config) = match loaded {
        Ok(loaded) => loaded,
        Err(error) => {
            errln!("{error}");
            return ExitCode::from(3);
        }
    };
    let logging = log::start(&Log { format: LogFormat::default(), filter: "info".to_owned() });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let (Ok(logging), Ok(runtime)) = (logging, runtime) else {
        errln!("error: cannot start the log thread or the async runtime");
        return ExitCode::FAILURE;
    };
    let mut task = Task::new(node.clone(), config, line);
    let ended = runtime.block_on(async { if leaves { task.leave().await } else { task.serve(&node).await } });
    logging.flush();
    ended.map_or_else(
        |error| {
            errln!("error: {}", with_causes(&error));
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

/// Why a node may still be on the roll after [`leave_roll`].
#[derive(Debug, thiserror::Error)]
pub enum LeaveError {
    /// The node's files cannot be used.
    #[error("{0}")]
    Configuration(ConfigError),
    /// The fence daemon or the seat has failed.
    #[error("{}", with_causes(&**.0))]
    Node(Box<dyn std::error::Error + Send + Sync>),
}

/// Fences everything on the node that `directory` configures, and takes the node off the roll.
pub async fn leave_roll(directory: &Path) -> Result<(), LeaveError> {
    let loaded = NodeConfig::load(directory)
        .and_then(|config| Ok((config.node(None)?, Line::new(directory, &config)?, config)));
    let (node, line, config) = loaded.map_err(LeaveError::Configuration)?;
    Task::new(node, config, line).leave().await.map_err(|error| LeaveError::Node(error.into()))
}

struct Task {
    config: NodeConfig,
    deputy: Deputy,
    line: Line,
    fenced: Option<Client>,
    findings: FenceFindings,
    /// Notified when an order has ended, so that there may be a next step or a receipt.
    ended: Arc<Notify>,
}

/// When to poll the seat next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    AtOnce,
    Soon,
    Later,
}

impl Task {
    fn new(node: Node, config: NodeConfig, line: Line) -> Self {
        let deputy = Deputy::new(node);
        let findings = FenceFindings::new();
        Self { deputy, config, line, fenced: None, findings, ended: Arc::default() }
    }

    async fn serve(&mut self, node: &Node) -> Result<(), NodeError> {
        info!(node = node.name, "asking the seat for deadlines");
        self.findings.follow(self.config.fence_socket.clone());
        let mut trouble = Repeats::default();
        let mut hangups = signal(SignalKind::hangup()).map_err(NodeError::Signals)?;
        sitegate_sys::repeat_early_hangup();
        loop {
            if timeout(Duration::ZERO, hangups.recv()).await.is_ok() {
                self.reload();
            }
            let wanted = self.wanted();
            let next = match self.turn(wanted.as_ref(), false).await {
                Ok(next) => {
                    if trouble.succeeded() > 0 {
                        info!("the seat answers again");
                    }
                    next
                }
                Err(NodeError::Refused { code: StatusCode::UNPROCESSABLE_ENTITY, .. }) => {
                    warn!("another host has this node's name and identity; taking a new identity");
                    let identity = self.config.new_identity().map_err(NodeError::Identity)?;
                    self.deputy = Deputy::new(Node { name: node.name.clone(), identity });
                    Next::AtOnce
                }
                Err(error) => {
                    let why = with_causes(&error);
                    if let Some(Tally { failures, for_s }) = trouble.failed(&why, Instant::now().into_std()) {
                        warn!(failures, for_s, "cannot keep this node's deadlines: {why}");
                    }
                    Next::Soon
                }
            };
            let until = Instant::now() + if next == Next::Later { IDLE_EVERY } else { BUSY_EVERY };
            while timeout(LOOK_EVERY, self.ended.notified()).await.is_err()
                && next != Next::AtOnce
                && Instant::now() < until
                && self.wanted() == wanted
            {}
        }
    }

    /// Takes the new deputy.toml and certificates, unless they are wrong. The node keeps its name and
    /// identity.
    fn reload(&mut self) {
        match NodeConfig::load(self.line.directory())
            .and_then(|config| self.line.follow(&config).map(|()| config))
        {
            Ok(config) => {
                self.config.wanted_dir = config.wanted_dir;
                info!("reloaded; `node`, `state-dir` and `fence-socket` change only with a restart");
            }
            Err(error) => {
                error!("not reloaded; the old configuration stays in force:\n{}", error.without_text());
            }
        }
    }

    /// Fences everything, and then hands in the receipts.
    async fn leave(&mut self) -> Result<(), NodeError> {
        let client = Client::open(&self.config.fence_socket).await?;
        let mut fences = tokio::task::JoinSet::new();
        for resource in client.status().await?.resources {
            if let ResourceState::Arming { token }
            | ResourceState::Armed { token, .. }
            | ResourceState::Fencing { token, .. } = resource.state
            {
                let client = client.clone();
                fences.spawn(async move { client.fence(resource.name, token, reason("node-leaves")).await });
            }
        }
        fences.join_all().await.into_iter().try_for_each(|receipt| receipt.map(drop))?;
        let until = Instant::now() + HAND_IN_WITHIN;
        loop {
            match self.turn(Some(&BTreeSet::new()), true).await {
                Ok(_) if !self.deputy.is_enrolled() => return Ok(()),
                ended if Instant::now() >= until => {
                    return Err(NodeError::StillEnrolled(ended.err().map(Box::new)));
                }
                _ => sleep(LOOK_EVERY).await,
            }
        }
    }

    /// The tickets that this node has a use for; `None` for all.
    fn wanted(&self) -> Option<BTreeSet<Name>> {
        if self.config.fence_socket.parent().is_some_and(crate::departure::is_marked) {
            return Some(BTreeSet::new());
        }
        let entries = std::fs::read_dir(self.config.wanted_dir.as_ref()?).into_iter().flatten().flatten();
        Some(entries.filter_map(|entry| Name::new(entry.file_name().to_str()?).ok()).collect())
    }

    async fn turn(&mut self, wanted: Option<&BTreeSet<Name>>, leaves: bool) -> Result<Next, NodeError> {
        let turn = async {
            let client = match self.fenced.take() {
                Some(client) => client,
                None => Client::connect(&self.config.fence_socket, Some(self.line.site()), false).await?.0,
            };
            let locals = locals(&client.status().await?, wanted);
            let client = self.fenced.insert(client).clone();
            let asked = leases::now();
            let mut report = self.deputy.report(asked, &locals);
            report.leaves = leaves;
            for (ticket, standing) in &mut report.tickets {
                // To the seat, `Started` means that the service runs here.
                if let Standing::Started(token) = *standing
                    && self.findings.is_down(ticket)
                {
                    *standing = Standing::Armed(token);
                }
            }
            let answered = self.line.ask(&report).await?;
            let drift = Drift::from_ppm(answered.drift_ppm).ok_or(NodeError::Drift)?;
            let orders = self.deputy.answered((asked, &report), answered.answer, drift, &locals);
            self.carry_out(&client, orders);
            let has_news = |(ticket, standing): (&Name, &Standing)| {
                matches!(standing, Standing::Enrol(_) | Standing::Fenced)
                    && report.tickets.get(ticket) != Some(standing)
            };
            Ok(if self.deputy.report(asked, &locals).tickets.iter().any(has_news) {
                Next::AtOnce
            } else if self.deputy.is_enrolled() || locals.values().any(|local| local.is_wanted) {
                Next::Soon
            } else {
                Next::Later
            })
        };
        timeout(TURN_WITHIN, turn).await.unwrap_or(Err(NodeError::TimedOut(TURN_WITHIN)))
    }

    /// Sends the orders without waiting. The next status shows their results.
    fn carry_out(&self, client: &Client, orders: Vec<(Name, Token, NodeRequest)>) {
        let mut deadlines: BTreeMap<Deadline, Vec<(Name, Token)>> = BTreeMap::new();
        for (resource, token, order) in orders {
            let ended = Arc::clone(&self.ended);
            let ticket = resource.clone();
            let then = move |reply: Result<Reply, ClientError>| match reply {
                Ok(_) => ended.notify_one(),
                Err(error) => {
                    warn!(%ticket, %token, ?order, "the fence daemon has refused an order: {error}");
                }
            };
            match order {
                NodeRequest::Extend(deadline) => {
                    deadlines.entry(deadline).or_default().push((resource, token));
                }
                NodeRequest::Arm(deadline) => client.send_arm_again((resource, token, deadline), then),
                NodeRequest::Start => client.send(&Request::Start { resource, token }, then),
                NodeRequest::Stop => client.send(&Request::Stop { resource, token }, then),
                NodeRequest::Fence => {
                    client.send(&Request::Fence { resource, token, reason: reason("release") }, then);
                }
            }
        }
        if !deadlines.is_empty() {
            let set = deadlines
                .into_iter()
                .map(|(deadline, each)| Extension { deadline, whose: Whose::Each(each) });
            client.send(&Request::Extend { incarnation: Incarnation::default(), set: set.collect() }, drop);
        }
    }
}

fn reason(word: &str) -> Reason {
    Reason::new(word).expect("a word is a reason")
}

fn locals(status: &Status, wanted: Option<&BTreeSet<Name>>) -> BTreeMap<Name, Local> {
    let locals = status.resources.iter().map(|resource| {
        let local = Local {
            state: resource.state.clone(),
            receipt: resource.receipt.as_ref().map(|receipt| receipt.token),
            fence_within: Span::from_nanos(duration_ns(status.worst_case(resource))),
            is_wanted: wanted.is_none_or(|wanted| wanted.contains(&resource.name)),
        };
        (resource.name.clone(), local)
    });
    locals.collect()
}
