//! What follows from the failure of a primary. It fails over at once exactly when that loses nothing.

use sitegate_protocol::UNREADY;

use crate::disk::Trouble;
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
    /// Its disk is full. It may still answer queries.
    Full,
}

impl From<&Trouble> for Failure {
    fn from(trouble: &Trouble) -> Self {
        match trouble {
            Trouble::Stuck(_) => Self::Stuck,
            Trouble::Full(_) => Self::Full,
        }
    }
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
            // A restart would free nothing, and might fail.
            Self::Full if !has_successor => Answer::Yes(why),
            Self::Recovering | Self::Stuck | Self::Full => Answer::NotRunning(why),
        })
    }
}

/// The end of a catch-up at a primary that cannot write. An asynchronous one might not hand its last writes over, so
/// the move is refused.
pub fn skip_catch_up(trouble: &Trouble, is_asynchronous: bool) -> Result<String> {
    if is_asynchronous {
        Err(Error::Blocked(trouble.to_string()))
    } else {
        Ok(format!("no catch-up, because {trouble}"))
    }
}

/// Whether the site stops the ticket because it or its group has failed. In doubt, the stop is a planned one.
pub async fn is_failing_over(marks: &Marks) -> bool {
    marks.view().await.is_ok_and(|view| view.ticket.local.is_some_and(|it| it.stops_after_failure))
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
