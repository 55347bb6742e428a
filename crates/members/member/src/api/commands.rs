//! Commands: submitted once, and followed until they take effect.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::rejection::JsonRejection;
use axum::extract::{Extension, State};
use axum::http::HeaderMap;
use axum::response::Response;
use sitegate_api::{Command as Kind, CommandRequest, Progress, SiteVerdict};
use sitegate_assess::Ticket;
use sitegate_config::{check_assignment, parse_attribute, parse_ticket};
use sitegate_host::clock::unix_ms;
use sitegate_host::diagnostic::Rejected;
use sitegate_protocol::{
    Caller, Change, Command, CommandId, Date, Done, HandBackStep, MemberId, OnlyIf, Reply, Revocation, Role,
    StandbyMode, TicketName, Token,
};
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep_until, timeout, timeout_at};
use wildmatch::WildMatch;

use super::catch_up;
use super::conditions;
use super::error::ApiError;
use super::state::Api;
use super::stream::{Lines, lines};
use super::verdict;
use super::who::Who;
use crate::event_loop::{Handle, Request};
use crate::reload::outdated;
use crate::state::settings::Names;

pub(super) mod comparison;
mod conditional;
mod first_grant;
mod forced;
mod many;
mod messages;
mod other;
mod preview;
mod purge;
mod repeated;
mod replaced_data;
mod request_id;
mod stops;
mod successors;
pub(super) mod unmanaged;

use many::Many;
pub(super) use messages::{APPLIED_POLL, LOOK_EVERY};
use repeated::already_holds;
use request_id::random;

/// The route on which a site answers its part of a dry run. Other members may POST to it.
pub(super) const CHECK_PATH: &str = "/v1/commands/check";

/// How long a question to a quorum may take.
const ASK_WITHIN: Duration = Duration::from_secs(5);
const REASON_BYTES_MAX: usize = sitegate_protocol::Author::REASON_MAX;
/// The timeout of a command that has none.
const FOR_EVER: Duration = Duration::from_secs(365 * 24 * 3600);

