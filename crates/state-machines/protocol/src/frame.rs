//! A [`Frame`] carries one turn's messages to one peer. Incoming frames are validated here, once.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};

use crate::attributes::Writers;
use crate::ids::{Ballot, Epoch, Identity, Life, Lsn, MemberId, Nonce};
use crate::key::Key;
use crate::membership::Identities;
use crate::message::Body;
use crate::ownership::Ownership;
use crate::revision::Revision;
use crate::settings::Settings;
use crate::value::Value;
use sitegate_types::Span;

/// A batch of messages to one peer.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Frame {
    /// The sender, and its knowledge of the other members.
    pub header: Header,
    /// The messages.
    pub bodies: Vec<Body>,
}

/// Identifies the sender of a frame.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Header {
    /// The sender's epoch.
    pub epoch: Epoch,
    /// The sender.
    pub from: MemberId,
    /// The sender's identity.
    pub identity: Identity,
    /// The sender's life.
    pub life: Life,
    /// The sender's commit count.
    pub lsn: Lsn,
    /// The addressee's nonce, as far as the sender knows it. A reply counts only if this is the receiver's
    /// current nonce.
    pub to: Option<Nonce>,
    /// The newest life that the sender knows of every other member.
    pub known: Vec<(MemberId, Life)>,
}

/// A peer's violation of the protocol. The whole frame is dropped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Misbehaved {
    /// The frame names a different sender than the certificate.
    WrongSender {
        /// The sender according to the certificate.
        authenticated: MemberId,
        /// The sender according to the frame.
        claimed: MemberId,
    },
    /// The frame names a member that the formation does not have.
    UnknownMember(MemberId),
    /// A value in a register of another kind.
    WrongKind(Key),
    /// A proposal under another member's ballot.
    ForeignBallot(Ballot),
    /// A round, duration or size is out of range.
    OutOfRange,
    /// A page whose entries are not in order, or not after the page before.
    Unsorted,
}

impl fmt::Display for Misbehaved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WrongSender { authenticated, claimed } => {
                write!(f, "member {authenticated} claims to be member {claimed}")
            }
            Self::UnknownMember(member) => write!(f, "member {member} is not in the formation"),
            Self::WrongKind(key) => write!(f, "wrong kind of value for register {key:?}"),
            Self::ForeignBallot(ballot) => write!(f, "proposal under another member's ballot {ballot}"),
            Self::OutOfRange => f.write_str("ballot round or time out of range"),
            Self::Unsorted => f.write_str("page entries out of order"),
        }
    }
}

impl core::error::Error for Misbehaved {}

/// A validated frame: it is from its authenticated sender, its numbers are in range, and each value fits its
/// register.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ValidFrame(Frame);

/// Ten years: no lease is longer.
const LEASE_MAX: Span = Span::from_secs(10 * 366 * 86_400);

impl ValidFrame {
    /// Validates `frame`, which arrived on a connection authenticated as `authenticated`.
    ///
    /// # Errors
    /// The peer's violation.
    pub fn check(frame: Frame, authenticated: MemberId, settings: &Settings) -> Result<Self, Misbehaved> {
        let claimed = frame.header.from;
        if claimed != authenticated {
            return Err(Misbehaved::WrongSender { authenticated, claimed });
        }
        // After a change of members, frames name retired members, and new ones that the receiver may not know
        // yet.
        let settings = Some(settings).filter(|s| s.membership.is_none() && frame.header.epoch == Epoch(0));
        let known = frame.header.known.iter().map(|(member, _)| *member);
        for member in known.chain([claimed]) {
            check_member(member, settings)?;
        }
        frame.bodies.iter().try_for_each(|body| check_body(body, claimed, settings))?;
        Ok(Self(frame))
    }

    /// The validated frame.
    #[must_use]
    pub const fn as_frame(&self) -> &Frame {
        &self.0
    }

    pub(crate) fn into_parts(self) -> (Header, Vec<Body>) {
        (self.0.header, self.0.bodies)
    }

    /// Whether all of the frame's messages may be handled during a commit.
    #[must_use]
    pub fn is_prompt(&self) -> bool {
        self.0.bodies.iter().all(Body::is_prompt)
    }
}

/// The settings, if the frame may name only their members.
type Fixed<'a> = Option<&'a Settings>;

