//! Identifiers: members, their lives, ballots, tokens and ticket names.

use core::fmt;
use core::num::NonZeroU8;

use serde::{Deserialize, Serialize};

pub use sitegate_types::{Incarnation, Name as TicketName, Token};

/// The number of a member in the configuration, 1 to 255; never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MemberId(NonZeroU8);

impl MemberId {
    /// The member with number `id`; `None` for 0.
    #[must_use]
    pub const fn new(id: u8) -> Option<Self> {
        match NonZeroU8::new(id) {
            Some(id) => Some(Self(id)),
            None => None,
        }
    }

    /// The number.
    #[must_use]
    pub const fn get(self) -> u8 {
        self.0.get()
    }
}

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Debug for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "m{}", self.0)
    }
}

/// The identity that `init` generates for a member. A member that has lost its disk returns with a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Identity(pub u128);

/// Counts the changes to the set of identities; 0 after bootstrap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Epoch(pub u64);

/// A random number that each process draws at its start, so that two processes differ even if they start from
/// the same disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Nonce(pub u64);

/// One run of a member's daemon. Later lives have larger incarnations; two lives with the same incarnation
/// reveal a rolled-back disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Life {
    /// The member's start count.
    pub incarnation: Incarnation,
    /// The process's nonce.
    pub nonce: Nonce,
}

/// Counts the commits of one member's store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Lsn(pub u64);

/// Identifies a cohort: leases that their site renews together. Ids count from 1 in each process, and are not
/// reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CohortId(pub u64);

/// Orders the proposals for one register (Lamport, Paxos Made Simple, §2.2): by round, then by proposer. To
/// save memory it is a single number, with the round in the upper 56 bits.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "Written", into = "Written")]
pub struct Ballot(u64);

/// A ballot as encoded in messages and on disk.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Ballot")]
struct Written {
    round: u64,
    member: u8,
}

impl Ballot {
    /// The ballot below every proposal.
    pub const ZERO: Self = Self(0);
    /// The largest round, since a token has 56 bits for it.
    pub const ROUND_MAX: u64 = (1 << 56) - 1;
    /// How far above its own round an acceptor follows a proposer. Without a limit, a faulty proposer could
    /// use up all rounds.
    pub const ROUND_LEAP: u64 = 1 << 40;

    /// The ballot of `member` in `round`. Member 0 is used only for bounds.
    ///
    /// # Panics
    /// If `round` exceeds [`Ballot::ROUND_MAX`].
    #[must_use]
    pub const fn new(round: u64, member: u8) -> Self {
        assert!(round <= Self::ROUND_MAX, "ballot rounds are used up");
        Self((round << 8) | member as u64)
    }

    /// The ballot's round.
    #[must_use]
    pub const fn round(self) -> u64 {
        self.0 >> 8
    }

    /// The id of the ballot's proposer.
    #[must_use]
    pub const fn member(self) -> u8 {
        self.0.to_le_bytes()[0]
    }

    /// The ballot of `member` in the round after this one.
    ///
    /// # Panics
    /// After 2^56 rounds.
    #[must_use]
    pub const fn next(self, member: MemberId) -> Self {
        Self::new(self.round() + 1, member.get())
    }

    /// Whether an acceptor that has promised nothing yet follows a proposer to the rounds just above this
    /// one.
    #[must_use]
    pub const fn is_within_reach(self) -> bool {
        self.round() < Self::ROUND_LEAP - Self::ROUND_LEAP / 1024
    }

    /// Whether `member` made this ballot.
    #[must_use]
    pub const fn is_of(self, member: MemberId) -> bool {
        self.member() == member.get()
    }

    /// The least bound above every ballot of this round. It belongs to no member, so it is no promise to any
    /// proposer.
    ///
    /// # Panics
    /// After 2^56 rounds.
    #[must_use]
    pub const fn closed(self) -> Self {
        Self::new(self.round() + 1, 0)
    }

    /// The token of the lease that this ballot begins: the whole ballot as one number.
    #[must_use]
    pub const fn token(self) -> Token {
        Token(self.0)
    }

    /// The ballot that began the lease with this token.
    #[must_use]
    pub const fn of(token: Token) -> Self {
        Self(token.0)
    }
}

impl TryFrom<Written> for Ballot {
    type Error = &'static str;

    fn try_from(Written { round, member }: Written) -> Result<Self, &'static str> {
        if round <= Self::ROUND_MAX {
            Ok(Self::new(round, member))
        } else {
            Err("no ballot has such a round")
        }
    }
}

impl From<Ballot> for Written {
    fn from(ballot: Ballot) -> Self {
        Self { round: ballot.round(), member: ballot.member() }
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.round(), self.member())
    }
}

impl fmt::Debug for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "b{self}")
    }
}

impl Epoch {
    /// An incarnation above every life of a member that was readmitted before this epoch.
    pub(crate) const fn first_incarnation(self) -> Incarnation {
        Incarnation(self.0 << 32)
    }

    /// The epoch in which the identity with this `incarnation` was readmitted; 0 for a member's first
    /// identity.
    pub(crate) const fn of(incarnation: Incarnation) -> Self {
        Self(incarnation.0 >> 32)
    }
}
