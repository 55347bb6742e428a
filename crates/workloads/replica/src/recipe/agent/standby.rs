//! The agent's work while the gate is closed.

use std::time::Duration;

use sitegate_api::postgres::{InSync, Request, ServerRole};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::context::Context;
use crate::backlog::Backlog;
use crate::disk::Trouble;
use crate::error::{Error, Result};
use crate::product::Product;
use crate::promotion;
use crate::recipe::policy::{Observed, Step, history, pause_after};
use crate::recipe::product::POLL_EVERY;
use crate::recipe::rest::{Follow, Rest};
use crate::recipe::server::{Flag, QUICK, SLOW};
use crate::recipe::verbs::{Recipe, Role};
use crate::recipe::{awaited, kept};
use crate::report::Pass;
use crate::store::View;

/// The pause after a copy, so that a standby which cannot follow does not keep its primary busy.
const COPY_AGAIN_AFTER: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Standby {
    /// The token of the other site's lease under which this server has last rejoined.
    rejoined_under: Option<u64>,
    /// When the last copy ended, unless the site has been in sync since.
    copied_at: Option<Instant>,
    /// When the site was last in sync.
    in_sync_at: Option<Instant>,
    backlog: Backlog,
    rest: Option<Rest>,
    failed: Option<FailedRepair>,
    /// Whether the server has stopped following a site to which the ticket is handed back.
    is_parted: bool,
}

/// The last `rejoin` or copy, if a verb has failed in it.
struct FailedRepair {
    why: String,
    /// The token of the other site's lease at that time.
    token: Option<u64>,
    at: Instant,
    pause: Duration,
}

impl Standby {
    /// One pass at the standby; `None` while a hook is at work.
    pub(super) async fn pass(&mut self, context: &Context, view: Option<&View>) -> Option<Pass> {
        let server = &context.server;
        let _lock = server.lock(Duration::ZERO).await.ok()?;
        server.gate().ok()?.is_none().then_some(())?;
        let role = match server.recipe.role(QUICK).await {
            Ok(Role::Standby) if server.has(Flag::Rejoining) => Role::Detached,
            Ok(role) => role,
            Err(error) => return Some(Pass::new(ServerRole::Stopped).unready(&error)),
        };
        if matches!(role, Role::Standby | Role::Detached) && promotion::is_unfinished(&context.marks) {
            promotion::resume_retreat(server, &context.marks).await;
        }
        let report = if role != Role::Primary
            && view.is_some_and(|it| it.is_handed_back_elsewhere(&context.marks.site))
        {
            self.part(context, role).await
        } else {
            self.is_parted = false;
            self.tend(context, role, view).await
        };
        Some(report.unwrap_or_else(|error| {
            let is_unready = role == Role::Stopped;
            let role = match role {
                Role::Stopped | Role::Held => ServerRole::Stopped,
                _ if server.has(Flag::Copying) => ServerRole::Empty,
                _ => ServerRole::Standby,
            };
            Pass { is_unready, ..Pass::new(role).failing(&error) }
        }))
    }

    /// Applies what the server has received, and keeps it from receiving more.
    async fn part(&mut self, context: &Context, role: Role) -> Result<Pass> {
        let server = &context.server;
        if server.data_set()?.is_none() {
            return Ok(Pass::new(ServerRole::Empty));
        }
        if role == Role::Standby && !self.is_parted {
            server.recipe.run("drain", &[], SLOW).await?;
            self.is_parted = true;
        }
        Ok(Pass::new(ServerRole::Stopped))
    }

