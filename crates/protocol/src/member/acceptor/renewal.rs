//! Heartbeats as the acceptor hears them: they renew what it supports for a site (docs/dev/protocol.md, "Heartbeats").

use sitegate_mutant::planted;

use super::Acceptor;
use crate::ids::{Ballot, MemberId, Nonce, TicketName};
use crate::member::context::Context;
use crate::message::Body;
use crate::support::Page;
use sitegate_types::Now;

impl Acceptor {
    pub(in crate::member) fn on_heartbeat(
        &mut self,
        cx: &mut Context,
        now: Now,
        from: MemberId,
        nonce: Nonce,
        seq: u64,
    ) {
        let Some(life) = cx.peers.life_of(from) else { return };
        let support = self.support.heartbeat(from, life.incarnation, now).0;
        let chosen = cx.memory.chosen_digest();
        cx.reply(from, nonce, Body::Ack { seq, support, chosen, clock: now.boot });
    }

    /// The question for a page is a heartbeat itself, if it has the number of one.
    pub(in crate::member) fn on_list_ask(
        &mut self,
        cx: &mut Context,
        now: Now,
        from: MemberId,
        nonce: Nonce,
        seq: Option<u64>,
        after: Option<TicketName>,
    ) {
        let Some(life) = cx.peers.life_of(from) else { return };
        if seq.is_some() && !planted!(ListAskRenewsNothing) {
            self.support.heartbeat(from, life.incarnation, now);
        }
        let Page { entries, digest, last } = self.support.page(from, after.as_ref());
        cx.reply(from, nonce, Body::Listing { seq, after, entries, support: digest.0, last });
    }

    /// `site` counts on these no more.
    pub(in crate::member) fn on_forgo(&mut self, site: MemberId, tickets: &[(TicketName, Ballot)]) {
        self.support.forgo(site, tickets);
    }

    /// Everything up to step `serial` is durable.
    pub(in crate::member) fn committed(&mut self, serial: u64) {
        self.support.committed(serial);
    }
}
