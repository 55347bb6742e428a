//! Critical sections: work that must finish within one lease.

use std::time::Duration;

use sitegate_fence_client::wire::{Now, Token};
use tokio::sync::watch;

use crate::known::Known;
use crate::tenure::{Tenure, now};

/// An open critical section. Dropping it skips the check that [`leave`](Self::leave) makes.
#[derive(Debug)]
#[must_use = "work done in a section is valid only if `leave` succeeds"]
pub struct Section {
    token: Token,
    known: watch::Receiver<Known>,
}

/// The ticket is not held here, or not for long enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotHeld {
    /// This site does not hold the ticket.
    #[error("the ticket is not held here")]
    Elsewhere,
    /// The lease ends too soon for the section.
    #[error("the lease has {} ms left, but {} ms are needed", left.as_millis(), needed.as_millis())]
    TooShort {
        /// The time until the deadline.
        left: Duration,
        /// The time that the section needs.
        needed: Duration,
    },
}

/// The lease ended during the section, so another site may have acted meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the lease with token {token} ended during the critical section")]
pub struct Lost {
    /// The token of the lease that has ended.
    pub token: Token,
}

impl Section {
    pub(crate) fn enter(known: watch::Receiver<Known>, needed: Duration, now: Now) -> Result<Self, NotHeld> {
        let tenure = known.borrow().tenure.filter(|tenure| tenure.is_valid(now)).ok_or(NotHeld::Elsewhere)?;
        let left = tenure.remaining(now);
        if left < needed {
            return Err(NotHeld::TooShort { left, needed });
        }
        Ok(Self { token: tenure.token, known })
    }

    /// The fencing token, for storage that can refuse smaller ones.
    #[must_use]
    pub fn token(&self) -> Token {
        self.token
    }

    /// The time until the lease's current deadline, including renewals; zero once the lease has ended.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.left_at(now())
    }

    /// Ends the section, and confirms that all its work was done within the lease.
    ///
    /// # Errors
    /// [`Lost`] if that is not certain. The caller must then not treat the work as done.
    pub fn leave(self) -> Result<(), Lost> {
        self.leave_at(now())
    }

    fn leave_at(self, now: Now) -> Result<(), Lost> {
        if self.left_at(now).is_zero() { Err(Lost { token: self.token }) } else { Ok(()) }
    }

    fn left_at(&self, now: Now) -> Duration {
        let same = |tenure: &Tenure| tenure.token == self.token;
        self.known.borrow().tenure.filter(same).map_or(Duration::ZERO, |tenure| tenure.remaining(now))
    }
}

#[cfg(test)]
mod tests {
    use sitegate_fence_client::wire::{Boot, Raw};

    use super::*;
    use sitegate_fence_client::wire::Deadline;

    fn at(ns: u64) -> Now {
        Now { boot: Boot(ns), raw: Raw(ns) }
    }

    fn until(token: Token, ns: u64) -> Known {
        let tenure = Tenure { token, deadline: Deadline { boot: Boot(ns), raw: Raw(ns) } };
        Known { tenure: Some(tenure), ..Known::default() }
    }

    #[test]
    fn section_is_entered_only_with_enough_time_left() {
        let (tell, known) = watch::channel(Known::default());
        let enter = |now| Section::enter(known.clone(), Duration::from_nanos(10), at(now));
        assert_eq!(enter(0).unwrap_err(), NotHeld::Elsewhere);
        tell.send_replace(until(Token(7), 100));
        assert_eq!(enter(90).unwrap().token(), Token(7));
        let left = Duration::from_nanos(9);
        let needed = Duration::from_nanos(10);
        assert_eq!(enter(91).unwrap_err(), NotHeld::TooShort { left, needed });
        assert_eq!(enter(100).unwrap_err(), NotHeld::Elsewhere);
    }

    #[test]
    fn leaving_a_section_reports_whether_the_lease_held() {
        let (tell, known) = watch::channel(until(Token(7), 100));
        let enter = || Section::enter(known.clone(), Duration::ZERO, at(0)).unwrap();
        assert_eq!(enter().leave_at(at(99)), Ok(()));
        assert_eq!(enter().leave_at(at(100)), Err(Lost { token: Token(7) }));
        let extended = enter();
        tell.send_replace(until(Token(7), 200));
        assert_eq!(extended.leave_at(at(150)), Ok(()));
        let [taken, fenced] = [enter(), enter()];
        tell.send_replace(until(Token(8), 300));
        assert_eq!(taken.leave_at(at(150)), Err(Lost { token: Token(7) }));
        tell.send_replace(Known::default());
        assert_eq!(fenced.leave_at(at(150)), Err(Lost { token: Token(7) }));
    }
}
