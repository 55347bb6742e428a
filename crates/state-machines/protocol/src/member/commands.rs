//! Commands: they write the desired state, and wait until it has taken effect
//! (docs/dev/protocol.md, "Desired state").

mod attributes;
mod intent;
mod pending;
pub(super) mod room;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Boot, Now, Span};

use self::intent::next_intent;
use self::pending::{Pending, Question, Stage};
use super::consensus::proposer::Proposer;
use super::consensus::round::{Aim, Found};
use super::context::Context;
use super::leases::ticket::{Locals, State};
use super::membership::identity::{self, Readmission};
use crate::author::Author;
use crate::command::{Caller, Command, CommandId, CommandRefusal, Done, Reply, Revocation};
use crate::hand_back::HandBackStep::Begin;
use crate::ids::{Epoch, MemberId, Nonce, TicketName, Token};
use crate::key::Key;
use crate::membership::Membership;
use crate::message::{Body, RequestId};
use crate::ownership::Ownership;
use crate::refusal::TicketRefusal;
use crate::revision::{Draft, Revision};
use crate::timer::Timer;
use crate::value::{Intent, Standby, StandbyMode, Value, Wanted};

/// How many commands may be pending at one member.
const COMMANDS_MAX: usize = 1024;

/// How many `HeardAsk` requests of other members are kept. The oldest are dropped first.
const VOUCHED_MAX: usize = 64;

/// How many round trips a site gets to answer `Willing`, in addition to the time for its check.
const WILLING_WITHIN: u64 = 8;

/// This member's pending commands, and other members' requests to watch for a site that is being attested
/// dead.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Commands {
    pending: BTreeMap<CommandId, Pending>,
    /// The pending grants and moves, by ticket.
    giving: BTreeSet<(TicketName, CommandId)>,
    vouched: Vec<Vouched>,
}

/// A `HeardAsk` request: member `to` wants a reply as soon as `site` sends anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Vouched {
    site: MemberId,
    to: MemberId,
    nonce: Nonce,
    id: RequestId,
}

