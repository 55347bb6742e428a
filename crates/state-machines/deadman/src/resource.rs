//! The deadman's state of one resource.

use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Activity, CohortId, Deadline, Incarnation, Name, Receipt, Refusal, Span, Token};

use crate::fence::Fence;
use crate::step::RunId;

/// The time limits of a resource's fence plan, in nanoseconds. The deadman needs nothing else from the plan.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Schedule {
    /// How long each kill of the resource's processes may take.
    pub kill_within_ns: u64,
    /// The limits of the plan's levels, in order. Empty if the plan is only the kill.
    pub level_within_ns: Vec<u64>,
}

/// The plans that are running their levels, and the queue of those that wait, oldest first.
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
    /// The arming is being written to disk. No program may be started yet.
    Arming {
        save: u64,
        token: Token,
        incarnation: Incarnation,
        deadline: Deadline,
        /// Whether the resource counts as started once it is armed.
        started: bool,
    },
    Armed(Armed),
    /// Boxed, because there are thousands of resources and few fences.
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

/// Where an armed resource gets its deadline from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Term {
    /// The resource has its own deadline.
    Own(Deadline),
    /// The resource shares the deadline of this cohort.
    Shared(CohortId),
}

impl Resource {
    /// The resource's own deadline, or the time limit of the current step of its fence. A cohort has a timer
    /// of its own.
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

/// The deadline as it is enforced. Only a planted bug makes that differ from `deadline`.
pub(crate) fn in_force(deadline: Deadline) -> Deadline {
    if planted!(DeadmanLate) {
        const LATE: Span = Span::from_millis(500);
        return Deadline { boot: deadline.boot.plus(LATE), raw: deadline.raw.plus(LATE) };
    }
    deadline
}

/// The resource cannot be changed now, because it is armed or being fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InUse;

impl Armed {
    /// Gives the resource its own deadline, and returns its previous term.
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

/// Fails unless a request has the armed token, and an incarnation no older than the newest one seen.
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
