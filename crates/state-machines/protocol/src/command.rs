//! Administrators' commands, and the replies to them.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::attributes::{Attribute, Attributes, Change, Prerequisite};
use crate::hand_back::HandBackStep;
use crate::ids::{Epoch, MemberId, TicketName, Token};
use crate::membership::{MemberRequest, Membership, Obstacle};
use crate::ownership::Ownership;
use crate::refusal::TicketRefusal;
use crate::revision::Draft;
use crate::value::{Intent, StandbyMode};

/// Numbers the commands of one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CommandId(pub u64);

/// An administrator's command. See the table in docs/dev/protocol.md, "Desired state".
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// Grants a free ticket to a site, with automatic failover.
    Grant(TicketName, MemberId),
    /// Revokes a ticket and stops its resources.
    Revoke(TicketName),
    /// Moves a ticket to another site.
    Move(TicketName, MemberId),
    /// Prevents new leases of a ticket. The current one continues.
    Pause(TicketName),
    /// Allows new leases of a paused ticket again.
    Resume(TicketName),
    /// Sets a site's standby mode. On standby it acquires no tickets, and with `Vacate` it releases those it
    /// holds.
    Standby(MemberId, StandbyMode),
    /// Attests that a site runs nothing of one ticket, or of all tickets that it holds. With a token, this
    /// covers only that lease.
    AttestDead(MemberId, Option<TicketName>, Option<Token>),
    /// Readmits a member that has a new identity.
    Readmit(MemberId),
    /// Sets or deletes an attribute of a ticket at a site.
    Attribute(TicketName, MemberId, Change),
    /// Reads a ticket's registers from a quorum.
    Inspect(TicketName),
    /// Grants a manual ticket to a site without asking the other sites (`--force`).
    GrantUnasked(TicketName, MemberId),
    /// Revokes a manual ticket at one site.
    RevokeAt(TicketName, MemberId),
    /// Revokes a ticket, and clears its pause and its attributes: a new ticket of the same name inherits only
    /// its tokens.
    Forget(TicketName),
    /// Changes the members.
    Members(Box<MemberRequest>),
    /// Commits a new version of the configuration.
    Configure(Arc<Draft>),
    /// Reads a ticket's attributes at a site from a majority.
    ReadAttributes(TicketName, MemberId),
    /// A revoke with options, as a fence agent needs. Not for manual tickets.
    RevokeWith(TicketName, Revocation),
    /// Changes the hand-back of a ticket to the site that gets this command. Only a site knows what runs there.
    HandBack(TicketName, HandBackStep),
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
    /// Whether the command changes nothing.
    #[must_use]
    pub const fn is_read(&self) -> bool {
        matches!(self, Self::Inspect(_) | Self::ReadAttributes(..))
    }

    /// The ticket that the command names, if any.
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
            | Self::HandBack(ticket, _)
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

/// A request to one site about a manual ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Errand {
    /// Report whether the site would take the ticket.
    Offer,
    /// Take the ticket, if no other site holds it.
    Take,
    /// Take the ticket, even if another site holds it.
    TakeUnasked,
    /// Release the ticket.
    GiveUp,
}

/// The user and the reason of a command.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Caller {
    /// The user or certificate.
    pub who: String,
    /// The reason that the caller gave; may be empty.
    pub reason: String,
    /// An id chosen by the relaying member. Retries of one command share it.
    pub request: u64,
    /// Whether a move goes on although its site is not ready. It concerns only the member that was asked.
    #[serde(skip)]
    pub overrides_unready: bool,
}

/// The progress of a command.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Reply {
    /// The desired state is chosen. It takes effect even if the client stops waiting.
    Recorded,
    /// The command has taken full effect.
    Done(Done),
    /// The command changed nothing, or its change can no longer lead to the requested state.
    Refused(CommandRefusal),
}

