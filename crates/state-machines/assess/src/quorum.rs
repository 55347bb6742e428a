//! The one count of votes, for problems, forecasts, dry runs and `explain`.

use sitegate_api::{MemberStatus, Standing, Vote};

/// A member, with what its caller believes of it.
#[derive(Clone, Copy, Debug)]
pub struct Voter<'a> {
    pub(crate) status: &'a MemberStatus,
    pub(crate) is_reachable: bool,
    /// The voter's standing; `None` if it is not known.
    pub(crate) standing: Option<&'a Standing>,
}

/// Why a member's vote is unavailable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lack {
    Unreachable,
    Quarantined,
    NotVoting,
}

impl<'a> Voter<'a> {
    /// The member as its status shows it.
    pub fn of(status: &'a MemberStatus) -> Self {
        let standing = status.report.as_ref().and_then(|report| report.standing.as_ref());
        Self { status, is_reachable: status.reachable, standing }
    }

    pub(crate) fn lack(self) -> Option<Lack> {
        match self.standing {
            _ if !self.is_reachable => Some(Lack::Unreachable),
            _ if self.status.quarantined => Some(Lack::Quarantined),
            None | Some(Standing::Voting) => None,
            Some(_) => Some(Lack::NotVoting),
        }
    }
}

/// How many votes there are, and whose are missing.
#[derive(Debug)]
pub struct Quorum<'a> {
    pub(crate) needed: usize,
    pub(crate) voters: usize,
    pub(crate) missing: Vec<(&'a MemberStatus, Lack)>,
}

impl<'a> Quorum<'a> {
    /// Counts the votes of `members`. Those that are joining or leaving do not count.
    pub fn count(needed: usize, members: impl IntoIterator<Item = Voter<'a>>) -> Self {
        let voters: Vec<Voter<'a>> =
            members.into_iter().filter(|it| it.status.membership == Vote::Voter).collect();
        let missing = voters.iter().filter_map(|voter| Some((voter.status, voter.lack()?))).collect();
        Self { needed, voters: voters.len(), missing }
    }

    /// How many more votes may be lost; `None` without a quorum.
    pub const fn spare(&self) -> Option<usize> {
        (self.voters - self.missing.len()).checked_sub(self.needed)
    }

    /// The missing voters as a clause, if the quorum is lost.
    pub fn why_lost(&self) -> Option<String> {
        let clause = |(lack, words): (Lack, &str)| {
            let missing = self.missing.iter().filter(|(_, own)| *own == lack);
            let names: Vec<&str> = missing.map(|(member, _)| member.name.as_str()).collect();
            (!names.is_empty()).then(|| format!("{words} {}", names.join(", ")))
        };
        let kinds = [
            (Lack::Unreachable, "no answer from"),
            (Lack::Quarantined, "in quarantine:"),
            (Lack::NotVoting, "not voting yet:"),
        ];
        self.spare().is_none().then(|| kinds.into_iter().filter_map(clause).collect::<Vec<_>>().join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::example::member_status;

    #[test]
    fn only_a_voter_that_answers_and_votes_counts() {
        let paris = MemberStatus { reachable: false, ..member_status("paris") };
        let lyon = member_status("lyon");
        let why = |tiebreak: MemberStatus, standing| {
            let tiebreak = Voter { standing, ..Voter::of(&tiebreak) };
            Quorum::count(2, [Voter::of(&paris), Voter::of(&lyon), tiebreak]).why_lost().unwrap_or_default()
        };
        let usual = || member_status("tiebreak");
        assert_eq!(why(usual(), Some(&Standing::Voting)), "");
        assert_eq!(why(MemberStatus { reachable: false, ..usual() }, None), "no answer from paris, tiebreak");
        assert_eq!(
            why(MemberStatus { quarantined: true, ..usual() }, None),
            "no answer from paris; in quarantine: tiebreak"
        );
        assert_eq!(
            why(usual(), Some(&Standing::Recovering)),
            "no answer from paris; not voting yet: tiebreak"
        );
        assert_eq!(why(MemberStatus { membership: Vote::Leaving, ..usual() }, None), "no answer from paris");
    }
}
