//! What sites say of manual tickets: each has a register of its own for that, of which it is the only voter.

use sitegate_mutant::planted;

use super::Member;
use super::context::Context;
use super::errands::Task;
use super::manual::{Caller, Stage};
use super::ticket::Local;
use crate::command::{self, Command, CommandId, CommandRefusal, Errand, Reply};
use crate::durable::Record;
use crate::ids::{Ballot, MemberId, Nonce, TicketName, Token};
use crate::key::Key;
use crate::message::{Body, RequestId};
use crate::note::Note;
use crate::order::FenceEvent;
use crate::ownership::Ownership;
use crate::value::{Claim, Value};
use sitegate_types::Now;

/// How far the rounds of claims advance from one identity to the next, in bits. A readmitted member's incarnations begin at 2³²
/// times the epoch, which others would take for a leap; so the epoch counts for less here.
const EPOCH: u32 = 28;

impl Member {
    /// Whether `command` was about a manual ticket. The site that it is about is asked, be it this one.
    pub(super) fn on_manual_command(
        &mut self,
        now: Now,
        id: CommandId,
        command: &Command,
        caller: &command::Caller,
    ) -> bool {
        let (ticket, site) = match command {
            Command::Grant(ticket, site)
            | Command::GrantUnasked(ticket, site)
            | Command::RevokeAt(ticket, site)
            | Command::Move(ticket, site) => (ticket, Some(*site)),
            Command::Revoke(ticket)
            | Command::Pause(ticket)
            | Command::Resume(ticket)
            | Command::Inspect(ticket)
            | Command::AttestDead(_, Some(ticket)) => (ticket, None),
            Command::Standby(..)
            | Command::AttestDead(_, None)
            | Command::Readmit(_)
            | Command::Forget(_)
            | Command::Members(_)
            | Command::Configure(_)
            | Command::Attribute(..) => return false,
        };
        if !self.cx.settings.is_manual(ticket) {
            return false;
        }
        let holder = self.cx.claimants(ticket).max_by_key(|(_, claim)| claim.token).map(|(site, _)| site);
        let task = match (command, site, holder) {
            _ if !self.cx.votes() => Err(CommandRefusal::NotVoting),
            (_, Some(other), _) if !self.cx.settings.is_site(other) => Err(CommandRefusal::NotASite(other)),
            (Command::Grant(..), Some(site), _) => Ok(Task::One(site, Errand::Take)),
            (Command::GrantUnasked(..), Some(site), _) => Ok(Task::One(site, Errand::TakeUnasked)),
            (Command::RevokeAt(..), Some(site), _) => Ok(Task::One(site, Errand::GiveUp)),
            (Command::Revoke(_), _, Some(holder)) if planted!(RevokeAsksHolderOnly) => {
                Ok(Task::One(holder, Errand::GiveUp))
            }
            (Command::Revoke(_), ..) => Ok(Task::revoke(caller.clone())),
            (Command::Move(..), Some(to), Some(from)) if to != from => Ok(Task::Offer { from, to }),
            (Command::Move(..), Some(site), Some(_)) => Ok(Task::One(site, Errand::Take)),
            (Command::Move(..), _, None) => Err(CommandRefusal::NotHeld),
            _ => Err(CommandRefusal::Manual),
        };
        let begun = task.and_then(|task| {
            self.cx.check_room(command)?;
            self.errands.begin(&mut self.cx, now, id, ticket.clone(), task)
        });
        if let Err(refusal) = begun {
            self.cx.out.answer(id, Reply::Refused(refusal));
        }
        true
    }

    /// A site has said what became of an errand.
    pub(super) fn on_entrusted(&mut self, now: Now, from: MemberId, id: RequestId, reply: Reply) {
        if let Some((id, command, caller)) = self.errands.on_entrusted(&mut self.cx, now, from, id, reply) {
            self.on_quorum_command(now, id, command, caller);
        }
    }

    /// Somebody wants this site to take a manual ticket or to give it up.
    pub(super) fn on_entrust(
        &mut self,
        now: Now,
        caller: Caller,
        ticket: &TicketName,
        errand: Errand,
        turn: Option<RequestId>,
    ) {
        let (from, nonce, id) = caller;
        if !self.cx.is_site() || !self.cx.settings.is_manual(ticket) {
            let reply = Reply::Refused(CommandRefusal::NotManual);
            return self.cx.reply(from, nonce, Body::Entrusted { id, reply });
        }
        let (mut site, tickets) = self.site();
        site.entrusted(now, ticket, tickets.or_default(ticket), caller, errand, turn);
    }

    /// What the fence daemon says of one ticket; whether that is a manual one.
    pub(super) fn on_manual_fence(&mut self, now: Now, event: &FenceEvent) -> bool {
        let (FenceEvent::Armed(ticket, ..)
        | FenceEvent::Ready(ticket, ..)
        | FenceEvent::ArmRefused(ticket, _)
        | FenceEvent::Started(ticket, ..)
        | FenceEvent::Stopped(ticket, ..)
        | FenceEvent::Receipt(ticket, _)) = event
        else {
            return false;
        };
        let (mut site, tickets) = self.site();
        let is_manual = site.goes_by_people(ticket, tickets.get(ticket));
        if is_manual {
            site.on_manual_fence(now, ticket, tickets.or_default(ticket), event);
        }
        is_manual
    }

