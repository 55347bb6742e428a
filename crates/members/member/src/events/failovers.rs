//! Ties the live failovers of a group's tickets to the first one, so that receivers get one message.

use std::collections::BTreeMap;

use sitegate_api::{Event, EventKind};
use sitegate_protocol::{Dependencies, TicketName, Token};

use super::downtime;

/// By a group's head: its lease, and the id of the first failover under that lease.
#[derive(Debug, Default)]
pub(crate) struct Failovers(BTreeMap<TicketName, (Token, String)>);

impl Failovers {
    /// Sets `part_of` if `event` is a further failover of its group. `lease_of` has a ticket's current lease.
    pub(crate) fn tie(
        &mut self,
        event: &mut Event,
        dependencies: &Dependencies,
        lease_of: impl Fn(&TicketName) -> Token,
    ) {
        let ticket = event.ticket.as_deref().and_then(|name| TicketName::new(name).ok());
        let Some(ticket) =
            ticket.filter(|it| event.kind == EventKind::FailedOver && dependencies.involves(it))
        else {
            return;
        };
        let head = dependencies.head(&ticket);
        let lease = lease_of(head);
        match self.0.get(head).filter(|(token, _)| *token == lease && *head != ticket) {
            Some((_, first)) => drop(event.part_of.get_or_insert_with(|| first.clone())),
            None => {
                self.0.insert(head.clone(), (lease, event.id.clone()));
                if !dependencies.followers(head).is_empty() {
                    mark_as_part(event);
                }
            }
        }
    }
}

/// Clients also wait for the group's other tickets, of which no message tells.
fn mark_as_part(event: &mut Event) {
    if let Some(own) = event.transfer.as_mut().and_then(|it| it.downtime.as_mut()) {
        let what = event.text.trim_suffix(&downtime::clause(Some(*own))).to_owned();
        own.at_least = true;
        event.text = what + &downtime::clause(Some(*own));
    }
}

#[cfg(test)]
mod tests {
    use sitegate_api::{Downtime, Transfer};
    use sitegate_protocol::Needs;

    use super::*;

    #[test]
    fn a_group_has_one_failover_for_each_lease_of_its_head() {
        let name = |text| TicketName::new(text).unwrap();
        let with = |leader| Needs { with: Some(name(leader)), ..Needs::default() };
        let groups = Dependencies::new([(name("files"), with("db")), (name("web"), with("files"))]).unwrap();
        let mut failovers = Failovers::default();
        let mut part_of = |ticket: &str, lease| {
            let event =
                Event::new(format!("{ticket}:{lease}"), String::new(), EventKind::FailedOver, String::new());
            let mut event = Event { ticket: Some(ticket.into()), ..event };
            failovers.tie(&mut event, &groups, |_| Token(lease));
            event.part_of
        };
        assert_eq!([part_of("db", 1), part_of("other", 1)], [None, None]);
        assert_eq!([part_of("files", 1), part_of("web", 1)], [Some("db:1".into()), Some("db:1".into())]);
        // A follower has failed, and the head has left in an orderly way.
        assert_eq!([part_of("files", 2), part_of("web", 2)], [None, Some("files:2".into())]);

        let downtime = Some(Downtime { before_ms: 1000, ms: 4200, at_least: false });
        let event = Event::new(
            String::new(),
            String::new(),
            EventKind::FailedOver,
            "db failed over; down for 4.2 s".into(),
        );
        let mut event = Event {
            ticket: Some("db".into()),
            transfer: Some(Transfer { downtime, ..Transfer::default() }),
            ..event
        };
        failovers.tie(&mut event, &groups, |_| Token(3));
        assert_eq!(event.text, "db failed over; down for at least 4.2 s");
    }
}
