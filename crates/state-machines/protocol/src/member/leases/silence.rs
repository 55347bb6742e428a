//! Candidates that wait for a holder to fall silent. One timer per holder lets each heartbeat postpone all of
//! its tickets at once.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Boot, Now, Span, Table};

use crate::ids::{MemberId, TicketName};
use crate::member::consensus::acceptor::Acceptor;
use crate::member::context::Context;
use crate::timer::Timer;

/// The tickets to drive once their holder has sent no heartbeat for a given time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Silences {
    of: Table<TicketName, (MemberId, Span)>,
    by_site: BTreeMap<MemberId, BTreeSet<(Span, TicketName)>>,
}

impl Silences {
    /// Sets the silence that `ticket` waits for. Returns the site whose timer may need an update.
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

    /// The shortest silence of `site` that any ticket waits for.
    fn first(&self, site: MemberId) -> Option<Span> {
        self.by_site.get(&site)?.first().map(|(span, _)| *span)
    }

    /// Removes and returns the tickets that are due after `site` has been `silent` for this long.
    pub(crate) fn take_due(&mut self, site: MemberId, silent: Span) -> Vec<TicketName> {
        let tickets = self.by_site.get(&site).into_iter().flatten();
        let due: Vec<TicketName> =
            tickets.take_while(|(span, _)| *span <= silent).map(|(_, ticket)| ticket.clone()).collect();
        for ticket in &due {
            self.remove(ticket);
        }
        due
    }

    /// Schedules `ticket` to be driven after that `silence`.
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

    /// Drives the waiting tickets that their holder's heartbeats no longer renew.
    pub(crate) fn look_at_unsupported(&mut self, cx: &mut Context, acceptor: &mut Acceptor, now: Now) {
        for ticket in acceptor.take_unsupported() {
            if !planted!(SilenceOfFormerHolder) && self.remove(&ticket) {
                cx.drive_soon(now, &ticket);
            }
        }
    }
}

/// When the last renewing heartbeat of `site` arrived, or time zero.
pub(crate) fn last_heartbeat(acceptor: &Acceptor, site: MemberId) -> Boot {
    acceptor.support().heartbeat_of(site).map_or(Boot(0), |heard| heard.boot)
}
