//! Publishes how the member stands: what is durable, at the cost of what has changed.

use std::collections::BTreeSet;
use std::sync::Arc;

use sitegate_assess::Snapshot;
use sitegate_protocol::{Attributes, Member, MemberId, Now, Table, TicketName, TicketView};
use tokio::sync::watch;

use super::burst::Burst;
use super::handle::Published;

/// See the module.
#[derive(Debug)]
pub(super) struct Publisher {
    /// As of the last [`Publisher::freeze`].
    latest: Snapshot,
    /// What may have changed since.
    changed: Table<TicketName>,
    /// Tickets whose fencing fails.
    failing: BTreeSet<TicketName>,
    readers: watch::Sender<Option<Arc<Snapshot>>>,
    /// What is said about tickets at this member's site, as far as that was news.
    said: Vec<(TicketName, Arc<Attributes>)>,
    pub(super) burst: Burst,
}

impl Publisher {
    pub(super) fn new(member: &Member, now: Now) -> (Self, Published) {
        let (readers, reader) = watch::channel(None);
        let latest = Snapshot::new(member.view(), now);
        let changed = member.tickets().into_iter().map(|ticket| (ticket, ())).collect();
        (
            Self {
                latest,
                changed,
                failing: BTreeSet::new(),
                readers,
                said: Vec::new(),
                burst: Burst::default(),
            },
            reader,
        )
    }

    /// The member has handled an event.
    pub(super) fn handled(&mut self, member: &Member) {
        member.changed().for_each(|ticket| _ = self.changed.insert(ticket.clone(), ()));
    }

    /// Whether the fence daemon answered as of the last freeze.
    pub(super) const fn was_fence_up(&self) -> bool {
        self.latest.view.fence_up
    }

    /// Fencing `ticket` fails, or has succeeded.
    pub(super) fn fencing(&mut self, ticket: &TicketName, fails: bool) {
        let news = if fails { self.failing.insert(ticket.clone()) } else { self.failing.remove(ticket) };
        if news {
            self.changed.insert(ticket.clone(), ());
        }
    }

    /// What has been handled so far is about to be durable: from here on it is what the next publication shows.
    pub(super) fn freeze(&mut self, member: &Member) {
        self.latest.view = member.view();
        let before = self.latest.position;
        self.latest.position += 1;
        self.burst.count(self.changed.len());
        let mut news = false;
        for (ticket, ()) in std::mem::take(&mut self.changed) {
            let view = member.ticket_view(&ticket);
            let said = said_at(&view, self.latest.view.me);
            if said.is_some()
                && said != self.latest.ticket(&ticket).and_then(|view| said_at(view, self.latest.view.me))
            {
                self.said.extend(said.map(|said| (ticket.clone(), Arc::clone(said))));
            }
            news |= self.latest.put(&ticket, view, self.failing.contains(&ticket));
        }
        if !news {
            self.latest.position = before;
        }
    }

    /// What is said anew since this was asked last.
    pub(super) fn take_said(&mut self) -> Vec<(TicketName, Arc<Attributes>)> {
        std::mem::take(&mut self.said)
    }

    /// It is durable.
    pub(super) fn publish(&mut self, now: Now) {
        self.latest.at = now;
        self.readers.send_replace(Some(Arc::new(self.latest.clone())));
    }
}

fn said_at(view: &TicketView, site: MemberId) -> Option<&Arc<Attributes>> {
    view.attributes.iter().find(|(of, _)| *of == site).map(|(_, said)| said)
}
