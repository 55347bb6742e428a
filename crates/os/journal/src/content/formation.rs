//! Changes of the members and of the committed configuration. Fields keep their names, in the order of the
//! alphabet.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// The members of one epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberList {
    /// Who gave the last command that changed the members.
    pub by: String,
    /// Grows with every step of a change.
    pub epoch: u64,
    /// New ballots have rounds above this one.
    pub floor: u64,
    /// Current and retired members.
    pub members: Vec<ListedMember>,
    /// The reason given with that command; may be empty.
    pub reason: String,
    /// How often survivors have continued without a majority.
    pub recoveries: u32,
    /// Whether the last change of voters is complete.
    pub settled: bool,
    /// The numbers of the voters before a change that is not settled yet.
    pub voters_before: Option<BTreeSet<u8>>,
}

/// One member of a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedMember {
    /// The member's number, which is never used again.
    pub id: u8,
    /// The member's name, which a successor may have too.
    pub name: String,
    /// Whether the member votes.
    pub state: MemberState,
}

/// Whether a member votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberState {
    /// The member will vote once it has caught up.
    Joining,
    /// The member counts towards quorums.
    Voter,
    /// The member no longer votes, and is about to be retired.
    Leaving,
    /// The member was removed.
    Retired,
}

/// A committed version of the configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configured {
    /// The user who applied the configuration.
    pub by: String,
    /// The reason that was given; may be empty.
    pub reason: String,
    /// The version's number, from 1.
    pub version: u64,
}
