//! `sitegate reload`: reloads all daemons of a host, in an order that keeps every fence plan within
//! `acquire-after`.
//!
//! The fence daemon goes first. It takes shorter plans at once and defers longer ones. Then the member takes
//! its new timers, and the deferred plans follow as soon as the running leases carry an `acquire-after` that
//! covers them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use sitegate_api::{Call, Client, Error, ReloadAnswer};
use sitegate_config::timing::FencingBudget;
use sitegate_config::{Configuration, Takeover, parse_ticket};
use sitegate_fence_client::Client as Fenced;
use sitegate_fence_client::status::{ResourceState, Status};
use sitegate_host::causes::with_causes;
use sitegate_host::diagnostic::Period;
use sitegate_host::errln;
use sitegate_host::message::printed;
use sitegate_host::reload::{Accepted, DEPUTY_SOCKET, Outcome, Request, ask};
use sitegate_host::text::one_line;
use sitegate_member::daemon::service_user::ServiceUser;
use sitegate_protocol::TicketName;
use tokio::time::{Instant, sleep, timeout};

use crate::api::client::client_of;
use crate::api::place::{Place, PlaceArgs, deputy_directory, fence_socket};
use sitegate_setup::environment::directory;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::timeout::parse_timeout;

mod summary;

use summary::{DEPUTY, Daemon, FENCE_DAEMON, Summary};

/// How often the fence daemon is offered the leases' current terms.
const ALLOW_EVERY: Duration = Duration::from_millis(250);
/// How long the fence daemon may take to send its status.
const STATUS_WITHIN: Duration = Duration::from_secs(5);

/// `sitegate reload`.
#[derive(Debug, Args)]
pub(crate) struct ReloadArgs {
    /// Print what changed as JSON
    #[arg(long)]
    json: bool,
    /// How long to wait for running leases to cover a longer fence plan
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = parse_timeout)]
    timeout: Period,
    /// Put this ticket's new hooks and plan in force while it runs. Only if the new plan stops all that the
    /// old hooks have started
    #[arg(long, value_name = "TICKET", value_parser = parse_ticket)]
    replace_plan: Vec<TicketName>,
    #[command(flatten)]
    place: PlaceArgs,
}

impl ReloadArgs {
    fn for_fence_daemon(&self) -> Request {
        let tickets: Vec<String> = self.replace_plan.iter().map(ToString::to_string).collect();
        if tickets.is_empty() { Request::Reload {} } else { Request::ReplacePlans { tickets } }
    }
}

/// Reloads the daemons, and reports on each.
///
/// # Errors
/// A daemon refused or did not answer, or a change is not in force yet.
pub(crate) async fn run(args: &ReloadArgs) -> Result<(), Failure> {
    let is_here = matches!(args.place.resolve_one()?, Place::Here(..));
    if is_here {
        share_with_arbitrator(&args.place.directory());
    }
    let member = client_of(args.place.resolve_here()?);
    let mut summary = Summary::default();
    let fence = match args.for_fence_daemon() {
        Request::ReplacePlans { tickets } => member.replace_fence_plans(&tickets),
        _ => member.reload_fence_daemon(),
    };
    match fence.await.map_err(Failure::from) {
        Ok(fence) => through_member(&member, fence, args, &mut summary).await?,
        Err(failure) if failure.is_not_found => beside_member(&member, is_here, args, &mut summary).await,
        Err(failure) if is_here && failure.exit == Exit::Unreachable && !member.is_listening().await => {
            without_member(failure, args, &mut summary).await?;
        }
        Err(failure) => return Err(failure),
    }
    summary.finish(args.json)
}

/// An arbitrator runs as its own user, who cannot read a key that root has just installed.
fn share_with_arbitrator(directory: &Path) {
    for error in ServiceUser::of_daemon(directory).iter().flat_map(|user| user.share_configuration(directory))
    {
        errln!("warning: {}", with_causes(&error));
    }
}

/// Reloads the other daemons through `sitegated`, which also works from another host.
async fn through_member(
    member: &Client,
    mut fence: Outcome,
    args: &ReloadArgs,
    summary: &mut Summary,
) -> Result<(), Failure> {
    if reload_member(member, "sitegated", summary).await {
        allow(&mut fence, args, async || relayed(member.allow_fence_plans()).await).await;
    }
    summary.add(Daemon::of(FENCE_DAEMON, fence));
    let deputy = relayed(member.reload_deputy()).await;
    let status = match member.fence_status().await {
        Err(error @ Error::Decode { .. }) => return Err(error.into()),
        status => status.ok(),
    };
    add_deputy(deputy, status.as_ref(), summary);
    Ok(())
}

/// The outcome of a request that the member passes on to another daemon.
async fn relayed(call: Call<'_, Outcome>) -> Outcome {
    match call.await {
        Ok(outcome) => outcome,
        Err(error) if error.is_not_found() || matches!(error, Error::Decode { .. }) => Outcome::TooOld,
        Err(error) => Outcome::Unanswered { why: Failure::from(error).text().to_owned() },
    }
}

