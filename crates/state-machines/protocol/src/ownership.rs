//! The value of the ownership register: a ticket's holder and the terms of its lease, or the proof that it is
//! free.

use serde::{Deserialize, Serialize};

use crate::ids::{Incarnation, MemberId, Token};
use sitegate_types::Span;

/// The holder of a ticket, or that it is free.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Ownership {
    /// No site holds the ticket.
    Free {
        /// The token of the last lease.
        last_token: Token,
        /// Why the ticket's resources are certainly stopped.
        proof: FreeReason,
        /// The count of takeovers, carried over from the last lease.
        takeovers: Takeovers,
    },
    /// A site holds the ticket.
    Held(Tenancy),
}

impl Ownership {
    /// The ownership before the first grant.
    pub const NEVER: Self =
        Self::Free { last_token: Token(0), proof: FreeReason::Never, takeovers: Takeovers::NONE };

    /// The value that a site reports once it has given up a manual ticket, or has never held it.
    pub(crate) const fn released(last_token: Token) -> Self {
        Self::Free { last_token, proof: FreeReason::Receipt, takeovers: Takeovers::NONE }
    }

    /// The lease's terms, if the ticket is held.
    #[must_use]
    pub const fn held(&self) -> Option<&Tenancy> {
        match self {
            Self::Held(tenancy) => Some(tenancy),
            Self::Free { .. } => None,
        }
    }

    /// The token of the current or last lease.
    #[must_use]
    pub const fn token(&self) -> Token {
        match self {
            Self::Free { last_token, .. } => *last_token,
            Self::Held(tenancy) => tenancy.token,
        }
    }

    /// The takeovers counted so far.
    #[must_use]
    pub const fn takeovers(&self) -> Takeovers {
        match self {
            Self::Free { takeovers, .. } => *takeovers,
            Self::Held(tenancy) => tenancy.takeovers,
        }
    }
}

/// The terms of a lease. They are part of the register's value, so members agree about a running lease even
/// if their files differ.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(from = "EncodedTenancy", into = "EncodedTenancy")]
pub struct Tenancy {
    /// The holder.
    pub site: MemberId,
    /// The incarnation of the holder's process that renews the lease.
    pub incarnation: Incarnation,
    /// The fencing token.
    pub token: Token,
    /// E: how long the holder may continue without acks from a majority.
    pub expire: Span,
    /// A: the holder's time to fence, which other sites wait in addition to E.
    pub acquire_after: Span,
    /// When other sites may take the ticket over.
    pub takeover: Takeover,
    /// Whether the holder stops when it gets no renewals. If not, it may run for any length of time without a
    /// quorum. A `Timed` lease always has a deadline, and a manual ticket never has one.
    pub has_deadline: bool,
    /// Takeovers so far.
    pub takeovers: Takeovers,
}

impl Tenancy {
    /// E + A.
    #[must_use]
    pub const fn lease(&self) -> Span {
        self.expire.plus(self.acquire_after)
    }
}

const DEADLINE_MARK_NS: u64 = 1;

/// A tenancy on the wire and in the store (docs/dev/protocol.md, "Holders without a deadline").
///
/// The layout has no field for `has_deadline`, and members of 0.2.0 must carry the fact along. Every
/// configured E is a whole number of milliseconds, so a `Confirmed` lease with a deadline is written with an
/// E that is 1 ns longer. A `Confirmed` lease without this mark has no deadline, or comes from 0.2.0, whose
/// holders do not record that.
#[derive(Serialize, Deserialize)]
struct EncodedTenancy {
    site: MemberId,
    incarnation: Incarnation,
    token: Token,
    expire: Span,
    acquire_after: Span,
    takeover: Takeover,
    takeovers: Takeovers,
}

impl From<Tenancy> for EncodedTenancy {
    fn from(tenancy: Tenancy) -> Self {
        let Tenancy { site, incarnation, token, expire, acquire_after, takeover, has_deadline, takeovers } =
            tenancy;
        let mark = if takeover == Takeover::Confirmed && has_deadline { DEADLINE_MARK_NS } else { 0 };
        let expire = Span::from_nanos(expire.as_nanos() | mark);
        Self { site, incarnation, token, expire, acquire_after, takeover, takeovers }
    }
}

impl From<EncodedTenancy> for Tenancy {
    fn from(encoded: EncodedTenancy) -> Self {
        let EncodedTenancy { site, incarnation, token, expire, acquire_after, takeover, takeovers } = encoded;
        let (expire, has_deadline) = match takeover {
            // The tenancy of a manual ticket has no E.
            Takeover::Timed => (expire, expire != Span::ZERO),
            Takeover::Confirmed => {
                let mark = expire.as_nanos() & DEADLINE_MARK_NS;
                (Span::from_nanos(expire.as_nanos() - mark), mark != 0)
            }
        };
        Self { site, incarnation, token, expire, acquire_after, takeover, has_deadline, takeovers }
    }
}

/// When a lost ticket may be taken over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Takeover {
    /// After E + A.
    Timed,
    /// Never without the receipt or an operator's attestation.
    Confirmed,
}

/// Why it is certain that a free ticket's resources do not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum FreeReason {
    /// The ticket has never been held.
    Never,
    /// The holder's fence daemon wrote a receipt.
    Receipt,
    /// A majority waited until E + A were over.
    Waited,
    /// An operator attested that the holder is dead.
    Attested,
}

/// Takeovers after a loss or a failed check, since the last command for the ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Takeovers {
    /// The number of takeovers.
    pub count: u32,
    /// The version of the intent under which they were counted; under another version they count from 0.
    pub under: u64,
}

impl Takeovers {
    /// No takeovers.
    pub const NONE: Self = Self { count: 0, under: 0 };

    /// The count under intent `version`.
    #[must_use]
    pub const fn under(self, version: u64) -> Self {
        if self.under == version { self } else { Self { count: 0, under: version } }
    }

    /// The count after one more takeover under intent `version`.
    #[must_use]
    pub const fn another(self, version: u64) -> Self {
        let now = self.under(version);
        Self { count: now.count.saturating_add(1), under: version }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::Claim;

    #[test]
    fn the_deadline_survives_and_only_a_confirmed_lease_with_one_is_marked() {
        let manual = Claim { token: Token(257), held: true }.tenancy(MemberId::new(1).unwrap());
        let lease = |takeover, has_deadline| Tenancy {
            expire: Span::from_secs(6),
            takeover,
            has_deadline,
            ..manual.clone()
        };
        for (tenancy, expire_ns) in [
            (lease(Takeover::Timed, true), 6_000_000_000),
            (lease(Takeover::Confirmed, false), 6_000_000_000),
            (lease(Takeover::Confirmed, true), 6_000_000_001),
            (manual.clone(), 0),
        ] {
            let encoded = EncodedTenancy::from(tenancy.clone());
            assert_eq!(encoded.expire.as_nanos(), expire_ns);
            assert_eq!(Tenancy::from(encoded), tenancy);
        }
    }
}
