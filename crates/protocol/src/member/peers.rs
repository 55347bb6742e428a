//! What a member knows of the others in this process.

use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Boot, Now};

use crate::ids::{Identity, Life, Lsn, MemberId, Nonce};
use crate::mirror::Mirror;

/// All members, this one included: it votes like any other. They are few, so that a list is searched faster than a tree.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Peers(Vec<(MemberId, Peer)>);

/// What a member knows of another in this process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Peer {
    /// The newest life known, also by hearsay.
    pub(super) life: Option<Life>,
    /// The commits that it has told of itself, and the life in which it has.
    pub(super) told: Option<(Life, Lsn)>,
    /// When it was last heard.
    pub(super) heard: Option<Now>,
    /// The send time of the newest heartbeat or ping that it answered.
    pub(super) answered: Option<Now>,
    /// What it supports for this site.
    pub(super) mirror: Option<Mirror>,
    /// When its listing was last asked for.
    pub(super) list_asked: Option<Boot>,
    /// Somebody who speaks in its name with another identity than the formation's.
    pub(super) unknown: Option<UnknownIdentity>,
    /// The digest of its chosen values that differed from ours at the last ack, with ours, and at how many acks in a row one did.
    pub(super) differed: Option<((u128, u128), u8)>,
    /// When it first told its clock, and what that was.
    pub(super) clock: Option<(Now, Boot)>,
    /// Told of in the journal that its clock is off.
    pub(super) clock_off: bool,
}

/// Somebody who speaks in the name of a member with another identity than the formation's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct UnknownIdentity {
    pub(super) identity: Identity,
    /// When it was first and last heard.
    pub(super) since: Now,
    pub(super) heard: Now,
}

impl Peer {
    /// What the newest process known of this member supports for this site.
    pub(super) fn current_mirror(&self) -> Option<&Mirror> {
        let life = self.life?;
        let current = |mirror: &&Mirror| mirror.nonce() == life.nonce || planted!(MirrorKeptOverRestart);
        self.mirror.as_ref().filter(current)
    }
}

impl Peers {
    /// Nothing is known of them yet.
    pub(super) fn new(members: impl Iterator<Item = MemberId>) -> Self {
        Self(members.map(|member| (member, Peer::default())).collect())
    }

    /// Keeps what is known of those that are still `members`.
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

    /// Whether this very process of `member` is the newest that anybody counted so far has told of.
    pub(super) fn is_current(&self, member: MemberId, nonce: Nonce) -> bool {
        planted!(VoteOfAnotherLife) || self.nonce_of(member) == Some(nonce)
    }
}
