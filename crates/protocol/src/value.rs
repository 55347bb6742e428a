//! What the replicated registers hold.

use alloc::string::String;
use alloc::sync::Arc;

use serde::{Deserialize, Serialize};
use sitegate_mutant::planted;
use sitegate_types::Span;

use crate::attributes::{Attributes, Writers};
use crate::author::Author;
use crate::ids::{Ballot, Incarnation, MemberId, Token};
use crate::key::Key;
use crate::membership::{Identities, Membership};
use crate::ownership::{Ownership, Takeover, Takeovers, Tenancy};
use crate::revision::Revision;

impl Key {
    /// Whether `value` is of the kind that this register holds.
    #[must_use]
    pub fn fits(&self, value: &Value) -> bool {
        matches!(
            (self, value),
            (Self::Ownership(_), Value::Ownership(_))
                | (Self::Intent(_), Value::Intent(_))
                | (Self::Standby(_), Value::Standby(_))
                | (Self::Identities, Value::Identities(_) | Value::Membership(_))
                | (Self::Configuration(0..=Revision::KEPT), Value::Configuration(_))
                | (Self::Attributes(..), Value::Attributes(_) | Value::ConditionalAttributes(..))
                | (Self::Claim(..), Value::Claim(_))
        )
    }
}

/// A value of any register; [`Key::fits`] says which goes where.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Value {
    /// Of [`Key::Ownership`].
    Ownership(Ownership),
    /// Of [`Key::Intent`]. Shared, as it is large: it stands in a register, in messages and in what is published.
    Intent(Arc<Intent>),
    /// Of [`Key::Standby`].
    Standby(Standby),
    /// Of [`Key::Identities`].
    Identities(Identities),
    /// Of [`Key::Attributes`]. Shared as intents are.
    Attributes(Arc<Attributes>),
    /// Of [`Key::Claim`].
    Claim(Claim),
    /// Of [`Key::Identities`], from the first change of members on.
    Membership(Arc<Membership>),
    /// Of [`Key::Configuration`].
    Configuration(Arc<Revision>),
    /// Of [`Key::Attributes`], from the register's first conditional write on.
    ConditionalAttributes(Arc<Attributes>, Arc<Writers>),
}

/// What a site says for itself of a manual ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Claim {
    /// Of its tenure, or the last one it had.
    pub token: Token,
    /// Whether it holds it.
    pub held: bool,
}

impl Claim {
    /// As others are told of a tenure of `site`. It has no terms.
    #[must_use]
    pub const fn tenancy(self, site: MemberId) -> Tenancy {
        Tenancy {
            site,
            incarnation: Incarnation(0),
            token: self.token,
            expire: Span::ZERO,
            acquire_after: Span::ZERO,
            takeover: Takeover::Timed,
            has_deadline: false,
            takeovers: Takeovers::NONE,
        }
    }
}

impl Value {
    /// The ownership in it.
    #[must_use]
    pub const fn ownership(&self) -> Option<&Ownership> {
        match self {
            Self::Ownership(ownership) => Some(ownership),
            _ => None,
        }
    }

    /// The intent in it.
    #[must_use]
    pub fn intent(&self) -> Option<&Intent> {
        match self {
            Self::Intent(intent) => Some(intent),
            _ => None,
        }
    }

    /// The standby wish in it.
    #[must_use]
    pub const fn standby(&self) -> Option<&Standby> {
        match self {
            Self::Standby(standby) => Some(standby),
            _ => None,
        }
    }

    /// The attributes in it.
    #[must_use]
    pub const fn attributes(&self) -> Option<&Arc<Attributes>> {
        match self {
            Self::Attributes(attributes) | Self::ConditionalAttributes(attributes, _) => Some(attributes),
            _ => None,
        }
    }

    /// The writers of the attributes in it.
    #[must_use]
    pub fn writers(&self) -> Option<&Writers> {
        match self {
            Self::ConditionalAttributes(_, writers) => Some(writers),
            _ => None,
        }
    }

    /// Whether it needs version 5 of the wire, and format 5 of the store.
    pub(crate) const fn needs_version_5(&self) -> bool {
        matches!(self, Self::ConditionalAttributes(..))
    }

    /// The identities in it.
    #[must_use]
    pub fn identities(&self) -> Option<&Identities> {
        match self {
            Self::Identities(identities) => Some(identities),
            Self::Membership(membership) => Some(&membership.identities),
            _ => None,
        }
    }

    /// The membership in it.
    #[must_use]
    pub const fn membership(&self) -> Option<&Arc<Membership>> {
        match self {
            Self::Membership(membership) => Some(membership),
            _ => None,
        }
    }

    /// The configuration in it.
    #[must_use]
    pub const fn revision(&self) -> Option<&Arc<Revision>> {
        match self {
            Self::Configuration(revision) => Some(revision),
            _ => None,
        }
    }
}

