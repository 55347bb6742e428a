//! The first strike: a dedicated thread kills a resource's control groups at its deadline, or as soon as a
//! fence is ordered.
//!
//! The strike makes no decisions, and no proof depends on it. The deadman still fences, and kills until
//! nothing is left, but its loop allocates memory, writes the leases and answers clients. Between a deadline
//! and the strike there are only a wake-up, a short lock and three system calls. So the strike comes even
//! while the loop hangs.
//!
//! A deadline is held while it is being changed, so a lease that was extended in time is never struck. A
//! strike that has not begun is cancelled once all processes are dead, and one that has begun is waited for.
//! So no strike hits the next lease.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard};
use std::{io, thread};

use sitegate_backend::leases;
use sitegate_fence_client::wire::{CohortId, Deadline, Name};
use sitegate_host::cgroup::Killer;
use sitegate_host::clock::ThreadAlarm;
use tracing::error;

mod aims;

pub use aims::Striking;
use aims::{AT_ONCE, Aims, Table};

/// The schedule of strikes. Dropping it ends the thread.
#[derive(Debug)]
pub struct Striker {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    aims: Aims,
    alarm: ThreadAlarm,
    ended: AtomicBool,
}

impl Striker {
    /// Starts the thread.
    ///
    /// # Errors
    /// If the thread or its timer cannot be created.
    pub fn start() -> io::Result<Self> {
        let shared = Arc::new(Shared::new()?);
        let strikes = Arc::clone(&shared);
        thread::Builder::new().name("striker".to_owned()).spawn(move || strikes.serve())?;
        Ok(Self { shared })
    }

    /// Schedules a strike with `killers` at the deadline, replacing any earlier one for this resource. If the
    /// resource is in a scheduled cohort, the cohort's deadline counts.
    pub fn aim(
        &self,
        resource: &Name,
        deadline: Deadline,
        cohort: Option<CohortId>,
        killers: impl FnOnce() -> Arc<[Killer]>,
    ) {
        self.shared.aim(resource, deadline, cohort, killers);
    }

    /// Sets the deadline at which all resources of a cohort are struck; `None` once the cohort is empty.
    pub fn aim_cohort(&self, id: CohortId, deadline: Option<Deadline>) {
        match deadline {
            Some(deadline) => self.shared.aim_cohort(id, deadline),
            None => self.shared.aims.forget_cohort(id),
        }
    }

    /// Suspends the resource's strike until [`aim`](Self::aim) or [`release`](Self::release), because its
    /// deadline is about to change. The caller may change the deadline if it reads the clock after this call,
    /// and the deadline has not passed.
    pub fn hold(&self, resource: &Name) {
        self.shared.aims.hold(resource);
    }

    /// Like [`hold`](Self::hold), for all resources of a cohort.
    pub fn hold_cohort(&self, id: CohortId) {
        self.shared.aims.hold_cohort(id);
    }

    /// Resumes all suspended strikes with their previous deadlines.
    pub fn release(&self) {
        self.shared.release();
    }

    /// Strikes the resource now, unless that has happened already.
    pub fn strike(&self, resource: &Name) {
        self.shared.strike(resource);
    }

    /// Cancels a strike that has not begun, and forgets a finished one. If there was a strike, returns how
    /// long after the deadline it began, in ns. A strike for a future deadline stays scheduled, because it
    /// belongs to another lease.
    ///
    /// # Errors
    /// [`Striking`].
    pub fn settle(&self, resource: &Name) -> Result<Option<u64>, Striking> {
        self.shared.aims.settle(resource)
    }
}

impl Drop for Striker {
    fn drop(&mut self) {
        // The thread sets its alarm under the same lock.
        let _table = self.shared.aims.table();
        self.shared.ended.store(true, Ordering::Relaxed);
        // If the alarm cannot be set, the thread merely stays asleep.
        let _ = self.shared.alarm.set(Some((AT_ONCE.boot.0, AT_ONCE.raw.0)));
    }
}

impl Shared {
    fn new() -> io::Result<Self> {
        Ok(Self { aims: Aims::default(), alarm: ThreadAlarm::new()?, ended: AtomicBool::new(false) })
    }

    fn serve(&self) {
        // A dry run loads and locks the pages of this code before a real strike needs them.
        let _ = Killer::of_nothing().kill();
        self.strike_all();
        loop {
            if let Err(error) = self.alarm.ring() {
                return error!(
                    "the deadline thread has stopped, so only the main loop enforces deadlines: cannot wait for a timer: {error}"
                );
            }
            if self.ended.load(Ordering::Relaxed) {
                return;
            }
            self.strike_all();
        }
    }

    /// Strikes all resources that are due, and sets the alarm for the next.
    fn strike_all(&self) {
        let mut from = 0;
        loop {
            // A statement of its own: the lock is not held during the strike.
            let due = self.aims.table().take_due(from, leases::now());
            let Some((slot, killers)) = due else { break };
            for killer in &*killers {
                // The loop kills too, and reports any failure.
                let _ = killer.kill();
            }
            // While the slot is being struck it holds another reference, so this frees no memory.
            drop(killers);
            self.aims.table().over(slot);
            from = slot + 1;
        }
        self.sleep_until_next();
    }

    /// Sets the alarm again, whether or not it has rung: an earlier slot may have become due during the last
    /// strike.
    fn sleep_until_next(&self) {
        let mut table = self.aims.table();
        table.look_ahead();
        self.set_alarm(table);
    }

    fn aim_cohort(&self, id: CohortId, deadline: Deadline) {
        let mut table = self.aims.aim_cohort(id, deadline);
        if table.ring_by(deadline) {
            self.set_alarm(table);
        }
    }

    fn aim(
        &self,
        resource: &Name,
        deadline: Deadline,
        cohort: Option<CohortId>,
        killers: impl FnOnce() -> Arc<[Killer]>,
    ) {
        let mut table = self.aims.aim(resource, deadline, cohort, killers);
        if table.ring_by(deadline) {
            self.set_alarm(table);
        }
    }

    fn strike(&self, resource: &Name) {
        let Some(mut table) = self.aims.strike(resource) else { return };
        if table.ring_by(AT_ONCE) {
            self.set_alarm(table);
        }
    }

    fn release(&self) {
        let Some((mut table, deadline)) = self.aims.release() else { return };
        if table.ring_by(deadline) {
            self.set_alarm(table);
        }
    }

    fn set_alarm(&self, table: MutexGuard<'_, Table>) {
        if self.ended.load(Ordering::Relaxed) {
            return;
        }
        let set = self.alarm.set(table.rings().map(|deadline| (deadline.boot.0, deadline.raw.0)));
        drop(table);
        if let Err(error) = set {
            error!(
                "only the main loop enforces this deadline: the deadline thread cannot set a timer: {error}"
            );
        }
    }
}

#[cfg(test)]
mod tests;
