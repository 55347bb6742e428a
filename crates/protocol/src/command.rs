//! What administrators ask for, and what they are answered.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::attributes::{Attribute, Attributes, Change, Prerequisite};
use crate::ids::{Epoch, MemberId, TicketName, Token};
use crate::membership::{MemberRequest, Membership, Obstacle};
use crate::ownership::Ownership;
use crate::refusal::Refusal;
use crate::revision::Draft;
use crate::value::{Intent, StandbyMode};

/// Numbers the commands of one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CommandId(pub u64);

/// What an administrator may want. See the table in docs/dev/protocol.md, "Desired state".
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// A site should hold a free ticket, and others after it should that site be lost.
    Grant(TicketName, MemberId),
    /// Nobody should hold it.
    Revoke(TicketName),
    /// Another site should hold it.
    Move(TicketName, MemberId),
    /// No new tenure.
    Pause(TicketName),
    /// New tenures again.
    Resume(TicketName),
    /// The site takes no tickets, and with `Vacate` keeps none.
    Standby(MemberId, StandbyMode),
    /// The operator vouches that nothing of the site runs: of one ticket, or of all that it holds.
    /// With a token, only for that tenure.
    AttestDead(MemberId, Option<TicketName>, Option<Token>),
    /// Takes a member with a new identity back.
    Readmit(MemberId),
    /// Something else is said about a ticket at a site.
    Attribute(TicketName, MemberId, Change),
    /// Asks a majority what a ticket's registers hold.
    Inspect(TicketName),
    /// This site should hold a manual ticket, whatever others say.
    GrantUnasked(TicketName, MemberId),
    /// This site should give a manual ticket up.
    RevokeAt(TicketName, MemberId),
    /// Revokes a ticket, and clears its pause and its attributes: a new ticket of the same name inherits only its tokens.
    Forget(TicketName),
    /// Changes the members.
    Members(Box<MemberRequest>),
    /// Commits a new version of the configuration.
    Configure(Arc<Draft>),
    /// Reads a ticket's attributes at a site from a majority.
    ReadAttributes(TicketName, MemberId),
    /// A revoke on further terms, as a fence agent gives it. Not for manual tickets.
    RevokeWith(TicketName, Revocation),
}

/// The terms of [`Command::RevokeWith`]. The default is a plain revoke.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Revocation {
    /// Refuse unless this is the ticket's newest token.
    pub token: Option<Token>,
    /// The holder fences without its `stop` hook.
    pub skips_stop: bool,
}

impl Command {
    /// Whether it changes nothing.
    #[must_use]
    pub const fn is_read(&self) -> bool {
        matches!(self, Self::Inspect(_) | Self::ReadAttributes(..))
    }

    /// The ticket that it is about, if it names one.
    #[must_use]
    pub const fn ticket(&self) -> Option<&TicketName> {
        match self {
            Self::Grant(ticket, _)
            | Self::GrantUnasked(ticket, _)
            | Self::RevokeAt(ticket, _)
            | Self::Move(ticket, _)
            | Self::Revoke(ticket)
            | Self::RevokeWith(ticket, _)
            | Self::Forget(ticket)
            | Self::Pause(ticket)
            | Self::Resume(ticket)
            | Self::Inspect(ticket)
            | Self::Attribute(ticket, ..)
            | Self::ReadAttributes(ticket, _)
            | Self::AttestDead(_, Some(ticket), _) => Some(ticket),
            Self::Standby(..)
            | Self::AttestDead(_, None, _)
            | Self::Readmit(_)
            | Self::Members(_)
            | Self::Configure(_) => None,
        }
    }
}

/// What an administrator wants of a site with a manual ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Errand {
    /// To say whether it would take it.
    Offer,
    /// To take it, if no other site holds it.
    Take,
    /// To take it, whoever else holds it.
    TakeUnasked,
    /// To give it up.
    GiveUp,
}

/// Who gave a command and why.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Caller {
    /// The user or certificate.
    pub who: String,
    /// What they say for it; may be empty.
    pub reason: String,
    /// Made up by whoever relays: the same number is the same command.
    pub request: u64,
}

