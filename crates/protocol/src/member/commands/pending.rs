//! A command that is under way, and how far it has come.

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

/// A command that is under way.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Pending {
    /// A revoke is always [`Command::Revoke`] here, and has its terms in `revocation`.
    pub(super) command: Command,
    pub(super) revocation: Revocation,
    pub(super) caller: Caller,
    pub(super) stage: Stage,
    /// What a majority knew of the ownership when the wish was written.
    pub(super) seen: Ownership,
    /// The intent that was written.
    pub(super) wrote: Option<Intent>,
    pub(super) given: Now,
    /// The tenures that an operator vouches for: those that were known when the command was given, none that came
    /// later.
    pub(super) vouched: BTreeMap<TicketName, Token>,
    pub(super) readmission: Option<Readmission>,
    /// The version of the configuration that it replaces.
    pub(super) replaced: Option<Arc<Revision>>,
    /// Whether it completes the revoke of a manual ticket.
    pub(super) follows_relay: bool,
    /// The lowest version of attributes that it has proposed to make.
    pub(super) attempted: Option<u64>,
    /// The answer that is true once the value of its current round is chosen.
    pub(super) outcome: Option<Reply>,
}

/// How far it has come.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Stage {
    /// The site is asked whether it would take the ticket.
    Asking { id: RequestId, since: Now, asked: Option<Boot> },
    /// The others are asked whether they still hear the site.
    Vouching { id: RequestId, since: Now },
    /// The wish is being written.
    Writing(BTreeSet<Key>),
    /// Ownership rounds must confirm it.
    Settling(BTreeMap<TicketName, Question>),
    /// The site must come to hold it.
    Awaiting,
}

/// A request for an ownership round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Question {
    pub(super) id: RequestId,
    pub(super) asked: Option<Boot>,
    /// Counts requests: each goes to the next site.
    pub(super) turn: usize,
}

impl Pending {
    /// The token up to which this command attests `ticket`, whose register holds `ownership`. `None` if the tenure or claim that the
    /// operator has vouched for is over.
    pub(super) fn attests(&self, cx: &Context, ticket: &TicketName, ownership: &Ownership) -> Option<Token> {
        let Command::AttestDead(site, ..) = self.command else { return None };
        let vouched = *self.vouched.get(ticket)?;
        if let Some(tenancy) = ownership.held() {
            return (tenancy.site == site && tenancy.token == vouched).then_some(vouched);
        }
        let claim = cx.claim(ticket, site)?;
        (claim.held && claim.token == vouched).then(|| lost_hosts::claim_version(cx, ticket, site))
    }

    /// The answer if it must end early because of `why`. A conditional write that was proposed may have been chosen.
    pub(super) fn interrupted(&self, why: CommandRefusal) -> CommandRefusal {
        if self.attempted.is_some() { CommandRefusal::OutcomeUnknown } else { why }
    }

    /// Whether it has asked lately, and there is nothing to do but wait. A standby may be taken back meanwhile.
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