impl Commands {
    /// Accepts a command, or refuses it at once.
    pub(super) fn accept(
        &mut self,
        cx: &mut Context,
        now: Now,
        id: CommandId,
        command: Command,
        caller: Caller,
    ) -> Result<(), CommandRefusal> {
        let (command, revocation) = match command {
            Command::RevokeWith(ticket, revocation) => (Command::Revoke(ticket), revocation),
            other => (other, Revocation::default()),
        };
        let readmission = self.check(cx, now, &command)?;
        let request = cx.request_id();
        let vouched = vouched_tenures(cx, &command);
        if let Command::AttestDead(_, _, Some(token)) = command
            && let Some(held) = vouched.values().find(|held| **held != token && !planted!(AttestsLaterToken))
        {
            return Err(if *held > token {
                CommandRefusal::StaleToken(*held)
            } else {
                CommandRefusal::UnknownToken
            });
        }
        let stage = match &command {
            Command::Move(..) => Stage::Asking { id: request, since: now, asked: None },
            Command::AttestDead(..) => Stage::Vouching { id: request, since: now },
            Command::Standby(site, _) => Stage::Writing(BTreeSet::from([Key::Standby(*site)])),
            Command::Readmit(_) | Command::Members(_) => Stage::Writing(BTreeSet::from([Key::Identities])),
            Command::Configure(draft) => Stage::Writing(BTreeSet::from([Self::first_register(cx, draft)?])),
            Command::Attribute(ticket, site, _) | Command::ReadAttributes(ticket, site) => {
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
            | Command::RevokeWith(ticket, _)
            | Command::Pause(ticket)
            | Command::Resume(ticket)
            | Command::HandBack(ticket, _)
            | Command::Inspect(ticket) => Stage::Writing(BTreeSet::from([Key::Intent(ticket.clone())])),
        };
        room::check(cx, &command)?;
        let seen = Ownership::NEVER;
        let wrote = None;
        let replaced = matches!(command, Command::Configure(_)).then(|| cx.revision().cloned()).flatten();
        let judged = match &command {
            Command::Move(ticket, _) => {
                Some((cx.ownership(ticket).token(), cx.intent(ticket).map_or(0, |intent| intent.version)))
            }
            _ => None,
        };
        let pending = Pending {
            replaced,
            judged,
            command,
            revocation,
            caller,
            stage,
            seen,
            wrote,
            given: now,
            vouched,
            readmission,
            attempted: None,
            outcome: None,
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
            | Command::ReadAttributes(ticket, site)
            | Command::Attribute(ticket, site, _) => (Some(ticket), Some(*site)),
            Command::AttestDead(site, ticket, _) => (ticket.as_ref(), Some(*site)),
            Command::HandBack(ticket, _) if cx.settings.is_manual(ticket) => {
                return Err(CommandRefusal::Manual);
            }
            Command::HandBack(ticket, _) => (Some(ticket), Some(cx.me())),
            Command::Standby(site, _) => (None, Some(*site)),
            Command::Readmit(member) => return self.check_readmission(cx, now, *member).map(Some),
            Command::Members(_) | Command::Configure(_) => (None, None),
            Command::Forget(ticket) if cx.has_site_registers(ticket) => return Ok(None),
            Command::Revoke(t)
            | Command::RevokeWith(t, _)
            | Command::Forget(t)
            | Command::Pause(t)
            | Command::Resume(t)
            | Command::Inspect(t) => (Some(t), None),
        };
        if let Some(site) = site.filter(|&site| !cx.settings.is_site(site)) {
            return Err(CommandRefusal::NotASite(site));
        }
        if let Command::Grant(ticket, site) | Command::Move(ticket, site) = command {
            cx.rules(now).check_leader(ticket, *site)?;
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
        identity::readmission_of(cx, now, member)
    }

    /// The member that a pending command is readmitting. Its votes do not count for that.
    pub(super) fn readmission_target(&self) -> Option<MemberId> {
        self.pending.values().find_map(|pending| pending.readmission).map(|readmission| readmission.member)
    }

    /// Drops a command whose client has stopped waiting.
    pub(super) fn abandon(&mut self, id: CommandId) {
        if let Some(Command::Grant(ticket, _) | Command::Move(ticket, _)) =
            self.pending.remove(&id).map(|pending| pending.command)
        {
            self.giving.remove(&(ticket, id));
        }
    }

    /// Ends the commands for a ticket whose registers were purged. They would wait for versions that never
    /// come.
    pub(super) fn overrule(&mut self, cx: &mut Context, ticket: &TicketName) {
        let about = self
            .pending
            .iter()
            .filter(|(_, pending)| pending.command.ticket() == Some(ticket) && pending.wrote.is_some());
        for id in about.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.answer(cx, id, Reply::Refused(CommandRefusal::Overruled));
        }
        // Versions start over after a purge, so an earlier condition could match by chance.
        let conditional = self.pending.iter().filter(|(_, pending)| {
            matches!(&pending.command, Command::Attribute(of, _, change) if of == ticket && change.only_if.is_conditional())
        });
        for (id, refusal) in conditional
            .map(|(id, pending)| (*id, pending.interrupted(CommandRefusal::Overruled)))
            .collect::<Vec<_>>()
        {
            self.answer(cx, id, Reply::Refused(refusal));
        }
    }

    /// Refuses all pending commands, because this member is retired.
    pub(super) fn refuse_all(&mut self, cx: &mut Context) {
        for (id, pending) in core::mem::take(self).pending {
            cx.out.answer(id, Reply::Refused(pending.interrupted(CommandRefusal::NotVoting)));
        }
    }

    fn answer(&mut self, cx: &mut Context, id: CommandId, reply: Reply) {
        if !matches!(reply, Reply::Recorded) {
            self.abandon(id);
        }
        cx.out.answer(id, reply);
    }

    /// Schedules the pending commands to be driven after this event.
    pub(super) fn soon(&self, cx: &mut Context, now: Now) {
        self.look_at(cx, now.boot);
    }

    /// Schedules the pending commands, if any, to be driven at `at`.
    pub(super) fn look_at(&self, cx: &mut Context, at: Boot) {
        if !self.pending.is_empty() {
            cx.timers.set_boot(Timer::Commands, at);
        }
    }

    // Driving commands through their stages.

    /// Takes every action that is due for any command.
    pub(super) fn drive_all(
        &mut self,
        cx: &mut Context,
        proposer: &mut Proposer,
        tickets: &Locals,
        now: Now,
    ) {
        let again = cx.asks_again();
        let busy = self.pending.iter().filter(|(_, pending)| !pending.awaits_answers(now, again));
        for id in busy.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.drive(cx, proposer, tickets, now, id);
        }
        if self.pending.is_empty() {
            cx.timers.cancel(&Timer::Commands);
        } else {
            cx.timers.set_boot(Timer::Commands, now.boot.plus(cx.settings.timing.retry()));
        }
    }

