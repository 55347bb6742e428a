//! Whether each group could fail over, at what loss, and within its objectives.

use std::time::Duration;

use sitegate_api::recovery::{Availability, DataLoss, GroupState, Objectives, shortfall};
use sitegate_api::{Condition, Loss, ProblemId};
use sitegate_protocol::{MemberId, Now, TicketName};

use crate::facts::Facts;
use crate::outlook::Outlook;
use crate::settle::{Obstacle, Outcome, Start};
use crate::snapshot::{Snapshot, Ticket};
use crate::symptom::{Folded, Symptom};
use crate::{databases, replication};

/// A standby's backlog lengthens the forecast for a moment.
const GRACE: Duration = Duration::from_secs(5);
/// There is no forecast during a move, or while the standby is away.
const LINGER: Duration = Duration::from_secs(30);

impl Facts<'_> {
    /// The site that would take `ticket` over, if need be with an operator's word.
    fn successor(&self, ticket: &TicketName) -> Option<MemberId> {
        match self.failover(ticket)?.1 {
            Outcome::Starts(Start { site, is_unready: false, .. }) => Some(site),
            Outcome::Nowhere(why) => match why.root() {
                Obstacle::Unconfirmed { successor, .. } => Some(*successor),
                _ => None,
            },
            _ => None,
        }
    }

    /// The tickets of a group that a site holds.
    fn held_with<'s>(&'s self, head: &'s TicketName) -> impl Iterator<Item = (&'s TicketName, &'s Ticket)> {
        let group = self.settings.dependencies.with_followers(head);
        group.filter_map(|name| {
            Some((name, self.ticket(name).filter(|it| it.view.ownership.held().is_some())?))
        })
    }
}

fn loss(ticket: &Ticket, successor: Option<MemberId>) -> DataLoss {
    if !databases::has_data(ticket) && !replication::has_data(ticket) {
        return DataLoss::NoData;
    }
    let bound = ticket.view.ownership.held().zip(successor).and_then(|(tenancy, site)| {
        databases::loss(ticket, tenancy, site).or_else(|| replication::loss(ticket, tenancy, site))
    });
    bound.map_or(DataLoss::Unknown, |Loss { at_most_ms, at_most_bytes }| DataLoss::AtMost {
        bytes: at_most_bytes.unwrap_or(0),
        ms: at_most_ms.unwrap_or(0),
    })
}

impl Outlook {
    /// The state of the group whose first ticket is `head`.
    #[must_use]
    pub fn group_state(&self, snapshot: &Snapshot, head: &TicketName) -> GroupState {
        let facts = self.facts(snapshot);
        let without_forecast = |availability| GroupState { availability, ..GroupState::default() };
        let is_handed_back = facts.ticket(head).is_some_and(|it| it.handed_back().is_some());
        match self.condition(&facts, head) {
            _ if is_handed_back || !self.is_informed(snapshot) => return GroupState::default(),
            None => return without_forecast(Availability::Off),
            Some(Condition::Down) => return without_forecast(Availability::Down),
            Some(Condition::Healthy | Condition::Degraded) => {}
            Some(_) => return GroupState::default(),
        }
        let (mut failover_loss, mut move_loss, mut is_protected) = (DataLoss::NoData, DataLoss::NoData, true);
        for (name, ticket) in facts.held_with(head) {
            let successor = facts.successor(name);
            let own = loss(ticket, successor);
            let is_complete =
                matches!(own, DataLoss::AtMost { .. }) && !replication::is_unchecked_after_stop(ticket);
            failover_loss = failover_loss.and(own);
            move_loss = move_loss.and(if is_complete { DataLoss::NOTHING } else { own });
            is_protected &= successor.is_some();
        }
        let availability = match is_protected {
            _ if self.prospects.settings.is_manual(head) => Availability::Manual,
            true => Availability::Protected,
            false => Availability::Unprotected,
        };
        GroupState { availability, failover_loss, move_loss }
    }

    /// The groups at this site whose forecast exceeds their objectives. One that cannot fail over has another problem.
    #[must_use]
    pub fn objectives_at_risk(
        &self,
        snapshot: &Snapshot,
        groups: &[(TicketName, Objectives)],
        now: Now,
    ) -> Vec<Symptom> {
        let (facts, me) = (self.facts(snapshot), self.prospects.settings.me);
        let is_here = |head: &TicketName| {
            facts.ticket(head).and_then(|it| it.view.ownership.held()).is_some_and(|it| it.site == me)
        };
        let mut found = Folded::default();
        for (head, objectives) in groups.iter().filter(|(head, _)| is_here(head)) {
            let state = self.group_state(snapshot, head);
            let within_ms =
                facts.held_with(head).filter_map(|(name, _)| facts.forecast(name, now)?.within_ms).max();
            if state.availability == Availability::Protected
                && let Some(text) =
                    shortfall(head.as_str(), *objectives, within_ms, Some(state.failover_loss))
            {
                found.add(|| {
                    Symptom::new(ProblemId::ObjectiveAtRisk, text)
                        .of_ticket(head)
                        .after(GRACE)
                        .lingering(LINGER)
                });
            }
        }
        found.into_symptoms().collect()
    }
}