pub(super) async fn give(
    State(api): State<Arc<Api>>,
    Extension(who): Extension<Who>,
    headers: HeaderMap,
    body: Result<Json<CommandRequest>, JsonRejection>,
) -> Result<Response, ApiError> {
    let Json(mut asked) = body.map_err(|error| ApiError::bad_request(error.body_text(), SEE_MANUAL))?;
    if asked.dry_run && !matches!(asked.command, Kind::Grant | Kind::Move | Kind::Standby) {
        return Err(ApiError::bad_request("`dry_run` is only for `grant`, `move` and `standby`", SEE_MANUAL));
    }
    if asked.is_conditional() {
        conditional::check(&asked)?;
    }
    if api.revokes_one_lease(&asked) {
        asked.site = None;
    }
    // A workstation may reach any member, so the meaning of `other` must not depend on the member.
    if matches!(who, Who::Certificate(_))
        && let Some(site) = other::target_of_move(&api, &asked).await?
    {
        asked.site = Some(site);
    }
    let names = &api.shared.names;
    let at = if asked.command == Kind::SetAttribute { api.today().await? } else { Date(unix_ms()) };
    let (command, many) = if asked.tickets.is_empty() {
        (parse(&asked, names, at)?, Vec::new())
    } else {
        let of_each = |ticket: TicketName| {
            let asked = CommandRequest { ticket: Some(ticket.to_string()), ..asked.clone() };
            Ok((ticket, parse(&asked, names, at)?))
        };
        let many = api.choose(&asked).await?.into_iter().map(of_each);
        let mut many: Vec<(TicketName, Command)> = many.collect::<Result<_, ApiError>>()?;
        // Only a limited number of commands run at once, so none may wait for one that has not begun.
        let settings = api.shared.settings.get();
        many.sort_by_cached_key(|(ticket, _)| settings.dependencies.depth(ticket));
        (many[0].1.clone(), many)
    };
    api.may_give(many.iter().map(|(_, command)| command).chain([&command]))?;
    if asked.command == Kind::Forget {
        let one = asked.ticket.as_deref().map(TicketName::new).into_iter().flatten();
        api.may_forget(one.chain(many.iter().map(|(ticket, _)| ticket.clone()))).await?;
    }
    let caller = caller(&who, &headers, asked.reason.as_deref(), asked.request)?;
    let until = deadline(asked.timeout_ms);
    let (lines, response) = lines();
    lines.keep_alive_if_asked(&headers);
    let all: Vec<&Command> =
        if many.is_empty() { vec![&command] } else { many.iter().map(|(_, it)| it).collect() };
    let caller = Caller { overrides_unready: forced::ask_target(&api, &asked, &all).await?, ..caller };
    if let Some(refusal) = unmanaged::before(&api, &asked, &all, (&caller, until)).await? {
        lines.write(&refusal).await;
        return Ok(response);
    }
    let holders = catch_up::holders(&api, &asked, &all).await?;
    if !holders.is_empty() {
        let moves = (command, many);
        tokio::spawn(catch_up_and_submit(api, lines, (asked, holders), moves, caller, until));
        return Ok(response);
    }
    let notes = match stops::judge(&api, &asked, &all).await? {
        Ok(notes) => notes,
        Err(refusal) => {
            lines.write(&refusal).await;
            return Ok(response);
        }
    };
    if asked.dry_run {
        let one = command.ticket().map(|ticket| (ticket.clone(), command.clone()));
        let commands = if many.is_empty() { Vec::from_iter(one) } else { many };
        let site = site(asked.site.as_deref().unwrap_or_default(), names)?;
        let observed = api.look().await?;
        let outlook = api.outlook(&observed)?;
        tokio::spawn(async move {
            let previewed =
                timeout_at(until, preview::preview(&api, (&observed, &outlook), &asked, site, &commands));
            let timed_out = || {
                vec![Progress::Timeout { text: "the sites have not answered. Nothing was changed".into() }]
            };
            for line in notes.into_iter().chain(previewed.await.unwrap_or_else(|_elapsed| timed_out())) {
                lines.write(&line).await;
            }
        });
    } else if let Some(refusal) = conditional::needs_upgrade(&api, &asked).await? {
        tokio::spawn(async move { lines.write(&refusal).await });
    } else {
        submit(api, lines, (command, many), (caller, notes), until).await?;
    }
    Ok(response)
}

/// Like [`submit`], once the replicas of `holders` have caught up for the move `asked`. That can take minutes, so the
/// move is judged afterwards.
async fn catch_up_and_submit(
    api: Arc<Api>,
    lines: Lines,
    (asked, holders): (CommandRequest, BTreeSet<MemberId>),
    (command, many): (Command, Vec<(TicketName, Command)>),
    caller: Caller,
    until: Instant,
) {
    let all = Vec::from_iter(many.iter().map(|(_, it)| it).chain(many.is_empty().then_some(&command)));
    let caught_up = tokio::select! {
        caught_up = catch_up::before_move(&api, &asked, holders, until, (&lines, caller.request)) => caught_up,
        () = lines.closed() => return,
    };
    let shutting_down =
        || Progress::Timeout { text: "this member is shutting down; nothing was changed".into() };
    let notes = match caught_up {
        Ok(()) => stops::judge(&api, &asked, &all).await.unwrap_or_else(|_| Err(shutting_down())),
        Err(refusal) => Err(refusal),
    };
    let last = match notes {
        Ok(notes) => match submit(api, lines.clone(), (command, many), (caller, notes), until).await {
            Ok(()) => return,
            Err(_) => shutting_down(),
        },
        Err(refusal) => refusal,
    };
    lines.write(&last).await;
}

/// Hands `command` to the protocol, or else `many` if those are several, and reports to `lines` in the background.
async fn submit(
    api: Arc<Api>,
    lines: Lines,
    (command, many): (Command, Vec<(TicketName, Command)>),
    (caller, notes): (Caller, Vec<Progress>),
    until: Instant,
) -> Result<(), ApiError> {
    if many.len() > 1 {
        tokio::spawn(Many::new(api, lines, many, until).follow(caller, notes));
    } else {
        let request = caller.request;
        let (id, replies) = api.begin(command.clone(), caller).await?;
        tokio::spawn(Watched { api, lines, id, command, request, notes, until }.follow(replies));
    }
    Ok(())
}

