//! `sitegate site leave` and `return`: this host's steps before it goes down, and when it is back.

use std::path::Path;
use std::time::Duration;

use clap::{Args, ValueEnum};
use sitegate_api::ProblemId;
use sitegate_host::diagnostic::Period;
use sitegate_host::errln;
use sitegate_host::few::few;
use sitegate_pacemaker::drain::Node;
use sitegate_site::active::Fitness;
use tokio::time::{Instant, sleep};

use super::join::HereArgs;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;
use sitegate_terminal::timeout::parse_timeout;

mod host;

use host::{Host, POLL};

/// How long a release may take after the resources have stopped. Without quorum it never happens.
const RELEASED_WITHIN: Duration = Duration::from_secs(5);
/// How long `sitegated` may refuse to hand over before that counts as final. It also refuses while it stops,
/// which takes seconds.
const REFUSED_FOR: Duration = Duration::from_secs(10);
/// How long a node in maintenance tries to prove that it runs nothing.
const PROVEN_WITHIN: Duration = Duration::from_secs(3);
/// How long the daemons may take to notice that a maintenance has ended.
const NOTICED_WITHIN: Duration = Duration::from_secs(6);
/// How long Pacemaker may take to show which nodes are leaving.
const ANNOUNCED_WITHIN: Duration = Duration::from_secs(30);

/// `sitegate site leave`.
#[derive(Debug, Args)]
pub(crate) struct LeaveArgs {
    /// The reason for leaving
    #[arg(long, value_enum, default_value = "shutdown")]
    before: Occasion,
    /// How long to wait for the resources to stop
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = parse_timeout)]
    timeout: Period,
    #[command(flatten)]
    here: HereArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Occasion {
    /// This host shuts down
    Shutdown,
    /// Pacemaker stops on this host; does nothing in maintenance mode, or if no ticket uses Pacemaker
    PacemakerStop,
    /// sitegate is removed from this host; refuses if anything would stay armed
    Removal,
}

/// Hands the site's tickets over, or moves this node's work to the other nodes of its site.
///
/// # Errors
/// Something may still run here.
pub(super) async fn leave(args: &LeaveArgs) -> Result<(), Failure> {
    let until = Instant::now() + args.timeout.get();
    let Some(host) = Host::find(&args.here.config) else {
        return print("no fence daemon is configured on this host: nothing to hand over\n");
    };
    let node = Node::of(&host.fenced);
    if args.before == Occasion::PacemakerStop {
        let Some(node) = &node else { return Ok(()) };
        if node.is_in_maintenance().await {
            host.give_role(Fitness::NoCluster).await;
            if host.fenced.roster.is_shared() {
                // Without the proof, the next move would reset this node. It fails if a resource runs here.
                drop(node.drain(Instant::now() + PROVEN_WITHIN).await);
            }
            return print("the cluster is in maintenance mode: the tickets stay at this site\n");
        }
    }
    if host.is_node {
        return leave_seat(&host, &args.here.config, until).await;
    }
    if args.before == Occasion::Removal {
        let manual = host.armed().await?.manual;
        if !manual.is_empty() {
            let text =
                format!("this site holds manual tickets, which do not fail over: {}", few(manual.iter()));
            return Err(Failure::new(Exit::Refused, text)
                .hint("run `sitegate move` or `sitegate revoke` for each first"));
        }
    }
    match node.filter(|_| host.fenced.roster.is_shared()) {
        None => hand_over(&host, args.before, until).await,
        Some(node) if args.before == Occasion::Removal => disarm_node(&host, &node, until).await,
        Some(node) => leave_cluster(&host, &node, args.before, until).await,
    }
}

/// Makes the whole site stop its resources and release its tickets.
async fn hand_over(host: &Host, occasion: Occasion, until: Instant) -> Result<(), Failure> {
    outlast_maintenance(host, occasion, until).await?;
    host.mark(true)?;
    host.warn_of_stops().await;
    let mut stopped_at = None;
    let mut refused_at = None::<Instant>;
    let mut announced = false;
    loop {
        // Announced on every poll, since sitegated may have moved to another node.
        let answer = host.announce(true).await;
        announced |= answer.is_ok();
        let is_refused = answer.as_ref().is_err_and(|failure| failure.exit != Exit::Unreachable);
        refused_at = is_refused.then(|| refused_at.unwrap_or_else(Instant::now));
        let armed = host.armed().await?;
        if armed.leased.is_empty() {
            let released_by = *stopped_at.get_or_insert_with(Instant::now) + RELEASED_WITHIN;
            let held = if announced { host.held().await } else { 0 };
            if held <= armed.manual.len() {
                return print("this site runs no leased ticket, and takes none until it returns\n");
            }
            if Instant::now() >= released_by {
                return print(
                    "the resources are stopped, but no quorum confirmed the release: other sites wait for the lease to expire\n",
                );
            }
        } else {
            stopped_at = None;
            match answer {
                // Pacemaker has to keep running while it may run a gated resource.
                Ok(()) if Node::of(&host.fenced).is_some() => {
                    outlast_maintenance(host, occasion, until).await?;
                }
                // The site would retry that stop indefinitely to avoid a reset of this host (docs/resets.md).
                Ok(()) => {
                    host.refuse_to_wait_for((&ProblemId::StopFails, "a stop keeps failing"), &armed).await?;
                }
                // In a cluster, sitegated is moving between nodes. If not, the deadline passes while
                // Pacemaker can still stop everything.
                Err(failure) if failure.exit == Exit::Unreachable && host.fenced.roster.is_shared() => {}
                Err(failure) if failure.exit == Exit::Unreachable => {
                    host.stop_and_fence(&armed, until).await?;
                }
                Err(_) if refused_at.is_some_and(|at| at.elapsed() < REFUSED_FOR) => {}
                Err(failure) => {
                    let text = format!("sitegated cannot hand its tickets over: {}", failure.text());
                    return Err(Failure::new(Exit::Refused, text)
                        .hint("after an upgrade, run `systemctl restart sitegated` first"));
                }
            }
            armed.check_progress(until)?;
        }
        sleep(POLL).await;
    }
}

