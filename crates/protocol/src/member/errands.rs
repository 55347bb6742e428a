//! Commands about manual tickets, on their way to the site that they are about: nobody else can take the ticket or give it up
//! (docs/dev/protocol.md, "Manual tickets").

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use super::context::Context;
use crate::command::{CommandId, CommandRefusal, Errand, Reply};
use crate::ids::{MemberId, TicketName};
use crate::message::{Body, RequestId};
use crate::timer::Timer;
use sitegate_types::{Boot, Now};

/// How often a site is asked that does not answer.
const ASKED_MAX: u32 = 3;

/// Those that were given here.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Errands {
    of: BTreeMap<CommandId, Entrusted>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Entrusted {
    id: RequestId,
    ticket: TicketName,
    to: MemberId,
    errand: Errand,
    /// What comes after it.
    then: VecDeque<(MemberId, Errand)>,
    /// How often, and when last.
    asked: u32,
    at: Boot,
    /// What the site has said last: then it answers.
    turn: Option<RequestId>,
}

impl Errands {
    /// Has sites do something about `ticket`, one after the other.
    pub(super) fn begin(
        &mut self,
        cx: &mut Context,
        now: Now,
        command: CommandId,
        ticket: TicketName,
        mut then: VecDeque<(MemberId, Errand)>,
    ) {
        let Some((to, errand)) = then.pop_front() else { return };
        let id = cx.request_id();
        let entrusted = Entrusted { id, ticket, to, errand, then, asked: 0, at: Boot(0), turn: None };
        self.of.insert(command, entrusted);
        self.run(cx, now);
    }

    /// Whoever gave the command no longer waits. What a site has begun it brings to an end, and a ticket that is on its way arrives.
    pub(super) fn abandon(&mut self, command: CommandId) {
        let on_its_way = |entrusted: &Entrusted| {
            entrusted.errand == Errand::GiveUp && !entrusted.then.is_empty() && entrusted.turn.is_some()
        };
        if !self.of.get(&command).is_some_and(on_its_way) {
            self.of.remove(&command);
        }
    }

    /// Asks, and asks again: the same errand is done once.
    pub(super) fn run(&mut self, cx: &mut Context, now: Now) {
        let pause = cx.asks_again();
        let mut lost = Vec::new();
        for (command, entrusted) in &mut self.of {
            if entrusted.asked > 0 && now.boot < entrusted.at.plus(pause) {
                continue;
            }
            if entrusted.asked >= ASKED_MAX && entrusted.turn.is_none() {
                lost.push((*command, entrusted.to));
                continue;
            }
            (entrusted.asked, entrusted.at) = (entrusted.asked.saturating_add(1), now.boot);
            entrusted.ask(cx);
        }
        for (command, site) in lost {
            self.of.remove(&command);
            cx.out.answer(command, Reply::Refused(CommandRefusal::Unreachable(site)));
        }
        if let Some(next) = self.of.values().map(|entrusted| entrusted.at.plus(pause)).min() {
            cx.timers.set_boot(Timer::Errands, next);
        }
    }

    /// The site is ready for one. If it was before, another errand has come since, and this one may have been done.
    pub(super) fn on_turn(&mut self, cx: &mut Context, from: MemberId, id: RequestId, turn: RequestId) {
        let Some((command, entrusted)) = self.find(from, id) else { return };
        match entrusted.turn {
            None => {
                entrusted.turn = Some(turn);
                entrusted.ask(cx);
            }
            Some(before) if before == turn => {}
            Some(_) => {
                self.of.remove(&command);
                cx.out.answer(command, Reply::Refused(CommandRefusal::Overruled));
            }
        }
    }

    /// The site has said what became of one.
    pub(super) fn on_entrusted(
        &mut self,
        cx: &mut Context,
        now: Now,
        from: MemberId,
        id: RequestId,
        reply: Reply,
    ) {
        let Some((command, entrusted)) = self.find(from, id) else { return };
        if matches!(reply, Reply::Done(_)) && !entrusted.then.is_empty() {
            let (ticket, then) = (entrusted.ticket.clone(), core::mem::take(&mut entrusted.then));
            return self.begin(cx, now, command, ticket, then);
        }
        self.of.remove(&command);
        cx.out.answer(command, reply);
    }

    fn find(&mut self, to: MemberId, id: RequestId) -> Option<(CommandId, &mut Entrusted)> {
        let mut of = self.of.iter_mut();
        let (command, entrusted) = of.find(|(_, entrusted)| (entrusted.id, entrusted.to) == (id, to))?;
        Some((*command, entrusted))
    }
}

impl Entrusted {
    fn ask(&self, cx: &mut Context) {
        let Self { id, ticket, to, errand, turn, .. } = self.clone();
        cx.send(to, Body::Entrust { ticket, id, errand, turn });
    }
}
