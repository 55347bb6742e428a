//! Cohorts: leases of this site that are renewed together (docs/dev/protocol.md, "Cohorts").

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec;

use litemap::LiteMap;
use sitegate_mutant::planted;
use sitegate_types::{Now, Span};

use super::countdown::Countdown;
use super::tenure::Tenure;
use crate::ids::{CohortId, MemberId, Nonce, TicketName, Token};
use crate::order::{Extension, Tickets};
use crate::touched::Touched;

/// The most leases in one cohort. Each join or leave copies the list, so it must stay short.
const MEMBERS_MAX: usize = 256;

/// All cohorts of this site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Cohorts {
    last: CohortId,
    of: BTreeMap<CohortId, Cohort>,
    /// The cohorts whose deadlines may have changed.
    pub(crate) touched: Touched,
}

/// Leases with the same E that the same acceptor processes support.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Cohort {
    pub(crate) expire: Span,
    pub(crate) renews_itself: bool,
    pub(crate) supporters: Supporters,
    /// The cohort's tickets, sorted by name.
    tickets: Tickets,
    /// For each acceptor whose listing has shown all of these tickets: the send time of the oldest page
    /// request.
    pub(crate) listed: BTreeMap<MemberId, Now>,
    pub(crate) countdown: Countdown,
    /// Whether some responsive member does not support these leases.
    pub(crate) lacks_support: bool,
}

/// The acceptors that support a lease, or a whole cohort.
pub(crate) type Supporters = LiteMap<MemberId, Shown>;

/// Since when an acceptor's mirror shows its support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Shown {
    /// The nonce of the acceptor's process.
    pub(crate) nonce: Nonce,
    /// The first state of the mirror that shows the support.
    pub(crate) since: u64,
}

impl Cohorts {
    pub(crate) fn get(&self, id: CohortId) -> Option<&Cohort> {
        self.of.get(&id)
    }

    pub(crate) fn get_mut(&mut self, id: CohortId) -> Option<&mut Cohort> {
        let cohort = self.of.get_mut(&id)?;
        self.touched.add_cohort(&cohort.tickets);
        Some(cohort)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (CohortId, &Cohort)> {
        self.of.iter().map(|(&id, cohort)| (id, cohort))
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut Cohort> {
        self.of.values_mut()
    }

    /// Adds a lease with these `supporters` to a matching cohort that has the same deadline. Starts a new
    /// cohort if no matching one has room.
    pub(crate) fn join(
        &mut self,
        ticket: &TicketName,
        tenure: &Tenure,
        supporters: &Supporters,
    ) -> Option<CohortId> {
        let has_room = |cohort: &Cohort| {
            cohort.tickets.len() < MEMBERS_MAX
                && (cohort.expire, cohort.renews_itself) == (tenure.expire, tenure.renews_itself)
                && same_processes(&cohort.supporters, supporters)
        };
        let mut none_has_room = true;
        for (&id, cohort) in self.of.iter_mut().filter(|(_, cohort)| has_room(cohort)) {
            none_has_room = false;
            if cohort.countdown == tenure.countdown || planted!(CohortJoinedEarly) {
                cohort.join(ticket, tenure.terms.token, supporters);
                return Some(id);
            }
        }
        none_has_room.then(|| self.begin(ticket, tenure, supporters))
    }

    fn begin(&mut self, ticket: &TicketName, tenure: &Tenure, supporters: &Supporters) -> CohortId {
        self.last.0 += 1;
        let cohort = Cohort {
            expire: tenure.expire,
            renews_itself: tenure.renews_itself,
            supporters: supporters.clone(),
            tickets: Tickets::new(vec![(ticket.clone(), tenure.terms.token)]),
            listed: BTreeMap::new(),
            countdown: tenure.countdown,
            lacks_support: false,
        };
        self.of.insert(self.last, cohort);
        self.last
    }

    /// Removes a lease from its cohort. Returns whether that has emptied the cohort.
    pub(crate) fn leave(&mut self, id: CohortId, ticket: &TicketName) -> bool {
        let Some(cohort) = self.of.get_mut(&id) else { return false };
        if let Ok(place) = cohort.place_of(ticket) {
            Arc::make_mut(&mut cohort.tickets).remove(place);
        }
        let over = cohort.tickets.is_empty();
        if over {
            self.of.remove(&id);
        }
        over
    }

    /// Removes and returns all cohorts.
    pub(crate) fn take_all(&mut self) -> BTreeMap<CohortId, Cohort> {
        core::mem::take(&mut self.of)
    }

    /// The countdown of a lease: its cohort's, if it is in one.
    pub(crate) fn countdown<'a>(&'a self, tenure: &'a Tenure) -> &'a Countdown {
        let cohort = tenure.cohort.and_then(|id| self.get(id));
        cohort.map_or(&tenure.countdown, |cohort| &cohort.countdown)
    }
}

impl Cohort {
    pub(crate) const fn tickets(&self) -> &Tickets {
        &self.tickets
    }

    /// Adds a lease with these `supporters`. Earlier listings may not cover it, so they are dropped.
    fn join(&mut self, ticket: &TicketName, token: Token, supporters: &Supporters) {
        self.supporters = raised(&self.supporters, supporters);
        self.listed.clear();
        if let Err(place) = self.place_of(ticket) {
            Arc::make_mut(&mut self.tickets).insert(place, (ticket.clone(), token));
        }
    }

    /// The order that sets the cohort's deadline.
    pub(crate) fn extension(&self, id: CohortId) -> Extension {
        let deadline = self.countdown.ordered();
        Extension { deadline, cohort: Some(id), tickets: Arc::clone(&self.tickets) }
    }

    /// The token under which `ticket` is in the cohort.
    pub(crate) fn token_of(&self, ticket: &TicketName) -> Option<Token> {
        self.place_of(ticket).ok().map(|place| self.tickets[place].1)
    }

    fn place_of(&self, ticket: &TicketName) -> Result<usize, usize> {
        self.tickets.binary_search_by(|(member, _)| member.cmp(ticket))
    }
}

/// Merges two sets of supporters, keeping for each the later of the two first states.
fn raised(supporters: &Supporters, others: &Supporters) -> Supporters {
    let since = |id: &MemberId| others.get(id).filter(|_| !planted!(CohortFloorKept)).map_or(0, |o| o.since);
    let both =
        |(id, shown): (&MemberId, &Shown)| (*id, Shown { since: shown.since.max(since(id)), ..*shown });
    supporters.iter().map(both).collect()
}

fn same_processes(some: &Supporters, others: &Supporters) -> bool {
    some.len() == others.len()
        && some.iter().zip(others).all(|((a, shown), (b, other))| a == b && shown.nonce == other.nonce)
}
