//! Publishes snapshots of the member's durable state. The cost depends only on the changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use sitegate_assess::Snapshot;
use sitegate_protocol::{Attributes, Member, MemberId, Now, Table, TicketName, TicketView};
use tokio::sync::watch;

use super::burst::Burst;
use super::handle::Published;

/// Builds and publishes snapshots.
#[derive(Debug)]
pub(super) struct Publisher {
    /// The state as of the last [`Publisher::freeze`].
    latest: Snapshot,
    /// The tickets that may have changed since the last freeze.
    changed: Table<TicketName>,
    /// Tickets whose fencing fails.
    failing: BTreeSet<TicketName>,
    readers: watch::Sender<Option<Arc<Snapshot>>>,
    /// The changed attributes of tickets at this member's site.
    changed_attributes: Vec<(TicketName, Arc<Attributes>)>,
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
                changed_attributes: Vec::new(),
                burst: Burst::default(),
            },
            reader,
        )
    }

    /// Records the tickets that the member's last event has changed.
    pub(super) fn handled(&mut self, member: &Member) {
        member.changed().for_each(|ticket| _ = self.changed.insert(ticket.clone(), ()));
    }

    /// Whether the fence daemon answered as of the last freeze.
    pub(super) const fn was_fence_up(&self) -> bool {
        self.latest.view.fence_up
    }

    /// Records whether fencing `ticket` fails.
    pub(super) fn fencing(&mut self, ticket: &TicketName, fails: bool) {
        let news = if fails { self.failing.insert(ticket.clone()) } else { self.failing.remove(ticket) };
        if news {
            self.changed.insert(ticket.clone(), ());
        }
    }

    /// Takes the state that is about to be committed as the content of the next publication.
    pub(super) fn freeze(&mut self, member: &Member) {
        self.latest.view = member.view();
        let before = self.latest.position;
        self.latest.position += 1;
        self.burst.count(self.changed.len());
        let mut news = false;
        for (ticket, ()) in std::mem::take(&mut self.changed) {
            let view = member.ticket_view(&ticket);
            let changed_attributes = logged_at(&view, self.latest.view.me);
            if changed_attributes.is_some()
                && changed_attributes
                    != self.latest.ticket(&ticket).and_then(|view| logged_at(view, self.latest.view.me))
            {
                self.changed_attributes.extend(
                    changed_attributes
                        .map(|changed_attributes| (ticket.clone(), Arc::clone(changed_attributes))),
                );
            }
            news |= self.latest.put(&ticket, view, self.failing.contains(&ticket));
        }
        if !news {
            self.latest.position = before;
        }
    }

    /// The attributes at this site that have changed since the last call.
    pub(super) fn take_attributes(&mut self) -> Vec<(TicketName, Arc<Attributes>)> {
        std::mem::take(&mut self.changed_attributes)
    }

    /// Publishes the frozen state, once it is durable.
    pub(super) fn publish(&mut self, now: Now) {
        self.latest.at = now;
        self.readers.send_replace(Some(Arc::new(self.latest.clone())));
    }
}

fn logged_at(view: &TicketView, site: MemberId) -> Option<&Arc<Attributes>> {
    view.attributes.iter().find(|(of, _)| *of == site).map(|(_, changed_attributes)| changed_attributes)
}
