//! `sitegate grant` and `sitegate move`: the dry run, and the start of the service at the new holder.

use std::time::Duration;

use clap::Args;
use sitegate_api::{Client, Command, CommandRequest, Downtime, EventKind, Starts, StartsQuery, StatusQuery};
use sitegate_host::clock::{length, unix_ms};
use sitegate_host::errln;
use sitegate_host::text::one_line;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use wildmatch::WildMatch;

use super::command::{WaitArgs, give_to_site};
use super::commit;
use super::downtime;
use super::look::last_transfer;
use super::verdict::counted;
use crate::api::client::client_of;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;
use sitegate_terminal::progress::Waiting;

/// How long a grant of one ticket watches the start by default. Most starts that fail do so at once.
const WATCH_FOR: Duration = Duration::from_secs(1);
/// The shortest and the longest interval between polls.
const POLL_EVERY: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(200));

/// The options that `grant` and `move` share.
#[derive(Debug, Args)]
pub(crate) struct GiveArgs {
    /// Show what would happen and the expected downtime, but change nothing
    #[arg(long)]
    dry_run: bool,
    /// Also wait until the service and its followers have started; fail as soon as a start fails
    #[arg(long, help_heading = "Waiting", conflicts_with = "no_wait")]
    wait_started: bool,
    /// Like --wait-started, but keep waiting while the site retries a failed start
    #[arg(long, help_heading = "Waiting", conflicts_with = "no_wait")]
    wait_commit: bool,
}

impl GiveArgs {
    /// Waits for the start, if the command waits at all.
    pub(super) const fn until_started() -> Self {
        Self { dry_run: false, wait_started: true, wait_commit: false }
    }
}

/// Grants or moves tickets to a site, and follows their start as far as `args` ask.
///
/// # Errors
/// The command is refused or times out, or a start that it waits for fails.
pub(super) async fn run(request: CommandRequest, args: &GiveArgs, wait: &WaitArgs) -> Result<(), Failure> {
    let tickets: Vec<String> = request.ticket.iter().chain(&request.tickets).cloned().collect();
    let is_one = request.tickets.is_empty();
    let named = request.ticket.clone();
    let is_move = request.command == Command::Move;
    let request = CommandRequest { dry_run: args.dry_run, ..request };
    let given_ms = unix_ms();
    let holder = give_to_site(request, wait).await?;
    let client = client_of(wait.place.resolve()?);
    if let Some(ticket) = named.as_ref().filter(|_| args.dry_run && !wait.json) {
        return show_last_move(&client, ticket).await;
    }
    // A dry run and `--no-wait` end without a holder.
    let Some(site) = holder else { return Ok(()) };
    let query = StartsQuery { site, ticket: StatusQuery::matching(&tickets).ticket };
    let moved = named.filter(|_| is_move && !wait.json).map(|ticket| (ticket, given_ms));
    let start =
        Start { client, query, with_followers: is_move || args.wait_started || args.wait_commit, moved };
    // A promotion can be refused after the site has the ticket, and scripts must not take that for a move.
    let is_strict = args.wait_started || (!args.wait_commit && start.is_promotion().await);
    if !is_strict && !args.wait_commit {
        let unasked = if is_one { WATCH_FOR } else { Duration::ZERO };
        return match start.watch(if is_move { wait.timeout.get() } else { unasked }).await {
            // A move has stopped a service, so it fails unless the service runs again.
            Some(failed) if is_move => {
                Err(Failure::new(Exit::Failed, text(&failed)).hint(start.hint(&failed)))
            }
            failed => {
                failed.inspect(|failed| errln!("warning: {}\nhint: {}", text(failed), start.hint(failed)));
                Ok(())
            }
        };
    }
    match start.wait(is_strict, wait.timeout.get()).await {
        Err(failure) if failure.is_not_found => commit::wait(&tickets, &wait.place, wait.timeout.get()).await,
        result => result,
    }
}

/// Waits until a site has started the services that `query` selects, and their followers.
///
/// # Errors
/// A start fails, or takes longer than `patience`.
pub(super) async fn until_started(
    client: Client,
    query: StartsQuery,
    patience: Duration,
) -> Result<(), Failure> {
    Start { client, query, with_followers: true, moved: None }.wait(true, patience).await
}

/// Prints how long `ticket` was down if its last change of holder was a move: the best estimate for the next
/// one.
async fn show_last_move(client: &Client, ticket: &str) -> Result<(), Failure> {
    let last = last_transfer(client, ticket).await.filter(|event| event.kind == EventKind::Moved);
    match last.and_then(|event| event.transfer?.downtime) {
        Some(Downtime { ms, at_least, .. }) => {
            let at_least = if at_least { "at least " } else { "" };
            print(&format!(
                "For comparison, {ticket} was down for {at_least}{} in its last move.\n",
                length(ms)
            ))
        }
        None => Ok(()),
    }
}

