//! This process's knowledge of the other members.

use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Boot, Now};

use crate::ids::{Identity, Life, Lsn, MemberId, Nonce};
use crate::mirror::Mirror;

/// All members, including this one, which votes like any other. There are few, so a list is faster to search
/// than a tree.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Peers(Vec<(MemberId, Peer)>);

/// This process's knowledge of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Peer {
    /// The member's newest known life, possibly reported by a third member.
    pub(super) life: Option<Life>,
    /// The highest commit count in the member's own frames, and the life that sent it.
    pub(super) told: Option<(Life, Lsn)>,
    /// When the member's last frame arrived.
    pub(super) heard: Option<Now>,
    /// The send time of the newest heartbeat or ping that the member has answered.
    pub(super) answered: Option<Now>,
    /// The leases that the member supports for this site.
    pub(super) mirror: Option<Mirror>,
    /// When a listing was last requested from the member.
    pub(super) list_asked: Option<Boot>,
    /// An unknown identity that uses the member's name.
    pub(super) unknown: Option<UnknownIdentity>,
    /// Our and the member's digests of chosen ballots at the last ack, if they differed, and for how many
    /// acks in a row they have.
    pub(super) differed: Option<((u128, u128), u8)>,
    /// The first reading of the member's clock, with the local time of it.
    pub(super) clock: Option<(Now, Boot)>,
    /// Whether the journal has recorded that the member's clock is off.
    pub(super) clock_off: bool,
}

/// A process that uses a member's name with an identity that the formation does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct UnknownIdentity {
    pub(super) identity: Identity,
    /// When the first frame of this identity arrived. `heard` is its latest.
    pub(super) since: Now,
    pub(super) heard: Now,
}

impl Peer {
    /// The mirror of the member's newest known process.
    pub(super) fn current_mirror(&self) -> Option<&Mirror> {
        let life = self.life?;
        let current = |mirror: &&Mirror| mirror.nonce() == life.nonce || planted!(MirrorKeptOverRestart);
        self.mirror.as_ref().filter(current)
    }
}

impl Peers {
    /// Peers of which nothing is known yet.
    pub(super) fn new(members: impl Iterator<Item = MemberId>) -> Self {
        Self(members.map(|member| (member, Peer::default())).collect())
    }

    /// Replaces the list of members, keeping the state of those that remain.
    pub(super) fn set_members(&mut self, members: impl Iterator<Item = MemberId>) {
        let mut before = Self(core::mem::take(&mut self.0));
        self.0 = members
            .map(|member| (member, before.get_mut(member).map(core::mem::take).unwrap_or_default()))
            .collect();
    }

    pub(super) fn get(&self, member: MemberId) -> Option<&Peer> {
        self.iter().find(|(id, _)| *id == member).map(|(_, peer)| peer)
    }

    pub(super) fn get_mut(&mut self, member: MemberId) -> Option<&mut Peer> {
        self.iter_mut().find(|(id, _)| *id == member).map(|(_, peer)| peer)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (MemberId, &Peer)> {
        self.0.iter().map(|(id, peer)| (*id, peer))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (MemberId, &mut Peer)> {
        self.0.iter_mut().map(|(id, peer)| (*id, peer))
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Peer> {
        self.0.iter().map(|(_, peer)| peer)
    }

    pub(super) fn life_of(&self, member: MemberId) -> Option<Life> {
        self.get(member).and_then(|peer| peer.life)
    }

    pub(super) fn nonce_of(&self, member: MemberId) -> Option<Nonce> {
        self.life_of(member).map(|life| life.nonce)
    }

    /// Whether the process with this `nonce` is the newest life of `member` that any peer has reported.
    pub(super) fn is_current(&self, member: MemberId, nonce: Nonce) -> bool {
        planted!(VoteOfAnotherLife) || self.nonce_of(member) == Some(nonce)
    }
}
