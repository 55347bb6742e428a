//! `sitegate site take` and `give`: ask the deputies or Pacemaker to move the seat, and wait for the move.

use std::time::Duration;

use clap::Args;
use sitegate_api::{Client, NodeStatus, Standing, Status, StatusQuery, Successor};
use sitegate_host::diagnostic::Period;
use sitegate_site::active::Fitness;
use tokio::process::Command;
use tokio::time::{Instant, sleep};

use crate::api::client::client_of;
use crate::api::place::PlaceArgs;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;
use sitegate_terminal::progress::Waiting;
use sitegate_terminal::timeout::parse_timeout;

const LOOK_EVERY: Duration = Duration::from_millis(300);
/// The XPath of the clone of `ocf:sitegate:site`.
const CLONE: &str = "//*[self::clone or self::master][.//primitive[@provider='sitegate' and @type='site']]";

/// `sitegate site take`.
#[derive(Debug, Args)]
pub(crate) struct SeatArgs {
    /// How long to wait
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = parse_timeout)]
    timeout: Period,
    #[command(flatten)]
    place: PlaceArgs,
}

/// `sitegate site give`.
#[derive(Debug, Args)]
pub(crate) struct GiveArgs {
    /// The new active node [default: any node that keeps the site's deadlines]
    #[arg(value_name = "NODE")]
    to: Option<String>,
    #[command(flatten)]
    seat: SeatArgs,
}

/// Moves the seat to this node.
///
/// # Errors
/// As [`give`].
pub(super) async fn take(args: &SeatArgs) -> Result<(), Failure> {
    let here = tool("crm_node", &["--name"]).await?;
    to(Some(here.trim()), args).await
}

/// Moves the seat to another node.
///
/// # Errors
/// That node does not keep the deadlines or cannot take the role, or the seat has not moved in time.
pub(super) async fn give(args: &GiveArgs) -> Result<(), Failure> {
    to(args.to.as_deref(), &args.seat).await
}

async fn to(node: Option<&str>, args: &SeatArgs) -> Result<(), Failure> {
    let client = client_of(args.place.resolve_one()?);
    let nodes = ask(&client).await?.nodes;
    let mut next = choose(&nodes, node)?.name.clone();
    if is_seat(&nodes, &next) {
        return print(&format!("{next} is already the active node\n"));
    }
    let moved = if let Some(clone) = clone().await {
        let for_now = format!("--lifetime=PT{}S", args.timeout.get().as_secs().max(1));
        tool("crm_resource", &["--resource", &clone, "--move", "--promoted", "--node", &next, &for_now])
            .await?;
        let moved = wait(&client, &next, args.timeout.get()).await;
        // Clearing the constraint does not move the seat, because the agent prefers its current node.
        tool("crm_resource", &["--resource", &clone, "--clear"]).await?;
        moved
    } else {
        next = name_successor(&client, node).await?;
        wait(&client, &next, args.timeout.get()).await
    };
    if moved {
        return print(&format!("{next} is now the active node, and has kept the site's tickets\n"));
    }
    Err(Failure::new(Exit::Unfinished, format!("{next} does not run sitegated yet")).hint(
        "`sitegate site status` shows the active node; see the deputies' logs, or `crm_mon` for a clone",
    ))
}

/// Makes the deputies move the seat to `node`, or to any node that stays in the cluster. Returns that node.
async fn name_successor(client: &Client, node: Option<&str>) -> Result<String, Failure> {
    let wanted = Successor { node: node.map(str::to_owned), fitter_than: Fitness::NoCluster as u8 };
    let named = match client.name_successor(&wanted).await {
        Err(error) if error.is_not_found() => None,
        answer => answer?.node,
    };
    named.ok_or_else(|| {
        let text = node.map_or_else(|| "no other node can".to_owned(), |node| format!("{node} cannot"));
        Failure::new(Exit::Refused, format!("{text} take the active role")).hint(
            "it needs a running Pacemaker, `choose-active = true` in fenced.toml, and no file /run/sitegate/not-active; \
             see docs/pacemaker-reference.md, \"The active node\"",
        )
    })
}

