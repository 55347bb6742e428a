//! The values of the replicated registers.

use alloc::string::String;
use alloc::sync::Arc;

use serde::{Deserialize, Serialize};
use sitegate_mutant::planted;
use sitegate_types::Span;

use crate::attributes::{Attributes, Writers};
use crate::author::Author;
use crate::hand_back::HandedBack;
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

/// The value of any register. [`Key::fits`] checks that the two match.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Value {
    /// The value of [`Key::Ownership`].
    Ownership(Ownership),
    /// The value of [`Key::Intent`]. It is large, so the register, messages and views share it.
    Intent(Arc<Intent>),
    /// The value of [`Key::Standby`].
    Standby(Standby),
    /// The value of [`Key::Identities`].
    Identities(Identities),
    /// The value of [`Key::Attributes`], shared like an intent.
    Attributes(Arc<Attributes>),
    /// The value of [`Key::Claim`].
    Claim(Claim),
    /// The value of [`Key::Identities`] from the first change of members on.
    Membership(Arc<Membership>),
    /// The value of [`Key::Configuration`].
    Configuration(Arc<Revision>),
    /// The value of [`Key::Attributes`] from the register's first conditional write on.
    ConditionalAttributes(Arc<Attributes>, Arc<Writers>),
}

/// A site's own statement whether it holds a manual ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Claim {
    /// The token under which the site holds the ticket, or last held it.
    pub token: Token,
    /// Whether the site holds the ticket.
    pub held: bool,
}

impl Claim {
    /// This claim in the form of a lease of `site`, without any times.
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
    /// The ownership, if this value is one.
    #[must_use]
    pub const fn ownership(&self) -> Option<&Ownership> {
        match self {
            Self::Ownership(ownership) => Some(ownership),
            _ => None,
        }
    }

    /// The intent, if this value is one.
    #[must_use]
    pub fn intent(&self) -> Option<&Intent> {
        match self {
            Self::Intent(intent) => Some(intent),
            _ => None,
        }
    }

    /// The standby state, if this value is one.
    #[must_use]
    pub const fn standby(&self) -> Option<&Standby> {
        match self {
            Self::Standby(standby) => Some(standby),
            _ => None,
        }
    }

    /// The attributes, if this value has any.
    #[must_use]
    pub const fn attributes(&self) -> Option<&Arc<Attributes>> {
        match self {
            Self::Attributes(attributes) | Self::ConditionalAttributes(attributes, _) => Some(attributes),
            _ => None,
        }
    }

    /// The history of writers, if this value has conditionally written attributes.
    #[must_use]
    pub fn writers(&self) -> Option<&Writers> {
        match self {
            Self::ConditionalAttributes(_, writers) => Some(writers),
            _ => None,
        }
    }

    /// Whether this value needs wire version 5 and store format 5.
    pub(crate) const fn needs_version_5(&self) -> bool {
        matches!(self, Self::ConditionalAttributes(..))
    }

    /// Whether this value needs wire version 7 and store format 6.
    pub(crate) fn is_handed_back(&self) -> bool {
        self.intent().and_then(Intent::handed_back).is_some()
    }

    /// The identities, if this value has any.
    #[must_use]
    pub fn identities(&self) -> Option<&Identities> {
        match self {
            Self::Identities(identities) => Some(identities),
            Self::Membership(membership) => Some(&membership.identities),
            _ => None,
        }
    }

    /// The membership, if this value is one.
    #[must_use]
    pub const fn membership(&self) -> Option<&Arc<Membership>> {
        match self {
            Self::Membership(membership) => Some(membership),
            _ => None,
        }
    }

    /// The configuration, if this value is one.
    #[must_use]
    pub const fn revision(&self) -> Option<&Arc<Revision>> {
        match self {
            Self::Configuration(revision) => Some(revision),
            _ => None,
        }
    }
}

/// A ticket's desired state, as set by administrators.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Intent {
    /// Increases with every change.
    pub version: u64,
    /// Whether the ticket is granted, and its preferred site.
    pub wanted: Wanted,
    /// A holder with a token up to this one must give the ticket up. While the ticket is revoked, see
    /// [`Self::skips_stop`].
    pub vacate: Option<Token>,
    /// An operator vouches that nothing runs under a token up to this one.
    pub attested: Option<Token>,
    /// Whether new leases are forbidden.
    pub paused: bool,
    /// The author of the last change.
    pub author: Author,
    /// The reason given for the last change.
    pub reason: String,
    /// The id of the request that wrote this version, so that a retried command takes effect once.
    pub request: u64,
}

impl Tenancy {
    /// Whether another site may take the ticket over only after a receipt or an attestation.
    #[must_use]
    pub fn needs_confirmation(&self, intent: Option<&Intent>) -> bool {
        self.takeover == Takeover::Confirmed && !intent.is_some_and(|intent| intent.attests(self.token))
    }

    /// Whether the holder's host may run the ticket however long it has been silent. Only that host's receipt
    /// or an attestation ends this: no wait does, and no receipt of another installation.
    #[must_use]
    pub fn may_outlast_silence(&self, intent: Option<&Intent>) -> bool {
        !self.has_deadline && !intent.is_some_and(|intent| intent.attests(self.token))
    }
}

