//! Orders that extend leases, and the fence daemon's word about them (docs/dev/protocol.md, "Deadlines").

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Member;
use super::countdown::Countdown;
use super::tenure::Tenure;
use super::ticket::{Stage, State};
use crate::ids::{CohortId, TicketName, Token};
use crate::order::{Extension, Order, Tickets};
use sitegate_types::{Deadline, Now};

/// What is to have other deadlines.
#[derive(Default)]
struct Extensions {
    cohorts: Vec<CohortId>,
    /// Tenures that are in no cohort, by the deadline that they are to have.
    loose: BTreeMap<(u64, u64), Extension>,
}

impl Extensions {
    fn add(&mut self, deadline: Deadline, ticket: &TicketName, token: Token) {
        let group = self.loose.entry((deadline.boot.0, deadline.raw.0));
        let group =
            group.or_insert_with(|| Extension { deadline, cohort: None, tickets: Tickets::default() });
        Arc::make_mut(&mut group.tickets).push((ticket.clone(), token));
    }
}

impl Member {
    /// Orders later deadlines for all tenures whose bases allow it.
    pub(super) fn extend(&mut self, now: Now) {
        if !self.fence.is_up() {
            return;
        }
        let mut due = Extensions { cohorts: self.cx.extend_cohorts(now), ..Extensions::default() };
        for ticket in self.tickets.loose() {
            self.extend_loose(now, &ticket, &mut due);
        }
        self.order_all(due);
    }

    /// The same for one ticket, where nothing has changed for others.
    pub(super) fn extend_ticket(&mut self, now: Now, ticket: &TicketName) {
        if self.fence.is_up() {
            let mut due = Extensions::default();
            self.extend_loose(now, ticket, &mut due);
            self.order_all(due);
        }
    }

    /// Extends a tenure that is in no cohort.
    fn extend_loose(&mut self, now: Now, ticket: &TicketName, due: &mut Extensions) {
        let Some(state) = self.tickets.get(ticket).map(|local| &local.state) else { return };
        if matches!(state, State::Leaving(.., Stage::Fencing)) {
            return self.cx.drive_soon(now, ticket); // no deadman to extend: its lease is looked at instead
        }
        let tenure = state.tenure().filter(|tenure| tenure.countdown.is_armed() && tenure.cohort.is_none());
        let Some(deadline) = tenure.and_then(|tenure| self.cx.next_deadline(now, ticket, tenure)) else {
            return;
        };
        let tenure = self.tickets.get_mut(ticket).and_then(|local| local.state.tenure_mut());
        if let Some(tenure) = tenure {
            tenure.countdown.order(deadline);
            due.add(deadline, ticket, tenure.terms.token);
        }
    }

    fn order_all(&mut self, due: Extensions) {
        if due.cohorts.is_empty() && due.loose.is_empty() {
            return; // as for most answers
        }
        let of = |id: CohortId| self.cx.cohorts.get(id).map(|cohort| cohort.extension(id));
        let cohorts = due.cohorts.into_iter().filter_map(of);
        let all: Vec<Extension> = cohorts.chain(due.loose.into_values()).collect();
        self.cx.order(Order::Extend(all), None);
    }

    /// Has the fence daemon speak: orders once more what it has not taken, as the request that bore it may have failed, and what
    /// is in force. While its silence bars heartbeats no answer to one leads to another order.
    pub(super) fn extend_again(&mut self, now: Now) {
        if !self.fence.is_up() {
            return;
        }
        let again = |countdown: &Countdown| {
            let (ordered, in_force) = (countdown.ordered(), countdown.deadline());
            let deadline = if ordered.has_passed(now) { in_force } else { ordered };
            (!deadline.has_passed(now) && !in_force.has_passed(now)).then_some(deadline)
        };
        let mut due = Extensions::default();
        let cohorts = self.cx.cohorts.iter().filter_map(|(id, cohort)| Some((id, again(&cohort.countdown)?)));
        for (id, deadline) in cohorts.collect::<Vec<_>>() {
            if let Some(cohort) = self.cx.cohorts.get_mut(id) {
                cohort.countdown.order(deadline);
                due.cohorts.push(id);
            }
        }
        for ticket in self.tickets.loose() {
            let state = self.tickets.get(&ticket).map(|local| &local.state);
            let state = state.filter(|state| !matches!(state, State::Leaving(.., Stage::Fencing)));
            let tenure = state.and_then(State::tenure).filter(|tenure| tenure.cohort.is_none());
            let Some(tenure) = tenure.filter(|tenure| tenure.countdown.is_armed()) else { continue };
            if let Some(deadline) = again(&tenure.countdown) {
                due.add(deadline, &ticket, tenure.terms.token);
            }
        }
        self.order_all(due);
    }

    /// The fence daemon's word about deadlines. Whatever is being fenced is extended no more.
    pub(super) fn on_extended(&mut self, now: Now, taken: &[Extension], refused: &[(TicketName, Token)]) {
        for (ticket, token) in refused {
            let tenure = self.tickets.get_mut(ticket).and_then(|local| local.state.tenure_mut());
            if let Some(tenure) = tenure.filter(|t| t.terms.token == *token) {
                self.cx.leave_cohort(ticket, tenure);
            }
        }
        for Extension { deadline, cohort, tickets } in taken {
            if let Some(id) = cohort {
                self.cx.cohort_extended(*id, *deadline);
                continue;
            }
            for (ticket, token) in tickets.iter() {
                self.on_own_deadline(now, ticket, *token, *deadline);
            }
        }
    }

    /// The fence daemon has taken over the deadline of a tenure by itself.
    fn on_own_deadline(&mut self, now: Now, ticket: &TicketName, token: Token, deadline: Deadline) {
        let Some(state) = self.tickets.get_mut(ticket).map(|local| &mut local.state) else { return };
        let is_held = matches!(state, State::Held(_));
        let is_meant = |tenure: &&mut Tenure| {
            tenure.terms.token == token && tenure.countdown.is_armed() && tenure.cohort.is_none()
        };
        if let Some(tenure) = state.tenure_mut().filter(is_meant) {
            tenure.countdown.acknowledge(deadline);
            if is_held {
                self.cx.join_cohort(ticket, tenure);
            }
        }
        self.cx.drive_soon(now, ticket);
    }
}