/// The status of a site that has nodes.
pub(super) async fn ask(client: &Client) -> Result<Status, Failure> {
    let status = client.status(&StatusQuery::first(1)).await?;
    if status.nodes.is_empty() {
        return Err(Failure::new(
            Exit::Refused,
            format!("{} is a single host, not a cluster", status.member),
        )
        .hint("docs/pacemaker-by-hand.md, \"Clusters of several nodes\", describes how to add nodes"));
    }
    Ok(status)
}

/// A node that can take the tickets over: `wanted`, or any but the seat.
fn choose<'a>(nodes: &'a [NodeStatus], wanted: Option<&str>) -> Result<&'a NodeStatus, Failure> {
    let refused = |text: String| {
        Err(Failure::new(Exit::Refused, text).hint(
            "`sitegate site status` shows the nodes; sitegate-fenced and sitegate-deputy must run on each node",
        ))
    };
    let Some(wanted) = wanted else {
        return nodes
            .iter()
            .find(|node| !node.seat && node.in_step)
            .map_or_else(|| refused("no other node keeps the site's deadlines".to_owned()), Ok);
    };
    match nodes.iter().find(|node| node.name == wanted) {
        None => refused(format!("the site has no node {wanted}")),
        Some(node) if node.seat || node.in_step => Ok(node),
        Some(_) => {
            refused(format!("{wanted} does not keep the site's deadlines: the site would lose its tickets"))
        }
    }
}

fn is_seat(nodes: &[NodeStatus], name: &str) -> bool {
    nodes.iter().any(|node| node.seat && node.name == name)
}

async fn wait(client: &Client, next: &str, timeout: Duration) -> bool {
    let until = Instant::now() + timeout;
    let mut shown = Waiting::new();
    shown.waits_for(&format!("waiting for sitegated to move to {next}"));
    while Instant::now() < until {
        // No daemon answers while the seat moves.
        if ask(client)
            .await
            .is_ok_and(|status| is_seat(&status.nodes, next) && status.standing == Standing::Voting)
        {
            shown.clear();
            return true;
        }
        shown.tick();
        sleep(LOOK_EVERY).await;
    }
    shown.clear();
    false
}

/// The ID of the Pacemaker clone that runs the seat, if there is one.
async fn clone() -> Option<String> {
    let element = tool("cibadmin", &["--query", "--xpath", CLONE, "--no-children"]).await.ok()?;
    element.rsplit_once(" id=\"")?.1.split('"').next().map(str::to_owned)
}

/// Runs one of Pacemaker's tools, and returns its output.
async fn tool(name: &str, arguments: &[&str]) -> Result<String, Failure> {
    let output = Command::new(name).args(arguments).output().await;
    let output = output.map_err(|error| {
        Failure::machine(format!("run {name}"), &error)
            .hint("run this as root on a node of the site's cluster")
    })?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let why = String::from_utf8_lossy(&output.stderr);
    Err(Failure::new(Exit::Failed, format!("{name} has failed: {}", why.trim())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_that_keeps_the_deadlines_is_chosen() {
        let node = |name: &str, seat, in_step| NodeStatus {
            name: name.to_owned(),
            seat,
            in_step,
            silent: false,
            asked_ago_ms: None,
        };
        let nodes = [node("a", true, true), node("b", false, false), node("c", false, true)];
        assert_eq!(choose(&nodes, None).unwrap().name, "c");
        assert_eq!(choose(&nodes, Some("a")).unwrap().name, "a");
        for (wanted, why) in [("b", "does not keep"), ("d", "no node d")] {
            assert!(choose(&nodes, Some(wanted)).unwrap_err().text().contains(why));
        }
        assert_eq!(choose(&nodes[..2], None).unwrap_err().exit, Exit::Refused);
    }
}
