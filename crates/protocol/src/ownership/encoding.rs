//! A tenancy on the wire and in the store (docs/dev/protocol.md, "Holders without a deadline").
//!
//! The layout has no field for `has_deadline`, and members of 0.2.0 must carry the fact along. Every configured E is a whole number of
//! milliseconds, so a `Confirmed` lease with a deadline is written with an E that is 1 ns longer. A `Confirmed` lease without this mark
//! has no deadline, or comes from 0.2.0, whose holders do not record that.

use serde::{Deserialize, Serialize};
use sitegate_types::Span;

use super::{Takeover, Takeovers};
use crate::ids::{Incarnation, MemberId, Token};

const DEADLINE_MARK_NS: u64 = 1;

#[derive(Serialize, Deserialize)]
pub(super) struct Tenancy {
    site: MemberId,
    incarnation: Incarnation,
    token: Token,
    expire: Span,
    acquire_after: Span,
    takeover: Takeover,
    takeovers: Takeovers,
}

impl From<super::Tenancy> for Tenancy {
    fn from(tenancy: super::Tenancy) -> Self {
        let super::Tenancy {
            site,
            incarnation,
            token,
            expire,
            acquire_after,
            takeover,
            has_deadline,
            takeovers,
        } = tenancy;
        let mark = if takeover == Takeover::Confirmed && has_deadline { DEADLINE_MARK_NS } else { 0 };
        let expire = Span::from_nanos(expire.as_nanos() | mark);
        Self { site, incarnation, token, expire, acquire_after, takeover, takeovers }
    }
}

impl From<Tenancy> for super::Tenancy {
    fn from(encoded: Tenancy) -> Self {
        let Tenancy { site, incarnation, token, expire, acquire_after, takeover, takeovers } = encoded;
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

#[cfg(test)]
mod tests {
    use super::super::Tenancy as Decoded;
    use super::*;
    use crate::value::Claim;

    #[test]
    fn the_deadline_survives_and_only_a_confirmed_lease_with_one_is_marked() {
        let manual = Claim { token: Token(257), held: true }.tenancy(MemberId::new(1).unwrap());
        let lease = |takeover, has_deadline| Decoded {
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
            let encoded = Tenancy::from(tenancy.clone());
            assert_eq!(encoded.expire.as_nanos(), expire_ns);
            assert_eq!(Decoded::from(encoded), tenancy);
        }
    }
}
