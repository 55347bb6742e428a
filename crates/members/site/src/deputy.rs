//! `sitegate-deputy`: enforces the deadlines of a site's tickets on each cluster node that does not run
//! `sitegated` (docs/pacemaker-by-hand.md, "Clusters of several nodes").
//!
//! It does not vote. It polls the node that runs `sitegated` (the *seat*) for its fence daemon's
//! status, and arms, extends and fences this node's fence daemon to match. If the seat dies, this node's
//! deadlines pass too, unless `sitegated` starts on another node in time. With `choose-active`, the deputies
//! also choose the seat, and start and stop `sitegated`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use clap::{CommandFactory, FromArgMatches, Parser};
use sitegate_config::{Configuration, DEPUTY_FILE, DIRECTORY_DEFAULT, Local, directory_of};
use sitegate_fence_client::Client;
use sitegate_fence_client::status::{Deadlines, Status};
use sitegate_fence_client::wire::{Boot, Extension, Incarnation, Now, Raw, Reason};
use sitegate_host::clock::{boot_ns, raw_ns};
use sitegate_host::{durable, errln, log, modes};
use sitegate_member::net::Resolver;
use sitegate_member::peers::repeats::{Repeats, Tally};
use sitegate_member::store::older::mark_older;
use sitegate_member::store::withdraw_commit_proof;
use sitegate_protocol::Drift;
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tracing::{error, info, warn};

mod choice;
mod cluster;
mod error;
#[cfg(test)]
mod fixture;
mod follow;
mod line;
mod orders;
pub mod pacemaker;
mod reload;
mod successor;
mod vouch;

use choice::{Choice, Contact};
pub use cluster::{Cluster, Topic};
use error::DeputyError;
use line::Line;
use orders::{Orders, Renewal, is_in_step, orders, time_left};
use successor::succeed;
use vouch::Voucher;

use crate::active::Fitness;
use crate::seat::ADDRESSES_FILE;

const AFTER_HELP: &str = "\
Under Pacemaker, run the deputy on every node. With `choose-active`, the deputies start and stop sitegated. Each node needs sitegate-fenced with the same \
fenced.toml. SIGHUP or `sitegate reload` reloads the configuration.

Without a cluster manager, give each node a deputy.toml (docs/nodes.md). A restart applies changes, and disturbs nothing.

Exit codes: 1 could not start, or could not leave; 2 invalid arguments; 3 invalid configuration.";

/// Enforces a site's ticket deadlines on a cluster node while sitegated runs on another node
#[derive(Debug, Parser)]
#[command(name = "sitegate-deputy", bin_name = "sitegate-deputy", version, after_help = AFTER_HELP)]
struct Arguments {
    /// The directory with the site's formation.toml and member.toml, or with deputy.toml
    #[arg(short, long, value_name = "DIRECTORY", default_value = DIRECTORY_DEFAULT, allow_hyphen_values = true)]
    config: PathBuf,
    /// With deputy.toml: this node's name [default: `node` in the file, or the host name]
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// With deputy.toml: fence everything on this node, hand in the receipts, and exit. Stop the running
    /// deputy first
    #[arg(long)]
    leave: bool,
}

/// The shortest pause between polls. The pause is half a heartbeat, within this limit and the next.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The fewest polls in the remaining time of a lease.
const ASKS_MIN: u32 = 4;
/// How long the seat and this node's fence daemon may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);

/// Runs the program. `version` is for `--version`.
pub fn main(cluster: &impl Cluster, version: &'static str) -> ExitCode {
    sitegate_sys::defer_hangup();
    let matches = Arguments::command().version(version).get_matches();
    let arguments = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let directory = directory_of(&arguments.config);
    if arguments.leave || arguments.node.is_some() || directory.join(DEPUTY_FILE).exists() {
        return crate::node::main(directory, arguments.node, arguments.leave);
    }
    let configuration = match Configuration::load(directory) {
        Ok(configuration) => configuration,
        Err(error) => {
            errln!("{error}");
            return ExitCode::from(3);
        }
    };
    let logging = log::start(&configuration.local.log);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let (Ok(logging), Ok(runtime)) = (logging, runtime) else {
        errln!("error: cannot start the log thread or the async runtime");
        return ExitCode::FAILURE;
    };
    match runtime.block_on(serve(cluster, directory, configuration, logging.filter())) {
        Ok(never) => never,
        Err(error) => {
            error!("{error}");
            ExitCode::from(3)
        }
    }
}

