//! The agent's work while the gate is open.

use std::time::Duration;

use sitegate_api::RefusalCode;
use sitegate_api::postgres::{InSync, Request, ServerRole};
use sitegate_host::clock::length;
use tokio::time::{Instant, timeout};
use tracing::error;

use super::context::Context;
use crate::error::{Error, Result};
use crate::primary::{self, Observation};
use crate::product::Product;
use crate::promotion;
use crate::recipe::awaited;
use crate::recipe::policy::Lag;
use crate::recipe::product::millis;
use crate::recipe::rest::Confirmed;
use crate::recipe::server::QUICK;
use crate::recipe::verbs::Role;
use crate::report::Pass;
use crate::store::View;

/// Without a quorum, a pass must go on.
const ANNOUNCE_WITHIN: Duration = Duration::from_secs(1);

pub(super) struct Primary {
    pub(super) token: u64,
    steps: primary::Primary,
    lag: Lag,
    /// Whether a pass has had the lock. Until then, the start hook may be waiting for the standby.
    has_begun: bool,
    confirmed: Option<Confirmed>,
    /// The last position that a quorum has stored for the standby.
    announced: Option<u64>,
}

impl Primary {
    pub(super) fn new(token: u64) -> Self {
        Self {
            token,
            steps: primary::Primary::new(token),
            lag: Lag::new(Instant::now()),
            has_begun: false,
            confirmed: None,
            announced: None,
        }
    }

    /// One pass at the primary; `None` while a hook is at work.
    pub(super) async fn pass(&mut self, context: &Context, view: Option<&View>) -> Option<Pass> {
        let _lock = context.server.lock(Duration::ZERO).await.ok()?;
        context.server.gate().ok()?.filter(|token| *token == self.token)?;
        if !std::mem::replace(&mut self.has_begun, true) {
            let now = Instant::now();
            let since = promotion::complete_since(&context.marks, self.token);
            self.lag = Lag::new(now).complete_until(since.and_then(|since| now.checked_sub(since)));
        }
        Some(match self.replicate(context, view).await {
            Ok(report) => report,
            Err(error @ Error::Refused { code: RefusalCode::StaleToken, .. }) => {
                error!("another lease has begun, and this site has not fenced; killing the primary");
                let killed = context.server.recipe.run("kill", &[], QUICK).await;
                Pass::new(ServerRole::Stopped).failing(&killed.err().unwrap_or(error))
            }
            Err(error) => Pass::new(ServerRole::Primary).failing(&error),
        })
    }

    async fn replicate(&mut self, context: &Context, view: Option<&View>) -> Result<Pass> {
        let Context { server, marks, .. } = context;
        let recipe = &server.recipe;
        let options = &server.options;
        let began = Instant::now();
        let disks = server.disks();
        let probed = disks.probe().await;
        let has_observe = recipe.has("observe", QUICK).await?;
        let (position, is_guarded, is_disconnected) = if has_observe {
            match recipe.observe(server.position_within()).await {
                Ok((is_guarded, position, is_disconnected)) => {
                    (Ok(position), Ok(is_guarded), is_disconnected)
                }
                Err(error) => (Err(Error::Blocked(error.to_string())), Err(error), false),
            }
        } else {
            let (position, is_guarded) =
                tokio::join!(recipe.number("position", QUICK), recipe.is_guarded(QUICK));
            (position, is_guarded, false)
        };
        // Writes are waiting, and a query to a host that is off would take seconds.
        let standby = if is_disconnected {
            Err(Error::Blocked("it has disconnected".to_owned()))
        } else {
            self.standby_position(context, view, position.as_ref().ok().copied()).await
        };
        // This comes last: a primary that has died or restarted must not disqualify the only site that works.
        let is_well = has_observe && position.is_ok() && standby.is_ok();
        let role = if is_well { Ok(Role::Primary) } else { recipe.role(QUICK).await };
        let is_guarded = match role {
            Ok(Role::Primary) => is_guarded,
            Ok(Role::Stopped | Role::Held) => return Ok(Pass::new(ServerRole::Stopped)),
            Ok(Role::Standby | Role::Detached) => return Ok(Pass::new(ServerRole::Standby)),
            Err(hung @ Error::Verb { code: None, .. }) => return Err(hung),
            Err(error) => Err(error),
        };
        // A server that cannot be asked may still accept writes. Only synchronous ones are safe then.
        let is_guarded = if options.max_lag.is_some() { is_guarded } else { Ok(is_guarded?) };
        self.lag.observe(began, position.as_ref().ok().copied(), standby.as_ref().ok().copied());
        // Do not count time against a standby that answers while this site cannot finish its writes.
        let is_own_fault = standby.is_ok() && disks.trouble().await.is_some();
        if is_own_fault || disks.waited().await > options.standby_timeout / 4 {
            self.lag.excuse(Instant::now());
        }
        self.lag.set_stuck_for(disks.stuck_for().await);
        if let Some(view) = view {
            self.steps.follow(marks, view.own.as_ref(), view.peer.as_ref()).await?;
            let request = view.unanswered(&marks.site);
            if let Some(request) = request.filter(|it| Request::of(it) != Request::Restore) {
                context.reply(request, Err(Error::Blocked("it is the primary".to_owned()))).await?;
            }
        }
        let is_unguardable = matches!(is_guarded, Ok(None)) && options.max_lag.is_none();
        let is_rebuilding = view.is_some_and(|view| {
            view.unanswered(&marks.peer).is_some_and(|it| Request::of(it) != Request::Restore)
                || context.peer_role(view) == Some(ServerRole::Cloning)
        });
        // A holder that runs alone may lose its quorum before the lag limit is reached, and could then not restart.
        let runs_alone = runs_alone(view);
        let lags = self.lags(context, began, matches!(is_guarded, Ok(Some(true))));
        let seen = Observation {
            position: position.as_ref().ok().copied(),
            standby: standby.as_ref().ok().copied(),
            confirmed: standby.as_ref().ok().copied(),
            is_in_doubt: is_unguardable || is_rebuilding,
            is_gone: lags.is_gone || is_disconnected || (runs_alone && standby.is_err()),
            ..lags
        };
        let stepped = self.steps.step(server, marks, seen).await;
        let is_busy = stepped?.is_some();
        position.and(is_guarded).and(probed)?;
        let problem = if is_unguardable {
            Some("this recipe cannot wait for its standby; add `max-lag` to its level".to_owned())
        } else if is_rebuilding || self.steps.mark == Some(InSync::Yes) {
            None
        } else {
            self.why_not_in_sync(context, standby)
        };
        Ok(Pass { is_busy: is_busy && problem.is_none(), problem, ..Pass::new(ServerRole::Primary) })
    }