impl Intent {
    /// The reason of a move that undoes one whose start has failed.
    pub(crate) const MOVED_BACK: &str = "the start has failed after a move";
    /// The reason of a move for a critical follower.
    pub const GROUP_MOVED: &str = "a critical follower does not run";
    /// The reason of a move to the site that can run a group whole. It does not use up the group's one move.
    pub const GROUP_KEPT_WHOLE: &str = "a critical follower cannot run at the other site";
    /// The reason of the change that allows another such move.
    pub const GROUP_SETTLED: &str = "the group has run whole for ten minutes";

    /// Whether the last change was a move by which a holder reacted to a failure. The layout has no field for
    /// that, and members of earlier releases must carry the fact along.
    #[must_use]
    pub fn is_automatic_move(&self) -> bool {
        self.author.who == Author::AUTOMATIC && [Self::MOVED_BACK, Self::GROUP_MOVED].contains(&&*self.reason)
    }

    /// Whether such a move has chosen `holder`. A reboot or a failover may have taken the ticket elsewhere since.
    #[must_use]
    pub fn has_moved_group_to(&self, holder: MemberId) -> bool {
        self.is_automatic_move() && (self.wanted.preferred() == Some(Some(holder)) || planted!(GroupStranded))
    }

    /// The desired state before the first command.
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

    /// Whether an administrator has granted or moved the ticket to `site`, and no site has held it since.
    /// `last` is the last lease's token.
    #[must_use]
    pub fn gives(&self, site: MemberId, last: Token) -> bool {
        matches!(self.wanted, Wanted::Given { to, after } if to == site && after >= last)
    }

    /// A revoke ends every lease anyway, so `vacate` is free to carry this token, which no lease has. Earlier
    /// releases see a plain revoke.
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

    /// This desired state after a revoke. A plain one does not bring back the `stop` hook that an earlier one
    /// has skipped.
    pub(crate) fn revoked(&self, skips_stop: bool) -> Self {
        let kept = if planted!(StopSkippedAgain) { self.vacate } else { self.vacated() };
        let vacate = if skips_stop || self.skips_stop() { Self::NO_STOP } else { kept };
        Self { wanted: Wanted::Revoked, vacate, ..self.clone() }
    }

    /// The hand-back, if there is one.
    #[must_use]
    pub const fn handed_back(&self) -> Option<HandedBack> {
        if let Wanted::HandedBack(state) = self.wanted { Some(state) } else { None }
    }

    /// The site that may be running the service without a lease.
    #[must_use]
    pub fn unleased_at(&self) -> Option<MemberId> {
        self.handed_back().filter(|it| !it.is_stopped).map(|it| it.to)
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
    /// The ticket is granted, with automatic failover.
    Managed {
        /// The site that ranks first.
        preferred: Option<MemberId>,
    },
    /// No site should hold the ticket.
    Revoked,
    /// An administrator has granted or moved the ticket to `to`. Until a later lease begins, that site's
    /// acquisition counts as manual, and other sites give it a head start.
    Given {
        /// The site that ranks first.
        to: MemberId,
        /// The last lease's token at the time of the command.
        after: Token,
    },
    /// No site may hold the ticket, because one runs its service without a lease.
    HandedBack(HandedBack),
}

impl Wanted {
    /// Whether the current lease must end, and no other may begin.
    #[must_use]
    pub const fn forbids_leases(&self) -> bool {
        self.preferred().is_none()
    }

    /// This state once nothing runs at the `selected` sites.
    pub(crate) fn stopped_at(self, selected: impl Fn(MemberId) -> bool) -> Self {
        match self {
            Self::HandedBack(HandedBack { to, .. }) if selected(to) => {
                Self::HandedBack(HandedBack { to, is_stopped: true })
            }
            other => other,
        }
    }

    /// The preferred site, if any, of a granted ticket; `None` for any other.
    #[must_use]
    pub const fn preferred(&self) -> Option<Option<MemberId>> {
        match self {
            Self::Managed { preferred } => Some(*preferred),
            Self::Given { to, .. } => Some(Some(*to)),
            Self::Revoked | Self::HandedBack(_) => None,
        }
    }
}

/// Whether a site is on standby.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Standby {
    /// Increases with every change.
    pub version: u64,
    /// The site's standby mode.
    pub mode: StandbyMode,
    /// The author of the last change.
    pub author: Author,
    /// The request that made this version.
    pub request: u64,
}

/// A site's standby mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum StandbyMode {
    /// The site acquires and keeps tickets.
    Online,
    /// The site acquires no tickets, but keeps those it holds.
    Keep,
    /// The site acquires no tickets, and releases those it holds.
    Vacate,
}

impl Standby {
    /// The standby state before the first command.
    #[must_use]
    pub const fn initial() -> Self {
        Self { version: 0, mode: StandbyMode::Online, author: Author::none(), request: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stores and other releases have these texts, so rewording one would change the protocol.
    #[test]
    fn golden_sentences_that_are_state() {
        assert_eq!(
            [Author::AUTOMATIC, Intent::MOVED_BACK, Intent::GROUP_MOVED, Intent::GROUP_SETTLED],
            [
                "sitegate",
                "the start has failed after a move",
                "a critical follower does not run",
                "the group has run whole for ten minutes"
            ]
        );
    }
}
