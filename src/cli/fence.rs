//! `sitegate fence`: the state and the history of this site's fence daemon.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use sitegate_api::HistoryQuery;
use sitegate_fence_client::client::{Client as Fenced, ClientError};
use sitegate_fence_client::roll;
use sitegate_fence_client::status::{Found, ResourceStatus, TestedLevel, TestedResource};
use sitegate_fence_client::wire::Name;
use sitegate_host::causes::with_causes;
use sitegate_host::errln;
use sitegate_host::text::one_line;

use crate::api::client::client_of;
use crate::api::place::{PlaceArgs, fence_socket};
use crate::api::view::read;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json, print_json_line};

mod canary;
mod render;

use render::{history_line, status_text, tested_text};

/// The commands of `sitegate fence`.
#[derive(Debug, Subcommand)]
pub(crate) enum FenceCommand {
    /// Show the armed tickets, their deadlines and the last receipts
    Status(FenceArgs),
    /// Show recent armings, starts, stops and fencings
    History(FenceHistoryArgs),
    /// Check every level of the fence plans, without fencing anything
    ///
    /// Runs each level's own check: the program that `check` names, a fence agent's `monitor` or `status`, a
    /// query to systemd. Shows how long the plans would take. Changes nothing, and may be run in production.
    #[command(after_long_help = "Exit codes: 0 no level would fail, 1 a level would fail.")]
    Test(FenceTestArgs),
    /// Keep units and containers from starting without their ticket
    ///
    /// Writes a drop-in for each unit that fenced.toml starts, and an override for each Compose project, and
    /// removes those that it no longer needs. `join`, `ticket add` and `ticket remove` do that too. Running units are not affected.
    #[command(after_long_help = "Exit codes: 0 the drop-ins are in place, otherwise as in docs/cli.md.")]
    DropIns,
    /// At a seat: declare silent nodes dead
    ///
    /// Only do this after you have made sure that the nodes are off, or run nothing of any ticket. Otherwise
    /// two sites may run a ticket at once. A node that returns enrols again by itself.
    #[command(after_long_help = "Exit codes: 0 attested, 1 refused, 3 the fence daemon does not answer.")]
    AttestNodes(AttestNodesArgs),
}

/// `sitegate fence attest-nodes`.
#[derive(Debug, Args)]
pub(crate) struct AttestNodesArgs {
    /// The nodes
    #[arg(value_name = "NODE", required_unless_present = "all")]
    nodes: Vec<String>,
    /// Every node that is not in contact with the seat, known or not; this also replaces a lost roll
    #[arg(long, conflicts_with = "nodes")]
    all: bool,
    /// The socket of sitegate-fenced [default: as in /etc/sitegate/member.toml]
    #[arg(long, value_name = "PATH")]
    fenced_socket: Option<PathBuf>,
}

/// `sitegate fence test`.
#[derive(Debug, Args)]
pub(crate) struct FenceTestArgs {
    /// Only this ticket
    #[arg(value_parser = Name::new)]
    ticket: Option<Name>,
    /// Print the results as JSON, one line per ticket
    #[arg(long)]
    json: bool,
    /// The socket of sitegate-fenced [default: as in /etc/sitegate/member.toml]
    #[arg(long, value_name = "PATH")]
    fenced_socket: Option<PathBuf>,
    /// Test the cluster that kubectl is set up for: on each node, start a pod, kill it, and see it stay dead
    #[arg(long, conflicts_with_all = ["ticket", "fenced_socket"])]
    kubernetes: bool,
}

/// `sitegate fence status`.
#[derive(Debug, Args)]
pub(crate) struct FenceArgs {
    /// Print the fence daemon's answer as JSON
    #[arg(long)]
    json: bool,
    /// Connect to sitegate-fenced on this socket; works while sitegated is down
    #[arg(long, value_name = "PATH", help_heading = "Connection")]
    fenced_socket: Option<PathBuf>,
    #[command(flatten)]
    place: PlaceArgs,
}

/// `sitegate fence history`.
#[derive(Debug, Args)]
pub(crate) struct FenceHistoryArgs {
    /// Only this ticket
    #[arg(value_parser = Name::new)]
    ticket: Option<Name>,
    #[command(flatten)]
    args: FenceArgs,
}

/// How long sitegate-fenced may take to answer. Its replies never wait for another program.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// How many level tests may queue behind each other, since only a few run at a time.
const TESTS_IN_TURN: u32 = 100;

/// Runs a `fence` command.
///
/// # Errors
/// No daemon answers, or the member has no fence daemon.
pub(crate) async fn run(command: &FenceCommand) -> Result<(), Failure> {
    match command {
        FenceCommand::Status(args) => status(args).await,
        FenceCommand::History(args) => history(args).await,
        FenceCommand::Test(args) if args.kubernetes => canary::run(args.json),
        FenceCommand::Test(args) => test(args).await,
        FenceCommand::AttestNodes(args) => attest_nodes(args).await,
        FenceCommand::DropIns => drop_ins(),
    }
}

fn drop_ins() -> Result<(), Failure> {
    let directory = sitegate_setup::environment::directory();
    let fenced = sitegate_backend::config::load(
        &directory.join(sitegate_config::FENCED_FILE),
        &sitegate_fence::backends::registry(),
    )?;
    let drop_ins = sitegate_setup::drop_ins::DropIns::of(&directory, &fenced);
    drop_ins.install()?;
    let written = drop_ins.written().map(|file| format!("wrote {}\n", file.display()));
    let lines: String =
        written.chain(drop_ins.removed().map(|file| format!("removed {}\n", file.display()))).collect();
    print(if lines.is_empty() { "nothing was changed\n" } else { &lines })
}

