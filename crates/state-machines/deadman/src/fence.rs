//! The state of a fence that is in progress.

use alloc::sync::Arc;
use sitegate_types::{Deadline, Name, Notice, Now, Proof, Reason, Receipt, Token};

use crate::step::RunId;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Fence {
    pub(crate) token: Token,
    pub(crate) reason: Reason,
    pub(crate) began: Now,
    /// How many times the whole plan has failed.
    pub(crate) rounds: u32,
    /// A larger token, which was never armed, whose fence was ordered meanwhile. It gets its own fence after
    /// this one.
    pub(crate) next: Option<(Token, Reason)>,
    pub(crate) step: FenceStep,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum FenceStep {
    Killing {
        run: RunId,
        until: Deadline,
    },
    Waiting,
    Level {
        run: RunId,
        level: usize,
        until: Deadline,
        /// The usual end of a level that has got more time. It then makes room for a waiting plan.
        yields_at: Option<Deadline>,
    },
    /// A level has succeeded. The kill is repeated, because a receipt states that *no* process is left.
    Verifying {
        run: RunId,
        level: usize,
        proof: Proof,
        until: Deadline,
    },
    Recording {
        save: u64,
        receipt: Arc<Receipt>,
    },
    Paused {
        until: Deadline,
    },
}

impl Fence {
    pub(crate) fn token(&self) -> Token {
        self.token
    }

    pub(crate) fn reason(&self) -> &Reason {
        &self.reason
    }

    pub(crate) fn began(&self) -> Now {
        self.began
    }

    pub(crate) fn rounds(&self) -> u32 {
        self.rounds
    }

    pub(crate) fn step(&self) -> &FenceStep {
        &self.step
    }

    /// When the current step times out, or the pause ends.
    pub(crate) fn due(&self) -> Option<Deadline> {
        match self.step {
            FenceStep::Killing { until, .. }
            | FenceStep::Verifying { until, .. }
            | FenceStep::Paused { until } => Some(until),
            FenceStep::Level { until, yields_at, .. } => yields_at.or(Some(until)),
            FenceStep::Waiting | FenceStep::Recording { .. } => None,
        }
    }

    /// Takes another fence order for a resource that is already being fenced.
    pub(crate) fn join(&mut self, name: &Name, token: Token, reason: Reason) -> Notice {
        let largest = self.next.as_ref().map_or(self.token, |(next, _)| *next);
        if token > largest {
            self.next = Some((token, reason));
        }
        Notice::Fencing { resource: name.clone(), token: self.token, reason: self.reason.clone() }
    }
}

/// The number of a level as people count, from 1.
pub(crate) fn ordinal(level: usize) -> u32 {
    u32::try_from(level + 1).unwrap_or(u32::MAX)
}