pub(super) async fn check(
    State(api): State<Arc<Api>>,
    body: Result<Json<CommandRequest>, JsonRejection>,
) -> Result<Json<SiteVerdict>, ApiError> {
    let Json(asked) = body.map_err(|error| ApiError::bad_request(error.body_text(), SEE_MANUAL))?;
    if asked.command == Kind::Standby {
        let command = parse(&asked, &api.shared.names, Date(0))?;
        let notes = stops::judge(&api, &asked, &[&command]).await?.unwrap_or_default();
        return Ok(Json(SiteVerdict { refusals: notes, ..SiteVerdict::default() }));
    }
    verdict::verdict(&api, &asked).await.map(Json)
}

/// The caller of a command, as it is recorded.
pub(super) fn caller(
    who: &Who,
    headers: &HeaderMap,
    reason: Option<&str>,
    request: Option<u64>,
) -> Result<Caller, ApiError> {
    let reason = reason.unwrap_or_default().trim().to_owned();
    if reason.len() > REASON_BYTES_MAX {
        let error = format!("the reason is longer than {REASON_BYTES_MAX} bytes");
        return Err(ApiError::bad_request(error, "shorten the reason"));
    }
    let request = request.filter(|request| *request != 0).map_or_else(random, Ok)?;
    Ok(Caller { who: who.recorded(headers), reason, request, ..Caller::default() })
}

/// When the caller stops waiting.
pub(super) fn deadline(timeout_ms: Option<u64>) -> Instant {
    Instant::now() + timeout_ms.map_or(FOR_EVER, Duration::from_millis).min(FOR_EVER)
}

const SEE_MANUAL: &str = "docs/openapi.json describes the request";

/// Turns a request into a command of the protocol. `at` is the date for a change of attributes.
fn parse(asked: &CommandRequest, names: &Names, at: Date) -> Result<Command, ApiError> {
    let ticket = || {
        let name = asked.ticket.as_deref().ok_or_else(|| missing(&asked.command, "ticket"))?;
        parse_ticket(name).map_err(|error| ApiError::bad_request(error.cause(), SEE_MANUAL))
    };
    let site = || site(asked.site.as_deref().ok_or_else(|| missing(&asked.command, "site"))?, names);
    match &asked.command {
        Kind::Revoke if asked.token.is_some() || asked.no_stop => {
            if asked.site.is_some() || (asked.token.is_some() && !asked.tickets.is_empty()) {
                let error = "`token` is for a single `ticket`, and neither it nor `no_stop` goes with `site`";
                return Err(ApiError::bad_request(error, SEE_MANUAL));
            }
            let revocation = Revocation { token: asked.token.map(Token), skips_stop: asked.no_stop };
            Ok(Command::RevokeWith(ticket()?, revocation))
        }
        _ if asked.no_stop => Err(ApiError::bad_request("`no_stop` is only for `revoke`", SEE_MANUAL)),
        Kind::Grant if asked.force => Ok(Command::GrantUnasked(ticket()?, site()?)),
        Kind::Grant => Ok(Command::Grant(ticket()?, site()?)),
        Kind::Revoke if asked.site.is_some() => Ok(Command::RevokeAt(ticket()?, site()?)),
        Kind::Revoke => Ok(Command::Revoke(ticket()?)),
        Kind::Forget => Ok(Command::Forget(ticket()?)),
        Kind::HandBack => Ok(Command::HandBack(ticket()?, HandBackStep::Begin)),
        Kind::SuspendHandBack => Ok(Command::HandBack(ticket()?, HandBackStep::Suspend)),
        Kind::EndHandBack => Ok(Command::HandBack(ticket()?, HandBackStep::End)),
        Kind::Move => Ok(Command::Move(ticket()?, site()?)),
        Kind::Pause => Ok(Command::Pause(ticket()?)),
        Kind::Resume => Ok(Command::Resume(ticket()?)),
        Kind::Standby if asked.keep => Ok(Command::Standby(site()?, StandbyMode::Keep)),
        Kind::Standby => Ok(Command::Standby(site()?, StandbyMode::Vacate)),
        Kind::Online => Ok(Command::Standby(site()?, StandbyMode::Online)),
        Kind::AttestDead => {
            if asked.reason.as_deref().is_none_or(|reason| reason.trim().is_empty()) {
                return Err(ApiError::bad_request(
                    "attest-dead needs a reason",
                    "state how you know that the site's resources have stopped; the reason is recorded",
                ));
            }
            // Tokens are unique only for one ticket.
            let ticket = (asked.ticket.is_some() || asked.token.is_some()).then(ticket).transpose()?;
            Ok(Command::AttestDead(site()?, ticket, asked.token.map(Token)))
        }
        Kind::SetAttribute => {
            Ok(Command::Attribute(ticket()?, site_or_own(asked, names)?, change(asked, true, at)?))
        }
        Kind::DeleteAttribute => {
            Ok(Command::Attribute(ticket()?, site_or_own(asked, names)?, change(asked, false, at)?))
        }
        Kind::Readmit => {
            let member = asked.member.as_deref().ok_or_else(|| missing(&asked.command, "member"))?;
            Ok(Command::Readmit(find(member, names)?))
        }
        Kind::Other(other) => {
            Err(ApiError::bad_request(format!("there is no command `{}`", other.escape_debug()), SEE_MANUAL))
        }
    }
}

