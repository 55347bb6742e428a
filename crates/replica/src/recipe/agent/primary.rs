//! The agent's work while the gate is open.

use std::time::Duration;

use sitegate_api::RefusalCode;
use sitegate_api::postgres::{InSync, ServerRole};
use sitegate_host::clock::length;
use tokio::time::Instant;
use tracing::{error, info, warn};

use super::context::Context;
use super::report::RecipePass;
use crate::error::{Error, Result};
use crate::marks::{Side, View};
use crate::primary::{Action, Facts, Phase};
use crate::recipe::policy::Lag;
use crate::recipe::server::QUICK;
use crate::recipe::verbs::Role;

pub(super) struct Primary {
    pub(super) token: u64,
    phase: Phase,
    /// The standby's mark, as it was last read or written.
    mark: Option<InSync>,
    lag: Lag,
}

impl Primary {
    pub(super) fn new(token: u64) -> Self {
        Self { token, phase: Phase::Unknown, mark: None, lag: Lag::new(Instant::now()) }
    }

    /// One pass at the primary; `None` while a hook is at work.
    pub(super) async fn pass(&mut self, context: &Context, view: Option<&View>) -> Option<RecipePass> {
        let _lock = context.server.lock(Duration::ZERO).await.ok()?;
        context.server.gate().ok()?.filter(|token| *token == self.token)?;
        Some(match self.replicate(context, view).await {
            Ok(report) => report,
            Err(error @ Error::Refused { code: RefusalCode::StaleToken, .. }) => {
                error!("another lease has begun, and this site has not fenced; killing the primary");
                let killed = context.server.recipe.run("kill", &[], QUICK).await;
                RecipePass::failing(ServerRole::Stopped, &killed.err().unwrap_or(error))
            }
            Err(error) => RecipePass::failing(ServerRole::Primary, &error),
        })
    }

    async fn replicate(&mut self, context: &Context, view: Option<&View>) -> Result<RecipePass> {
        let recipe = &context.server.recipe;
        let options = &context.server.options;
        let pair = &context.instance.pair;
        let began = Instant::now();
        let (position, is_guarded) = tokio::join!(recipe.number("position", QUICK), recipe.is_guarded(QUICK));
        let standby = recipe.number("peer", options.standby_timeout).await;
        // This comes last: a primary that has died or restarted must not disqualify the only site that works.
        match recipe.role(QUICK).await? {
            Role::Primary => {}
            Role::Stopped => return Ok(RecipePass::new(ServerRole::Stopped, false)),
            Role::Standby | Role::Detached => return Ok(RecipePass::new(ServerRole::Standby, false)),
        }
        let position = position?;
        let is_guarded = is_guarded?;
        self.lag.observe(began, position, standby.as_ref().ok().copied());
        if let Some(view) = view {
            self.follow(context, view).await?;
        }
        let is_unguardable = is_guarded.is_none() && options.max_lag.is_none();
        let is_rebuilding = view.is_some_and(|view| {
            view.unanswered(&pair.peer).is_some() || context.peer_role(view) == Some(ServerRole::Cloning)
        });
        let facts = self.facts(context, is_guarded == Some(true), standby.as_ref().ok().copied());
        let facts = Facts { is_in_doubt: is_unguardable || is_rebuilding, ..facts };
        let action = facts.action();
        if let Some(action) = action {
            self.act(action, &facts, context).await?;
        }
        let problem = match standby {
            _ if is_unguardable => {
                "this recipe cannot wait for its standby; add `max-lag` to its level".to_owned()
            }
            _ if is_rebuilding || self.mark == Some(InSync::Yes) => {
                return Ok(RecipePass::new(ServerRole::Primary, action.is_some()));
            }
            Err(error) => format!("{} does not follow: {error}", pair.peer),
            Ok(_) => match self.lag.age(Instant::now()).filter(|_| !self.lag.is_close()) {
                Some(age) => format!("{} is at least {} behind", pair.peer, length(rounded_ms(age))),
                None => return Ok(RecipePass::new(ServerRole::Primary, action.is_some())),
            },
        };
        Ok(RecipePass::failing(ServerRole::Primary, &problem))
    }

    /// Applies the marks that operators and the standby have set. A primary has every write, so it restores
    /// its own `yes`.
    async fn follow(&mut self, context: &Context, view: &View) -> Result<()> {
        self.mark.clone_from(&view.peer);
        if view.own != Some(InSync::Yes) {
            context.marks.change(Side::Own, Some(self.token), None, |_| Ok(InSync::Yes)).await?;
        }
        if let Some(request) = view.unanswered(&context.instance.pair.site) {
            context.reply(request, Err(Error::Blocked("it is the primary".to_owned()))).await?;
        }
        Ok(())
    }

    fn facts(&self, context: &Context, is_synchronous: bool, standby: Option<u64>) -> Facts {
        let options = &context.server.options;
        let now = Instant::now();
        let millis = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        let (lag, is_gone) = match options.max_lag {
            Some(_) => (self.lag.age(now).map(millis), false),
            None => (self.lag.is_close().then_some(0), self.lag.has_stalled(now, options.standby_timeout)),
        };
        Facts {
            max_lag: options.max_lag.map(millis),
            is_strict: false,
            phase: self.phase,
            mark: self.mark.clone(),
            is_proven_no: context.marks.is_proven_no(self.token),
            is_synchronous,
            standby,
            lag,
            is_gone,
            is_in_doubt: false,
        }
    }

    async fn act(&mut self, action: Action, facts: &Facts, context: &Context) -> Result<()> {
        let recipe = &context.server.recipe;
        let marks = &context.marks;
        let peer = &context.instance.pair.peer;
        let guard = async |switch| recipe.run("guard", &[switch], QUICK).await.map(drop);
        match action {
            Action::Disqualify | Action::GoAlone => {
                if self.phase != Phase::Qualified {
                    self.phase = Phase::Unknown;
                }
                // Writes wait for as long as it takes to store the mark.
                if facts.may_be_qualified() && !facts.is_synchronous {
                    guard("on").await?;
                }
                if action == Action::Disqualify {
                    self.mark = Some(marks.disqualify_peer(self.token, None).await?);
                }
                self.phase = Phase::Alone;
                guard("off").await?;
                if facts.may_be_qualified() {
                    warn!("{peer} is not in sync; going on alone, without automatic failover");
                }
            }
            Action::Switch => {
                self.phase = Phase::Unknown;
                guard("on").await?;
                self.phase = Phase::Waiting(recipe.number("position", QUICK).await?);
            }
            Action::Qualify => {
                // A standby that drops writes stores `no` afterwards. So the `yes` is conditional on a
                // version that was read before the standby last proved its position.
                let (_, known) = marks.read().await?;
                if Some(recipe.number("peer", QUICK).await?) >= facts.standby {
                    self.phase = Phase::Qualified;
                    self.mark = Some(marks.qualify_peer(self.token, Some(known)).await?);
                    info!("{peer} is in sync");
                }
            }
            Action::Release => guard("off").await?,
        }
        Ok(())
    }
}

/// An age rounded down to a power of two of seconds, because each change of a problem's text is a round of
/// the whole formation.
fn rounded_ms(age: Duration) -> u64 {
    1000 << age.as_secs().max(1).ilog2()
}