async fn attest_nodes(args: &AttestNodesArgs) -> Result<(), Failure> {
    let socket = args.fenced_socket.clone().unwrap_or_else(fence_socket);
    let request = roll::Request::AttestNodes { nodes: (!args.all).then(|| args.nodes.clone()) };
    let attested = ask(&socket, async |_| match roll::ask(&socket, &request).await {
        Ok(roll::Reply::Attested { nodes }) => Ok(Ok(nodes)),
        Err(ClientError::Failed(why)) => Ok(Err(why)),
        other => other.and(Err(ClientError::Unexpected)),
    });
    let nodes =
        attested.await?.map_err(|why| Failure::new(Exit::Refused, format!("the seat refuses: {why}")))?;
    if nodes.is_empty() {
        return print("no silent node was on the roll\n");
    }
    print(&format!("struck from the roll: {}\n", nodes.join(", ")))
}

async fn status(args: &FenceArgs) -> Result<(), Failure> {
    let answer = match &args.fenced_socket {
        Some(path) => to_json(&ask(path, async |fenced| fenced.status().await).await?)?,
        None => client_of(args.place.resolve_one()?).fence_status().json().await?,
    };
    if args.json {
        return print_json(&answer);
    }
    print(&status_text(&read(&answer)?))
}

async fn history(args: &FenceHistoryArgs) -> Result<(), Failure> {
    let answer = match &args.args.fenced_socket {
        Some(path) => {
            let resource = args.ticket.clone();
            let entries = ask(path, async |fenced| fenced.history(resource, None).await).await?;
            json!({ "entries": to_json(&entries)? })
        }
        None => {
            let query = HistoryQuery { ticket: args.ticket.as_ref().map(ToString::to_string), limit: None };
            client_of(args.args.place.resolve_one()?).fence_history(&query).json().await?
        }
    };
    let entries = answer["entries"].as_array().cloned().unwrap_or_default();
    if args.args.json {
        return entries.iter().try_for_each(print_json_line);
    }
    if entries.is_empty() {
        errln!("nothing yet");
    }
    let mut text = String::new();
    for entry in &entries {
        text.push_str(&one_line(history_line(&read(entry)?).trim_end()));
        text.push('\n');
    }
    print(&text)
}

async fn test(args: &FenceTestArgs) -> Result<(), Failure> {
    let socket = args.fenced_socket.clone().unwrap_or_else(fence_socket);
    let tested = try_plans(&socket, args.ticket.as_ref()).await?;
    if args.json {
        tested.iter().try_for_each(|resource| print_json_line(&to_json(resource)?))?;
    } else {
        print(&tested_text(&tested))?;
    }
    judge(&tested)
}

/// Asks the fence daemon to test the plan of `ticket`, or all plans.
pub(super) async fn try_plans(socket: &Path, ticket: Option<&Name>) -> Result<Vec<TestedResource>, Failure> {
    let plans = ask(socket, async |fenced| fenced.status().await).await?;
    let of = |plan: &ResourceStatus| ticket.is_none_or(|ticket| *ticket == plan.name);
    let within = plans.resources.iter().filter(|plan| of(plan)).map(|plan| plan.plan.within_ms).max();
    if let (Some(ticket), None) = (ticket, within) {
        return Err(Failure::new(Exit::Refused, format!("sitegate-fenced has no resource {ticket}"))
            .hint("`sitegate fence status` lists the resources"));
    }
    // Each level has its own limit, and may queue behind others.
    let within = Duration::from_millis(within.unwrap_or_default()).saturating_mul(TESTS_IN_TURN) + ANSWER_MAX;
    ask_within(socket, within, async |fenced| fenced.test(ticket.cloned()).await).await
}

/// Fails if any level failed its test.
pub(super) fn judge(tested: &[TestedResource]) -> Result<(), Failure> {
    let would_fail = |level: &TestedLevel| matches!(level.found, Found::Failed { .. });
    match tested.iter().flat_map(|resource| &resource.levels).filter(|level| would_fail(level)).count() {
        0 => Ok(()),
        1 => Err(Failure::new(Exit::Refused, "a fence level would fail")),
        n => Err(Failure::new(Exit::Refused, format!("{n} fence levels would fail"))),
    }
}

/// Connects to sitegate-fenced, and sends a request that it answers at once.
async fn ask<T>(
    path: &Path,
    question: impl AsyncFnOnce(Fenced) -> Result<T, ClientError>,
) -> Result<T, Failure> {
    ask_within(path, ANSWER_MAX, question).await
}

async fn ask_within<T>(
    path: &Path,
    within: Duration,
    question: impl AsyncFnOnce(Fenced) -> Result<T, ClientError>,
) -> Result<T, Failure> {
    let asking = async {
        let (fenced, _events, _status) = Fenced::connect(path, None, false).await?;
        question(fenced).await
    };
    match tokio::time::timeout(within, asking).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(error)) => Err(Failure::new(Exit::Unreachable, with_causes(&error))
            .hint("check that sitegate-fenced is running, and that you may use its socket")),
        Err(_) => Err(Failure::new(Exit::Unreachable, "sitegate-fenced does not answer")
            .hint("check `journalctl -u sitegate-fenced`")),
    }
}

fn to_json(value: &impl serde::Serialize) -> Result<Value, Failure> {
    serde_json::to_value(value).map_err(|error| Failure::new(Exit::Failed, error.to_string()))
}