    pub(super) fn drive(
        &mut self,
        cx: &mut Context,
        proposer: &mut Proposer,
        tickets: &Locals,
        now: Now,
        id: CommandId,
    ) {
        if let Some(Pending { stage: Stage::Vouching { id: request, since }, .. }) = self.pending.get(&id) {
            let request = *request;
            let since = *since;
            self.drive_vouching(cx, now, id, request, since);
        }
        let Some(pending) = self.pending.get(&id) else { return };
        match &pending.stage {
            Stage::Writing(keys) => {
                let here = matches!(&pending.command, Command::Grant(_, site) if *site == cx.me());
                let aim = if here { Aim::Grant(id) } else { Aim::Command(id) };
                for key in keys {
                    if proposer.begin(cx, now, key, 0, aim)
                        && let (true, Some(ticket)) = (here, key.ticket())
                    {
                        cx.drive_soon(now, ticket);
                    }
                }
            }
            Stage::Asking { .. } => self.drive_asking(cx, now, id),
            Stage::Vouching { .. } => {}
            Stage::Settling(_) => self.drive_settling(cx, now, id),
            Stage::Awaiting => {
                if let Some(reply) = self.awaited(cx, tickets, id, pending) {
                    self.answer(cx, id, reply);
                }
            }
        }
    }

    /// The commands that wait until some site holds `ticket`.
    pub(super) fn awaiting(&self, ticket: &TicketName) -> Vec<CommandId> {
        let giving =
            self.giving.range((ticket.clone(), CommandId(0))..=(ticket.clone(), CommandId(u64::MAX)));
        let waits =
            |id: &CommandId| self.pending.get(id).is_some_and(|pending| pending.stage == Stage::Awaiting);
        giving.map(|(_, id)| *id).filter(waits).collect()
    }

    fn drive_asking(&mut self, cx: &mut Context, now: Now, command: CommandId) {
        let retry = cx.settings.timing.retry();
        let Some(pending) = self.pending.get_mut(&command) else { return };
        let (Command::Move(ticket, site), Stage::Asking { id, since, asked }) =
            (&pending.command, &mut pending.stage)
        else {
            return;
        };
        let ticket = ticket.clone();
        let site = *site;
        let id = *id;
        let is_late = |check| now.since_at_most(*since) > retry.times(WILLING_WITHIN).plus(check);
        // The other site's check limit is unknown here, so use our longest. Finding it takes a pass over all
        // tickets.
        let longest = || cx.settings.local.values().filter_map(|local| local.check).max().unwrap_or_default();
        if is_late(cx.check_within(&ticket)) && is_late(longest()) {
            return self.answer(cx, command, Reply::Refused(CommandRefusal::Unreachable(site)));
        }
        if asked.is_none_or(|at| now.boot.since(at) >= retry) {
            *asked = Some(now.boot);
            cx.send(site, Body::Willing { ticket, id });
        }
    }

    /// Handles a site's answer to `Willing`. Returns the command that can now proceed.
    pub(super) fn on_willingness(
        &mut self,
        cx: &mut Context,
        from: MemberId,
        ticket: &TicketName,
        request: RequestId,
        refusal: Option<TicketRefusal>,
    ) -> Option<CommandId> {
        let asked = |pending: &Pending| match (&pending.command, &pending.stage) {
            (Command::Move(t, site), Stage::Asking { id, .. }) => {
                t == ticket && *site == from && *id == request
            }
            _ => false,
        };
        let (&id, pending) = self.pending.iter_mut().find(|(_, pending)| asked(pending))?;
        // The move itself ends a rest. A site that is not ready answers like one whose check fails.
        let is_overridden = |why| {
            why == TicketRefusal::Resting
                || (why == TicketRefusal::CheckFailed && pending.caller.overrides_unready)
        };
        if let Some(refusal) = refusal.filter(|why| !is_overridden(*why)) {
            self.answer(cx, id, Reply::Refused(CommandRefusal::Unwilling(from, refusal)));
            return None;
        }
        pending.stage = Stage::Writing([Key::Intent(ticket.clone())].into());
        Some(id)
    }

