//! Requests that change the formation. Each keeps one ID across reconnections, and is followed until it takes
//! effect.

use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use clap::Args;
use ring::rand::{SecureRandom, SystemRandom};
use serde_json::Value;
use sitegate_api::{
    ApplyRequest, Client, Command, CommandRequest, Error, Lines, MembersRequest, Progress, RefusalCode,
    StatusQuery,
};
use sitegate_config::MemberName;
use sitegate_host::diagnostic::Period;
use sitegate_host::errln;
use sitegate_host::few::few;
use sitegate_host::text::{one_line, printable};
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until, timeout_at};

use crate::api::client::{client_of, refresh};
use crate::api::place::PlaceArgs;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json_line};
use sitegate_terminal::progress::Waiting;
use sitegate_terminal::timeout::parse_timeout;

/// How much longer than its timeout the client waits, so that the member can report what blocked the request.
const GRACE: Duration = Duration::from_secs(2);
/// The delay before retrying a member that has disconnected.
const ASK_AGAIN: Duration = Duration::from_millis(500);
/// How long to retry a member that does not vote yet, usually because it has just started.
const VOTES_WITHIN: Duration = Duration::from_secs(10);
/// The most refused tickets that are listed individually.
const REFUSED_SHOWN_MAX: usize = 20;
/// The hint for a command that may still take effect.
const CONTINUE: &str = "check with `sitegate status` or `sitegate explain`; repeat the command to continue";

/// Options of every command that waits.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Waiting")]
pub(crate) struct WaitArgs {
    /// How long to wait, such as 30s or 10m; the request may still take effect later
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = parse_timeout)]
    pub(crate) timeout: Period,
    /// Return as soon as the request is recorded, without waiting for it to take effect
    #[arg(long)]
    pub(super) no_wait: bool,
    /// Print the command's progress as JSON, one object per line
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
    /// Whether progress is suppressed.
    #[arg(skip)]
    pub(crate) is_quiet: bool,
}

/// Options of every change whose reason is optional.
#[derive(Debug, Args)]
pub(crate) struct HowArgs {
    /// A reason to record in the history
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
}

impl WaitArgs {
    /// Options that wait up to `timeout`, and print only what blocks the request.
    pub(crate) const fn for_long(place: PlaceArgs, timeout: Period) -> Self {
        Self { timeout, no_wait: false, json: false, place, is_quiet: false }
    }

    /// These options with the command's `directory`, avoiding a member that is `leaving`.
    pub(crate) fn around(&self, directory: Option<&Path>, leaving: Option<&MemberName>) -> Self {
        let mut wait = self.clone();
        wait.place.setup = directory.map(Path::to_owned);
        wait.place.avoided = leaving.cloned();
        wait
    }

    /// Prints the last line of a command, unless it is printed as JSON already.
    pub(super) fn print(&self, result: &str) -> Result<(), Failure> {
        if self.json { Ok(()) } else { print(&format!("{}\n", one_line(result))) }
    }
}

/// Sends a command, waits as `args` specify, and prints the result.
///
/// # Errors
/// The command is refused, no member answers, or it does not take effect in time.
pub(crate) async fn give(request: CommandRequest, args: &WaitArgs) -> Result<(), Failure> {
    args.print(&obtain(request, args).await?)
}

/// Like [`give`], but returns the result as a sentence.
///
/// # Errors
/// As [`give`].
pub(crate) async fn obtain(request: CommandRequest, args: &WaitArgs) -> Result<String, Failure> {
    Ok(submit(request, args).await?.text)
}

/// Like [`give`], for a grant or a move. Returns the new holder, if the command has waited for one.
pub(super) async fn give_to_site(
    request: CommandRequest,
    args: &WaitArgs,
) -> Result<Option<String>, Failure> {
    let Outcome { text, holder } = submit(request, args).await.map_err(|failure| {
        if !failure.text().contains("unknown field `dry_run`") {
            return failure;
        }
        Failure::new(
            Exit::Refused,
            "the member runs an older release of sitegate, which lacks --dry-run; nothing was changed",
        )
        .hint("upgrade the member, or use another with --member")
    })?;
    args.print(&text).map(|()| holder)
}

/// The result of a command that has succeeded.
#[derive(Default)]
struct Outcome {
    text: String,
    holder: Option<String>,
}

