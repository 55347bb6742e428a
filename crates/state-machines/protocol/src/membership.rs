//! The formation's members, once they have changed since bootstrap (docs/dev/membership.md).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use sitegate_mutant::planted;

use crate::author::Author;
use crate::ids::{Ballot, Epoch, Identity, MemberId, TicketName};
use crate::key::Key;

/// A member's role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Role {
    /// Votes and may hold tickets.
    Site,
    /// Votes, but never holds tickets.
    Arbitrator,
}

/// The identities of all members, at one epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Identities {
    /// 0 at bootstrap, and one more with each readmission or step of a change of members.
    pub epoch: Epoch,
    /// One for every member, except a new one whose host has not been seen.
    pub of: BTreeMap<MemberId, Identity>,
}

/// The most members that a formation has at a time, learners included.
pub const MEMBERS_MAX: usize = 15;
/// The most registers that one epoch deletes. A ticket has two, and two more for each current or former site.
pub(crate) const PURGED_MAX: usize = 1024;

/// The members of one epoch. From the first change on, quorums come from this value and never from a file.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Membership {
    /// The epoch, and the identity of every member whose host has been seen.
    pub identities: Identities,
    /// Voters and learners.
    pub members: BTreeMap<MemberId, MemberEntry>,
    /// Former members. Their ids are never used again; their names may be.
    pub retired: BTreeMap<MemberId, Profile>,
    /// Whether the last change of voters is complete.
    pub phase: MembershipPhase,
    /// New ballots have rounds above this one. It covers every promise from before the last settled change.
    pub floor: u64,
    /// The registers of the last purge, each with the ballot of its final value. Every member deletes them on
    /// entering that epoch.
    pub purged: Vec<(Key, Ballot)>,
    /// How often survivors have continued without a majority. A higher count outranks any epoch.
    pub recoveries: u32,
    /// Who gave the last command that changed the members.
    pub author: Author,
    /// The reason given with that command.
    pub reason: String,
}

/// A current member.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MemberEntry {
    /// The member's name, role and addresses.
    pub profile: Profile,
    /// Whether the member's votes count.
    pub status: MemberStatus,
    /// Whether another identity has voted under this member's id before.
    pub readmitted: bool,
}

/// A member's entry in formation.toml. The protocol compares names, and only stores addresses.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Profile {
    /// The name, which is unique among the current members.
    pub name: String,
    /// Site or arbitrator.
    pub role: Role,
    /// The addresses, as written in the file.
    pub addresses: Vec<String>,
}

/// Whether a member's votes count. Learners promise, vote and ack like voters, but belong to no quorum and
/// acquire nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MemberStatus {
    /// A learner that becomes a voter once it has caught up.
    Joining,
    /// Counts towards quorums.
    Voter,
    /// A learner that is retired once it holds no ticket.
    Leaving,
}

/// Whether the last change of voters is complete. The next change waits for that.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MembershipPhase {
    /// A majority of the voters knows everything that earlier voters chose.
    Settled,
    /// The voters copy each other's registers.
    CarryingOver {
        /// The voters before the change.
        before: BTreeSet<MemberId>,
    },
    /// Survivors merge their registers and pause every ticket. Until then no site acquires.
    AfterRecovery,
}

/// A command that changes the members.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MemberRequest {
    /// The requested change.
    pub change: MemberChange,
    /// The members in the relaying member's formation.toml. Only the formation's first change uses them.
    pub listed: BTreeMap<MemberId, Profile>,
    /// Whether to only check the change and report its result.
    pub dry_run: bool,
}

/// One change of the members. Repeating it waits for the same result.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MemberChange {
    /// Adds a member, under this id or the next unused one. Corrects the addresses of one that is still
    /// joining.
    Add(Profile, Option<MemberId>),
    /// Retires a member.
    Remove(MemberId),
    /// Gives a member other addresses.
    Readdress(MemberId, Vec<String>),
    /// Continues without a majority. The operator vouches that these members are gone for good.
    Recover(BTreeSet<MemberId>),
    /// Deletes the registers of these tickets, if they are revoked and free and have no pause or attributes.
    /// Needs every member.
    Purge(Vec<TicketName>),
}