    /// The reply to a grant or move, once its outcome is known.
    fn awaited(&self, cx: &Context, tickets: &Locals, id: CommandId, pending: &Pending) -> Option<Reply> {
        let (Command::Grant(ticket, site) | Command::Move(ticket, site)) = &pending.command else {
            return None;
        };
        let key = Key::Ownership(ticket.clone());
        let seen = &pending.seen;
        let vacated = pending
            .wrote
            .as_ref()
            .and_then(|wrote| wrote.vacate)
            .filter(|_| !planted!(StoppingLeaseReported));
        let goes_on = |token| seen.held().is_some_and(|t| t.token == token) && vacated < Some(token);
        let is_news = |token| token > seen.token() || goes_on(token);
        // The quorum that wrote the intent may know a later lease than this member does.
        let held = cx.ownership(ticket).held().filter(|t| cx.is_chosen(&key) && is_news(t.token));
        if let Some(tenancy) = held {
            let lives = if tenancy.site == cx.me() {
                is_armed(tickets, ticket, tenancy.token)
            } else {
                // A dead holder stays in the register for the rest of its lease.
                cx.is_heard_since(tenancy.site, pending.given)
            };
            if tenancy.site == *site && lives {
                return Some(Reply::Done(Done::Held(*site, tenancy.token)));
            }
            if tenancy.site != *site && tenancy.token > pending.seen.token() {
                return Some(Reply::Refused(CommandRefusal::WentTo(tenancy.site)));
            }
        }
        let overruled = self.is_overruled(id, cx.intent(ticket));
        overruled.then_some(Reply::Refused(CommandRefusal::Overruled))
    }

    /// Whether `intent` is later than the one that command `id` wrote, and undoes that command.
    fn is_overruled(&self, id: CommandId, intent: Option<&Intent>) -> bool {
        let Some(pending) = self.pending.get(&id) else { return false };
        let (Some(wrote), Some(intent)) = (&pending.wrote, intent) else { return false };
        intent.version > wrote.version
            && match pending.command {
                Command::Grant(..) | Command::Move(..) => intent.wanted != wrote.wanted || intent.paused,
                Command::Revoke(_) | Command::Forget(_) => intent.wanted != Wanted::Revoked,
                Command::HandBack(..) => intent.wanted != wrote.wanted,
                Command::Pause(_) => !intent.paused,
                _ => false,
            }
    }

    // The values that commands propose. Each command changes only its own fields.

    /// The intent that a round with this aim proposes; `None` if there is nothing to propose.
    pub(super) fn intent(
        &mut self,
        cx: &mut Context,
        ticket: &TicketName,
        aim: Aim,
        found: &Found,
        ownership: &Found,
    ) -> Option<Intent> {
        let current = found.accepted.as_ref().and_then(|a| a.value.intent()).cloned();
        let held = ownership.accepted.as_ref().and_then(|a| a.value.ownership()).cloned();
        let held = held.unwrap_or(Ownership::NEVER);
        let by_sitegate = |current: Intent, reason: &str| Intent {
            version: current.version + 1,
            author: Author { who: Author::AUTOMATIC.into(), via: Some(cx.settings.me) },
            reason: reason.into(),
            request: 0,
            ..current
        };
        match (aim, current) {
            (Aim::Complete, current) => current,
            (Aim::PauseAfterRecovery, current) => {
                let current = current.unwrap_or_else(Intent::initial);
                let dead = held.held().filter(|tenancy| !cx.settings.members.contains_key(&tenancy.site));
                let attested = current.attested.max(dead.map(|tenancy| tenancy.token));
                let wanted = current.wanted.stopped_at(|site| !cx.settings.members.contains_key(&site));
                Some(Intent {
                    paused: true,
                    attested,
                    wanted,
                    ..by_sitegate(current, "the majority was lost")
                })
            }
            (Aim::Failback(site, token), Some(current)) => {
                let wanted = current.wanted.preferred() == Some(Some(site)) && !current.paused;
                (wanted && held.token() == token).then(|| Intent {
                    vacate: Some(token),
                    ..by_sitegate(current, "fails back to the preferred site")
                })
            }
            (Aim::MoveBack(to, token) | Aim::MoveGroup(to, token), Some(current)) => {
                let is_back = matches!(aim, Aim::MoveBack(..));
                let is_repeated = !is_back && current.has_moved_group_to(cx.me()) && !planted!(GroupBounces);
                let is_overruled = is_repeated
                    || current.paused
                    || current.wanted.forbids_leases()
                    || current.vacate >= Some(token);
                if is_overruled || held.token() != token {
                    return Some(current);
                }
                let wanted = Wanted::Given { to, after: token };
                let reason = if is_back { Intent::MOVED_BACK } else { Intent::GROUP_MOVED };
                Some(Intent { wanted, vacate: Some(token), ..by_sitegate(current, reason) })
            }
            (Aim::KeepGroupWhole(to, token, version), Some(current))
                if current.version == version && held.token() == token =>
            {
                let wanted = Wanted::Given { to, after: token };
                Some(Intent { wanted, vacate: Some(token), ..by_sitegate(current, Intent::GROUP_KEPT_WHOLE) })
            }
            (Aim::SettleGroup(version), Some(current)) if current.version == version => {
                Some(by_sitegate(current, Intent::GROUP_SETTLED))
            }
            (Aim::KeepGroupWhole(..) | Aim::SettleGroup(_), current) => current,
            (Aim::Command(id) | Aim::Grant(id), current) => {
                self.command_intent(cx, id, ticket, current, held)
            }
            _ => None,
        }
    }