/// The site of a command about attributes: the one that it names, or else this member's.
fn site_or_own(asked: &CommandRequest, names: &Names) -> Result<MemberId, ApiError> {
    match &asked.site {
        Some(name) => site(name, names),
        None if names.role(names.me()) == Some(Role::Site) => Ok(names.me()),
        None => Err(ApiError::bad_request("an arbitrator has no attributes", "name a site")),
    }
}

fn change(asked: &CommandRequest, set: bool, at: Date) -> Result<Change, ApiError> {
    let wrong =
        |rejected: Rejected| ApiError::bad_request(rejected.cause(), rejected.advice().unwrap_or(SEE_MANUAL));
    let name = asked.attribute.as_deref().ok_or_else(|| missing(&asked.command, "attribute"))?;
    let name = parse_attribute(name).map_err(wrong)?;
    let value = if set {
        let value = asked.value.clone().ok_or_else(|| missing(&asked.command, "value"))?;
        check_assignment(&name, &value).map_err(wrong)?;
        Some(value)
    } else {
        None
    };
    let only_if = OnlyIf { token: asked.token.map(Token), version: asked.if_version };
    Ok(Change { name, value, at, only_if })
}

fn missing(command: &Kind, field: &str) -> ApiError {
    ApiError::bad_request(format!("{command} needs `{field}`"), SEE_MANUAL)
}

/// The site of that name; `other` is the other one of two.
pub(super) fn site(name: &str, names: &Names) -> Result<MemberId, ApiError> {
    if name != "other" || names.id(name).is_some() {
        return find(name, names);
    }
    let mut others = names.others().map(|(id, _)| id).filter(|id| names.role(*id) == Some(Role::Site));
    match (names.role(names.me()), others.next(), others.next()) {
        (Some(Role::Site), Some(other), None) => Ok(other),
        _ => Err(ApiError::bad_request(
            format!("{} is not one of exactly two sites, so `other` is ambiguous", names.name(names.me())),
            "name the site",
        )),
    }
}

fn find(name: &str, names: &Names) -> Result<MemberId, ApiError> {
    let known = || names.all().map(|(_, name)| name.to_string()).collect::<Vec<_>>();
    names.id(name).ok_or_else(|| no_such_member(name, &known()))
}

pub(super) fn no_such_member(name: &str, known: &[String]) -> ApiError {
    let hint = match sitegate_host::diagnostic::nearest(name, known.iter().map(String::as_str)) {
        Some(near) => format!("did you mean {near}?"),
        None => format!("the members are {}", known.join(", ")),
    };
    ApiError::bad_request(format!("no member is named `{}`", name.escape_debug()), hint)
}