    async fn tend(&mut self, context: &Context, role: Role, view: Option<&View>) -> Result<Pass> {
        let server = &context.server;
        let pair = &context.instance.pair;
        let marked = view.and_then(|view| view.peer_system.or(view.own_system));
        let token = view.map(|view| view.ticket.token);
        // A clone of a host may have the identifier too.
        let is_superseded = server.has(Flag::Original) && view.is_some_and(|view| view.own_system.is_none());
        let observed = Observed {
            role,
            has_data: marked.is_none() || (server.data_set()? == marked && !is_superseded),
            was_primary: server.has(Flag::WasPrimary),
            has_rejoined: self.rejoined_under == token,
            own: view.and_then(|view| view.own.clone()),
            peer: view.and_then(|view| view.peer.clone()),
            is_peer_holder: view.is_some_and(|view| view.ticket.holder.as_ref() == Some(&pair.peer)),
            is_peer_primary: view.and_then(|view| context.peer_role(view)) == Some(ServerRole::Primary),
        };
        let (step, rest) = (observed.step(), self.rest.take());
        let request = view
            .and_then(|view| view.unanswered(&pair.site))
            .filter(|it| Request::of(it) != Request::Restore);
        // Without `fetch`, a recipe may need its server for a copy.
        let can_reply = match step {
            Step::Start => request.is_some() && server.recipe.has("fetch", QUICK).await?,
            step => step != Step::Kill,
        };
        if let Some(request) = request.filter(|_| can_reply) {
            self.failed = None;
            let result = match Request::of(request) {
                Request::Reinit if observed.is_peer_holder => {
                    self.copy(context, &server.recipe.with("SITEGATE_REINIT", &"yes"), marked).await
                }
                Request::Reinit => Err(Error::Blocked(format!("{} does not hold the ticket", pair.peer))),
                _ => Err(Error::Blocked("its agent does not know this request".to_owned())),
            };
            return context.reply(request, result).await.map(|()| Pass::new(ServerRole::Standby).busy());
        }
        if observed.own == Some(InSync::Yes) {
            self.copied_at = None;
            self.in_sync_at = Some(Instant::now());
        }
        match step {
            Step::Start => {
                server.recipe.run("up", &[], QUICK).await?;
                return Ok(Pass::new(ServerRole::Stopped).unready(&"the server does not start"));
            }
            Step::Kill => {
                warn!("the server accepts writes without the ticket; killing it");
                server.recipe.run("kill", &[], QUICK).await?;
                server.set(Flag::WasPrimary, true)?;
                return Ok(Pass::new(ServerRole::Stopped).unready(&"the server does not start read-only"));
            }
            Step::Withdraw => {
                warn!("the standby may lack writes that it has confirmed, so it is no longer in sync");
                context.marks.withdraw(true).await?;
            }
            Step::Copy
                if !observed.has_data
                    && !server.has(Flag::Copying)
                    && !server.has(Flag::Original)
                    && !server.recipe.can("empty", QUICK).await? =>
            {
                let directory = server.directory.display();
                let ticket = &pair.ticket;
                let site = &pair.site;
                let advice = format!(
                    "to keep it aside and replace it, run `sitegate replica reinit {ticket} --site {site}`"
                );
                return Ok(Pass::new(ServerRole::Foreign)
                    .unready(&format!("{directory} holds other data; {advice}")));
            }
            Step::Copy | Step::Rejoin => self.repair(context, step, marked, token).await?,
            Step::Follow => tokio::select! {
                pass = self.follow(context, &observed, view, rest) => return pass,
                () = outdated(context, view), if server.options.max_lag.is_some() => {
                    info!("{} has stopped; starting the copy again to get its last write", pair.peer);
                }
            },
            Step::Wait if role == Role::Held => {
                let why = "the server stays stopped until this site is promoted, or can follow the primary";
                return Ok(Pass::new(ServerRole::Stopped).failing(&why));
            }
            Step::Wait if observed.has_data => return Ok(Pass::new(ServerRole::Standby)),
            Step::Wait => return Ok(Pass::new(ServerRole::Empty)),
        }
        Ok(Pass::new(ServerRole::Standby).busy())
    }

    /// `rest` is the state after the last pass, if that was a `follow` which has left nothing owed.
    async fn follow(
        &mut self,
        context: &Context,
        observed: &Observed,
        view: Option<&View>,
        rest: Option<Rest>,
    ) -> Result<Pass> {
        let (server, peer, began) = (&context.server, &context.marks.peer, Instant::now());
        let pass = Pass::new(ServerRole::Standby);
        let calm = view.filter(|it| observed.is_peer_primary && context.is_calm(it, it.own.as_ref()));
        let news = calm.map(|it| (it.ticket.token, awaited::of(it, peer).map(str::to_owned)));
        let next = |rest: &Rest| rest.next(news.as_ref(), server.options.max_lag.unwrap_or_default(), began);
        let is_quiet = match rest.as_ref().map_or(Follow::Ask, next) {
            Follow::Skip => {
                self.rest = rest;
                return Ok(pass);
            }
            follow => follow == Follow::Quiet,
        };
        let Some(rests) = server.recipe.follow(is_quiet, SLOW).await? else {
            self.rejoined_under = None;
            return Ok(pass.failing(&format!("it has stopped following {peer}")));
        };
        self.rest =
            news.filter(|_| rests).map(|news| Rest::new(news, rest.as_ref().filter(|_| is_quiet), began));
        let (applied, pending) = server.recipe.backlog(QUICK).await?.unwrap_or_default();
        // In asynchronous mode, a stopping primary marks this site as out of sync, and waits for it. A primary of 0.3.0
        // changes its role instead.
        let is_awaited = server.options.max_lag.is_some_and(|limit| {
            let has_lost_mark =
                observed.own != Some(InSync::Yes) && self.in_sync_at.is_some_and(|at| at.elapsed() < limit);
            has_lost_mark || !observed.is_peer_primary
        });
        Ok(Pass { is_busy: is_awaited, ..pass }.with_backlog(self.backlog.observe(
            Instant::now(),
            applied,
            pending,
        )))
    }

