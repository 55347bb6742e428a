//! How a resource stands.

use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Activity, CohortId, Deadline, Incarnation, Name, Receipt, Refusal, Span, Token};

use crate::fence::Fence;
use crate::step::RunId;

/// All the deadman needs to know of a resource's plan. Times in ns.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Schedule {
    /// How long killing the resource's processes may take, each time.
    pub kill_within_ns: u64,
    /// The limits of the plan's levels, in their order; empty if killing is all there is to do.
    pub level_within_ns: Vec<u64>,
}

/// Which plans run their levels now, and which wait for their turn, longest waiting first.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Plans {
    pub(crate) at_once: usize,
    pub(crate) running: BTreeSet<Name>,
    pub(crate) waiting: VecDeque<Name>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Resource {
    pub(crate) schedule: Schedule,
    pub(crate) tenure: Tenure,
    pub(crate) receipt: Option<Arc<Receipt>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Tenure {
    Unarmed,
    /// The arming is on its way to the disk; nothing may be started yet.
    Arming {
        save: u64,
        token: Token,
        incarnation: Incarnation,
        deadline: Deadline,
        /// Whether it counts as started once it is armed.
        started: bool,
    },
    Armed(Armed),
    /// Aside, as there are thousands of tenures and few fences.
    Fencing(Box<Fence>),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Armed {
    pub(crate) token: Token,
    pub(crate) incarnation: Incarnation,
    pub(crate) term: Term,
    pub(crate) run: Option<RunId>,
    pub(crate) activity: Activity,
}

/// What says when a tenure ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Term {
    /// A deadline of its own.
    Own(Deadline),
    /// The deadline that it shares.
    Shared(CohortId),
}

impl Resource {
    /// When its tenure ends by itself, or the present step of its fence has taken too long. Of a cohort, that says when.
    pub(crate) fn due(&self) -> Option<Deadline> {
        match &self.tenure {
            Tenure::Fencing(fence) => fence.due(),
            Tenure::Arming { deadline, .. } | Tenure::Armed(Armed { term: Term::Own(deadline), .. }) => {
                Some(in_force(*deadline))
            }
            Tenure::Unarmed | Tenure::Armed(_) => None,
        }
    }
}

/// When a deadline counts as passed: then.
pub(crate) fn in_force(deadline: Deadline) -> Deadline {
    if planted!(DeadmanLate) {
        const LATE: Span = Span::from_millis(500);
        return Deadline { boot: deadline.boot.plus(LATE), raw: deadline.raw.plus(LATE) };
    }
    deadline
}

/// A tenure or a fence keeps a resource as it is, for now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InUse;

impl Armed {
    /// Gives it a deadline of its own, and what it went by before.
    pub(crate) fn set(
        &mut self,
        token: Token,
        deadline: Deadline,
        incarnation: Incarnation,
    ) -> Result<Term, Refusal> {
        speaks_for(self.token, self.incarnation, token, incarnation)?;
        self.incarnation = incarnation;
        Ok(core::mem::replace(&mut self.term, Term::Own(deadline)))
    }
}

/// Whether a client's incarnation may speak for what is armed.
pub(crate) fn speaks_for(
    armed: Token,
    newest: Incarnation,
    token: Token,
    incarnation: Incarnation,
) -> Result<(), Refusal> {
    if token != armed {
        return Err(Refusal::ArmedOtherwise { armed });
    }
    if incarnation < newest {
        return Err(Refusal::OlderIncarnation { newest });
    }
    Ok(())
}
