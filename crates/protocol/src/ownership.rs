//! Who holds a ticket, on which terms, and why it is certain that nobody does.

use serde::{Deserialize, Serialize};

use crate::ids::{Incarnation, MemberId, Token};
use crate::value::Intent;
use sitegate_types::Span;

mod encoding;

/// Who holds a ticket.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Ownership {
    /// Nobody.
    Free {
        /// The token of the last tenure.
        last_token: Token,
        /// Why it is certain that nobody runs its resources.
        proof: FreeReason,
        /// Carried on from the last tenure.
        takeovers: Takeovers,
    },
    /// A site.
    Held(Tenancy),
}

impl Ownership {
    /// Before the first grant.
    pub const NEVER: Self =
        Self::Free { last_token: Token(0), proof: FreeReason::Never, takeovers: Takeovers::NONE };

    /// What a site reports once it has given up a manual ticket, or has never held it.
    pub(crate) const fn released(last_token: Token) -> Self {
        Self::Free { last_token, proof: FreeReason::Receipt, takeovers: Takeovers::NONE }
    }

    /// The tenancy, if held.
    #[must_use]
    pub const fn held(&self) -> Option<&Tenancy> {
        match self {
            Self::Held(tenancy) => Some(tenancy),
            Self::Free { .. } => None,
        }
    }

    /// The token of the tenure that runs or ran last.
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

/// The terms of a tenure. They travel in the value, so that members whose files disagree cannot disagree about a
/// running lease.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(from = "encoding::Tenancy", into = "encoding::Tenancy")]
pub struct Tenancy {
    /// The holder.
    pub site: MemberId,
    /// The life of the holder that renews it.
    pub incarnation: Incarnation,
    /// The fencing token.
    pub token: Token,
    /// E: how long the holder may go on without hearing a majority.
    pub expire: Span,
    /// A: the holder's time to fence, which others wait on top of E.
    pub acquire_after: Span,
    /// When others may take it over.
    pub takeover: Takeover,
    /// Whether the holder stops when it gets no renewals. If not, it may run for any length of time without a quorum. A `Timed` lease
    /// always has a deadline, and a manual ticket never has one.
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

    /// Whether the holder's host may run the ticket however long it has been silent. Only that host's receipt or an attestation ends
    /// this: no wait does, and no receipt of another installation.
    #[must_use]
    pub fn may_outlast_silence(&self, intent: Option<&Intent>) -> bool {
        !self.has_deadline && !intent.is_some_and(|intent| intent.attests(self.token))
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
    /// There never was a tenure.
    Never,
    /// The holder's fence daemon wrote a receipt.
    Receipt,
    /// A majority waited until E + A were over.
    Waited,
    /// An operator vouched for it.
    Attested,
}

/// Takeovers after a loss or a failed check, since the last command for the ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Takeovers {
    /// How many.
    pub count: u32,
    /// The version of the intent under which they were counted; under another version they count from 0.
    pub under: u64,
}

impl Takeovers {
    /// None.
    pub const NONE: Self = Self { count: 0, under: 0 };

    /// As it stands under intent `version`.
    #[must_use]
    pub const fn under(self, version: u64) -> Self {
        if self.under == version { self } else { Self { count: 0, under: version } }
    }

    /// One more under intent `version`.
    #[must_use]
    pub const fn another(self, version: u64) -> Self {
        let now = self.under(version);
        Self { count: now.count.saturating_add(1), under: version }
    }
}
