//! Fair shares of a scarce resource, such as connections, so that no caller can starve another.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::who::Who;
use crate::tls::Principal;

/// Callers of one class that have reserved permits at a time. Further ones use only the shared permits.
const CALLERS_MAX: usize = 32;

/// Each caller has a few reserved permits, and competes for more only with callers of its own class.
#[derive(Debug)]
pub(super) struct Permits {
    reserved: usize,
    shared: usize,
    pools: Mutex<HashMap<Class, Pool>>,
}

/// A permit, given back when dropped.
pub(super) type Permit = OwnedSemaphorePermit;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Class {
    Root,
    LocalUser,
    Node,
    Operator,
    Viewer,
}

#[derive(Debug)]
struct Pool {
    shared: Arc<Semaphore>,
    /// A caller's entry lives as long as the caller has, or waits for, a reserved permit.
    reserved: HashMap<Who, Weak<Semaphore>>,
}

impl Permits {
    /// One caller can have `most` permits, of which `reserved` do not depend on other callers.
    pub(super) fn new(reserved: usize, most: usize) -> Self {
        Self { reserved, shared: most - reserved, pools: Mutex::default() }
    }

    /// A permit for `who`, if one is free.
    pub(super) fn try_take(&self, who: &Who) -> Option<Permit> {
        self.open_to(who).into_iter().find_map(|permits| permits.try_acquire_owned().ok())
    }

    /// Waits for a permit for `who`.
    pub(super) async fn take(&self, who: &Who) -> Permit {
        let [reserved, shared] = self.open_to(who);
        let permit = tokio::select! {
            biased;
            permit = reserved.acquire_owned() => permit,
            permit = shared.acquire_owned() => permit,
        };
        permit.expect("the semaphores are never closed")
    }

    /// The reserved permits of `who`, and the shared ones of its class.
    fn open_to(&self, who: &Who) -> [Arc<Semaphore>; 2] {
        let mut pools = self.pools.lock().unwrap_or_else(PoisonError::into_inner);
        let pool = pools.entry(Class::of(who)).or_insert_with(|| Pool {
            shared: Arc::new(Semaphore::new(self.shared)),
            reserved: HashMap::new(),
        });
        pool.reserved.retain(|_, permits| permits.strong_count() > 0);
        let reserved = pool.reserved.get(who).and_then(Weak::upgrade).unwrap_or_else(|| {
            if pool.reserved.len() >= CALLERS_MAX {
                return Arc::new(Semaphore::new(0));
            }
            let permits = Arc::new(Semaphore::new(self.reserved));
            pool.reserved.insert(who.clone(), Arc::downgrade(&permits));
            permits
        });
        [reserved, Arc::clone(&pool.shared)]
    }
}

impl Class {
    const fn of(who: &Who) -> Self {
        match who {
            Who::Local { uid: 0 } => Self::Root,
            Who::Local { .. } | Who::AttributeWriter { .. } => Self::LocalUser,
            Who::Node(_) | Who::Deputy(_) => Self::Node,
            Who::Certificate(Principal::Operator(_)) => Self::Operator,
            Who::Certificate(Principal::Viewer(_) | Principal::Member(_) | Principal::Deputy(_)) => {
                Self::Viewer
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(permits: &Permits, uid: u32) -> Vec<Permit> {
        std::iter::from_fn(|| permits.try_take(&Who::Local { uid })).collect()
    }

    #[test]
    fn a_caller_leaves_others_their_reserved_permits_and_other_classes_everything() {
        let permits = Permits::new(2, 10);
        let greedy = all(&permits, 1);
        let other = all(&permits, 2);
        let root = all(&permits, 0);
        assert_eq!([greedy.len(), other.len(), root.len()], [10, 2, 10]);
        drop(greedy);
        assert_eq!(all(&permits, 2).len(), 8);
    }

    #[test]
    fn ten_thousand_callers_get_a_bounded_number() {
        let permits = Permits::new(2, 10);
        let taken: Vec<Permit> = (1..=10_000).flat_map(|uid| all(&permits, uid)).collect();
        assert_eq!(taken.len(), 8 + 2 * CALLERS_MAX);
        drop(taken);
        assert_eq!(all(&permits, 10_000).len(), 10);
    }

    #[tokio::test]
    async fn a_permit_that_is_given_back_goes_to_a_waiting_caller() {
        let permits = Permits::new(1, 1);
        let held = all(&permits, 1);
        let (permit, ()) = tokio::join!(permits.take(&Who::Local { uid: 1 }), async { drop(held) });
        assert!(all(&permits, 1).is_empty());
        drop(permit);
        assert_eq!(all(&permits, 1).len(), 1);
    }
}