/// The state that outlasts a reload.
struct Lasting {
    resolver: Resolver,
    line: Line,
    /// The tasks that wait for the seat's store and for its configuration, each on its own connection.
    successor: JoinSet<()>,
    current: watch::Sender<Configuration>,
    stores: Arc<Mutex<()>>,
    /// The last reply of the seat, for the choice of the active node.
    contact: watch::Sender<Option<Contact>>,
    fitness: watch::Receiver<Option<Fitness>>,
}

/// Keeps the deadlines, and starts over with the new configuration after each reload.
async fn serve(
    cluster: &impl Cluster,
    directory: &Path,
    configuration: Configuration,
    filter: log::LogFilter,
) -> Result<ExitCode, DeputyError> {
    let resolver = Resolver::for_daemon(configuration.local.state_dir.join(ADDRESSES_FILE));
    let line = Line::new(directory, &configuration, &resolver)?;
    let (sender, mut current) = watch::channel(configuration);
    let reloader = reload::Reloader::new(directory, sender.clone(), filter, resolver.clone());
    tokio::spawn(reloader.map_err(DeputyError::Signal)?.serve());
    let (stores, contact) = (Arc::<Mutex<()>>::default(), watch::Sender::new(None));
    let choice =
        Choice::new(cluster.clone(), directory, resolver.clone(), Arc::clone(&stores), contact.subscribe());
    let fitness = choice.fitness();
    tokio::spawn(choice.run(sender.subscribe()));
    let mut lasting =
        Lasting { resolver, line, successor: JoinSet::new(), current: sender, stores, contact, fitness };
    loop {
        let configuration = current.borrow_and_update().clone();
        lasting.resolver.track(configuration.me().addresses.iter());
        if !lasting.line.reload(&configuration)? {
            lasting.successor = JoinSet::new();
        }
        keep(cluster, directory, &configuration, &mut current, &mut lasting).await?;
    }
}