/// The start of some tickets' services at their new holder.
struct Start {
    client: Client,
    query: StartsQuery,
    /// Whether the tickets' followers count too.
    with_followers: bool,
    /// For the move of one ticket: its name, and when the command was given, in ms since 1970.
    moved: Option<(String, u64)>,
}

impl Start {
    /// Ends a move with its downtime, once everything has started. Standard output stays as scripts know it.
    async fn show_downtime(&self, starts: &Starts) {
        if let Some((ticket, given_ms)) = &self.moved
            && let Some(line) = downtime::of_move(&self.client, ticket, &starts.followers, *given_ms).await
        {
            errln!("{line}");
        }
    }

    /// Whether one of the tickets gates a primary with a standby.
    async fn is_promotion(&self) -> bool {
        let Ok(status) = self.client.status(&StatusQuery::first(1)).await else { return false };
        let mut patterns =
            self.query.ticket.iter().flat_map(|patterns| patterns.split(',')).map(WildMatch::new);
        patterns.any(|pattern| status.databases.iter().any(|database| pattern.matches(&database.ticket)))
    }

    /// The state of the starts, if one fails within `patience`.
    async fn watch(&self, patience: Duration) -> Option<Starts> {
        let until = Instant::now() + patience;
        let mut shown = Waiting::new();
        let mut pause = POLL_EVERY.0;
        loop {
            let starts = timeout_at(until + WATCH_FOR, self.poll()).await.ok()?.ok()?;
            if starts.failed + starts.given_up > 0 {
                return Some(starts);
            }
            if starts.starting == 0 {
                shown.clear();
                self.show_downtime(&starts).await;
                return None;
            }
            if Instant::now() >= until {
                shown.clear();
                errln!("{}; --wait-started waits for the start", text(&starts));
                return None;
            }
            if patience > WATCH_FOR {
                shown.waits_for(&text(&starts));
            }
            back_off(&mut pause).await;
        }
    }

    /// Waits until all services have started. Unless `is_strict`, the site may retry a failed start.
    async fn wait(&self, is_strict: bool, patience: Duration) -> Result<(), Failure> {
        let mut shown = Waiting::new();
        let mut pause = POLL_EVERY.0;
        let mut last = format!("{} has not reported the start", self.query.site);
        let waiting = async {
            loop {
                last = match self.poll().await {
                    Ok(starts) if starts.given_up > 0 || (is_strict && starts.failed > 0) => {
                        return Err(Failure::new(Exit::Failed, text(&starts)).hint(self.hint(&starts)));
                    }
                    Ok(starts) if starts.starting + starts.failed == 0 => return Ok(starts),
                    Ok(starts) => text(&starts),
                    Err(error) if is_transient(&error) => Failure::from(error).text().to_owned(),
                    Err(error) => return Err(error.into()),
                };
                shown.waits_for(&last);
                back_off(&mut pause).await;
            }
        };
        let result = timeout(patience.max(WATCH_FOR), waiting).await;
        let starts = result.unwrap_or_else(|_elapsed| {
            Err(Failure::timed_out(patience, &last).hint("check with `sitegate status`"))
        })?;
        shown.clear();
        self.show_downtime(&starts).await;
        Ok(())
    }

    /// Fetches the state of the starts. With a site before 0.5.0, only a second answer proves that it has given up.
    async fn poll(&self) -> Result<Starts, sitegate_api::Error> {
        let starts = self.fetch().await?;
        if starts.given_up == 0 || starts.is_given_up_for_sure {
            return Ok(starts);
        }
        sleep(POLL_EVERY.1).await;
        self.fetch().await
    }

    async fn fetch(&self) -> Result<Starts, sitegate_api::Error> {
        if self.with_followers {
            match self.client.group_starts(&self.query).await {
                // A member of an older release knows only the named tickets.
                Err(error) if error.is_not_found() => {}
                answer => return answer,
            }
        }
        self.client.starts(&self.query).await
    }

    fn hint(&self, starts: &Starts) -> String {
        let ticket = starts.ticket.as_deref().unwrap_or("TICKET");
        let site = &self.query.site;
        format!(
            "`sitegate explain {ticket}` shows where it runs; the log of sitegate-fenced at {site} has the start's output"
        )
    }
}

/// Whether a member or the network may yet recover from `error`.
fn is_transient(error: &sitegate_api::Error) -> bool {
    match error {
        sitegate_api::Error::Refused { status, .. } => status.is_server_error(),
        sitegate_api::Error::Invalid(_) | sitegate_api::Error::Decode { .. } => false,
        _ => true,
    }
}

fn text(starts: &Starts) -> String {
    match (starts.starting + starts.failed + starts.given_up).saturating_sub(1) {
        0 => one_line(&starts.text).into_owned(),
        others => format!("{} ({} not started)", one_line(&starts.text), counted(others, "other ticket")),
    }
}

async fn back_off(pause: &mut Duration) {
    sleep(*pause).await;
    *pause = (*pause * 2).min(POLL_EVERY.1);
}
