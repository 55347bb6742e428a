//! Which edits of a resource's hooks and fence plan have to wait.
//!
//! Other sites take a ticket over after its lease's `acquire-after`, and rely on the fence plan being over by
//! then.

use sitegate_deadman::State;

/// How the new steps of a resource compare with those in force.
#[derive(Clone, Copy, Debug, Default)]
pub struct Edit {
    /// The new steps might not stop what the old ones have started.
    pub loses_track: bool,
    /// Whether the edit makes fencing the resource take longer.
    pub is_longer: bool,
    /// The resource's own lease is known to leave enough time for that.
    pub fits_lease: bool,
    /// Fencing all resources at once still takes no longer than their leases allow.
    pub fits_others: bool,
}

impl Edit {
    /// Whether an armed lease may continue under the new plan.
    #[must_use]
    pub const fn suits_lease(self) -> bool {
        !self.is_longer || self.fits_lease
    }

    /// Whether the edit has to wait while the resource is in `state`.
    #[must_use]
    pub const fn waits(self, state: &State) -> bool {
        let delays_others = self.is_longer && !self.fits_others;
        match state {
            State::Unarmed => delays_others,
            State::Arming { .. } | State::Armed { .. } => {
                self.loses_track || delays_others || !self.suits_lease()
            }
            // Replacing a plan whose levels have all failed matters more than any time limit.
            State::Fencing { .. } => self.loses_track,
        }
    }
}