    fn command_intent(
        &mut self,
        cx: &mut Context,
        id: CommandId,
        ticket: &TicketName,
        current: Option<Intent>,
        held: Ownership,
    ) -> Option<Intent> {
        let current = current.unwrap_or_else(Intent::initial);
        let pending = self.pending.get_mut(&id)?;
        let caller = &pending.caller;
        let written = caller.request != 0 && current.request == caller.request;
        // While a dead site's tickets are being attested, this one may have become free. It then needs no attestation.
        let over = pending.vouched.len() > 1 && pending.attests(cx, ticket, &current, &held).is_none();
        let next = if written || over || matches!(pending.command, Command::Inspect(_)) {
            Ok(current)
        } else {
            next_intent(cx, pending, ticket, &current, &held).map(|changed| Intent {
                version: current.version + 1,
                author: Author { who: Author::shorten(&caller.who, Author::LENGTH_MAX), via: Some(cx.me()) },
                reason: Author::shorten(&caller.reason, Author::REASON_MAX),
                request: caller.request,
                ..changed
            })
        };
        match next {
            Ok(intent) => {
                pending.seen = held;
                pending.wrote = Some(intent.clone());
                Some(intent)
            }
            Err(refusal) => {
                self.answer(cx, id, Reply::Refused(refusal));
                None
            }
        }
    }

    /// The standby state that a round with this aim proposes.
    pub(super) fn standby(&self, cx: &Context, aim: Aim, found: &Found) -> Option<Standby> {
        let current = found.accepted.as_ref().and_then(|a| a.value.standby()).cloned();
        let Aim::Command(id) = aim else { return current.filter(|_| aim == Aim::Complete) };
        let pending = self.pending.get(&id)?;
        let Command::Standby(_, mode) = pending.command else { return None };
        let current = current.unwrap_or_else(Standby::initial);
        let request = pending.caller.request;
        if request != 0 && current.request == request {
            return Some(current);
        }
        let author =
            Author { who: Author::shorten(&pending.caller.who, Author::LENGTH_MAX), via: Some(cx.me()) };
        Some(Standby { version: current.version + 1, mode, author, request })
    }

    /// The attributes that a round with this aim proposes.
    pub(super) fn attributes(
        &mut self,
        cx: &mut Context,
        aim: Aim,
        found: Found,
        ownership: &Found,
    ) -> Option<Value> {
        let current = found.accepted.map(|accepted| accepted.value);
        let Aim::Command(id) = aim else { return current.filter(|_| aim == Aim::Complete) };
        let pending = self.pending.get_mut(&id)?;
        let ownership = ownership.accepted.as_ref().and_then(|accepted| accepted.value.ownership());
        match attributes::propose(cx, pending, current, ownership.unwrap_or(&Ownership::NEVER)) {
            Ok(value) => Some(value),
            Err(reply) => {
                self.answer(cx, id, reply);
                None
            }
        }
    }

    /// The value that readmission `id` proposes: the current members in the next epoch, one of them with its
    /// new identity.
    pub(super) fn readmission(&mut self, cx: &mut Context, id: CommandId) -> Option<Value> {
        let mut next = cx.memory.own().formation.clone()?;
        let readmission = self.pending.get(&id).and_then(|pending| pending.readmission)?;
        if next.of.get(&readmission.member) != Some(&readmission.replaces) {
            let done = identity::is_readmitted(cx, &readmission).then_some(Done::Readmitted(next.epoch));
            self.answer(cx, id, done.map_or(Reply::Refused(CommandRefusal::Overruled), Reply::Done));
            return None;
        }
        next.epoch = Epoch(next.epoch.0 + 1);
        next.of.insert(readmission.member, readmission.identity);
        let Some(current) = &cx.settings.membership else { return Some(Value::Identities(next)) };
        let mut next = Membership { identities: next, ..(**current).clone() };
        next.members.entry(readmission.member).and_modify(|entry| entry.readmitted = true);
        Some(Value::Membership(Arc::new(next)))
    }

