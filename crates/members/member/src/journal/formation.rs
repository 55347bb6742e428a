//! Changes of the formation: for programs, and in words.

use sitegate_host::text::one_line;
use sitegate_journal::content::{Configured, ListedMember, MemberList, MemberState};
use sitegate_protocol::{MemberId, MemberStatus, Membership, MembershipPhase, Profile, Revision};

/// The text that a retired member records when it learns of its removal, and at every start.
pub(crate) const RETIRED: &str = "this member was removed from the formation: it holds no tickets and no longer votes; stop and disable the daemon";

/// The members of one epoch.
pub(crate) fn describe_membership(membership: &Membership) -> (String, MemberList) {
    let listed = |id: &MemberId, profile: &Profile, state| ListedMember {
        id: id.get(),
        name: profile.name.clone(),
        state,
    };
    let current =
        membership.members.iter().map(|(id, entry)| listed(id, &entry.profile, state(entry.status)));
    let retired = membership.retired.iter().map(|(id, profile)| listed(id, profile, MemberState::Retired));
    let (before, phase) = match &membership.phase {
        MembershipPhase::Settled => (None, "settled"),
        MembershipPhase::CarryingOver { before } => {
            (Some(before.iter().map(|id| id.get()).collect()), "change in progress")
        }
        MembershipPhase::AfterRecovery => (None, "pausing all tickets after a recovery"),
    };
    let list = MemberList {
        by: membership.author.who.clone(),
        epoch: membership.epoch().0,
        floor: membership.floor,
        members: current.chain(retired).collect(),
        reason: membership.reason.clone(),
        recoveries: membership.recoveries,
        settled: membership.is_settled(),
        voters_before: before,
    };
    (
        format!(
            "the members in epoch {} are {}; {phase}{}",
            list.epoch,
            names(&list),
            by(&list.by, &list.reason)
        ),
        list,
    )
}

/// The current members of `list`, for people.
pub(crate) fn names(list: &MemberList) -> String {
    let names = list.members.iter().filter_map(|member| match member.state {
        MemberState::Voter => Some(member.name.clone()),
        MemberState::Joining => Some(format!("{} (joining)", member.name)),
        MemberState::Leaving => Some(format!("{} (leaving)", member.name)),
        MemberState::Retired => None,
    });
    names.collect::<Vec<_>>().join(", ")
}

/// The entry for a committed configuration. It omits the text itself.
pub(super) fn describe_revision(revision: &Revision) -> (String, Configured) {
    let Revision { version, author, reason, .. } = revision;
    let text = format!("configuration version {version} is committed{}", by(&author.who, reason));
    (text, Configured { by: author.who.clone(), reason: reason.clone(), version: *version })
}

const fn state(status: MemberStatus) -> MemberState {
    match status {
        MemberStatus::Joining => MemberState::Joining,
        MemberStatus::Voter => MemberState::Voter,
        MemberStatus::Leaving => MemberState::Leaving,
    }
}

/// Who gave a command and why, to follow a sentence.
pub(super) fn by(who: &str, reason: &str) -> String {
    match (one_line(who), one_line(reason)) {
        (who, _) if who.is_empty() => String::new(),
        (who, reason) if reason.is_empty() => format!(" (by {who})"),
        (who, reason) => format!(" (by {who}: {reason})"),
    }
}