/// What the administrators want for a ticket.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Intent {
    /// Grows with every change.
    pub version: u64,
    /// Whether anybody should hold it, and who rather.
    pub wanted: Wanted,
    /// The holder of a token up to this one gives it up. While the ticket is revoked, see [`Self::skips_stop`].
    pub vacate: Option<Token>,
    /// An operator vouches that nothing runs under a token up to this one.
    pub attested: Option<Token>,
    /// No new tenure.
    pub paused: bool,
    /// Who changed it last.
    pub author: Author,
    /// Why.
    pub reason: String,
    /// The request that made this version: a command whose reply was lost is not carried out twice.
    pub request: u64,
}

impl Tenancy {
    /// Whether another site may take the ticket over only after a receipt or an attestation.
    #[must_use]
    pub fn needs_confirmation(&self, intent: Option<&Intent>) -> bool {
        self.takeover == Takeover::Confirmed && !intent.is_some_and(|intent| intent.attests(self.token))
    }

    /// Whether the holder's host may run the ticket however long it has been silent. Only that host's receipt or an attestation ends
    /// this: no wait does, and no receipt of another installation.
    #[must_use]
    pub fn may_outlast_silence(&self, intent: Option<&Intent>) -> bool {
        !self.has_deadline && !intent.is_some_and(|intent| intent.attests(self.token))
    }
}

impl Intent {
    /// Before the first command: nobody asked for anything.
    #[must_use]
    pub const fn initial() -> Self {
        Self {
            version: 0,
            wanted: Wanted::Revoked,
            vacate: None,
            attested: None,
            paused: false,
            author: Author::none(),
            reason: String::new(),
            request: 0,
        }
    }

    /// Whether an administrator has given the ticket to `site`, and nobody has held it since; `last` is the last tenure.
    #[must_use]
    pub fn gives(&self, site: MemberId, last: Token) -> bool {
        matches!(self.wanted, Wanted::Given { to, after } if to == site && after >= last)
    }

    /// A revoke ends every tenure anyway, so `vacate` is free to carry this token, which no tenure has. To earlier releases, it is a
    /// plain revoke.
    const NO_STOP: Option<Token> = Some(Token(0));

    /// Whether the ticket is revoked, and its holder is to fence without its `stop` hook.
    #[must_use]
    pub fn skips_stop(&self) -> bool {
        self.wanted == Wanted::Revoked && self.vacate == Self::NO_STOP
    }

    /// The token up to which holders give the ticket up.
    #[must_use]
    pub fn vacated(&self) -> Option<Token> {
        self.vacate.filter(|_| self.vacate != Self::NO_STOP)
    }

    /// Whether a move or a failback has asked `site` to give up its lease with the token `last`.
    #[must_use]
    pub fn displaces(&self, site: MemberId, last: Token) -> bool {
        self.vacated() == Some(last) && Ballot::of(last).is_of(site)
    }

    /// This desired state after a revoke. A plain one does not bring back the `stop` hook that an earlier one has skipped.
    pub(crate) fn revoked(&self, skips_stop: bool) -> Self {
        let kept = if planted!(StopSkippedAgain) { self.vacate } else { self.vacated() };
        let vacate = if skips_stop || self.skips_stop() { Self::NO_STOP } else { kept };
        Self { wanted: Wanted::Revoked, vacate, ..self.clone() }
    }

    /// Whether `token` is attested dead.
    #[must_use]
    pub fn attests(&self, token: Token) -> bool {
        if planted!(AnyAttestation) {
            return self.attested.is_some();
        }
        self.attested.is_some_and(|attested| token <= attested)
    }
}

/// Whether anybody should hold a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Wanted {
    /// Somebody should, preferably `preferred`.
    Managed {
        /// Asked first.
        preferred: Option<MemberId>,
    },
    /// Nobody should.
    Revoked,
    /// Somebody should, preferably `to`, to whom an administrator gave it after tenure `after`. Until there is a later one, that site does
    /// not take it by itself, and others leave it time to.
    Given {
        /// Asked first.
        to: MemberId,
        /// The last tenure then.
        after: Token,
    },
}

impl Wanted {
    /// Who is asked first if somebody should hold it; `None` if nobody should.
    #[must_use]
    pub const fn preferred(&self) -> Option<Option<MemberId>> {
        match self {
            Self::Managed { preferred } => Some(*preferred),
            Self::Given { to, .. } => Some(Some(*to)),
            Self::Revoked => None,
        }
    }
}

/// Whether a site is on standby.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Standby {
    /// Grows with every change.
    pub version: u64,
    /// What it does about tickets.
    pub mode: StandbyMode,
    /// Who changed it last.
    pub author: Author,
    /// The request that made this version.
    pub request: u64,
}

/// What a site does about tickets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum StandbyMode {
    /// Takes and keeps them.
    Online,
    /// Takes no new ones, keeps what it has.
    Keep,
    /// Takes no new ones, gives up what it has.
    Vacate,
}

impl Standby {
    /// Before the first command.
    #[must_use]
    pub const fn initial() -> Self {
        Self { version: 0, mode: StandbyMode::Online, author: Author::none(), request: 0 }
    }
}