    /// Removes and returns command `id` if it revokes a manual ticket, which no ownership round can confirm.
    pub(super) fn take_manual_revoke(&mut self, cx: &Context, id: CommandId) -> Option<(TicketName, Caller)> {
        let Command::Revoke(ticket) = &self.pending.get(&id)?.command else { return None };
        let ticket = cx.settings.is_manual(ticket).then(|| ticket.clone())?;
        Some((ticket, self.pending.remove(&id)?.caller))
    }

    /// Advances a command after its value is chosen. Most commands then wait for the value to take effect.
    pub(super) fn written(&mut self, cx: &mut Context, now: Now, id: CommandId, key: &Key, value: &Value) {
        if let Some(Pending { readmission: Some(readmission), .. }) = self.pending.get(&id)
            && !identity::is_readmitted(cx, readmission)
        {
            return self.soon(cx, now); // another member's readmission had to finish first
        }
        let Some(pending) = self.pending.get_mut(&id) else { return };
        if let Some(reply) = pending.outcome.take() {
            return self.answer(cx, id, reply);
        }
        let Stage::Writing(open) = &mut pending.stage else { return };
        open.remove(key);
        if !open.is_empty() {
            return;
        }
        let tickets = match &pending.command {
            Command::Configure(draft) if *key == Revision::CURRENT => {
                let reply = Self::reply_to_draft(draft, value);
                return self.answer(cx, id, reply);
            }
            Command::Configure(_) => {
                open.insert(Revision::CURRENT);
                return self.soon(cx, now);
            }
            Command::Revoke(ticket)
            | Command::Forget(ticket)
            | Command::Pause(ticket)
            | Command::HandBack(ticket, Begin) => Vec::from([ticket.clone()]),
            Command::Standby(_, StandbyMode::Keep | StandbyMode::Vacate) => {
                // Standby does not move manual tickets.
                let leased = |ticket: &TicketName| !cx.settings.is_manual(ticket);
                cx.known_tickets().into_iter().filter(leased).collect()
            }
            _ => Vec::new(),
        };
        let done = match pending.command {
            Command::Revoke(_) | Command::Pause(_) if planted!(RevokeConfirmedByRead) => {
                Some(Done::Free(pending.seen.clone()))
            }
            Command::Readmit(_) => Some(Done::Readmitted(cx.epoch())),
            Command::Inspect(_) => {
                let intent = pending.wrote.clone().unwrap_or_else(Intent::initial);
                Some(Done::Inspected { ownership: pending.seen.clone(), intent })
            }
            Command::Grant(..) | Command::Move(..) => None,
            _ => tickets.is_empty().then_some(Done::DesiredState),
        };
        if let Some(done) = done {
            return self.answer(cx, id, Reply::Done(done));
        }
        pending.stage = if tickets.is_empty() {
            Stage::Awaiting
        } else {
            let question = |cx: &mut Context| Question { id: cx.request_id(), asked: None, turn: 0 };
            let open: BTreeMap<_, _> = tickets.into_iter().map(|ticket| (ticket, question(cx))).collect();
            Stage::Settling(open)
        };
        self.answer(cx, id, Reply::Recorded);
        self.soon(cx, now);
    }

    // Ownership rounds confirm an intent (docs/dev/protocol.md, "Confirming a command").

    fn drive_settling(&mut self, cx: &mut Context, now: Now, command: CommandId) {
        let again = cx.asks_again();
        let Some(pending) = self.pending.get_mut(&command) else { return };
        if let Command::Standby(site, _) = pending.command
            && cx.standby_mode(site) == StandbyMode::Online
        {
            return self.answer(cx, command, Reply::Refused(CommandRefusal::Overruled));
        }
        let Stage::Settling(open) = &mut pending.stage else { return };
        for (ticket, question) in open.iter_mut().filter(|(_, question)| question.is_due(now, again)) {
            let site = settler(cx, now, ticket, question.turn);
            cx.send(site, Body::Settle { ticket: ticket.clone(), id: question.id });
            question.asked = Some(now.boot);
            question.turn += 1;
        }
    }