/// Polls the seat and mirrors its deadlines, until the next reload.
async fn keep<C: Cluster>(
    cluster: &C,
    directory: &Path,
    configuration: &Configuration,
    reloads: &mut watch::Receiver<Configuration>,
    Lasting { resolver, line, successor, current, stores, contact, fitness }: &mut Lasting,
) -> Result<(), DeputyError> {
    let drift = Drift::from_ppm(configuration.formation.max_clock_drift.ppm()).ok_or(DeputyError::Drift)?;
    let mut ticks = interval((configuration.formation.heartbeat / 2).clamp(PAUSE_MIN, PAUSE_MAX));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut trouble: Repeats = Repeats::default();
    let mut fenced: Option<Client> = None;
    // The pending armings and fences. They may be slow, and renewals do not wait for them.
    let mut under_way = JoinSet::new();
    let local = &configuration.local;
    let mut here = Known::default();
    let mut there = Known::default();
    let mut in_step = InStep { file: local.runtime_dir.join("in-step"), is_so: false };
    let (heard, heard_at) = watch::channel(None);
    let mut voucher = JoinSet::new();
    voucher.spawn(Voucher::new(cluster.clone(), configuration, drift, heard_at).vouch());
    loop {
        // A reload is handled only between two polls, because cancelling a request closes its connection.
        tokio::select! {
            biased;
            Ok(()) = reloads.changed() => return Ok(()),
            _ = ticks.tick() => {}
        }
        while under_way.try_join_next().is_some() {}
        let turn = async {
            let client = match fenced.take() {
                Some(client) => client,
                None => Client::open(&configuration.local.fence_socket).await?,
            };
            let deadlines = client.deadlines().await?;
            let mine = here.renew(&deadlines, async || Ok(client.status().await?)).await?;
            // The seat's remaining times count from this moment, however long the reply takes.
            let asked = now();
            let Some(node) = mine.node.as_deref() else {
                return Err(DeputyError::NoRoster(C::TABLE));
            };
            if successor.is_empty() {
                let line = Line::new(directory, configuration, resolver)?;
                let stores = Arc::clone(stores);
                successor.spawn(succeed(directory.to_path_buf(), node.to_owned(), line, stores));
                let line = Line::new(directory, configuration, resolver)?;
                successor.spawn(follow::follow(directory.to_path_buf(), line, current.clone()));
            }
            line.fitness = *fitness.borrow();
            let deadlines = line.deadlines(node, in_step.is_so).await?;
            let seat = there.renew(&deadlines, async || Ok(line.status().await?)).await?;
            heard.send_replace(Some(Instant::now()));
            if seat.boot_id == mine.boot_id {
                // This node is the seat.
                in_step.tell(true);
            } else if mine.deputy {
                heed_seat(line, &client, local, stores, &mut under_way).await?;
                let orders = orders(asked, seat, mine, drift);
                line.plans = Some(crate::plans::report(seat, mine));
                line.lacking = crate::plans::lacking(seat, mine);
                // This deputy may have missed the reload that made the leases shorter.
                if let Some(sooner) =
                    time_left(seat).map(|left| left / ASKS_MIN).filter(|pause| *pause < ticks.period())
                {
                    ticks.reset_after(sooner.max(PAUSE_MIN));
                }
                in_step.tell(is_in_step(seat, mine));
                carry_out(&client, orders, &mut under_way).await?;
            } else if UnixStream::connect(&local.socket).await.is_ok() {
                return Err(DeputyError::TwoSeats);
            } else {
                info!("sitegated runs on another node now");
                client.seat(false).await?;
                return Ok(());
            }
            let is_elsewhere = seat.boot_id != mine.boot_id;
            contact.send_replace(Some(Contact {
                at: Instant::now(),
                is_elsewhere,
                is_in_step: in_step.is_so,
            }));
            fenced = Some(client);
            Ok::<(), DeputyError>(())
        };
        let ended = timeout(ANSWER_WITHIN, turn).await;
        let why =
            ended.unwrap_or(Err(DeputyError::TimedOut(ANSWER_WITHIN))).err().map(|error| error.to_string());
        if why.is_some() {
            here = Known::default();
            there = Known::default();
            line.hang_up();
        }
        tell(&mut trouble, why);
    }
}

/// Marks this node's store as stale once the seat votes. Until then it may be the newest.
async fn heed_seat(
    line: &mut Line,
    client: &Client,
    local: &Local,
    stores: &Arc<Mutex<()>>,
    under_way: &mut JoinSet<()>,
) -> Result<(), DeputyError> {
    if !line.is_new || !line.votes().await? {
        return Ok(());
    }
    line.is_new = false;
    // If this node was the seat for a moment, its fence daemon may still be about to take that role.
    client.seat(false).await?;
    match line.life().await {
        // In the background, because the disk may hang.
        Ok(life) => {
            let local = local.clone();
            let stores = Arc::clone(stores);
            under_way.spawn_blocking(move || outlive(&local, life, &stores));
        }
        // When the connection was opened, the seat did not know yet that this is one of its nodes.
        Err(_) => line.hang_up(),
    }
    Ok(())
}

/// A cached status of a fence daemon. The whole status is requested only when more than its deadlines has
/// changed.
#[derive(Default)]
struct Known(Option<Status>);

impl Known {
    async fn renew(
        &mut self,
        deadlines: &Deadlines,
        whole: impl AsyncFnOnce() -> Result<Status, DeputyError>,
    ) -> Result<&Status, DeputyError> {
        let known = self.0.take().and_then(|mut status| status.take_over(deadlines).then_some(status));
        let status = match known {
            Some(status) => status,
            None => whole().await?,
        };
        Ok(self.0.insert(status))
    }
}

