//! A lease for tests.

use sitegate_deadman::Lease;
use sitegate_fence_client::wire::{Activity, Deadline, Incarnation, Token};

pub const fn lease(token: Token, activity: Activity, deadline: Deadline) -> Lease {
    Lease { token, incarnation: Incarnation(1), deadline, cohort: None, activity }
}
