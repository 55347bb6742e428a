//! Commands: they write wishes and watch them come true (docs/dev/protocol.md, "Desired state").

mod attest;
mod configure;
mod confirm;
mod drive;
mod wish;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_mutant::planted;

use super::context::Context;
use crate::command::{Caller, Command, CommandId, CommandRefusal, Reply};
use crate::ids::{Identity, MemberId, Nonce, TicketName, Token};
use crate::key::Key;
use crate::message::RequestId;
use crate::ownership::Ownership;
use crate::revision::Revision;
use crate::timer::Timer;
use crate::value::Intent;
use sitegate_types::{Boot, Now, Span};

/// Commands that one member looks after at a time.
const COMMANDS_MAX: usize = 1024;

/// What administrators have asked this member for, and what it is asked about the commands of others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Commands {
    pending: BTreeMap<CommandId, Pending>,
    /// Those of them that give a ticket to a site, by ticket.
    giving: BTreeSet<(TicketName, CommandId)>,
    vouched: Vec<Vouched>,
}

/// A command that is under way.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Pending {
    command: Command,
    caller: Caller,
    stage: Stage,
    /// What a majority knew of the ownership when the wish was written.
    seen: Ownership,
    /// The intent that was written.
    wrote: Option<Intent>,
    given: Now,
    /// The tenures that an operator vouches for: those that were known when the command was given, none that came
    /// later.
    vouched: BTreeMap<TicketName, Token>,
    readmission: Option<Readmission>,
    /// The version of the configuration that it replaces.
    replaced: Option<Arc<Revision>>,
    /// Whether it completes the revoke of a manual ticket.
    follows_errands: bool,
}

/// How far it has come.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Stage {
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
struct Question {
    id: RequestId,
    asked: Option<Boot>,
    /// Counts requests: each goes to the next site.
    turn: usize,
}

/// Somebody vouches that a site is dead: whoever still hears it says so.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Vouched {
    site: MemberId,
    to: MemberId,
    nonce: Nonce,
    id: RequestId,
}

/// What a command that readmits a member has looked at: later events do not change what it asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Readmission {
    pub(super) member: MemberId,
    pub(super) identity: Identity,
    pub(super) replaces: Identity,
}

impl Commands {
    /// Takes a command on, or refuses it at once.
    pub(super) fn accept(
        &mut self,
        cx: &mut Context,
        now: Now,
        id: CommandId,
        command: Command,
        caller: Caller,
    ) -> Result<(), CommandRefusal> {
        let readmission = self.check(cx, now, &command)?;
        let request = cx.request_id();
        let vouched = vouched_tenures(cx, &command);
        let stage = match &command {
            Command::Move(..) => Stage::Asking { id: request, since: now, asked: None },
            Command::AttestDead(..) => Stage::Vouching { id: request, since: now },
            Command::Standby(site, _) => Stage::Writing(BTreeSet::from([Key::Standby(*site)])),
            Command::Readmit(_) | Command::Members(_) => Stage::Writing(BTreeSet::from([Key::Identities])),
            Command::Configure(draft) => Stage::Writing(BTreeSet::from([Self::first_register(cx, draft)?])),
            Command::Attribute(ticket, site, _) => {
                Stage::Writing(BTreeSet::from([Key::Attributes(ticket.clone(), *site)]))
            }
            Command::Forget(ticket) => {
                let attributes = cx.settings.sites().map(|site| Key::Attributes(ticket.clone(), site));
                let attributes = attributes.filter(|key| cx.may_open(key) && !planted!(ForgetOnlyRevokes));
                Stage::Writing(attributes.chain([Key::Intent(ticket.clone())]).collect())
            }
            Command::Grant(ticket, _)
            | Command::GrantUnasked(ticket, _)
            | Command::RevokeAt(ticket, _)
            | Command::Revoke(ticket)
            | Command::Pause(ticket)
            | Command::Resume(ticket)
            | Command::Inspect(ticket) => Stage::Writing(BTreeSet::from([Key::Intent(ticket.clone())])),
        };
        cx.check_room(&command)?;
        let (seen, wrote) = (Ownership::NEVER, None);
        let follows_errands = matches!(&command, Command::Revoke(ticket) if cx.settings.is_manual(ticket));
        let replaced = matches!(command, Command::Configure(_)).then(|| cx.revision().cloned()).flatten();
        let pending = Pending {
            replaced,
            command,
            caller,
            stage,
            seen,
            wrote,
            given: now,
            vouched,
            readmission,
            follows_errands,
        };
        if self.pending.is_empty() {
            cx.timers.set_boot(Timer::Commands, now.boot.plus(cx.settings.timing.retry()));
        }
        if let Command::Grant(ticket, _) | Command::Move(ticket, _) = &pending.command {
            self.giving.insert((ticket.clone(), id));
        }
        self.pending.insert(id, pending);
        Ok(())
    }

    fn check(
        &self,
        cx: &Context,
        now: Now,
        command: &Command,
    ) -> Result<Option<Readmission>, CommandRefusal> {
        if !cx.votes() {
            return Err(CommandRefusal::NotVoting);
        }
        if self.pending.len() >= COMMANDS_MAX {
            return Err(CommandRefusal::Busy);
        }
        let (ticket, site) = match command {
            Command::GrantUnasked(..) | Command::RevokeAt(..) => return Err(CommandRefusal::NotManual),
            Command::Grant(ticket, site)
            | Command::Move(ticket, site)
            | Command::Attribute(ticket, site, _) => (Some(ticket), Some(*site)),
            Command::AttestDead(site, ticket) => (ticket.as_ref(), Some(*site)),
            Command::Standby(site, _) => (None, Some(*site)),
            Command::Readmit(member) => return self.check_readmission(cx, now, *member).map(Some),
            Command::Members(_) | Command::Configure(_) => (None, None),
            Command::Forget(ticket) if cx.has_site_registers(ticket) => return Ok(None),
            Command::Revoke(t)
            | Command::Forget(t)
            | Command::Pause(t)
            | Command::Resume(t)
            | Command::Inspect(t) => (Some(t), None),
        };
        if let Some(site) = site.filter(|&site| !cx.settings.is_site(site)) {
            return Err(CommandRefusal::NotASite(site));
        }
        match ticket {
            Some(ticket) if !cx.knows_ticket(ticket) => Err(CommandRefusal::NoSuchTicket),
            _ => Ok(None),
        }
    }

