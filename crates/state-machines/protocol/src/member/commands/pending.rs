//! A pending command, and its stage.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;

use sitegate_types::{Boot, Now, Span};

use crate::command::{Caller, Command, CommandRefusal, Reply, Revocation};
use crate::ids::{TicketName, Token};
use crate::key::Key;
use crate::member::context::Context;
use crate::member::lost_hosts;
use crate::member::membership::identity::Readmission;
use crate::message::RequestId;
use crate::ownership::Ownership;
use crate::revision::Revision;
use crate::value::Intent;

/// A command that has not finished.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Pending {
    /// The command. A revoke is always [`Command::Revoke`] here, and has its terms in `revocation`.
    pub(super) command: Command,
    pub(super) revocation: Revocation,
    pub(super) caller: Caller,
    pub(super) stage: Stage,
    /// The ownership that the quorum reported when the intent was written.
    pub(super) seen: Ownership,
    /// The intent that was written.
    pub(super) wrote: Option<Intent>,
    pub(super) given: Now,
    /// The leases that an attestation covers: only those that were known when the command was given.
    pub(super) vouched: BTreeMap<TicketName, Token>,
    /// For a move: the lease's token and the intent's version when the command was given. The API's check
    /// before a voluntary stop covers only that lease.
    pub(super) judged: Option<(Token, u64)>,
    pub(super) readmission: Option<Readmission>,
    /// The version of the configuration that the command replaces.
    pub(super) replaced: Option<Arc<Revision>>,
    /// The lowest version of attributes that the command has proposed.
    pub(super) attempted: Option<u64>,
    /// The reply to send once the current round's value is chosen.
    pub(super) outcome: Option<Reply>,
}

/// The stage that a command has reached.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Stage {
    /// Asking the target site whether it would take the ticket.
    Asking { id: RequestId, since: Now, asked: Option<Boot> },
    /// Asking the other members whether the attested site is still alive.
    Vouching { id: RequestId, since: Now },
    /// Writing the desired state to these registers.
    Writing(BTreeSet<Key>),
    /// Waiting for ownership rounds to confirm the desired state.
    Settling(BTreeMap<TicketName, Question>),
    /// Waiting for the target site to hold the ticket.
    Awaiting,
}

/// A request for an ownership round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Question {
    pub(super) id: RequestId,
    pub(super) asked: Option<Boot>,
    /// The number of requests so far. Each goes to the next site.
    pub(super) turn: usize,
}

impl Pending {
    /// The token up to which this command attests `ticket`, whose register holds `ownership`. `None` if the
    /// attested lease or claim has already ended.
    pub(super) fn attests(
        &self,
        cx: &Context,
        ticket: &TicketName,
        intent: &Intent,
        ownership: &Ownership,
    ) -> Option<Token> {
        let Command::AttestDead(site, ..) = self.command else { return None };
        let vouched = *self.vouched.get(ticket)?;
        if let Some(tenancy) = ownership.held() {
            return (tenancy.site == site && tenancy.token == vouched).then_some(vouched);
        }
        if intent.unleased_at() == Some(site) {
            return Some(ownership.token());
        }
        let claim = cx.claim(ticket, site)?;
        (claim.held && claim.token == vouched).then(|| lost_hosts::claim_version(cx, ticket, site))
    }

    /// The refusal for a command that must end early because of `why`. A conditional write that was proposed
    /// may have been chosen, so its outcome is unknown.
    pub(super) fn interrupted(&self, why: CommandRefusal) -> CommandRefusal {
        if self.attempted.is_some() { CommandRefusal::OutcomeUnknown } else { why }
    }

    /// Whether all requests were sent recently, so that the command can only wait. A standby is always
    /// driven, because it may be undone meanwhile.
    pub(super) fn awaits_answers(&self, now: Now, again: Span) -> bool {
        let Stage::Settling(open) = &self.stage else { return false };
        !matches!(self.command, Command::Standby(..))
            && !open.values().any(|question| question.is_due(now, again))
    }
}

impl Question {
    pub(super) fn is_due(&self, now: Now, again: Span) -> bool {
        self.asked.is_none_or(|at| now.boot.since(at) >= again)
    }
}
