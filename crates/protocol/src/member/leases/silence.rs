//! Candidates that wait for a holder to fall silent. Its heartbeats put off their next look, without a walk through all that it holds.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Boot, Now, Span, Table};

use crate::ids::{MemberId, TicketName};
use crate::member::consensus::acceptor::Acceptor;
use crate::member::context::Context;
use crate::timer::Timer;

/// Tickets that are to be looked at so long after the last heartbeat of their holder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Silences {
    of: Table<TicketName, (MemberId, Span)>,
    by_site: BTreeMap<MemberId, BTreeSet<(Span, TicketName)>>,
}

impl Silences {
    /// What is awaited for `ticket` from now on. The site whose first look may have changed, if any has.
    fn set(&mut self, ticket: &TicketName, silence: Option<(MemberId, Span)>) -> Option<MemberId> {
        if self.of.get(ticket).copied() == silence {
            return None;
        }
        self.remove(ticket);
        let (site, span) = silence?;
        self.of.insert(ticket.clone(), (site, span));
        self.by_site.entry(site).or_default().insert((span, ticket.clone()));
        Some(site)
    }

    fn remove(&mut self, ticket: &TicketName) -> bool {
        let Some((site, span)) = self.of.remove(ticket) else { return false };
        if let Some(tickets) = self.by_site.get_mut(&site) {
            tickets.remove(&(span, ticket.clone()));
        }
        true
    }

    /// How long `site` may be silent before anything is looked at.
    fn first(&self, site: MemberId) -> Option<Span> {
        self.by_site.get(&site)?.first().map(|(span, _)| *span)
    }

    /// Takes out what is to be looked at once `site` has been silent for so long.
    pub(crate) fn take_due(&mut self, site: MemberId, silent: Span) -> Vec<TicketName> {
        let tickets = self.by_site.get(&site).into_iter().flatten();
        let due: Vec<TicketName> =
            tickets.take_while(|(span, _)| *span <= silent).map(|(_, ticket)| ticket.clone()).collect();
        for ticket in &due {
            self.remove(ticket);
        }
        due
    }

    /// Has `ticket` looked at after that much silence.
    pub(crate) fn watch(
        &mut self,
        cx: &mut Context,
        acceptor: &Acceptor,
        ticket: &TicketName,
        silence: Option<(MemberId, Span)>,
    ) {
        if let Some(site) = self.set(ticket, silence) {
            self.set_timer(cx, acceptor, site);
        }
    }

    pub(crate) fn set_timer(&mut self, cx: &mut Context, acceptor: &Acceptor, site: MemberId) {
        let timer = Timer::Silence(site);
        match self.first(site) {
            Some(span) => cx.timers.set_boot(timer, last_heartbeat(acceptor, site).plus(span)),
            None => cx.timers.cancel(&timer),
        }
    }

    /// Looks again at tickets that the heartbeats of their holder renew no more.
    pub(crate) fn look_at_unsupported(&mut self, cx: &mut Context, acceptor: &mut Acceptor, now: Now) {
        for ticket in acceptor.take_unsupported() {
            if !planted!(SilenceOfFormerHolder) && self.remove(&ticket) {
                cx.drive_soon(now, &ticket);
            }
        }
    }
}

/// When the last heartbeat of `site` arrived that renews anything; long ago if none does.
pub(crate) fn last_heartbeat(acceptor: &Acceptor, site: MemberId) -> Boot {
    acceptor.support().heartbeat_of(site).map_or(Boot(0), |heard| heard.boot)
}