    /// Another site asks whether this one holds a manual ticket. Whether it is one here, too.
    pub(super) fn answer_manual(
        &mut self,
        from: MemberId,
        nonce: Nonce,
        ticket: &TicketName,
        id: RequestId,
    ) -> bool {
        let (mut site, tickets) = self.site();
        let is_manual = site.goes_by_people(ticket, tickets.get(ticket));
        if is_manual {
            site.answer_manual(from, nonce, ticket, tickets.or_default(ticket), id);
        }
        is_manual
    }

    /// Another site has said whether it holds a manual ticket. Whether that was asked for.
    pub(super) fn told_manual(
        &mut self,
        now: Now,
        from: MemberId,
        ticket: &TicketName,
        id: RequestId,
        ownership: &Ownership,
        is_leased: bool,
    ) -> bool {
        let (mut site, tickets) = self.site();
        let is_asking = |local: &Local| matches!(local.manual.stage, Stage::Asking { .. });
        tickets.get(ticket).is_some_and(is_asking)
            && site.told_manual(now, from, ticket, tickets.or_default(ticket), id, ownership, is_leased)
    }
}

impl Context {
    /// What `site` has said last, as far as this member knows.
    pub(super) fn claim(&self, ticket: &TicketName, site: MemberId) -> Option<&Claim> {
        if !self.memory.has_claims() {
            return None;
        }
        match &self.memory.accepted(&Key::Claim(ticket.clone(), site))?.value {
            Value::Claim(claim) => Some(claim),
            _ => None,
        }
    }

    /// The ballot of this site's own claim.
    pub(super) fn own_claim_ballot(&self, ticket: &TicketName) -> Ballot {
        self.memory
            .accepted(&Key::Claim(ticket.clone(), self.me()))
            .map_or(Ballot::ZERO, |claim| claim.ballot)
    }

    /// Whether this site made its claim since it was last readmitted.
    pub(super) fn is_claim_of_this_store(&self, ticket: &TicketName) -> bool {
        self.own_claim_ballot(ticket).round() >= (self.life.incarnation.0 >> 32) << EPOCH
    }

    /// The sites that say that they hold `ticket`.
    pub(super) fn claimants<'c>(
        &'c self,
        ticket: &'c TicketName,
    ) -> impl Iterator<Item = (MemberId, &'c Claim)> {
        let some = self.memory.has_claims();
        let held = |site| self.claim(ticket, site).filter(|claim| claim.held).map(|claim| (site, claim));
        self.settings.sites().filter(move |_| some).filter_map(held)
    }

    /// The newest ballot that this member knows of `ticket`: the next one is above all tokens that there were.
    pub(super) fn newest_claim(&self, ticket: &TicketName) -> Ballot {
        let retired =
            self.settings.membership.iter().flat_map(|membership| membership.retired.keys().copied());
        let claims = self.settings.sites().chain(retired).map(|site| Key::Claim(ticket.clone(), site));
        let keys = claims.chain([Key::Ownership(ticket.clone())]);
        keys.filter_map(|key| Some(self.memory.accepted(&key)?.ballot)).max().unwrap_or(Ballot::ZERO)
    }

    /// For what this site says next of `ticket`; `last` is the newest tenure that it has heard of otherwise. A life that may have forgotten says
    /// nothing under a ballot of an earlier one.
    pub(super) fn next_claim(&self, ticket: &TicketName, last: Token) -> Ballot {
        /// Of one life, in bits.
        const CLAIMS: u32 = 8;
        let (epoch, life) = (self.life.incarnation.0 >> 32, self.life.incarnation.0 & 0xffff_ffff);
        let life = if planted!(ClaimBallotsSaturate) { life.min((1 << (EPOCH - CLAIMS)) - 1) } else { life };
        let last = Some(Ballot::of(last)).filter(|last| last.is_within_reach()).unwrap_or(Ballot::ZERO);
        let least = self.settings.floor() + (epoch << EPOCH) + (life << CLAIMS);
        let round = self.newest_claim(ticket).max(last).round().max(least);
        Ballot::new(round, 0).next(self.me())
    }

    /// Says it for this site, to everybody.
    pub(super) fn say_claim(&mut self, ticket: &TicketName, ballot: Ballot, claim: Claim) {
        let key = Key::Claim(ticket.clone(), self.me());
        let mut register = self.memory.register(&key).cloned().unwrap_or_default();
        register.learn(ballot, &Value::Claim(claim));
        self.memory.register_changed(&key, self.out.serial());
        let record = Record::Register(key.clone(), register);
        if planted!(ClaimNotKept) {
            self.memory.apply(&record);
        } else {
            self.write(record);
        }
        self.announce(&key);
        self.note_if_twice(ticket);
    }

    /// Two sites hold a manual ticket at once: somebody has granted it without asking the other.
    pub(super) fn note_if_twice(&mut self, ticket: &TicketName) {
        let mut sites = self.claimants(ticket).map(|(site, _)| site);
        let both = (sites.next(), sites.next());
        drop(sites);
        if let (Some(one), Some(other)) = both {
            self.note(Note::GrantedTwice(ticket.clone(), one, other));
        }
    }
}