    pub(super) fn on_settled(
        &mut self,
        cx: &mut Context,
        now: Now,
        ticket: &TicketName,
        request: RequestId,
        ownership: Ownership,
        intent: Option<&Intent>,
    ) {
        let asking = self.pending.iter().find_map(|(id, pending)| match &pending.stage {
            Stage::Settling(open) => open.get(ticket).filter(|q| q.id == request).map(|_| *id),
            _ => None,
        });
        let Some(id) = asking else { return };
        if self.is_overruled(id, intent) || self.is_overruled(id, cx.intent(ticket)) {
            return self.answer(cx, id, Reply::Refused(CommandRefusal::Overruled));
        }
        let Some(pending) = self.pending.get_mut(&id) else { return };
        let claimant = cx.claimants(ticket).next().map(|(site, _)| site).filter(|_| !planted!(ClaimRevoked));
        if let (Command::Revoke(_) | Command::Forget(_) | Command::HandBack(..), Some(site)) =
            (&pending.command, claimant)
        {
            // That site holds the ticket as a manual one, which no majority can revoke.
            return self.answer(cx, id, Reply::Refused(CommandRefusal::ClaimedBy(site)));
        }
        let holder = ownership.held().map(|t| t.site);
        let version = pending.wrote.as_ref().map_or(0, |wrote| wrote.version);
        let known = intent.is_some_and(|intent| intent.version >= version);
        let holds = match pending.command {
            Command::Revoke(_) | Command::Forget(_) | Command::HandBack(..) => holder.is_none() && known,
            Command::Pause(_) => known,
            Command::Standby(site, StandbyMode::Vacate) => holder != Some(site),
            _ => true,
        };
        let Stage::Settling(open) = &mut pending.stage else { return };
        if !holds {
            return; // the request is retried later
        }
        open.remove(ticket);
        if open.is_empty() {
            let done = match pending.command {
                Command::Revoke(_) | Command::Forget(_) => Done::Free(ownership),
                _ => Done::DesiredState,
            };
            self.answer(cx, id, Reply::Done(done));
        }
        self.soon(cx, now);
    }

    // Attestations: any member that still gets messages from the site objects.

    /// Repeats `HeardAsk` for so long that no reachable member can have missed it.
    fn drive_vouching(&mut self, cx: &mut Context, now: Now, id: CommandId, request: RequestId, since: Now) {
        let timing = cx.settings.timing;
        let wait = timing.heartbeat.times(3).plus(timing.retry());
        let wait = if planted!(AttestedUnheard) { Span::ZERO } else { wait };
        let Some(pending) = self.pending.get_mut(&id) else { return };
        let Command::AttestDead(site, _, _) = pending.command else { return };
        if cx.is_heard_since(site, since) {
            return self.answer(cx, id, Reply::Refused(CommandRefusal::Heard(site)));
        }
        if now.since_at_most(since) < wait {
            return cx.send_to_others(&Body::HeardAsk { site, id: request });
        }
        let keys: BTreeSet<Key> = pending.vouched.keys().cloned().map(Key::Intent).collect();
        if keys.is_empty() {
            return self.answer(cx, id, Reply::Refused(CommandRefusal::NothingHeld(site)));
        }
        pending.stage = Stage::Writing(keys);
    }

    /// Handles `HeardAsk`: replies as soon as this member gets a message from `site`.
    pub(super) fn on_heard_ask(
        &mut self,
        cx: &mut Context,
        from: MemberId,
        nonce: Nonce,
        site: MemberId,
        id: RequestId,
    ) {
        if site == cx.me() {
            return cx.reply(from, nonce, Body::Heard { id });
        }
        self.vouched.retain(|v| v.id != id);
        if self.vouched.len() == VOUCHED_MAX {
            self.vouched.remove(0);
        }
        self.vouched.push(Vouched { site, to: from, nonce, id });
    }

    /// Answers the pending `HeardAsk` requests about `site`, which has just sent a frame.
    pub(super) fn heard(&mut self, cx: &mut Context, site: MemberId) {
        if self.vouched.iter().all(|v| v.site != site) {
            return;
        }
        let (heard, rest): (Vec<Vouched>, _) =
            core::mem::take(&mut self.vouched).into_iter().partition(|v| v.site == site);
        self.vouched = rest;
        for v in heard {
            cx.reply(v.to, v.nonce, Body::Heard { id: v.id });
        }
    }

    /// Refuses an attestation because another member has received a message from the site.
    pub(super) fn on_heard(&mut self, cx: &mut Context, request: RequestId) {
        let found = self.pending.iter().find_map(|(id, pending)| match (&pending.command, &pending.stage) {
            (Command::AttestDead(site, _, _), Stage::Vouching { id: asked, .. }) if *asked == request => {
                Some((*id, *site))
            }
            _ => None,
        });
        if let Some((id, site)) = found {
            self.answer(cx, id, Reply::Refused(CommandRefusal::Heard(site)));
        }
    }

    // Configurations: the version in force is archived, and then replaced unless it has changed meanwhile.