    /// Rejoins or copies. After a failure, it repeats the error until the next attempt is due.
    async fn repair(
        &mut self,
        context: &Context,
        mut step: Step,
        data_set: Option<u64>,
        token: Option<u64>,
    ) -> Result<()> {
        if let Some(trouble) = context.server.disks().trouble().await
            && (matches!(trouble, Trouble::Stuck(_))
                || context.server.recipe.optional("make-room", SLOW).await?.is_none())
        {
            return Err(Error::Blocked(trouble.to_string()));
        }
        self.failed.take_if(|failed| failed.token != token);
        if let Some(failed) = self.failed.as_ref().filter(|failed| failed.at.elapsed() < failed.pause) {
            return Err(Error::Blocked(failed.why.clone()));
        }
        let began = Instant::now();
        let result = async {
            if step == Step::Rejoin && rejoin(context).await? {
                self.rejoined_under = token;
                return Ok(());
            }
            step = Step::Copy;
            if let Some(at) = self.copied_at {
                tokio::time::sleep_until(at + COPY_AGAIN_AFTER).await;
            }
            self.copy(context, &context.server.recipe, data_set).await
        }
        .await;
        let last = self.failed.take().map(|failed| failed.pause).unwrap_or_default();
        if let Err(error @ Error::Verb { .. }) = &result {
            let pause = pause_after(step, last, began.elapsed());
            self.failed = Some(FailedRepair { why: error.to_string(), token, at: Instant::now(), pause });
        }
        result
    }

    /// Keeps the data aside, and replaces it by a copy of the primary's.
    async fn copy(&mut self, context: &Context, recipe: &Recipe, data_set: Option<u64>) -> Result<()> {
        let server = &context.server;
        let peer = &context.instance.pair.peer;
        context.reporter.set(Pass::new(ServerRole::Cloning));
        info!("copying the data of {peer}");
        context.marks.withdraw(true).await?;
        let recipe = recipe.with("SITEGATE_DATA_SET", &data_set.map(|it| it.to_string()).unwrap_or_default());
        // Until the data is changed, `force` can still promote it.
        recipe.optional("fetch", SLOW).await?;
        // A copy that has never been in sync has no writes that the primary lacks.
        let is_worthless =
            self.copied_at.is_some() && !server.has(Flag::WasPrimary) || server.has(Flag::Copying);
        if !is_worthless && !server.recipe.can("empty", QUICK).await? {
            info!("keeping the data, because it may have writes that {peer} lacks");
            let path = kept::new_path(&server.directory);
            server.recipe.run("keep", &[&path], SLOW).await?;
        }
        server.set(Flag::Copying, true)?;
        server.set(Flag::Original, false)?;
        let copied = recipe.run("copy", &[], SLOW).await;
        self.copied_at = Some(Instant::now());
        self.rejoined_under = None;
        copied?;
        server.name_data_set(data_set)?;
        // The copy may have shown that the site is not ready. A second failure counts at once.
        if context.review().await {
            context.review().await;
        }
        // This also ends the mark `diverged`.
        context.marks.set_own(None, InSync::No).await?;
        server.set(Flag::WasPrimary, false)?;
        server.set(Flag::Copying, false)
    }
}

/// Ends when the pass that has begun with `view` should make way for the next.
async fn outdated(context: &Context, view: Option<&View>) {
    let peer = &context.instance.pair.peer;
    let before = view.and_then(|view| awaited::of(view, peer));
    while !context.marks.view().await.is_ok_and(|now| awaited::is_outdated(before, awaited::of(&now, peer))) {
        sleep(POLL_EVERY).await;
    }
    if !awaited::is_cheap_to_cancel(context.server.copied().await.map(|copied| copied.bytes)) {
        std::future::pending::<()>().await;
    }
}

/// Runs `rejoin`. Returns false if the server needs a copy instead.
async fn rejoin(context: &Context) -> Result<bool> {
    let server = &context.server;
    let mark = context.marks.withdraw(true).await?;
    server.set(Flag::Rejoining, true)?;
    let history = history(server.has(Flag::WasPrimary), server.options.max_lag.is_none(), &mark);
    if !server.recipe.with("SITEGATE_HISTORY", &history).can("rejoin", SLOW).await? {
        return Ok(false);
    }
    // The primary may have stored a `yes` just before the verb dropped something.
    context.marks.withdraw(true).await?;
    server.set(Flag::WasPrimary, false)?;
    server.set(Flag::Rejoining, false)?;
    info!("following {}", context.instance.pair.peer);
    Ok(true)
}