impl Api {
    /// The time of day for an attribute. If this clock ran ahead, the attribute would look fresh again once
    /// the others caught up.
    async fn today(&self) -> Result<Date, ApiError> {
        let members = self.members(&self.look().await?);
        let ahead_ms =
            members.iter().filter(|it| it.reachable).filter_map(|it| it.report.as_ref()?.clock_ahead_ms);
        Ok(conditions::by_most_clocks(Date(unix_ms()), ahead_ms.collect()))
    }

    /// Whether `asked` revokes a single `ticket` that is not manual. Its `site` is ignored then, as it was
    /// before manual tickets existed. With `tickets` it is not: a pattern that is meant for one site's manual
    /// tickets must not revoke every lease.
    fn revokes_one_lease(&self, asked: &CommandRequest) -> bool {
        let configuration = self.shared.configuration.get();
        let ticket = asked.ticket.as_deref().and_then(|name| TicketName::new(name).ok());
        let terms = ticket.and_then(|ticket| configuration.formation.tickets.get(&ticket));
        asked.command == Kind::Revoke
            && asked.tickets.is_empty()
            && terms.is_some_and(|terms| terms.manual.is_none())
    }

    /// Refuses to grant or move a ticket with dependencies while a member would ignore them.
    fn may_give<'c>(&self, mut commands: impl Iterator<Item = &'c Command>) -> Result<(), ApiError> {
        let settings = self.shared.settings.get();
        let depends = |command: &Command| match command {
            Command::Grant(ticket, _) | Command::Move(ticket, _) => settings.dependencies.depth(ticket) > 0,
            _ => false,
        };
        if !commands.any(depends) {
            return Ok(());
        }
        outdated::check(&self.peers, &self.shared.names)
            .map_err(|error| ApiError::unprocessable(error.to_string(), outdated::ADVICE))
    }

    /// Refuses unless, as far as this member knows, no configuration file has any of these tickets. A holder
    /// gives up a ticket that its files lack by itself.
    async fn may_forget(&self, tickets: impl Iterator<Item = TicketName>) -> Result<(), ApiError> {
        let observed = self.look().await?;
        for name in tickets {
            let Some(ticket) = observed.snapshot.tickets.get(&name) else { continue };
            let error = match ticket.view.ownership.held() {
                _ if ticket.view.listed => format!("{name} is still in formation.toml"),
                Some(tenancy) => format!("{} holds {name}", self.shared.names.name(tenancy.site)),
                None => continue,
            };
            let hint = "remove the ticket from formation.toml first, with `sitegate config apply`";
            return Err(ApiError::unprocessable(error, hint));
        }
        Ok(())
    }

    /// The tickets that these names and patterns stand for.
    async fn choose(&self, asked: &CommandRequest) -> Result<BTreeSet<TicketName>, ApiError> {
        let observed = self.look().await?;
        let mut chosen = BTreeSet::new();
        let is_meant = |ticket: &Ticket| {
            if asked.command == Kind::Forget { !ticket.view.listed } else { !ticket.is_forgotten() }
        };
        for wanted in &asked.tickets {
            if !wanted.contains(['*', '?']) {
                let name = parse_ticket(wanted);
                chosen.insert(name.map_err(|error| ApiError::bad_request(error.cause(), SEE_MANUAL))?);
                continue;
            }
            let pattern = WildMatch::new(wanted);
            let known = observed.snapshot.tickets.into_iter().filter(|(_, ticket)| is_meant(ticket));
            let known = known.map(|(name, _)| name);
            let matching: Vec<_> = known.filter(|name| pattern.matches(name.as_str())).cloned().collect();
            if matching.is_empty() {
                let error = format!("no ticket matches `{}`", wanted.escape_debug());
                return Err(ApiError::bad_request(error, "`sitegate status --all` lists the tickets"));
            }
            chosen.extend(matching);
        }
        Ok(chosen)
    }

    pub(super) async fn begin(
        &self,
        command: Command,
        caller: Caller,
    ) -> Result<(CommandId, mpsc::Receiver<Reply>), ApiError> {
        let id = self.next_command();
        let (sender, replies) = Handle::replies();
        let gone = |_| ApiError::unavailable("this member is shutting down".into(), "ask another member");
        self.handle.ask(Request::Command(id, command, caller, sender)).await.map_err(gone)?;
        Ok((id, replies))
    }

    /// Submits a command without progress reports, and waits for its only reply; `None` after a timeout.
    pub(super) async fn ask_once(&self, command: Command) -> Result<Option<Reply>, ApiError> {
        let caller = Caller::default();
        let (id, mut replies) = self.begin(command, caller).await?;
        let mut open = Unanswered(Some((self.handle.clone(), id)));
        let reply = timeout(ASK_WITHIN, replies.recv()).await.ok().flatten();
        open.0.take_if(|_| reply.is_some());
        Ok(reply)
    }

    pub(super) async fn abandon(&self, id: CommandId) {
        // A member that is shutting down has dropped the command anyway.
        let _ = self.handle.ask(Request::Abandon(id)).await;
    }
}