/// Reloads the other daemons directly, since the member is an arbitrator or an older `sitegated` that relays
/// nothing.
async fn beside_member(member: &Client, is_here: bool, args: &ReloadArgs, summary: &mut Summary) {
    if member.fence_deadlines().await.is_err_and(|error| error.is_not_found()) {
        reload_member(member, "sitegate-arbitrator", summary).await;
        return;
    }
    let fence = if is_here {
        Daemon::of(FENCE_DAEMON, ask(&fence_socket(), &args.for_fence_daemon()).await)
    } else {
        let why =
            "sitegated is too old to pass the request on; run `systemctl reload sitegate-fenced` on its host";
        Daemon::skipped(FENCE_DAEMON, why, None)
    };
    let status = member.fence_status().await.ok();
    // An older release would put a shorter `acquire-after` into a running lease, regardless of the plan in
    // force.
    if let Some(ticket) = status.as_ref().filter(|_| is_here).and_then(too_slow) {
        let why = format!(
            "the fence plan in force for {ticket} does not fit the new acquire-after; reload sitegate-fenced first"
        );
        summary.add(Daemon::skipped("sitegated", &why, Some(Exit::Configuration)));
    } else {
        reload_member(member, "sitegated", summary).await;
    }
    summary.add(fence);
    let deputy = if is_here { ask(&deputy_socket(), &Request::Reload {}).await } else { Outcome::NotRunning };
    add_deputy(deputy, status.as_ref(), summary);
}

/// Reloads a host without a member, as is normal on a deputy's node.
async fn without_member(failure: Failure, args: &ReloadArgs, summary: &mut Summary) -> Result<(), Failure> {
    let fence_socket = fence_socket();
    let deputy_socket = deputy_socket();
    let status = fence_status(&fence_socket).await;
    let deputy = ask(&deputy_socket, &Request::Reload {}).await;
    let mut fence = match sitegate_check::check(&directory()) {
        Ok(checked) if !checked.is_good() => Outcome::Refused {
            why: printed(format!("{}\nhint: `sitegate check` lists all problems", checked.problems[0])),
        },
        _ => ask(&fence_socket, &args.for_fence_daemon()).await,
    };
    if deputy == Outcome::NotRunning && (fence == Outcome::NotRunning || !fence_socket.exists()) {
        return Err(failure);
    }
    let has_deputy = matches!(deputy, Outcome::Reloaded(_));
    if has_deputy {
        allow(&mut fence, args, async || ask(&deputy_socket, &Request::Allow { leases: Vec::new() }).await)
            .await;
    }
    let is_expected = has_deputy || status.as_ref().is_some_and(|status| status.deputy);
    summary.add(
        Daemon::of("sitegated", Outcome::NotRunning).failing((!is_expected).then_some(Exit::Unreachable)),
    );
    summary.add(Daemon::of(FENCE_DAEMON, fence));
    add_deputy(deputy, status.as_ref(), summary);
    Ok(())
}

/// Whether the member accepted its files.
async fn reload_member(member: &Client, name: &'static str, summary: &mut Summary) -> bool {
    let answer = member.reload().await.map_err(Failure::from);
    let answer = answer.map(|ReloadAnswer { reloaded, outdated }| {
        if let Some(warning) = outdated {
            errln!("warning: {}", one_line(&warning));
        }
        reloaded
    });
    let accepted = answer.is_ok();
    summary.add_member(name, answer);
    accepted
}

/// Calls `offer` until the fence daemon has put all deferred plans in force, or the time is up.
async fn allow(fence: &mut Outcome, args: &ReloadArgs, offer: impl AsyncFn() -> Outcome) {
    let Outcome::Reloaded(report) = fence else { return };
    let until = Instant::now() + args.timeout.get();
    while report.waits_for_leases {
        if let Outcome::Reloaded(Accepted { changes, pending, waits_for_leases }) = offer().await {
            // A lease that ends meanwhile also lets a plan take effect.
            if pending.is_empty() || !changes.is_empty() {
                let taken = report.pending.drain(..).filter(|_| changes.is_empty());
                report
                    .changes
                    .extend(taken.map(|change| sitegate_host::reload::Change { note: None, ..change }));
                report.changes.extend(changes);
            }
            report.pending = pending;
            report.waits_for_leases = waits_for_leases;
        }
        if !report.waits_for_leases || Instant::now() >= until {
            return;
        }
        sleep(ALLOW_EVERY).await;
    }
}

/// Adds the deputy's result. A site of one node has no deputy to report on.
fn add_deputy(deputy: Outcome, status: Option<&Status>, summary: &mut Summary) {
    if deputy != Outcome::NotRunning || status.is_some_and(|status| !status.nodes.is_empty()) {
        summary.add(Daemon::of(DEPUTY, deputy));
    }
}

fn deputy_socket() -> PathBuf {
    deputy_directory().join(DEPUTY_SOCKET)
}

async fn fence_status(socket: &Path) -> Option<Status> {
    timeout(STATUS_WITHIN, async { Fenced::open(socket).await.ok()?.status().await.ok() }).await.ok()?
}

/// An armed ticket whose plan in force does not fit the `acquire-after` in this host's formation.toml.
fn too_slow(status: &Status) -> Option<String> {
    let formation = Configuration::load(&directory()).ok()?.formation;
    let mut armed = status.resources.iter().filter(|resource| resource.state != ResourceState::Unarmed);
    let late = armed.find(|resource| {
        formation.tickets.get(&resource.name).is_some_and(|terms| {
            terms.takeover == Takeover::Timed
                && !FencingBudget::new(
                    terms.acquire_after,
                    status.worst_case(resource),
                    formation.max_clock_drift,
                )
                .holds()
        })
    });
    late.map(|resource| resource.name.to_string())
}
