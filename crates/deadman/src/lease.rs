//! The leases of what is armed, and whether a program may be executed by them.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Activity, CohortId, Deadline, Incarnation, Name, Now, Token};

/// What must survive the daemon but not the boot: kept in the runtime directory, where it is read by the next start of
/// the daemon and by every program about to be started.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Lease {
    /// The armed token.
    pub token: Token,
    /// The newest incarnation of the client that has spoken for it.
    pub incarnation: Incarnation,
    /// The deadline in force; of a cohort, the one that it had when the lease was last told of.
    pub deadline: Deadline,
    /// With whom it shares its deadline.
    pub cohort: Option<CohortId>,
    /// What was started.
    pub activity: Activity,
}

/// The leases of all armed resources. A resource that is not in it may not start anything.
pub type Leases = BTreeMap<Name, Lease>;

/// Which leases have changed, and what they are now; nothing where one is withdrawn. After a start it speaks of all resources.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Changes {
    pub(crate) resources: Vec<(Name, Option<Lease>)>,
    /// Deadlines of cohorts; nothing where one is over.
    pub(crate) cohorts: Vec<(CohortId, Option<Deadline>)>,
}

impl Changes {
    /// Makes `leases` what they are now.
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

    /// Each resource whose lease has changed other than by its cohort's deadline, with what it is now.
    pub fn resources(&self) -> impl Iterator<Item = (&Name, Option<&Lease>)> {
        self.resources.iter().map(|(name, lease)| (name, lease.as_ref()))
    }

    /// Each cohort that has another deadline, or is over.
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

/// Of several changes of the same thing the last counts.
fn merge<K: Ord, V>(changes: &mut Vec<(K, V)>, later: Vec<(K, V)>) {
    if changes.is_empty() {
        *changes = later;
    } else if !later.is_empty() {
        // Both are sorted, which this sort makes use of; of equals it leaves the later change first.
        changes.splice(..0, later);
        changes.sort_by(|(one, _), (other, _)| one.cmp(other));
        changes.dedup_by(|(one, _), (other, _)| one == other);
    }
}

/// Whether a program of (`resource`, `token`) may be executed now, by the `leases` that are published. To be asked in the
/// process that is about to exec, where a kill already finds it.
///
/// # Errors
/// Why not.
pub fn may_exec(leases: &Leases, resource: &Name, token: Token, now: Now) -> Result<(), Barred> {
    if planted!(StartsAfterReceipt) {
        return Ok(());
    }
    match leases.get(resource) {
        None => Err(Barred::NotArmed),
        Some(lease) if lease.token != token => Err(Barred::ArmedOtherwise(lease.token)),
        Some(lease) if lease.deadline.has_passed(now) => Err(Barred::DeadlinePassed),
        Some(_) => Ok(()),
    }
}

/// Why a program may not be executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Barred {
    /// Its resource has no lease.
    #[error("the ticket is no longer armed")]
    NotArmed,
    /// The lease is another tenure's.
    #[error("another token, {0}, is armed")]
    ArmedOtherwise(Token),
    /// The lease is over, whether or not the daemon has noticed.
    #[error("the ticket's deadline has passed")]
    DeadlinePassed,
}
