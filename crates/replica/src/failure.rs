//! What follows from the failure of a primary. It fails over at once exactly when that loses nothing.

use sitegate_protocol::UNREADY;

use crate::error::{Error, Result};
use crate::marks::Marks;
use crate::program::Answer;
use crate::rules::may_take_over;
use crate::store::value;

/// How a primary has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// It has no process left, or has come back read-only.
    Ended,
    /// It has been in crash recovery for longer than a failover takes.
    Recovering,
    /// Its disk completes no write. Such a server cannot be killed, so stopping it may reset the host.
    Stuck,
}

impl Failure {
    /// The answer of the hook `monitor`. `has_successor` is the result of [`has_successor`].
    pub fn answer(self, why: String, is_asynchronous: bool, has_successor: bool) -> Result<Answer> {
        Ok(match self {
            Self::Ended | Self::Recovering if is_asynchronous => Answer::Crashed(why),
            Self::Ended => Answer::Ended(why),
            Self::Recovering if has_successor => Answer::Ended(why),
            // Only a failover is worth a reset.
            Self::Stuck if !has_successor => return Err(Error::Blocked(why)),
            Self::Recovering | Self::Stuck => Answer::NotRunning(why),
        })
    }
}

/// Whether the standby is in sync and ready.
pub async fn has_successor(marks: &Marks) -> bool {
    marks.view().await.is_ok_and(|view| {
        may_take_over(view.peer.as_ref()) && value(&view.ticket, &marks.peer, UNREADY).is_none()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_primary_is_left_at_once_only_if_that_loses_nothing() {
        let letters = |failure: Failure| {
            let cases = [(false, true), (false, false), (true, true), (true, false)];
            String::from_iter(cases.map(|(is_asynchronous, has_successor)| {
                match failure.answer(String::new(), is_asynchronous, has_successor) {
                    Ok(Answer::Ended(_)) => 'x',
                    Ok(Answer::Crashed(_)) => 'r',
                    Ok(_) => 'd',
                    Err(_) => '?',
                }
            }))
        };
        assert_eq!(
            [Failure::Ended, Failure::Recovering, Failure::Stuck].map(letters),
            ["xxrr", "xdrr", "d?d?"]
        );
    }
}