/// Fails if all tickets are unmanaged. But if Pacemaker's own stop would wait for the end of that, this waits in its
/// place, because only a running Pacemaker can hand the tickets over.
async fn outlast_maintenance(host: &Host, occasion: Occasion, until: Instant) -> Result<(), Failure> {
    let in_maintenance = (&ProblemId::ServiceUnmanaged, "Pacemaker does not manage its resources");
    let mut patience = Instant::now();
    loop {
        let Err(refusal) = host.refuse_to_wait_for(in_maintenance, &host.armed().await?).await else {
            return Ok(());
        };
        if let Some(node) = Node::of(&host.fenced).filter(|_| occasion == Occasion::PacemakerStop)
            && node.would_wait().await
        {
            patience = Instant::now() + NOTICED_WITHIN;
        }
        if Instant::now() >= patience.min(until) {
            return Err(refusal);
        }
        sleep(POLL).await;
    }
}

/// Stops everything on a node, and takes the node off its seat's roll. The site keeps its tickets.
async fn leave_seat(host: &Host, directory: &Path, until: Instant) -> Result<(), Failure> {
    host.mark(true)?;
    host.stop_and_fence(&host.armed().await?, until).await?;
    // Nothing runs here any more, so an unreachable seat must not hold up a shutdown or a removal.
    if let Err(why) = sitegate_site::leave_roll(directory).await {
        errln!(
            "warning: {why}\nhint: if the seat reports this node as silent, run `sitegate fence attest-nodes NODE` there"
        );
        return print("this node runs nothing, but may still be on the roll\n");
    }
    print("this node runs nothing, and is off the roll until it returns\n")
}

/// The last node hands the tickets over. Every node is drained, so that it needs no Pacemaker to prove later
/// that nothing runs on it.
async fn leave_cluster(
    host: &Host,
    node: &Node<'_>,
    occasion: Occasion,
    until: Instant,
) -> Result<(), Failure> {
    let fitness = if occasion == Occasion::Shutdown { Fitness::HostStops } else { Fitness::NoCluster };
    if node.is_stopped().await {
        host.give_role(fitness).await;
        return print("Pacemaker is not running on this node: nothing to hand over\n");
    }
    let failed = |why| Failure::new(Exit::Unfinished, format!("this node was not drained: {why}"));
    if node.is_last(until.min(Instant::now() + ANNOUNCED_WITHIN)).await.map_err(failed)? {
        hand_over(host, occasion, until).await?;
    }
    host.give_role(fitness).await;
    node.drain(until).await.map_err(failed)?;
    // Until another node runs sitegated, this one answers for the whole cluster and needs Pacemaker for that.
    loop {
        let armed = host.armed().await?;
        if armed.is_deputy || armed.leased.is_empty() {
            return print("this node is drained: no gated resource runs here\n");
        }
        armed.check_progress(until)?;
        sleep(POLL).await;
    }
}

/// Ends this node's part in the leases, which continue on the other nodes.
async fn disarm_node(host: &Host, node: &Node<'_>, until: Instant) -> Result<(), Failure> {
    let armed = host.armed().await?;
    if node.is_stopped().await && (armed.leased.is_empty() || armed.is_deputy && node.is_drained().await) {
        return host.fence(&armed, until).await;
    }
    Err(Failure::new(Exit::Refused, "this host is a node of the site's Pacemaker cluster, and may be running gated resources")
        .hint("run `pcs cluster stop` or `crm cluster stop` here first; if Pacemaker is not running, start it before that"))
}

/// Undoes [`leave`].
///
/// # Errors
/// A file in a runtime directory cannot be removed.
pub(super) async fn come_back(args: &HereArgs) -> Result<(), Failure> {
    let Some(host) = Host::find(&args.config) else { return Ok(()) };
    if let Some(node) = Node::of(&host.fenced) {
        node.undrain().await.map_err(|error| Failure::machine("withdraw the proof of the drain", &error))?;
    }
    host.mark(false)?;
    host.welcome_role()?;
    // A sitegated that is not running reads the mark when it starts.
    let _ = host.announce(false).await;
    print("this site takes tickets again, unless it is on standby\n")
}
