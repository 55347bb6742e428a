//! Whether a majority can be reached, and who is missing.

use sitegate_api::{MemberStatus, Vote};

/// Who is missing, if that is too many for a quorum.
pub(super) fn lacks_majority(members: &[MemberStatus], majority: usize) -> Option<String> {
    let names = |which: fn(&&MemberStatus) -> bool| {
        members
            .iter()
            .filter(|member| member.membership == Vote::Voter)
            .filter(which)
            .map(|member| member.name.as_str())
            .collect::<Vec<_>>()
    };
    if names(|member| member.reachable && !member.quarantined).len() >= majority {
        return None;
    }
    let (silent, quarantined) = (names(|member| !member.reachable), names(|m| m.reachable && m.quarantined));
    let silent = (!silent.is_empty()).then(|| format!("no answer from {}", silent.join(", ")));
    let quarantined = (!quarantined.is_empty()).then(|| format!("in quarantine: {}", quarantined.join(", ")));
    let why: Vec<String> = silent.into_iter().chain(quarantined).collect();
    Some(why.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::example;

    #[test]
    fn whoever_is_missing_for_a_majority_is_named() {
        let member = |name: &str, reachable, quarantined| MemberStatus {
            reachable,
            quarantined,
            ..example::member_status(name)
        };
        let paris = member("paris", false, false);
        let lyon = member("lyon", true, false);
        let missing = |tiebreak| lacks_majority(&[paris.clone(), lyon.clone(), tiebreak], 2);
        assert_eq!(missing(member("tiebreak", true, false)), None);
        assert_eq!(
            missing(member("tiebreak", false, false)).as_deref(),
            Some("no answer from paris, tiebreak")
        );
        assert_eq!(
            missing(member("tiebreak", true, true)).as_deref(),
            Some("no answer from paris; in quarantine: tiebreak")
        );
    }
}
