//! The published leases of armed resources, which decide whether a program may be executed.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Activity, CohortId, Deadline, Incarnation, Name, Now, Token};

/// The state of an armed resource, which must survive a restart of the daemon but not a reboot. It is kept in
/// the runtime directory. The daemon reads it when it starts, and so does every program just before its exec.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Lease {
    /// The armed token.
    pub token: Token,
    /// The newest incarnation of the client that has sent a request for this lease.
    pub incarnation: Incarnation,
    /// The deadline in force. For a member of a cohort, it is the cohort's deadline when this lease was last
    /// published.
    pub deadline: Deadline,
    /// The cohort whose deadline the lease shares.
    pub cohort: Option<CohortId>,
    /// The progress of the `start` and `stop` hooks.
    pub activity: Activity,
}

/// The leases of all armed resources. A resource without a lease may not start any program.
pub type Leases = BTreeMap<Name, Lease>;

/// The leases that have changed, with their new values; `None` for a withdrawn lease. The first changes after
/// a start cover all resources.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Changes {
    pub(crate) resources: Vec<(Name, Option<Lease>)>,
    /// The new deadlines of cohorts; `None` for a cohort that has ended.
    pub(crate) cohorts: Vec<(CohortId, Option<Deadline>)>,
}

impl Changes {
    /// Applies the changes to `leases`.
    pub fn apply(&self, leases: &mut Leases) {
        for (name, lease) in &self.resources {
            match lease {
                Some(lease) => drop(leases.insert(name.clone(), lease.clone())),
                None => drop(leases.remove(name)),
            }
        }
        let changed: BTreeMap<CohortId, Deadline> =
            self.cohorts.iter().filter_map(|(id, deadline)| Some((*id, (*deadline)?))).collect();
        if changed.is_empty() {
            return;
        }
        for lease in leases.values_mut() {
            if let Some(deadline) = lease.cohort.and_then(|id| changed.get(&id)) {
                lease.deadline = *deadline;
            }
        }
    }

    /// Each resource whose lease has changed, other than by its cohort's deadline, with the new lease.
    pub fn resources(&self) -> impl Iterator<Item = (&Name, Option<&Lease>)> {
        self.resources.iter().map(|(name, lease)| (name, lease.as_ref()))
    }

    /// Each cohort that has changed, with its new deadline; `None` if it has ended.
    pub fn cohorts(&self) -> impl Iterator<Item = (CohortId, Option<Deadline>)> {
        self.cohorts.iter().copied()
    }

    /// Whether nothing has changed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.resources.is_empty() && self.cohorts.is_empty()
    }

    /// Adds later changes.
    pub fn merge(&mut self, later: Self) {
        merge(&mut self.resources, later.resources);
        merge(&mut self.cohorts, later.cohorts);
    }
}

/// Merges two lists that are sorted by key. For equal keys, the entry of `later` wins.
fn merge<K: Ord, V>(changes: &mut Vec<(K, V)>, later: Vec<(K, V)>) {
    if changes.is_empty() {
        *changes = later;
    } else if !later.is_empty() {
        // The stable sort exploits the two sorted runs, and keeps the later change first among equal keys.
        changes.splice(..0, later);
        changes.sort_by(|(one, _), (other, _)| one.cmp(other));
        changes.dedup_by(|(one, _), (other, _)| one == other);
    }
}

/// Whether the published `leases` allow a program of `resource` to be executed under `token` now. Call it in
/// the process that is about to exec, once a kill would find that process.
///
/// # Errors
/// Why the program may not be executed.
pub fn may_exec(leases: &Leases, resource: &Name, token: Token, now: Now) -> Result<(), ExecRefusal> {
    if planted!(StartsAfterReceipt) {
        return Ok(());
    }
    match leases.get(resource) {
        None => Err(ExecRefusal::NotArmed),
        Some(lease) if lease.token != token => Err(ExecRefusal::ArmedOtherwise(lease.token)),
        Some(lease) if lease.deadline.has_passed(now) => Err(ExecRefusal::DeadlinePassed),
        Some(_) => Ok(()),
    }
}

/// Why a program may not be executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExecRefusal {
    /// The resource has no lease.
    #[error("the ticket is no longer armed")]
    NotArmed,
    /// The resource's lease has another token.
    #[error("another token, {0}, is armed")]
    ArmedOtherwise(Token),
    /// The lease has expired, whether or not the daemon has noticed.
    #[error("the ticket's deadline has passed")]
    DeadlinePassed,
}