/// What became of a command so far.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Reply {
    /// The wish is chosen: it will come true even if nobody waits.
    Recorded,
    /// What was asked for holds.
    Done(Done),
    /// Nothing was changed, or what was changed cannot lead there.
    Refused(CommandRefusal),
}

/// What holds now.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Done {
    /// The site holds the ticket under this token, and its fence daemon is armed.
    Held(MemberId, Token),
    /// The ticket is free, for good.
    Free(Ownership),
    /// The wish holds; there is nothing to wait for.
    Wish,
    /// The member is back, in this epoch.
    Readmitted(Epoch),
    /// What a majority knows.
    Inspected {
        /// The newest ownership that a majority knows.
        ownership: Ownership,
        /// The intent, chosen.
        intent: Intent,
    },
    /// A manual ticket is given up wherever a site answered. These sites did not confirm it, and are not known to hold it. Never sent
    /// to another member.
    Unconfirmed(Vec<MemberId>),
    /// The change is settled, with these members. For a dry run: it would end with these. Never sent to another member.
    Members(Arc<Membership>),
    /// The configuration is committed as this version. Never sent to another member.
    Configured(u64),
    /// A conditional write has made this version of the attributes. Never sent to another member.
    Written(u64),
    /// The attributes that are chosen, and the greatest token that has written them. Never sent to another member.
    Attributes(Arc<Attributes>, Option<Token>),
}

/// Why a command was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CommandRefusal {
    /// This member does not vote now.
    NotVoting,
    /// Too many commands wait here.
    Busy,
    /// The formation has no such ticket, and nobody has heard of it.
    NoSuchTicket,
    /// The member is not a site.
    NotASite(MemberId),
    /// Another site holds it: move it instead.
    HeldElsewhere(MemberId),
    /// Nobody holds it: grant it instead.
    NotHeld,
    /// The ticket is paused: resume it first.
    Paused,
    /// The ticket is revoked.
    Revoked,
    /// The site is on standby: take it online first.
    OnStandby(MemberId),
    /// The site does not want the ticket.
    Unwilling(MemberId, Refusal),
    /// The site could not be asked.
    Unreachable(MemberId),
    /// The site was heard since the command was given: it is not dead.
    Heard(MemberId),
    /// The site holds nothing that could be attested.
    NothingHeld(MemberId),
    /// Another command has changed the wish since.
    Overruled,
    /// Another site got it.
    WentTo(MemberId),
    /// The member is not in quarantine, or has not been heard with its new identity.
    NotQuarantined(MemberId),
    /// With so few members, one cannot be readmitted: build the formation anew.
    TooFewMembers,
    /// The site never holds this ticket, by configuration.
    Excluded(MemberId),
    /// What is said about the ticket there keeps the site from it, and what that was.
    Unmet(MemberId, Prerequisite, Option<Attribute>),
    /// The attribute to be deleted is not set, or there is no room for another.
    NoSuchAttribute,
    /// Another site holds the manual ticket.
    ClaimedBy(MemberId),
    /// The site does not say whether it holds the manual ticket.
    Unanswered(MemberId),
    /// The ticket is a manual one: that is granted, moved and revoked, and nothing else.
    Manual,
    /// The ticket is not a manual one: nobody can have it without being asked.
    NotManual,
    /// It needs a new register, and this member has reached this limit. Never sent to another member.
    Full(usize),
    /// The members cannot be changed like this. Never sent to another member.
    Members(Obstacle),
    /// The write's token is smaller than this one. Never sent to another member.
    StaleToken(Token),
    /// The write's token is greater than any that the ticket has had. Never sent to another member.
    UnknownToken,
    /// The attributes have this version, and not the one that the write names. Never sent to another member.
    VersionMismatch(u64),
    /// The conditional write was proposed, and this member cannot find out whether it took effect. Never sent to another member.
    OutcomeUnknown,
    /// The ticket is held only with this one, which this other site holds. Never sent to another member.
    Follows(TicketName, MemberId),
    /// The previous installation of this member may still run this ticket without a quorum.
    RunsAlone(TicketName, MemberId),
}
