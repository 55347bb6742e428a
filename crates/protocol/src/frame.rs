//! One [`Frame`] carries everything for one peer of one loop turn. What comes from outside is checked here, once.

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

/// One message to one peer.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Frame {
    /// Who speaks, and what it knows of the others.
    pub header: Header,
    /// What it says.
    pub bodies: Vec<Body>,
}

/// Who speaks.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Header {
    /// The epoch of identities that the sender lives in.
    pub epoch: Epoch,
    /// The sender.
    pub from: MemberId,
    /// Its identity.
    pub identity: Identity,
    /// Its life.
    pub life: Life,
    /// What it has committed.
    pub lsn: Lsn,
    /// The addressee's nonce as far as the sender knows: replies count only under the right one.
    pub to: Option<Nonce>,
    /// The newest life that the sender knows of every other member.
    pub known: Vec<(MemberId, Life)>,
}

/// A peer that breaks the protocol. The frame is dropped whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Misbehaved {
    /// The frame says another sender than its certificate.
    WrongSender {
        /// By the certificate.
        authenticated: MemberId,
        /// By the frame.
        claimed: MemberId,
    },
    /// The frame names a member that the formation does not have.
    UnknownMember(MemberId),
    /// A value in a register of another kind.
    WrongKind(Key),
    /// A proposal at somebody else's ballot.
    ForeignBallot(Ballot),
    /// A round or a span that cannot be.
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

/// A frame that has been checked: from its authenticated sender, in range, every value where it belongs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ValidFrame(Frame);

/// Ten years: no lease is longer.
const LEASE_MAX: Span = Span::from_secs(10 * 366 * 86_400);

impl ValidFrame {
    /// Checks `frame`, which came over a connection that the certificate of `authenticated` opened.
    ///
    /// # Errors
    /// What the peer did wrong.
    pub fn check(frame: Frame, authenticated: MemberId, settings: &Settings) -> Result<Self, Misbehaved> {
        let claimed = frame.header.from;
        if claimed != authenticated {
            return Err(Misbehaved::WrongSender { authenticated, claimed });
        }
        // After a change of members, frames name retired members, and new ones that the receiver may not know yet.
        let settings = Some(settings).filter(|s| s.membership.is_none() && frame.header.epoch == Epoch(0));
        let known = frame.header.known.iter().map(|(member, _)| *member);
        for member in known.chain([claimed]) {
            check_member(member, settings)?;
        }
        frame.bodies.iter().try_for_each(|body| check_body(body, claimed, settings))?;
        Ok(Self(frame))
    }

    /// What was checked.
    #[must_use]
    pub const fn as_frame(&self) -> &Frame {
        &self.0
    }

    pub(crate) fn into_parts(self) -> (Header, Vec<Body>) {
        (self.0.header, self.0.bodies)
    }

    /// Whether everything in it may pass a running commit.
    #[must_use]
    pub fn is_prompt(&self) -> bool {
        self.0.bodies.iter().all(Body::is_prompt)
    }
}

/// The settings, if the frame can name no other members than theirs.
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
        Body::Accept { key, ballot, value, wish, .. } => {
            check_own(*ballot, from)?;
            wish.map_or(Ok(()), |wish| check_own(wish, from))?;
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
        Body::Met { born: Some(identities), .. } => check_identities(identities, settings),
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
        // Whoever passes it on: nobody else has a say in it.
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

/// Far enough from the last round that whoever follows can go on.
fn check_round(ballot: Ballot) -> Result<(), Misbehaved> {
    if ballot.round() < Ballot::ROUND_MAX - Ballot::ROUND_LEAP { Ok(()) } else { Err(Misbehaved::OutOfRange) }
}
