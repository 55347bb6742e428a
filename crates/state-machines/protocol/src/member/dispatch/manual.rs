//! Handles the messages and fence events of manual tickets.

use sitegate_types::{Arming, Now};

use crate::command::{CommandRefusal, Errand, Reply};
use crate::ids::{MemberId, Nonce, TicketName};
use crate::member::Member;
use crate::member::leases::ticket::Local;
use crate::member::manual::claims;
use crate::member::manual::state::{ManualStage, Requester};
use crate::message::{Body, RequestId};
use crate::order::FenceEvent;
use crate::ownership::Ownership;

impl Member {
    /// Handles a request to take or release a manual ticket.
    pub(super) fn on_entrust(
        &mut self,
        now: Now,
        caller: Requester,
        ticket: &TicketName,
        errand: Errand,
        turn: Option<RequestId>,
    ) {
        let (from, nonce, id) = caller;
        if !self.cx.is_site() || !self.cx.settings.is_manual(ticket) {
            let reply = Reply::Refused(CommandRefusal::NotManual);
            return self.cx.reply(from, nonce, Body::Entrusted { id, reply });
        }
        let (mut site, tickets) = self.manual_site();
        site.on_entrust(now, ticket, tickets.or_default(ticket), caller, errand, turn);
    }

    /// Handles a fence event if it concerns a manual ticket. Returns whether it did.
    pub(super) fn on_manual_fence(&mut self, now: Now, event: &FenceEvent) -> bool {
        let (FenceEvent::Armed(Arming { resource: ticket, .. })
        | FenceEvent::Ready(Arming { resource: ticket, .. })
        | FenceEvent::ArmRefused(ticket, _)
        | FenceEvent::Started(ticket, ..)
        | FenceEvent::Stopped(ticket, ..)
        | FenceEvent::Receipt(ticket, _)) = event
        else {
            return false;
        };
        let is_manual = claims::is_manual_here(&self.cx, ticket, self.tickets.get(ticket));
        if is_manual {
            let (mut site, tickets) = self.manual_site();
            site.on_fence(now, ticket, tickets.or_default(ticket), event);
        }
        is_manual
    }

    /// Answers another site's question whether this site holds a manual ticket. Returns false if the ticket
    /// is not manual here.
    pub(super) fn answer_manual(
        &mut self,
        from: MemberId,
        nonce: Nonce,
        ticket: &TicketName,
        id: RequestId,
    ) -> bool {
        let is_manual = claims::is_manual_here(&self.cx, ticket, self.tickets.get(ticket));
        if is_manual {
            let (mut site, tickets) = self.manual_site();
            site.on_question(from, nonce, ticket, tickets.or_default(ticket), id);
        }
        is_manual
    }

    /// Handles another site's answer whether it holds a manual ticket. Returns false if this site had not
    /// asked.
    pub(super) fn told_manual(
        &mut self,
        now: Now,
        from: MemberId,
        ticket: &TicketName,
        id: RequestId,
        ownership: &Ownership,
        is_leased: bool,
    ) -> bool {
        let (mut site, tickets) = self.manual_site();
        let is_asking = |local: &Local| matches!(local.manual.stage, ManualStage::Asking { .. });
        tickets.get(ticket).is_some_and(is_asking)
            && site.on_reply(now, from, ticket, tickets.or_default(ticket), id, ownership, is_leased)
    }
}