async fn submit(request: CommandRequest, args: &WaitArgs) -> Result<Outcome, Failure> {
    let needs_ticket = matches!(
        request.command,
        Command::Grant | Command::Revoke | Command::Move | Command::Pause | Command::Resume
    );
    let mut request = if needs_ticket { with_ticket(request, &args.place).await? } else { request };
    if request.command == Command::Revoke && request.site.is_some() {
        // Members ignore `site` when they revoke a single leased `ticket`. With `tickets`, they refuse a
        // misplaced `--site`.
        request.tickets.extend(request.ticket.take());
    }
    Change::Command(request).obtain(args).await
}

/// A request whose reply is a stream of [`Progress`]. Its ID and timeout are set when it is sent.
pub(crate) enum Change {
    Command(CommandRequest),
    Members(MembersRequest),
    Config(ApplyRequest),
}

/// The caller's part in setting up the host of a new member.
#[derive(Clone)]
pub(crate) struct NewHost {
    pub(crate) recorded: mpsc::Sender<()>,
    /// Whether the caller writes a bundle, so that the member's instructions for a set-up by hand do not
    /// apply.
    pub(crate) has_bundle: bool,
}

impl NewHost {
    fn notify(&self) {
        // One notification is enough, so a full or closed channel is no error.
        let _ = self.recorded.try_send(());
    }
}

impl Change {
    /// Like [`give`].
    pub(crate) async fn give(self, args: &WaitArgs) -> Result<(), Failure> {
        // Only before the change can a directory without a copy of the text in force learn that its file is unedited.
        if args.place.own_setup_directory().is_some_and(|it| it.is_edited().is_none()) {
            refresh(&args.place).await;
        }
        let outcome = self.obtain(args).await.map_err(too_old)?;
        refresh(&args.place).await;
        args.print(&outcome.text)
    }

    /// Like [`give`](Self::give), for a change that needs a new host. Notifies `recorded` once the host can
    /// be set up.
    pub(crate) async fn give_for_host(self, args: &WaitArgs, host: NewHost) -> Result<(), Failure> {
        let outcome = self.follow(args, Some(host.clone())).await.map_err(too_old)?;
        // A change that was complete already is not recorded again.
        if host.has_bundle {
            host.notify();
        }
        args.print(&outcome.text)
    }

    /// Sends a dry run, and prints nothing on standard output.
    pub(crate) async fn rehearse(self, args: &WaitArgs) -> Result<(), Failure> {
        self.obtain(&WaitArgs::for_long(args.place.clone(), args.timeout)).await.map(drop).map_err(too_old)
    }

    async fn obtain(self, args: &WaitArgs) -> Result<Outcome, Failure> {
        self.follow(args, None).await
    }

    async fn follow(mut self, args: &WaitArgs, host: Option<NewHost>) -> Result<Outcome, Failure> {
        let client =
            client_of(args.place.resolve()?).with_bundle(host.as_ref().is_some_and(|it| it.has_bundle));
        let timeout = args.timeout.get();
        let (Self::Command(CommandRequest { request, timeout_ms, .. })
        | Self::Members(MembersRequest { request, timeout_ms, .. })
        | Self::Config(ApplyRequest { request, timeout_ms, .. })) = &mut self;
        *request = Some(random()?);
        *timeout_ms = Some(u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX));
        let mut running = Running {
            change: self,
            json: args.json,
            is_quiet: args.is_quiet,
            no_wait: args.no_wait,
            timeout,
            until: Instant::now() + timeout + GRACE,
            votes_by: Instant::now() + timeout.min(VOTES_WITHIN),
            recorded: false,
            refused: 0,
            asked: false,
            shown: Waiting::new(),
            outcome: Outcome::default(),
            host,
        };
        let outcome = tokio::select! {
            outcome = running.run(&client) => Some(outcome),
            _ = tokio::signal::ctrl_c() => None,
        };
        outcome.unwrap_or_else(|| Err(running.interrupted())).map(|()| running.outcome)
    }

    async fn send(&self, client: &Client) -> Result<Lines<Progress>, Error> {
        match self {
            Self::Command(request) => client.command(request).await,
            Self::Members(request) => client.change_members(request).await,
            Self::Config(request) => client.apply_config(request).await,
        }
    }

    /// A short description, as in `move db to lyon`.
    fn summary(&self) -> String {
        match self {
            Self::Command(request) => summary(request),
            Self::Members(MembersRequest { change, member: Some(member), .. }) => {
                format!("{change} {member}")
            }
            Self::Members(MembersRequest { change, dead, .. }) => {
                format!("{change} without {}", dead.join(", "))
            }
            Self::Config(_) => "the new configuration".to_owned(),
        }
    }

    /// Whether this is the dry run of a grant or a move, whose notes are its output.
    const fn is_preview(&self) -> bool {
        matches!(self, Self::Command(CommandRequest { dry_run: true, .. }))
    }

    const fn is_conditional(&self) -> bool {
        matches!(self, Self::Command(request) if request.is_conditional())
    }

    /// The noun for this change in messages.
    const fn noun(&self) -> &'static str {
        match self {
            Self::Command(_) => "request",
            Self::Members(_) | Self::Config(_) => "change",
        }
    }
}