fn check_body(body: &Body, from: MemberId, settings: Fixed<'_>) -> Result<(), Misbehaved> {
    match body {
        Body::Prepare { key: key @ Key::Claim(..), .. } | Body::Accept { key: key @ Key::Claim(..), .. } => {
            Err(Misbehaved::WrongKind(key.clone()))
        }
        Body::Prepare { ballot, key, .. } => {
            check_key(key, settings)?;
            check_own(*ballot, from)
        }
        Body::Accept { key, ballot, value, desired, .. } => {
            check_own(*ballot, from)?;
            desired.map_or(Ok(()), |desired| check_own(desired, from))?;
            check_value(key, *ballot, value, settings)
        }
        Body::Chosen { key, ballot, value } => check_value(key, *ballot, value, settings),
        Body::Promise { key, accepted, context, .. } => {
            let pairs =
                accepted.as_deref().into_iter().map(|a| (key, a)).chain(context.iter().map(|(k, a)| (k, a)));
            pairs.into_iter().try_for_each(|(k, a)| check_value(k, a.ballot, &a.value, settings))
        }
        Body::RecoverPage { registers, .. } => registers.iter().try_for_each(|(key, register)| {
            check_round(register.promised())?;
            register.accepted().map_or(Ok(()), |a| check_value(key, a.ballot, &a.value, settings))
        }),
        Body::Compare { after, entries, .. } => {
            let keys: Vec<&Key> = after.iter().chain(entries.iter().map(|(key, _)| key)).collect();
            if keys.is_sorted_by(|a, b| a < b) { Ok(()) } else { Err(Misbehaved::Unsorted) }
        }
        Body::Nack { promised, .. } => check_round(*promised),
        Body::HeardAsk { site, .. } => check_member(*site, settings),
        Body::Leased { holder, .. } => check_member(*holder, settings),
        Body::Epoch { ballot, identities } => {
            check_round(*ballot)?;
            check_identities(identities, settings)
        }
        Body::Membership { ballot, membership } => {
            check_value(&Key::Identities, *ballot, &Value::Membership(Arc::clone(membership)), settings)
        }
        Body::Surveyed { report, .. } if report.highest >= Ballot::ROUND_MAX / 4 => {
            Err(Misbehaved::OutOfRange)
        }
        Body::Met { bootstrapped: Some(identities), .. } => check_identities(identities, settings),
        _ => Ok(()),
    }
}

fn check_value(key: &Key, ballot: Ballot, value: &Value, settings: Fixed<'_>) -> Result<(), Misbehaved> {
    check_key(key, settings)?;
    check_round(ballot)?;
    if !key.fits(value) {
        return Err(Misbehaved::WrongKind(key.clone()));
    }
    match value {
        Value::Ownership(Ownership::Held(tenancy)) => {
            if settings.is_some_and(|settings| !settings.is_site(tenancy.site)) {
                return Err(Misbehaved::UnknownMember(tenancy.site));
            }
            if tenancy.lease() > LEASE_MAX { Err(Misbehaved::OutOfRange) } else { Ok(()) }
        }
        Value::Identities(identities) => check_identities(identities, settings),
        Value::Attributes(attributes) if !attributes.are_bounded() => Err(Misbehaved::OutOfRange),
        Value::ConditionalAttributes(attributes, writers)
            if !attributes.are_bounded() || writers.earlier.len() > Writers::EARLIER_MAX =>
        {
            Err(Misbehaved::OutOfRange)
        }
        Value::Membership(membership) if !membership.is_valid() => Err(Misbehaved::OutOfRange),
        Value::Configuration(revision) if revision.text.len() > Revision::TEXT_BYTES_MAX => {
            Err(Misbehaved::OutOfRange)
        }
        // Any member may forward a claim, but only its own site may make one.
        Value::Claim(_) if !matches!(key, Key::Claim(_, site) if ballot.is_of(*site)) => {
            Err(Misbehaved::ForeignBallot(ballot))
        }
        Value::Ownership(_)
        | Value::Intent(_)
        | Value::Standby(_)
        | Value::Attributes(_)
        | Value::ConditionalAttributes(..)
        | Value::Membership(_)
        | Value::Configuration(_)
        | Value::Claim(_) => Ok(()),
    }
}

fn check_identities(identities: &Identities, settings: Fixed<'_>) -> Result<(), Misbehaved> {
    for &member in identities.of.keys() {
        check_member(member, settings)?;
    }
    if settings.is_none_or(|settings| identities.of.len() == settings.n()) {
        Ok(())
    } else {
        Err(Misbehaved::OutOfRange)
    }
}

fn check_key(key: &Key, settings: Fixed<'_>) -> Result<(), Misbehaved> {
    match key {
        Key::Standby(site) | Key::Attributes(_, site) | Key::Claim(_, site) => check_member(*site, settings),
        Key::Ownership(_) | Key::Intent(_) | Key::Identities | Key::Configuration(0..=Revision::KEPT) => {
            Ok(())
        }
        Key::Configuration(_) => Err(Misbehaved::OutOfRange),
    }
}

fn check_member(member: MemberId, settings: Fixed<'_>) -> Result<(), Misbehaved> {
    if settings.is_none_or(|settings| settings.members.contains_key(&member)) {
        Ok(())
    } else {
        Err(Misbehaved::UnknownMember(member))
    }
}

fn check_own(ballot: Ballot, from: MemberId) -> Result<(), Misbehaved> {
    check_round(ballot)?;
    if ballot.is_of(from) { Ok(()) } else { Err(Misbehaved::ForeignBallot(ballot)) }
}

/// Rejects rounds so close to the maximum that later proposers could run out.
fn check_round(ballot: Ballot) -> Result<(), Misbehaved> {
    if ballot.round() < Ballot::ROUND_MAX - Ballot::ROUND_LEAP { Ok(()) } else { Err(Misbehaved::OutOfRange) }
}
