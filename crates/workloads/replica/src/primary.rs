//! The steps with which a primary keeps its standby's mark true. [`policy`](crate::policy) chooses them.

use std::time::Duration;

use sitegate_api::postgres::InSync;
use sitegate_host::clock::length;
use tracing::{info, warn};

use crate::error::Error;
use crate::marks::Marks;
use crate::policy::{Action, Facts, Phase};
use crate::product::{Product, Terms};
use crate::store::Store;

/// One observation of the primary and its standby.
#[derive(Clone, Copy, Debug, Default)]
pub struct Observation {
    /// Whether commits wait for the standby.
    pub is_synchronous: bool,
    /// The primary's position, if it can be read.
    pub position: Option<u64>,
    /// How far the standby has flushed, if it is connected.
    pub standby: Option<u64>,
    /// The position up to which the standby keeps no commit waiting, if it is connected.
    pub confirmed: Option<u64>,
    /// How far the standby is behind, if that is known.
    pub lag: Option<u64>,
    /// How long the oldest commit has waited for the standby. One that waits for the primary does not count.
    pub waited: Duration,
    /// Whether the standby has made no progress for `standby-timeout`.
    pub is_gone: bool,
    /// Whether commits may be acknowledged without the standby, however well it follows.
    pub is_in_doubt: bool,
}

/// The agent's progress with the standby under one lease.
#[derive(Debug)]
pub struct Primary {
    token: u64,
    /// The progress towards a standby that is in sync.
    pub phase: Phase,
    /// The standby's mark, as it was last read or written.
    pub mark: Option<InSync>,
    /// The primary's position when commits last waited for too long. Until the standby has confirmed it, new
    /// commits would wait as long.
    stalled_at: Option<u64>,
}

impl Primary {
    /// The state after a promotion, or after a start of the agent.
    #[must_use]
    pub fn new(token: u64) -> Self {
        Self { token, phase: Phase::Unknown, mark: None, stalled_at: None }
    }

    /// Takes up the marks that operators and the standby have set. A primary has every commit, so it restores
    /// its own `yes`.
    pub async fn follow(
        &mut self,
        marks: &Marks<impl Store>,
        own: Option<&InSync>,
        peer: Option<&InSync>,
    ) -> Result<(), Error> {
        self.mark = peer.cloned();
        if own == Some(&InSync::Yes) { Ok(()) } else { marks.set_own(Some(self.token), InSync::Yes).await }
    }

    /// Ends [`Phase::Switching`], with the position beyond which every commit waits, or without success.
    pub fn switched(&mut self, position: Option<u64>) {
        self.phase = position.map_or(Phase::Unknown, Phase::Waiting);
    }

    /// Takes the next step, if one is due, and returns it. Call it with the lock.
    pub async fn step<P: Product>(
        &mut self,
        product: &P,
        marks: &Marks<impl Store>,
        seen: Observation,
    ) -> Result<Option<Action>, P::Error> {
        let terms = product.terms();
        if seen.waited > terms.standby_timeout {
            self.stalled_at = seen.position.or(self.stalled_at);
        } else {
            self.stalled_at.take_if(|position| seen.confirmed >= Some(*position));
        }
        let facts = Facts {
            max_lag: terms.max_lag,
            is_strict: terms.is_strict,
            phase: self.phase,
            mark: self.mark.clone(),
            is_proven_no: marks.is_proven_no(self.token),
            is_synchronous: seen.is_synchronous,
            standby: seen.standby,
            lag: seen.lag,
            is_gone: seen.is_gone || self.stalled_at.is_some(),
            is_in_doubt: seen.is_in_doubt || marks.store.is_replaced(),
        };
        let Some(action) = facts.action() else { return Ok(None) };
        self.act(action, &facts, product, marks).await.map(|()| Some(action))
    }

    /// The problem of a standby that is connected, but has kept commits waiting.
    #[must_use]
    pub fn stall(&self, terms: Terms, peer: &str) -> Option<String> {
        self.stalled_at?;
        let timeout = length(u64::try_from(terms.standby_timeout.as_millis()).unwrap_or(u64::MAX));
        let effect = if terms.is_strict { "" } else { ", so it is not in sync until it has caught up" };
        Some(format!(
            "commits have waited for {peer} for more than {timeout}{effect}; look for a bulk load, a slow link or disk, or a query that holds it up"
        ))
    }

    async fn act<P: Product>(
        &mut self,
        action: Action,
        facts: &Facts,
        product: &P,
        marks: &Marks<impl Store>,
    ) -> Result<(), P::Error> {
        let peer = &marks.peer;
        match action {
            Action::Disqualify | Action::GoAlone => {
                if self.phase != Phase::Qualified {
                    self.phase = Phase::Unknown;
                }
                // Commits wait for as long as it takes to store the mark. If they cannot, it is all the more urgent.
                let must_wait = facts.may_be_qualified() && !facts.is_synchronous;
                let waiting = if must_wait { product.set_synchronous(true).await } else { Ok(()) };
                if action == Action::Disqualify {
                    self.mark = Some(marks.disqualify_peer(self.token, None).await?);
                }
                self.phase = Phase::Alone;
                product.set_replicated(false)?;
                product.set_synchronous(facts.is_strict).await?;
                if facts.may_be_qualified() && !facts.is_strict {
                    warn!("{peer} is not in sync; going on alone, without automatic failover");
                }
                waiting
            }
            Action::Switch => {
                self.phase = Phase::Unknown;
                product.set_synchronous(true).await?;
                self.phase = product.synchronous_from().await?.map_or(Phase::Switching, Phase::Waiting);
                Ok(())
            }
            Action::Qualify => {
                self.phase = Phase::Qualified;
                product.set_replicated(facts.max_lag.is_none())?;
                let position = facts.standby.unwrap_or(u64::MAX);
                let prove = async || match product.has_received(position).await {
                    Ok(true) => Ok(()),
                    Ok(false) => Err(Error::Blocked(format!("{peer} has fallen behind again"))),
                    Err(error) => Err(Error::Blocked(error.to_string())),
                };
                marks.qualify_peer(self.token, prove).await?;
                self.mark = Some(InSync::Yes);
                info!("{peer} is in sync");
                Ok(())
            }
            Action::Release => {
                product.set_replicated(false)?;
                product.set_synchronous(false).await
            }
        }
    }
}