    /// The register that a command with `draft` writes first.
    fn first_register(cx: &Context, draft: &Draft) -> Result<Key, CommandRefusal> {
        if draft.text.len() > Revision::TEXT_BYTES_MAX {
            return Err(CommandRefusal::Full(Revision::TEXT_BYTES_MAX));
        }
        match cx.revision() {
            _ if draft.replaces == 0 => Ok(Revision::CURRENT),
            Some(current) if current.version == draft.replaces => Ok(current.archive()),
            Some(current) if current.version > draft.replaces => Ok(Revision::CURRENT),
            _ => Err(CommandRefusal::Busy),
        }
    }

    /// The reply to a command with `draft`, given the `chosen` value of its round. The member's own register
    /// is not reliable here, because a rival may be proposing the same version number.
    fn reply_to_draft(draft: &Draft, chosen: &Value) -> Reply {
        let ours = chosen.revision().filter(|it| it.version == draft.replaces + 1 && it.text == draft.text);
        ours.map_or(Reply::Refused(CommandRefusal::Overruled), |current| {
            Reply::Done(Done::Configured(current.version))
        })
    }

    /// The version that a round with this aim proposes for `key`.
    pub(super) fn revision(
        &mut self,
        cx: &mut Context,
        key: &Key,
        aim: Aim,
        found: &Found,
    ) -> Option<Arc<Revision>> {
        let found = found.accepted.as_ref().and_then(|accepted| accepted.value.revision()).cloned();
        let Aim::Command(id) = aim else { return found };
        let pending = self.pending.get(&id)?;
        let Command::Configure(draft) = &pending.command else { return None };
        let next = if *key != Revision::CURRENT {
            found.into_iter().chain(pending.replaced.clone()).max_by_key(|revision| revision.version)
        } else if found.as_ref().map_or(0, |found| found.version) == draft.replaces
            || planted!(ApplyOverwrites)
        {
            Some(Arc::new(Revision {
                version: draft.replaces + 1,
                text: draft.text.clone(),
                author: Author {
                    who: Author::shorten(&pending.caller.who, Author::LENGTH_MAX),
                    via: Some(cx.me()),
                },
                reason: Author::shorten(&pending.caller.reason, Author::LENGTH_MAX),
                at: draft.at,
            }))
        } else {
            // Choosing the other version makes sure that an earlier proposal of this command is never chosen.
            found
        };
        if next.is_none() {
            self.answer(cx, id, Reply::Refused(CommandRefusal::Overruled));
        }
        next
    }
}

/// The leases that an attestation covers, as this member knows them.
fn vouched_tenures(cx: &Context, command: &Command) -> BTreeMap<TicketName, Token> {
    let Command::AttestDead(site, ticket, _) = command else { return BTreeMap::new() };
    let tickets = cx.known_tickets().into_iter().filter(|t| ticket.as_ref().is_none_or(|w| w == t));
    let held = |t: &TicketName| match cx.ownership(t).held() {
        Some(tenancy) => (tenancy.site == *site).then_some(tenancy.token),
        None if cx.intent(t).and_then(Intent::unleased_at) == Some(*site) => Some(cx.ownership(t).token()),
        None => cx.claim(t, *site).filter(|claim| claim.held).map(|claim| claim.token),
    };
    tickets.filter_map(|t| held(&t).map(|token| (t, token))).collect()
}

/// The site to ask for an ownership round: the holder while it is reachable, otherwise each site in turn.
fn settler(cx: &Context, now: Now, ticket: &TicketName, turn: usize) -> MemberId {
    let me = cx.me();
    let holder = cx.ownership(ticket).held().map(|t| t.site);
    let silence = cx.settings.timing.heartbeat.times(3);
    let heard = |site: MemberId| {
        let at = cx.peers.get(site).and_then(|peer| peer.heard);
        site == me || at.is_some_and(|at| now.since_at_most(at) < silence)
    };
    if let Some(holder) = holder.filter(|&holder| heard(holder)) {
        return holder;
    }
    let own = cx.is_site().then_some(me);
    let mut sites: Vec<MemberId> = holder.into_iter().chain(own).chain(cx.settings.sites()).collect();
    let mut seen = BTreeSet::new();
    sites.retain(|site| seen.insert(*site));
    sites.get(turn % sites.len().max(1)).copied().unwrap_or(me)
}

fn is_armed(tickets: &Locals, ticket: &TicketName, token: Token) -> bool {
    tickets.get(ticket).is_some_and(|local| matches!(&local.state, State::Held(t) if t.terms.token == token))
}
