//! Candidates that wait for a holder to fall silent. Its heartbeats put off their next look, without a walk through all that it holds.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::ids::{MemberId, TicketName};
use sitegate_types::{Span, Table};

/// Tickets that are to be looked at so long after the last heartbeat of their holder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Silences {
    of: Table<TicketName, (MemberId, Span)>,
    by_site: BTreeMap<MemberId, BTreeSet<(Span, TicketName)>>,
}

impl Silences {
    /// What is awaited for `ticket` from now on. The site whose first look may have changed, if any has.
    pub(super) fn set(&mut self, ticket: &TicketName, silence: Option<(MemberId, Span)>) -> Option<MemberId> {
        if self.of.get(ticket).copied() == silence {
            return None;
        }
        self.remove(ticket);
        let (site, span) = silence?;
        self.of.insert(ticket.clone(), (site, span));
        self.by_site.entry(site).or_default().insert((span, ticket.clone()));
        Some(site)
    }

    pub(super) fn remove(&mut self, ticket: &TicketName) -> bool {
        let Some((site, span)) = self.of.remove(ticket) else { return false };
        if let Some(tickets) = self.by_site.get_mut(&site) {
            tickets.remove(&(span, ticket.clone()));
        }
        true
    }

    /// How long `site` may be silent before anything is looked at.
    pub(super) fn first(&self, site: MemberId) -> Option<Span> {
        self.by_site.get(&site)?.first().map(|(span, _)| *span)
    }

    /// Takes out what is to be looked at once `site` has been silent for so long.
    pub(super) fn take_due(&mut self, site: MemberId, silent: Span) -> Vec<TicketName> {
        let tickets = self.by_site.get(&site).into_iter().flatten();
        let due: Vec<TicketName> =
            tickets.take_while(|(span, _)| *span <= silent).map(|(_, ticket)| ticket.clone()).collect();
        for ticket in &due {
            self.remove(ticket);
        }
        due
    }
}
