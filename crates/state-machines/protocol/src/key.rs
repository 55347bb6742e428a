//! The names of the replicated registers.

use core::mem::discriminant;

use serde::{Deserialize, Serialize};

use crate::ids::{MemberId, TicketName};

/// Names one register. Keys are ordered, so that registers can be listed in pages.
#[derive(Clone, Debug, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[expect(clippy::derived_hash_with_manual_eq, reason = "it means what the derived one would")]
pub enum Key {
    /// A ticket's holder.
    Ownership(TicketName),
    /// A ticket's desired state.
    Intent(TicketName),
    /// Whether a site is on standby.
    Standby(MemberId),
    /// The members and their identities.
    Identities,
    /// A ticket's attributes at a site.
    Attributes(TicketName, MemberId),
    /// Whether a site holds a manual ticket. That site is its only voter.
    Claim(TicketName, MemberId),
    /// The formation's configuration: 0 is the version in force, and the others are earlier versions.
    Configuration(u8),
}

/// The derived implementation costs a call and a jump table, many times per message.
impl PartialEq for Key {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        discriminant(self) == discriminant(other)
            && match (self, other) {
                (Self::Ownership(one) | Self::Intent(one), Self::Ownership(other) | Self::Intent(other)) => {
                    one == other
                }
                _ => self.cmp(other).is_eq(),
            }
    }
}

impl Key {
    /// The ticket that the register is about, if any.
    #[must_use]
    pub fn ticket(&self) -> Option<&TicketName> {
        match self {
            Self::Ownership(ticket)
            | Self::Intent(ticket)
            | Self::Attributes(ticket, _)
            | Self::Claim(ticket, _) => Some(ticket),
            Self::Standby(_) | Self::Identities | Self::Configuration(_) => None,
        }
    }

    /// Whether the register holds desired state, which administrators write.
    pub(crate) const fn is_desired_state(&self) -> bool {
        matches!(self, Self::Intent(_) | Self::Standby(_) | Self::Attributes(..))
    }

    /// The other registers that a proposer needs to know. An acceptor reports them to `proposer` with its
    /// promise.
    pub(crate) fn related(&self, proposer: MemberId) -> impl Iterator<Item = Self> {
        let related = match self {
            Self::Ownership(ticket) => {
                let attributes = Self::Attributes(ticket.clone(), proposer);
                [Self::Intent(ticket.clone()), Self::Standby(proposer), attributes].map(Some)
            }
            Self::Intent(ticket) | Self::Attributes(ticket, _) => {
                [Some(Self::Ownership(ticket.clone())), None, None]
            }
            Self::Standby(_) | Self::Identities | Self::Claim(..) | Self::Configuration(_) => {
                [None, None, None]
            }
        };
        related.into_iter().flatten()
    }
}