/// The result of a completed command.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Done {
    /// The site holds the ticket under this token, and its fence daemon is armed.
    Held(MemberId, Token),
    /// The ticket is free, and no lease can begin without a later command.
    Free(Ownership),
    /// The desired state is recorded, and there is nothing else to wait for.
    DesiredState,
    /// The member is readmitted, in this epoch.
    Readmitted(Epoch),
    /// A ticket's registers, as read from a quorum.
    Inspected {
        /// The newest ownership that the quorum reports.
        ownership: Ownership,
        /// The chosen desired state.
        intent: Intent,
    },
    /// A manual ticket is released at every site that answered. These sites did not confirm the release, but
    /// are not known to hold the ticket. Never sent to another member.
    Unconfirmed(Vec<MemberId>),
    /// The change of members is complete, with this result. For a dry run, the result that it would have.
    /// Never sent to another member.
    Members(Arc<Membership>),
    /// The configuration is committed as this version. Never sent to another member.
    Configured(u64),
    /// A conditional write has made this version of the attributes. Never sent to another member.
    Written(u64),
    /// The chosen attributes, and the greatest token that has written them. Never sent to another member.
    Attributes(Arc<Attributes>, Option<Token>),
}

/// Why a command was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CommandRefusal {
    /// This member is not voting.
    NotVoting,
    /// Too many commands are pending at this member.
    Busy,
    /// The ticket is neither configured nor in any register.
    NoSuchTicket,
    /// The member is not a site.
    NotASite(MemberId),
    /// Another site holds the ticket: move it instead.
    HeldElsewhere(MemberId),
    /// No site holds the ticket: grant it instead.
    NotHeld,
    /// The ticket is paused: resume it first.
    Paused,
    /// The ticket is revoked.
    Revoked,
    /// The site is on standby: take it online first.
    OnStandby(MemberId),
    /// The site declines the ticket.
    Unwilling(MemberId, TicketRefusal),
    /// The site did not answer.
    Unreachable(MemberId),
    /// The site has sent a message since the command was given, so it is not dead.
    Heard(MemberId),
    /// The site holds nothing that could be attested.
    NothingHeld(MemberId),
    /// Another command has changed the desired state since.
    Overruled,
    /// Another site has acquired the ticket.
    WentTo(MemberId),
    /// The member is not in quarantine, or has not connected with its new identity.
    NotQuarantined(MemberId),
    /// The formation is too small to readmit a member, and has to be rebuilt.
    TooFewMembers,
    /// The site never holds this ticket, by configuration.
    Excluded(MemberId),
    /// The site fails this prerequisite, with this value of the attribute.
    Unmet(MemberId, Prerequisite, Option<Attribute>),
    /// The attribute to be deleted is not set, or there is no room for another.
    NoSuchAttribute,
    /// Another site holds the manual ticket.
    ClaimedBy(MemberId),
    /// The site has not confirmed that it does not hold the manual ticket.
    Unanswered(MemberId),
    /// The ticket is manual, so it can only be granted, moved and revoked.
    Manual,
    /// The ticket is not manual, so a grant cannot be forced.
    NotManual,
    /// The command needs a new register, but this member has reached this limit. Never sent to another
    /// member.
    Full(usize),
    /// The change of members is not possible. Never sent to another member.
    Members(Obstacle),
    /// The write's token is smaller than this one. Never sent to another member.
    StaleToken(Token),
    /// The write's token is greater than any that the ticket has had. Never sent to another member.
    UnknownToken,
    /// The attributes have this version, and not the one that the write names. Never sent to another member.
    VersionMismatch(u64),
    /// The conditional write was proposed, and this member cannot find out whether it took effect. Never sent
    /// to another member.
    OutcomeUnknown,
    /// The ticket follows this leader, which this other site holds. Never sent to another member.
    Follows(TicketName, MemberId),
    /// The previous installation of this member may still run this ticket without a quorum.
    RunsAlone(TicketName, MemberId),
    /// The ticket is handed back to this site. Never sent to another member.
    HandedBack(MemberId),
}
