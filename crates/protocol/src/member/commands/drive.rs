//! What is to be done for commands at any moment.

use alloc::vec::Vec;

use sitegate_mutant::planted;

use super::{Commands, Pending, Stage};
use crate::command::{Command, CommandId, CommandRefusal, Done, Reply};
use crate::ids::{MemberId, TicketName, Token};
use crate::key::Key;
use crate::member::context::Context;
use crate::member::locals::Locals;
use crate::member::proposer::Proposer;
use crate::member::round::Aim;
use crate::member::ticket::State;
use crate::message::{Body, RequestId};
use crate::refusal::Refusal;
use crate::timer::Timer;
use crate::value::{Intent, Wanted};
use sitegate_types::Now;

/// How long a site may take to say whether it would take a ticket, on top of its check, in round trips.
const WILLING_WITHIN: u64 = 8;

impl Commands {
    /// Does whatever is to be done for all commands now.
    pub(in crate::member) fn drive_all(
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

    pub(in crate::member) fn drive(
        &mut self,
        cx: &mut Context,
        proposer: &mut Proposer,
        tickets: &Locals,
        now: Now,
        id: CommandId,
    ) {
        if let Some(Pending { stage: Stage::Vouching { id: request, since }, .. }) = self.pending.get(&id) {
            let (request, since) = (*request, *since);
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
    pub(in crate::member) fn awaiting(&self, ticket: &TicketName) -> Vec<CommandId> {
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
        let (ticket, site, id) = (ticket.clone(), *site, *id);
        let is_late = |check| now.since_at_most(*since) > retry.times(WILLING_WITHIN).plus(check);
        // The other site's check is not known here. Finding the longest of ours takes a walk through all tickets.
        let longest = || cx.settings.local.values().filter_map(|local| local.check).max().unwrap_or_default();
        if is_late(cx.check_within(&ticket)) && is_late(longest()) {
            return self.answer(cx, command, Reply::Refused(CommandRefusal::Unreachable(site)));
        }
        if asked.is_none_or(|at| now.boot.since(at) >= retry) {
            *asked = Some(now.boot);
            cx.send(site, Body::Willing { ticket, id });
        }
    }

    /// A site has said whether it would take a ticket. Returns the command that can go on.
    pub(in crate::member) fn on_willingness(
        &mut self,
        cx: &mut Context,
        from: MemberId,
        ticket: &TicketName,
        request: RequestId,
        refusal: Option<Refusal>,
    ) -> Option<CommandId> {
        let asked = |pending: &Pending| match (&pending.command, &pending.stage) {
            (Command::Move(t, site), Stage::Asking { id, .. }) => {
                t == ticket && *site == from && *id == request
            }
            _ => false,
        };
        let (&id, pending) = self.pending.iter_mut().find(|(_, pending)| asked(pending))?;
        if let Some(refusal) = refusal {
            self.answer(cx, id, Reply::Refused(CommandRefusal::Unwilling(from, refusal)));
            return None;
        }
        pending.stage = Stage::Writing([Key::Intent(ticket.clone())].into());
        Some(id)
    }

    /// The answer to a command that waits for a site to hold a ticket, once there is one.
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
        // A majority may have known more when the wish was written than this member does yet.
        let held = cx.ownership(ticket).held().filter(|t| cx.is_chosen(&key) && is_news(t.token));
        if let Some(tenancy) = held {
            let lives = if tenancy.site == cx.me() {
                is_armed(tickets, ticket, tenancy.token)
            } else {
                // A holder that died may stand in the register for all of its lease.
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

    /// Whether `intent` is a later wish than the one that command `id` wrote, and takes back what it asked for.
    pub(super) fn is_overruled(&self, id: CommandId, intent: Option<&Intent>) -> bool {
        let Some(pending) = self.pending.get(&id) else { return false };
        let (Some(wrote), Some(intent)) = (&pending.wrote, intent) else { return false };
        intent.version > wrote.version
            && match pending.command {
                Command::Grant(..) | Command::Move(..) => intent.wanted != wrote.wanted || intent.paused,
                Command::Revoke(_) | Command::Forget(_) => intent.wanted != Wanted::Revoked,
                Command::Pause(_) => !intent.paused,
                _ => false,
            }
    }
}

fn is_armed(tickets: &Locals, ticket: &TicketName, token: Token) -> bool {
    tickets.get(ticket).is_some_and(|local| matches!(&local.state, State::Held(t) if t.terms.token == token))
}