    /// Asks the standby for its position. One of a recipe that walks is told of a new `position`, and left alone at rest.
    async fn standby_position(
        &mut self,
        context: &Context,
        view: Option<&View>,
        position: Option<u64>,
    ) -> Result<u64> {
        let Context { server, marks, .. } = context;
        let position = position.filter(|_| server.walks());
        let is_calm = !runs_alone(view) && view.is_some_and(|it| context.is_calm(it, it.peer.as_ref()));
        let known = self.confirmed.take().filter(|_| is_calm);
        if let Some(covering) =
            known.zip(position).and_then(|(known, own)| known.covering(own, Instant::now()))
        {
            self.confirmed = known;
            return Ok(covering);
        }
        let announce = async {
            if let Some(position) = position.filter(|it| Some(*it) > self.announced)
                && timeout(ANNOUNCE_WITHIN, awaited::announce(marks, position, false)).await == Ok(true)
            {
                self.announced = Some(position);
            }
        };
        let at = Instant::now();
        let position =
            tokio::join!(announce, server.recipe.number("peer", server.options.standby_timeout)).1?;
        self.confirmed = Some(Confirmed { position, at });
        Ok(position)
    }

    /// The part of an observation that follows from the series of positions, of which the last was read after
    /// `began`.
    fn lags(&self, context: &Context, began: Instant, is_synchronous: bool) -> Observation {
        let options = &context.server.options;
        let now = Instant::now();
        let seen = Observation { is_synchronous, ..Observation::default() };
        if options.max_lag.is_some() {
            return Observation { lag: self.lag.age(now).map(millis), ..seen };
        }
        Observation {
            lag: self.lag.is_close().then_some(0),
            waited: if is_synchronous { self.lag.waited(began) } else { Duration::ZERO },
            is_gone: self.lag.has_stalled(now, options.standby_timeout),
            ..seen
        }
    }

    fn why_not_in_sync(&self, context: &Context, standby: Result<u64>) -> Option<String> {
        let peer = &context.marks.peer;
        if let Err(error) = standby {
            return Some(format!("{peer} does not follow: {error}"));
        }
        let age = self.lag.age(Instant::now()).filter(|_| !self.lag.is_close());
        let behind =
            age.map(|age| format!("{peer}'s standby is at least {} behind", length(rounded_ms(age))));
        self.steps.stall(context.server.terms(), peer).or(behind)
    }
}

fn runs_alone(view: Option<&View>) -> bool {
    view.and_then(|view| view.ticket.forecast.as_ref()).is_some_and(|it| it.running_alone)
}

/// An age rounded down to a power of two of seconds, because each change of a problem's text is a round of
/// the whole formation.
fn rounded_ms(age: Duration) -> u64 {
    1000 << age.as_secs().max(1).ilog2()
}