    fn check_readmission(
        &self,
        cx: &Context,
        now: Now,
        member: MemberId,
    ) -> Result<Readmission, CommandRefusal> {
        if cx.settings.n() < 3 {
            return Err(CommandRefusal::TooFewMembers);
        }
        if self.readmission_target().is_some() {
            return Err(CommandRefusal::Busy);
        }
        cx.readmission_of(now, member)
    }

    /// Who is being readmitted by a command given here: it has no say in it.
    pub(super) fn readmission_target(&self) -> Option<MemberId> {
        self.pending.values().find_map(|pending| pending.readmission).map(|readmission| readmission.member)
    }

    /// Whoever gave the command no longer waits.
    pub(super) fn abandon(&mut self, id: CommandId) {
        if let Some(Command::Grant(ticket, _) | Command::Move(ticket, _)) =
            self.pending.remove(&id).map(|pending| pending.command)
        {
            self.giving.remove(&(ticket, id));
        }
    }

    /// The registers of `ticket` are purged. Its commands would wait for versions that never come.
    pub(super) fn overrule(&mut self, cx: &mut Context, ticket: &TicketName) {
        let about = self
            .pending
            .iter()
            .filter(|(_, pending)| pending.command.ticket() == Some(ticket) && pending.wrote.is_some());
        for id in about.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.answer(cx, id, Reply::Refused(CommandRefusal::Overruled));
        }
    }

    /// This member is retired, and finishes no command.
    pub(super) fn refuse_all(&mut self, cx: &mut Context) {
        for id in core::mem::take(self).pending.into_keys() {
            cx.out.answer(id, Reply::Refused(CommandRefusal::NotVoting));
        }
    }

    fn answer(&mut self, cx: &mut Context, id: CommandId, reply: Reply) {
        if !matches!(reply, Reply::Recorded) {
            self.abandon(id);
        }
        cx.out.answer(id, reply);
    }

    /// Has commands looked at again once this event is done with.
    pub(super) fn soon(&self, cx: &mut Context, now: Now) {
        self.look_at(cx, now.boot);
    }

    /// Has commands looked at again then, if there are any.
    pub(super) fn look_at(&self, cx: &mut Context, at: Boot) {
        if !self.pending.is_empty() {
            cx.timers.set_boot(Timer::Commands, at);
        }
    }
}

/// The tenures that `command` vouches for, as this member knows them.
fn vouched_tenures(cx: &Context, command: &Command) -> BTreeMap<TicketName, Token> {
    let Command::AttestDead(site, ticket) = command else { return BTreeMap::new() };
    let tickets = cx.known_tickets().into_iter().filter(|t| ticket.as_ref().is_none_or(|w| w == t));
    let held = |t: &TicketName| cx.ownership(t).held().filter(|h| h.site == *site).map(|h| h.token);
    tickets.filter_map(|t| held(&t).map(|token| (t, token))).collect()
}

impl Context {
    /// Refuses a command that needs a register for which there is no room: acceptors would never answer it.
    pub(super) fn check_room(&self, command: &Command) -> Result<(), CommandRefusal> {
        let keys = match command {
            Command::Grant(ticket, site)
            | Command::GrantUnasked(ticket, site)
            | Command::Move(ticket, site)
                if self.settings.is_manual(ticket) =>
            {
                Vec::from([Key::Claim(ticket.clone(), *site)])
            }
            Command::Revoke(ticket) if self.settings.is_manual(ticket) => Vec::new(),
            Command::Grant(ticket, _)
            | Command::Move(ticket, _)
            | Command::Revoke(ticket)
            | Command::Forget(ticket)
            | Command::Pause(ticket)
            | Command::Resume(ticket)
            | Command::Inspect(ticket) => {
                Vec::from([Key::Intent(ticket.clone()), Key::Ownership(ticket.clone())])
            }
            Command::Attribute(ticket, site, _) => Vec::from([Key::Attributes(ticket.clone(), *site)]),
            Command::Standby(site, _) => Vec::from([Key::Standby(*site)]),
            Command::Readmit(_) | Command::Members(_) => Vec::from([Key::Identities]),
            Command::Configure(_) => Vec::from([Revision::CURRENT]),
            Command::GrantUnasked(..) | Command::RevokeAt(..) | Command::AttestDead(..) => Vec::new(),
        };
        let limit = keys.iter().find_map(|key| self.limit_against(key)).filter(|_| !planted!(FullInSilence));
        limit.map_or(Ok(()), |limit| Err(CommandRefusal::Full(limit)))
    }

    /// How long after a question it is asked again.
    pub(super) fn asks_again(&self) -> Span {
        /// In round trips.
        const ASK_AGAIN: u64 = 4;
        self.settings.timing.retry().times(ASK_AGAIN)
    }

    /// Whether a site that an operator vouches to be dead has been heard since, here.
    fn is_heard_since(&self, site: MemberId, since: Now) -> bool {
        if planted!(AttestedUnheard) {
            return false;
        }
        site == self.me() || self.peers.get(site).is_some_and(|peer| peer.heard >= Some(since))
    }
}