/// Explains the 404 of a member that does not know a route yet.
pub(crate) fn too_old(failure: impl Into<Failure>) -> Failure {
    let failure = failure.into();
    if !failure.is_not_found {
        return failure;
    }
    older_release("this command")
}

/// The failure for a member that lacks `feature`.
pub(super) fn older_release(feature: &str) -> Failure {
    Failure::new(
        Exit::Refused,
        format!("the member runs an older release of sitegate, which lacks {feature}"),
    )
    .hint("upgrade every member first; `sitegate member list` shows their versions")
}

/// Fills in the formation's only ticket, if `request` names none.
async fn with_ticket(request: CommandRequest, place: &PlaceArgs) -> Result<CommandRequest, Failure> {
    if request.ticket.is_some() || !request.tickets.is_empty() {
        return Ok(request);
    }
    let status = client_of(place.resolve()?).status(&StatusQuery::first(2)).await?;
    match &status.tickets[..] {
        [only] => Ok(CommandRequest { ticket: Some(only.ticket.clone()), ..request }),
        _ => Err(Failure::new(Exit::Usage, format!("name the ticket to {}", request.command))
            .hint("`sitegate status --all` lists the tickets")),
    }
}

fn random() -> Result<u64, Failure> {
    let mut number = [0; 8];
    let filled = SystemRandom::new().fill(&mut number);
    filled.map_err(|_| Failure::new(Exit::Failed, "the system provides no random numbers"))?;
    // The ID 0 means that there is none.
    Ok(u64::from_le_bytes(number).max(1))
}

/// A command in progress.
struct Running {
    /// The request, which has the same ID in every attempt so that it runs only once.
    change: Change,
    json: bool,
    is_quiet: bool,
    no_wait: bool,
    timeout: Duration,
    until: Instant,
    /// Until this time, a member that does not vote is asked again.
    votes_by: Instant,
    recorded: bool,
    /// How many of the command's tickets were refused.
    refused: usize,
    /// Whether a member may have accepted the command.
    asked: bool,
    shown: Waiting,
    outcome: Outcome,
    host: Option<NewHost>,
}

impl Running {
    async fn run(&mut self, client: &Client) -> Result<(), Failure> {
        loop {
            let failure = match self.attempt(client).await {
                Ok(()) => return Ok(()),
                Err(failure) => failure,
            };
            // An unreachable member is reported at once, unless it may have accepted the command already.
            let gone = failure.exit == Exit::Unreachable && self.asked;
            if !gone {
                return Err(failure);
            }
            // The refusal of a second attempt would not prove that the first had no effect.
            if self.change.is_conditional() && failure.code != Some(RefusalCode::NotVoting) {
                return Err(Failure::new(Exit::Unfinished, failure.text())
                    .hint("the write may have taken effect, or may still do so; read the attribute with --consistent"));
            }
            self.shown.waits_for(&format!("{}; retrying", failure.text()));
            if Instant::now() + ASK_AGAIN >= self.until {
                return Err(self.late(failure.text()));
            }
            sleep_until(Instant::now() + ASK_AGAIN).await;
        }
    }