/// Marks this node's store as stale, in case `sitegated` comes back to this node.
fn outlive(local: &Local, life: Incarnation, stores: &Mutex<()>) {
    let _alone = stores.lock();
    withdraw_commit_proof(&local.runtime_dir);
    if let Err(error) = mark_older(&local.state_dir, life) {
        warn!("cannot mark this node's store as stale: {error}");
    }
}

/// A file that is rewritten regularly while this node's fence daemon has the same deadlines as the seat's.
/// `sitegated` can then move to this node.
struct InStep {
    file: PathBuf,
    is_so: bool,
}

impl InStep {
    /// Writes or removes the file. If that fails, the cluster manager merely prefers other nodes.
    fn tell(&mut self, is_so: bool) {
        self.is_so = is_so;
        if is_so {
            let made = self
                .file
                .parent()
                .map_or(Ok(()), |directory| modes::ensure_directory(directory, modes::PUBLIC_DIRECTORY))
                .and_then(|()| durable::replace(&self.file, b"").map_err(|error| error.source));
            if let Err(error) = made {
                warn!("cannot write {}: {error}", self.file.display());
            }
        } else {
            // Usually the file does not exist.
            let _ = fs::remove_file(&self.file);
        }
    }
}

async fn carry_out(client: &Client, orders: Orders, under_way: &mut JoinSet<()>) -> Result<(), DeputyError> {
    for (incarnation, renewals) in orders.extend {
        // A refusal shows in the next status.
        let set = renewals.iter().map(Renewal::request).collect();
        let extended = client.extend(incarnation, set).await?;
        let is_left = |renewal: &&Renewal| renewal.cohort.is_some_and(|id| extended.unknown.contains(&id));
        let by_name: Vec<Extension> = renewals.iter().filter(is_left).map(Renewal::by_name).collect();
        if !by_name.is_empty() {
            client.extend(incarnation, by_name).await?;
        }
    }
    for (name, token, deadline, incarnation) in orders.arm {
        let client = client.clone();
        under_way.spawn(async move {
            match client.arm(name.clone(), token, deadline, incarnation).await {
                Ok(_) => info!(ticket = %name, %token, "this node enforces the ticket's deadline"),
                Err(error) => {
                    warn!(ticket = %name, %token, "this node cannot enforce the ticket's deadline: {error}");
                }
            }
        });
    }
    for (name, token) in orders.fence {
        let client = client.clone();
        under_way.spawn(async move {
            let reason = Reason::new("release").expect("a word is a reason");
            if let Err(error) = client.fence(name.clone(), token, reason).await {
                warn!(ticket = %name, %token, "cannot confirm that the ticket is fenced on this node: {error}");
            }
        });
    }
    Ok(())
}

fn now() -> Now {
    Now { boot: Boot(boot_ns()), raw: Raw(raw_ns()) }
}

fn tell(trouble: &mut Repeats, why: Option<String>) {
    match why {
        Some(why) => {
            if let Some(Tally { failures, for_s }) = trouble.failed(&why, Instant::now().into_std()) {
                warn!(failures, for_s, "cannot get the lease deadlines from the active node: {why}");
            }
        }
        None if trouble.succeeded() > 0 => info!("the active node is reachable again"),
        None => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_command_line() {
        let parsed =
            |line: &str| Arguments::try_parse_from(["exe"].into_iter().chain(line.split_whitespace()));
        for (line, directory) in [("", DIRECTORY_DEFAULT), ("-c /x", "/x"), ("--config /x", "/x")] {
            assert_eq!(parsed(line).unwrap().config, Path::new(directory));
        }
        for (line, code) in
            [("-h", 0), ("--help", 0), ("-V", 0), ("--version", 0), ("-c", 2), ("/x", 2), ("--check", 2)]
        {
            assert_eq!(parsed(line).unwrap_err().exit_code(), code, "{line}");
        }
    }
}
