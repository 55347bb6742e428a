//! Who may connect, and the exchange of memberships that lets a member that is behind catch up.

use std::cmp::Ordering;
use std::io;
use std::sync::Arc;

use sitegate_config::{Configuration, FormationDigest, MemberName};
use sitegate_protocol::{MemberId, Membership};
use tokio::io::{AsyncRead, AsyncWrite};

use super::inbox::Inbox;
use crate::wire::{
    Hello, HelloReply, MEMBERSHIP_BYTES_MAX, Refused, Sender, VERSION_CHANGES, VERSION_NEWEST,
    VERSION_OLDEST, WireError, decode, encode, read_message, write_message,
};

/// The oldest version of the wire that this member still speaks.
pub(super) const fn version_oldest(ours: &Configuration) -> u16 {
    if ours.committed().is_changed() { VERSION_CHANGES } else { VERSION_OLDEST }
}

/// This member's id and rank for a handshake.
pub(super) fn sender(ours: &Configuration) -> Sender {
    Sender { id: ours.me().member_id(), rank: ours.committed().rank() }
}

/// The answer to a caller whose certificate has `name`.
pub(super) fn answer(
    ours: &Configuration,
    name: &MemberName,
    hello: &Hello,
    theirs: Option<Sender>,
) -> HelloReply {
    let oldest = version_oldest(ours);
    let version = hello.newest.min(if theirs.is_some() { VERSION_NEWEST } else { VERSION_CHANGES - 1 });
    if version < hello.oldest.max(oldest) {
        return HelloReply::Refused(Refused::Version { oldest, newest: VERSION_NEWEST });
    }
    let listed = ours.formation.member(name);
    let membership = ours.committed().membership.as_ref();
    let refused = match theirs.filter(|theirs| theirs.rank.is_some() || membership.is_some()) {
        Some(theirs) if membership.is_some_and(|it| it.retired.contains_key(&theirs.id)) => {
            Some(Refused::CallerRetired)
        }
        Some(_) if ours.is_retired() => Some(Refused::Retired),
        Some(theirs) => listed.is_none_or(|it| it.member_id() != theirs.id).then_some(Refused::NotListed),
        None => {
            let is_same = hello.id_map == *FormationDigest::of_id_map(&ours.formation).as_bytes();
            (!is_same || listed.is_none()).then_some(Refused::IdMap)
        }
    };
    refused.map_or(
        HelloReply::Welcome { version, configuration: *ours.digest().as_bytes() },
        HelloReply::Refused,
    )
}

/// Why a membership that a peer sent was not taken.
#[derive(Debug, thiserror::Error)]
pub(super) enum MembershipMismatch {
    /// The peer's membership is invalid.
    #[error("the peer sent an invalid member list")]
    Invalid,
    /// This member's formation.toml is wrong.
    #[error(
        "the formation's member {name} has id {listed}, but formation.toml here says {configured}: replace the file with the output of \
         `sitegate config show` on another member, and restart"
    )]
    OtherId { name: MemberName, listed: MemberId, configured: MemberId },
    /// This member was started before it was added.
    #[error("the formation has no member {0}: run `sitegate member add` on another member")]
    NotAdded(MemberName),
}

/// After the answer, whatever that was: the side with the newer membership sends it. Returns why a received
/// one was not taken, if that is a mistake for an operator to correct.
pub(super) async fn exchange(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    ours: &Configuration,
    (name, theirs): (&MemberName, Sender),
    inbox: &Inbox,
) -> Result<Option<MembershipMismatch>, WireError> {
    let known = ours.committed().membership.as_ref();
    match (ours.committed().rank().cmp(&theirs.rank), known) {
        (Ordering::Greater, Some(membership)) => write_message(stream, &encode(membership)).await?,
        (Ordering::Less, _) => {
            let message = read_message(stream, MEMBERSHIP_BYTES_MAX).await?;
            let membership: Membership =
                decode(&message.ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?)?;
            if known.is_some_and(|known| is_retired(known, name, theirs)) {
                return Ok(None);
            }
            match check(&membership, ours, name, theirs) {
                Ok(()) => inbox.present(Arc::new(membership)),
                Err(why) => return Ok(Some(why)),
            }
        }
        _ => {}
    }
    Ok(None)
}

/// Whether the peer is a retired member. Only its name is certified, and its id is its own claim. So a
/// successor with a retired name must wait until another member has reported it.
fn is_retired(known: &Membership, name: &MemberName, theirs: Sender) -> bool {
    let had_name = known.retired.values().any(|profile| profile.name == name.as_str());
    known.retired.contains_key(&theirs.id) || (had_name && known.named(name.as_str()).is_none())
}

fn check(
    membership: &Membership,
    ours: &Configuration,
    name: &MemberName,
    theirs: Sender,
) -> Result<(), MembershipMismatch> {
    let knows = |id, name: &MemberName| {
        let current = membership.members.get(&id).map(|entry| &entry.profile);
        current.or(membership.retired.get(&id)).is_some_and(|profile| profile.name == name.as_str())
    };
    if !membership.is_valid() || Some(membership.rank()) != theirs.rank || !knows(theirs.id, name) {
        return Err(MembershipMismatch::Invalid);
    }
    // A member that has had a membership can be missing from a later one: survivors may have recovered
    // without knowing of it.
    let me = ours.me();
    if ours.committed().membership.is_some() || knows(me.member_id(), &me.name) {
        return Ok(());
    }
    Err(match membership.named(me.name.as_str()) {
        Some(listed) => {
            MembershipMismatch::OtherId { name: me.name.clone(), listed, configured: me.member_id() }
        }
        None => MembershipMismatch::NotAdded(me.name.clone()),
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::example;
    use crate::wire::Lane;

    /// The answer of paris to lyon, whose file has this heartbeat and this name for the arbitrator.
    fn answer_to(heartbeat: &str, third: &str, versions: (u16, u16)) -> HelloReply {
        let members = example::MEMBERS.replace("\"tiebreak\"", &format!("\"{third}\""));
        let formation = example::formation(&format!("heartbeat = \"{heartbeat}\"\n{members}"));
        let hello = Hello { oldest: versions.0, newest: versions.1, ..Hello::new(&formation, Lane::Bulk, 1) };
        let lyon = example::configuration("lyon", "");
        answer(&example::configuration("paris", ""), &lyon.local.name, &hello, Some(sender(&lyon)))
    }

    #[test]
    fn other_members_are_refused_and_other_times_are_not() {
        assert_matches!(answer_to("2s", "tiebreak", (1, 3)), HelloReply::Welcome { version: 3, .. });
        assert_eq!(answer_to("1s", "nice", (1, 3)), HelloReply::Refused(Refused::IdMap));
    }

    #[test]
    fn versions_are_agreed() {
        let of = |oldest, newest| answer_to("1s", "tiebreak", (oldest, newest));
        assert_matches!(of(1, 1), HelloReply::Welcome { version: 1, .. });
        assert_matches!(of(1, 9), HelloReply::Welcome { version: 8, .. });
        assert_matches!(of(9, 9), HelloReply::Refused(Refused::Version { oldest: 1, newest: 8 }));
        assert_matches!(of(0, 0), HelloReply::Refused(Refused::Version { .. }));
    }
}