    /// Sends the request once, and reads the reply to its end.
    async fn attempt(&mut self, client: &Client) -> Result<(), Failure> {
        let Ok(lines) = timeout_at(self.until, self.change.send(client)).await else {
            return Err(self.late("the member has not answered"));
        };
        self.asked |= self.change.is_conditional()
            && matches!(lines, Err(Error::Closed { .. } | Error::Timeout { .. }));
        let mut lines = lines.map_err(|error| {
            if error.is_unknown_field(&["token", "if_version"]) {
                older_release("conditional writes")
            } else if error.is_unknown_field(&["no_stop"]) {
                older_release("--no-stop")
            } else {
                error.into()
            }
        })?;
        self.asked = true;
        let mut seconds = interval(Duration::from_secs(1));
        seconds.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            let line = tokio::select! {
                line = lines.next_with_json() => line,
                _ = seconds.tick() => {
                    self.shown.tick();
                    continue;
                }
                () = sleep_until(self.until) => return Err(self.late("the member has stopped reporting progress")),
            };
            let Some((progress, json)) = line? else {
                return Err(Failure::new(Exit::Unreachable, "the member closed the connection"));
            };
            if self.take(progress, &json)?.is_break() {
                return Ok(());
            }
        }
    }

    /// Shows an event; breaks after the last one.
    fn take(&mut self, progress: Progress, json: &Value) -> Result<ControlFlow<()>, Failure> {
        if matches!(&progress, Progress::Refused { code: RefusalCode::NotVoting, .. })
            && Instant::now() < self.votes_by
        {
            return Err(Failure::new(Exit::Unreachable, "the member does not vote yet")
                .with_code(RefusalCode::NotVoting));
        }
        if self.json {
            print_json_line(json)?;
        }
        if let (Some(host), Progress::Recorded) = (&self.host, &progress) {
            host.notify();
        }
        match progress {
            Progress::Accepted { .. } => {
                self.shown.waits_for(&format!("waiting until the {} is recorded", self.change.noun()));
            }
            Progress::Recorded if self.no_wait => {
                let text =
                    format!("recorded: {}; check its progress with `sitegate status`", self.change.summary());
                return Ok(self.end(text, None));
            }
            Progress::Recorded => {
                self.recorded = true;
                self.shown.waits_for("recorded; waiting for it to take effect");
            }
            Progress::Waiting { text } => self.shown.waits_for(&text),
            Progress::TicketRefused { text, hint, .. } => self.ticket_refused(&text, &hint),
            Progress::Unknown => {}
            Progress::Note { .. } | Progress::Ticket { .. } if self.json || self.is_quiet => {}
            Progress::Note { text } if !self.change.is_preview() => {
                self.shown.clear();
                errln!("{}", printable(&text));
            }
            Progress::Note { text } | Progress::Ticket { text, .. } => {
                self.shown.clear();
                print(&format!("{}\n", one_line(&text)))?;
            }
            Progress::Done { text, holder, .. } => return Ok(self.end(text, holder)),
            Progress::Refused { code, text, hint } => {
                return Err(Failure::new(Exit::Refused, printable(&text))
                    .maybe_hint(Some(hint))
                    .with_code(code));
            }
            // An early timeout means that the member is shutting down.
            Progress::Timeout { text } if Instant::now() + GRACE < self.until => {
                return Err(Failure::new(Exit::Unreachable, text));
            }
            Progress::Timeout { text } => {
                return Err(Failure::timed_out(self.timeout, &text).hint(CONTINUE));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Reports a refused ticket at once, up to [`REFUSED_SHOWN_MAX`] of them.
    fn ticket_refused(&mut self, text: &str, hint: &str) {
        self.refused += 1;
        if self.json || self.refused > REFUSED_SHOWN_MAX + 1 {
            return;
        }
        self.shown.clear();
        if self.refused > REFUSED_SHOWN_MAX {
            errln!("refused: more tickets; --json lists them all");
        } else {
            errln!(
                "refused: {}{}{}",
                one_line(text),
                if hint.is_empty() { "" } else { "; " },
                one_line(hint)
            );
        }
    }

    fn end(&mut self, text: String, holder: Option<String>) -> ControlFlow<()> {
        self.shown.clear();
        self.outcome = Outcome { text, holder };
        ControlFlow::Break(())
    }

    /// The failure for a timeout by the client's own clock.
    fn late(&self, blocked: &str) -> Failure {
        Failure::timed_out(self.timeout, &format!("{blocked}; {}", self.outlook())).hint(CONTINUE)
    }

    fn interrupted(&self) -> Failure {
        Failure::new(Exit::Interrupted, format!("interrupted; {}", self.outlook())).hint(CONTINUE)
    }

    fn outlook(&self) -> String {
        let noun = self.change.noun();
        match (self.recorded, self.asked) {
            _ if self.change.is_preview() => "nothing was changed".to_owned(),
            (true, _) => {
                format!("the {noun} is recorded and still pending")
            }
            (false, true) => format!("the {noun} may or may not be recorded, and may still take effect"),
            (false, false) => "no member has accepted the command".to_owned(),
        }
    }
}

/// The command in a few words, as in `move db to lyon`.
fn summary(asked: &CommandRequest) -> String {
    let tickets = few(asked.ticket.iter().chain(&asked.tickets));
    let command = &asked.command;
    let site = asked.site.as_ref().or(asked.member.as_ref());
    match site {
        None => format!("{command} {tickets}"),
        Some(site) if tickets.is_empty() => format!("{command} {site}"),
        Some(site) if matches!(command, Command::Grant | Command::Move) => {
            format!("{command} {tickets} to {site}")
        }
        Some(site) => format!("{command} {tickets} at {site}"),
    }
}

#[cfg(test)]
mod tests;