/// Why a change of the members is refused, or what its next step waits for.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Obstacle {
    /// The formation has no such member.
    NoSuchMember(MemberId),
    /// This member has the name, with another role, id or address, or is leaving.
    NameTaken(MemberId),
    /// This id is or was in use.
    IdTaken(MemberId),
    /// The formation has [`MEMBERS_MAX`] members, or all ids are used up.
    TooMany,
    /// Fewer than two voters would be left.
    TooFew,
    /// No site would be left.
    LastSite,
    /// These voters do not answer, and the rest are no majority, now or after the change.
    NoQuorum(Vec<MemberId>),
    /// The site holds this ticket, and perhaps others.
    Holds(MemberId, TicketName),
    /// This site's leases would lack a majority of the new voters.
    Unsupported(MemberId),
    /// The change needs an answer from this member.
    Silent(MemberId),
    /// The new member's host has not been seen yet.
    NotSeen(MemberId),
    /// The new member is still copying the registers.
    CatchingUp(MemberId),
    /// The voters are still carrying the registers over, or pausing tickets after a recovery.
    Unsettled,
    /// A member that was named dead is reachable, or is this one.
    Alive(MemberId),
    /// The survivors are a majority, so the dead members can simply be removed.
    HasMajority,
    /// A recovery waits until every lease has expired.
    LeasesRun,
}

impl Membership {
    /// The membership of a formation that has not changed since bootstrap.
    #[must_use]
    pub fn original(identities: Identities, listed: &BTreeMap<MemberId, Profile>) -> Self {
        // The identities do not record who was readmitted.
        let readmitted = identities.epoch > Epoch(0);
        let entry = |profile: &Profile| MemberEntry {
            profile: profile.clone(),
            status: MemberStatus::Voter,
            readmitted,
        };
        let mut identities = identities;
        identities.of.retain(|id, _| listed.contains_key(id));
        Self {
            identities,
            members: listed.iter().map(|(id, profile)| (*id, entry(profile))).collect(),
            retired: BTreeMap::new(),
            phase: MembershipPhase::Settled,
            floor: 0,
            purged: Vec::new(),
            recoveries: 0,
            author: Author::none(),
            reason: String::new(),
        }
    }

