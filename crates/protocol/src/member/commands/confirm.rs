//! A command asks for ownership rounds: they confirm its wish (docs/dev/protocol.md, "Confirming a command").

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use sitegate_mutant::planted;

use super::{Commands, Pending, Question, Stage};
use crate::command::{Command, CommandId, CommandRefusal, Done, Reply};
use crate::ids::{MemberId, TicketName};
use crate::member::context::Context;
use crate::message::{Body, RequestId};
use crate::ownership::Ownership;
use crate::value::{Intent, StandbyMode};
use sitegate_types::{Now, Span};

impl Commands {
    pub(super) fn drive_settling(&mut self, cx: &mut Context, now: Now, command: CommandId) {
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

    pub(in crate::member) fn on_settled(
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
        if let (Command::Revoke(_) | Command::Forget(_), Some(site)) = (&pending.command, claimant) {
            // It is a manual ticket by that site's file, or was until lately: no majority ends that.
            return self.answer(cx, id, Reply::Refused(CommandRefusal::ClaimedBy(site)));
        }
        let holder = ownership.held().map(|t| t.site);
        let version = pending.wrote.as_ref().map_or(0, |wrote| wrote.version);
        let known = intent.is_some_and(|intent| intent.version >= version);
        let holds = match pending.command {
            Command::Revoke(_) | Command::Forget(_) => holder.is_none() && known,
            Command::Pause(_) => known,
            Command::Standby(site, StandbyMode::Vacate) => holder != Some(site),
            _ => true,
        };
        let Stage::Settling(open) = &mut pending.stage else { return };
        if !holds {
            return; // asked again after a while
        }
        open.remove(ticket);
        if open.is_empty() {
            let done = match pending.command {
                Command::Revoke(_) | Command::Forget(_) => Done::Free(ownership),
                _ => Done::Wish,
            };
            self.answer(cx, id, Reply::Done(done));
        }
        self.soon(cx, now);
    }
}

impl Pending {
    /// Whether it has asked lately, and there is nothing to do but wait. A standby may be taken back meanwhile.
    pub(super) fn awaits_answers(&self, now: Now, again: Span) -> bool {
        let Stage::Settling(open) = &self.stage else { return false };
        !matches!(self.command, Command::Standby(..))
            && !open.values().any(|question| question.is_due(now, again))
    }
}

impl Question {
    fn is_due(&self, now: Now, again: Span) -> bool {
        self.asked.is_none_or(|at| now.boot.since(at) >= again)
    }
}

/// Whom to ask for an ownership round: the holder as long as it is heard, else every site in turn.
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
    let own = Some(me).filter(|_| cx.is_site());
    let mut sites: Vec<MemberId> = holder.into_iter().chain(own).chain(cx.settings.sites()).collect();
    let mut seen = BTreeSet::new();
    sites.retain(|site| seen.insert(*site));
    sites.get(turn % sites.len().max(1)).copied().unwrap_or(me)
}