/// Abandons a command when it is dropped, so that callers who hang up cannot fill the member's queue of
/// commands.
struct Unanswered(Option<(Handle, CommandId)>);

impl Drop for Unanswered {
    fn drop(&mut self) {
        if let Some((handle, id)) = self.0.take() {
            tokio::spawn(async move { handle.ask(Request::Abandon(id)).await });
        }
    }
}

/// A pending command whose progress is reported to the caller.
struct Watched {
    api: Arc<Api>,
    lines: Lines,
    id: CommandId,
    command: Command,
    request: u64,
    /// Notes to send after the first line.
    notes: Vec<Progress>,
    until: Instant,
}

impl Watched {
    async fn follow(self, mut replies: mpsc::Receiver<Reply>) {
        // The first report is delayed, because most commands finish before anybody could read it.
        let mut look = interval_at(Instant::now() + LOOK_EVERY, LOOK_EVERY);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut accepted = false;
        let mut recorded = false;
        let mut waiting = String::new();
        loop {
            let progress = tokio::select! {
                biased;
                reply = replies.recv() => match reply {
                    Some(Reply::Recorded) => { recorded = true; Progress::Recorded }
                    Some(Reply::Done(done)) => return self.end(accepted, self.done(&done).await).await,
                    Some(Reply::Refused(why)) => {
                        let last = match already_holds(&self.api, &self.command, &why).await {
                            Some(text) => Progress::done(text),
                            None => self.api.refusal(&self.command, &why).await,
                        };
                        return self.end(accepted, last).await;
                    }
                    None => return self.end(accepted, self.cut_off(recorded)).await,
                },
                () = self.lines.closed() => return self.api.abandon(self.id).await,
                () = sleep_until(self.until) => {
                    self.api.abandon(self.id).await;
                    return self.end(accepted, messages::out_of_time(&self.command, recorded, &waiting)).await;
                }
                _ = look.tick() => match self.waits_for(recorded).await {
                    Some(text) if text != waiting => { waiting.clone_from(&text); Progress::Waiting { text } }
                    _ => continue,
                },
            };
            if !accepted {
                accepted = self.lines.accept(self.request, &self.notes).await;
            }
            self.lines.write(&progress).await;
        }
    }

    async fn end(&self, accepted: bool, progress: Progress) {
        if !accepted && !matches!(progress, Progress::Refused { .. }) {
            self.lines.accept(self.request, &self.notes).await;
        }
        // The reader may be gone.
        self.lines.write(&progress).await;
    }

    async fn waits_for(&self, recorded: bool) -> Option<String> {
        let observed = self.api.look().await.ok()?;
        Some(messages::waits_for(&self.api, &self.command, recorded, &observed))
    }

    async fn done(&self, done: &Done) -> Progress {
        let observed = self.api.look().await.ok();
        let tickets = observed.as_ref().map(|observed| &observed.snapshot.tickets);
        let last = messages::done(&self.command, self.request, done, tickets, &self.api.shared.names);
        unmanaged::after(&self.api, std::iter::once(&self.command), self.until).await;
        let last = successors::after(&self.api, &self.command, self.request, last).await;
        purge::after(&self.api, std::iter::once(&self.command), last).await
    }

    /// The last line when this member shuts down.
    fn cut_off(&self, recorded: bool) -> Progress {
        let text =
            if recorded { "the request is recorded" } else { "the request may or may not be recorded" };
        Progress::Timeout { text: format!("this member is shutting down; {text}") }
    }
}