    /// The membership's epoch.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.identities.epoch
    }

    /// Orders memberships: the newer one has the larger rank.
    #[must_use]
    pub const fn rank(&self) -> (u32, Epoch) {
        (self.recoveries, self.epoch())
    }

    /// The status of `member`, if it is a current one.
    #[must_use]
    pub fn status(&self, member: MemberId) -> Option<MemberStatus> {
        self.members.get(&member).map(|entry| entry.status)
    }

    /// The members with this status.
    pub fn with_status(&self, status: MemberStatus) -> impl Iterator<Item = MemberId> + '_ {
        self.members.iter().filter(move |(_, entry)| entry.status == status).map(|(id, _)| *id)
    }

    /// The members whose votes count.
    #[must_use]
    pub fn voters(&self) -> BTreeSet<MemberId> {
        self.with_status(MemberStatus::Voter).collect()
    }

    /// The current member with this name.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<MemberId> {
        self.members.iter().find(|(_, entry)| entry.profile.name == name).map(|(id, _)| *id)
    }

    /// Whether the voters may change again.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.phase == MembershipPhase::Settled
    }

    /// Whether `site` may acquire a ticket.
    #[must_use]
    pub fn lets_acquire(&self, site: MemberId) -> bool {
        let is_voter = self.status(site) == Some(MemberStatus::Voter) || planted!(LearnerAcquires);
        is_voter && (self.phase != MembershipPhase::AfterRecovery || planted!(AcquiresAfterRecovery))
    }

    /// The same members in the next epoch.
    #[must_use]
    pub(crate) fn next(&self) -> Self {
        let mut next = self.clone();
        next.identities.epoch.0 += 1;
        next
    }

    /// The next epoch, with a new learner.
    pub(crate) fn adding(&self, profile: &Profile, id: Option<MemberId>) -> Result<Self, Obstacle> {
        let used = || self.members.keys().chain(self.retired.keys().filter(|_| !planted!(IdReused)));
        let unused = used().max().and_then(|id| MemberId::new(id.get().checked_add(1)?));
        let id = id.or(unused).filter(|_| self.members.len() < MEMBERS_MAX).ok_or(Obstacle::TooMany)?;
        if used().any(|other| *other == id) {
            return Err(Obstacle::IdTaken(id));
        }
        let mut next = self.next();
        let entry =
            MemberEntry { profile: profile.clone(), status: MemberStatus::Joining, readmitted: false };
        next.members.insert(id, entry);
        Ok(next)
    }

    /// The next epoch, in which `member` has other addresses.
    pub(crate) fn readdressing(&self, member: MemberId, addresses: &[String]) -> Self {
        let mut next = self.next();
        next.members.entry(member).and_modify(|entry| entry.profile.addresses = addresses.to_vec());
        next
    }

    /// The next epoch, in which `member` has become a voter or has ceased to be one.
    pub(crate) fn changing_voter(&self, member: MemberId, status: MemberStatus) -> Self {
        let mut next = self.next();
        next.members.entry(member).and_modify(|entry| entry.status = status);
        if !planted!(NothingCarriedOver) {
            next.phase = MembershipPhase::CarryingOver { before: self.voters() };
        }
        next
    }

    /// The next epoch, in which the last change is settled. A majority has promised no round above `highest`.
    pub(crate) fn settling(&self, highest: u64) -> Self {
        let floor = if planted!(PromisesLeftBehind) { self.floor } else { self.floor.max(highest) };
        Self { phase: MembershipPhase::Settled, floor, ..self.next() }
    }

    /// The next epoch, without these registers. No member has promised a round above `highest`.
    pub(crate) fn purging(&self, purged: Vec<(Key, Ballot)>, highest: u64) -> Self {
        // The floor keeps tokens increasing, including those of manual tickets.
        let highest = purged.iter().map(|(_, ballot)| ballot.round()).fold(highest, u64::max);
        let floor = if planted!(PurgedTokensReused) { self.floor } else { self.floor.max(highest) };
        Self { purged, floor, ..self.next() }
    }

    /// The next epoch, without these members.
    pub(crate) fn retiring(&self, members: impl IntoIterator<Item = MemberId>) -> Self {
        let mut next = self.next();
        for member in members {
            next.identities.of.remove(&member);
            if let Some(entry) = next.members.remove(&member) {
                next.retired.insert(member, Profile { addresses: Vec::new(), ..entry.profile });
            }
        }
        next
    }

    /// The epoch in which the survivors continue without the `dead` members. They know of no round above
    /// `highest`.
    pub(crate) fn recovering(&self, dead: &BTreeSet<MemberId>, highest: u64) -> Self {
        /// More rounds than the lost majority can have used: one every millisecond for half a year.
        const JUMP: u64 = 1 << 34;
        // Skip an epoch, to outrank any membership that a survivor has voted for.
        let mut next = self.next().retiring(dead.iter().copied());
        next.phase = MembershipPhase::AfterRecovery;
        next.recoveries += 1;
        if !planted!(TokensStayAfterRecovery) {
            // Rounded, so that two survivors that recover at once agree.
            next.floor = (self.floor.max(highest) / JUMP + 2) * JUMP;
        }
        next
    }

    /// Whether a correct member could have proposed this value.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let has_identity = |id: &MemberId| self.identities.of.contains_key(id);
        let voters = self.voters();
        self.members.len() <= MEMBERS_MAX
            && !voters.is_empty()
            && voters.iter().all(has_identity)
            && self.identities.of.keys().all(|id| self.members.contains_key(id))
            && self.floor < Ballot::ROUND_MAX / 2
            && self.purged.len() <= PURGED_MAX
            && self.purged.iter().all(|(key, _)| key.ticket().is_some())
    }
}
