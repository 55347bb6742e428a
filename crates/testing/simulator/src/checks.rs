//! The observer, which checks the invariants of docs/dev/protocol.md. It sees true time, every running
//! process, every commit and every frame. It reads disks and registers itself, and takes from a member only
//! the state that the member is about to act on.
//!
//! Its records are kept here and in `ballots`, `renewals`, `standing` and `desired_states`, none of which
//! knows the world. The invariants are methods of the world, in the other files of this module.

pub(crate) mod backing;
pub(crate) mod ballots;
mod changes;
mod claims;
mod dependencies;
mod desired_states;
mod events;
mod hand_back;
mod holds;
mod looks;
mod places;
pub(crate) mod progress;
mod renewals;
mod reports;
mod shown;
mod standing;
mod starts;
mod voters;

use std::collections::{BTreeMap, BTreeSet};

use sitegate_protocol::{Deadline, LeaseView, MemberId, Now, TicketName, TicketView, Token};
use sitegate_types::Table;

use crate::clock::{Clocks, Time};
use crate::plan::Plan;

use ballots::{Choices, Proposals};
use desired_states::DesiredStates;
use places::Places;
use renewals::Renewals;
use standing::Standings;
use starts::Starts;
use voters::Memberships;

/// The observer's records.
pub struct Checks {
    violation: Option<Violation>,
    places: Places,
    /// The records for each node.
    seen: Vec<Seen>,
    /// For each ticket, the newest lease under which a resource was started.
    newest: Table<TicketName, (Token, usize)>,
    proposals: Proposals,
    choices: Choices,
    renewals: Renewals,
    standings: Standings,
    starts: Starts,
    pub(crate) desired_states: DesiredStates,
    pub members: Memberships,
    /// Manual tickets that were granted without asking the other sites, and so may run at two.
    pub(crate) unasked: BTreeSet<TicketName>,
    /// For each ticket, the newest token that an operator has attested.
    pub attested: BTreeMap<TicketName, Token>,
    /// The versions of intents that a holder has written for an automatic move, and when each was first seen.
    moves: BTreeMap<(TicketName, u64), (Time, Option<MemberId>)>,
    /// Whether the current event happens to an old machine whose disk was cloned, while another has its name.
    pub haunted: bool,
    pub(crate) tenures: u64,
    pub(crate) losses: u64,
    /// The check of snapshots. Only scenes run it, because it costs more than all other checks together.
    pub shown: Option<Shown>,
    n: usize,
}

/// For each member, its process and the tickets that a reader would have been shown so far.
pub type Shown = BTreeMap<usize, (u64, BTreeMap<TicketName, TicketView>)>;

/// A site's right to run a ticket's resources.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hold {
    pub(crate) token: Token,
    pub(crate) deadline: Deadline,
    /// The true time at which the lease's deadline passes.
    pub(crate) end: Time,
    receipted: bool,
}

/// The observer's records for one process of one machine, and the tickets to check again.
#[derive(Default)]
struct Seen {
    process: u64,
    /// Whether the machine's clocks have changed their rates, so that its leases end at other true times.
    clocks_changed: bool,
    /// The members before the current event.
    members: Option<std::sync::Arc<sitegate_protocol::Membership>>,
    /// Tickets that are fenced to be given up.
    fencing: BTreeSet<usize>,
    /// The process's newest bases at the last check.
    bases: Vec<Option<Now>>,
    /// The process's view of each ticket's lease at the last check. This and the next fields are indexed by
    /// ticket.
    leases: Vec<Option<LeaseView>>,
    /// The period in which the site may hold each ticket.
    holds: Vec<Option<Hold>>,
    /// The latest deadline that the fence daemon has acknowledged for the newest lease.
    acknowledged: Vec<Option<(Token, Deadline)>>,
    /// The lease that its fence daemon has published last; it may have been withdrawn since.
    published: Vec<Option<(Token, Deadline)>>,
}

impl Seen {
    fn new(tickets: usize) -> Self {
        Self {
            leases: vec![None; tickets],
            holds: vec![None; tickets],
            acknowledged: vec![None; tickets],
            published: vec![None; tickets],
            ..Self::default()
        }
    }
}

/// A broken invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant's number, as in docs/dev/protocol.md.
    pub invariant: &'static str,
    /// The true time of the violation, in nanoseconds.
    pub at_ns: u64,
    /// A description of the violation.
    pub what: String,
}

impl Checks {
    pub(crate) fn new(plan: &Plan) -> Self {
        let n = plan.members.len();
        Self {
            violation: None,
            places: Places::new(plan),
            seen: (0..n).map(|_| Seen::new(plan.tickets.len())).collect(),
            newest: Table::new(),
            proposals: Proposals::default(),
            choices: Choices::default(),
            renewals: Renewals::new(n, plan.tickets.len()),
            standings: Standings::new(n),
            starts: Starts::default(),
            desired_states: DesiredStates::default(),
            members: Memberships::default(),
            unasked: BTreeSet::new(),
            attested: BTreeMap::new(),
            moves: BTreeMap::new(),
            haunted: false,
            tenures: 0,
            losses: 0,
            shown: None,
            n,
        }
    }

    /// Resets the checks for a formation that is set up again. Ballots and commands start afresh, while
    /// tokens and rights to run continue.
    pub(crate) fn begin_formation(&mut self, plan: &Plan) {
        let old = std::mem::replace(self, Self::new(plan));
        self.violation = old.violation;
        self.seen = old.seen;
        self.newest = old.newest;
        self.unasked = old.unasked;
        self.tenures = old.tenures;
        self.losses = old.losses;
        self.shown = old.shown;
        self.seen.iter_mut().for_each(|seen| seen.leases.fill(None));
    }

    /// Lets tokens be lower than those of an earlier formation, whose sites had no time to report their
    /// receipts.
    pub fn excuse_tokens(&mut self) {
        self.newest = Table::new();
    }

    /// Records that the fence daemon of `i` has acknowledged a deadline.
    fn acknowledged(&mut self, i: usize, ticket: Option<usize>, token: Token, deadline: Deadline) {
        let Some(t) = ticket else { return };
        match &mut self.seen[i].acknowledged[t] {
            Some((newest, latest)) if *newest == token => *latest = latest.later(deadline),
            Some((newest, _)) if *newest > token => {}
            older => *older = Some((token, deadline)),
        }
    }

    pub const fn is_violated(&self) -> bool {
        self.violation.is_some()
    }

    pub(crate) fn violate(&mut self, invariant: &'static str, time: Time, what: String) {
        if self.violation.is_none() {
            self.violation = Some(Violation { invariant, at_ns: time, what });
        }
    }

    pub(crate) fn take_violation(&mut self) -> Option<Violation> {
        self.violation.take()
    }

    /// Records that the leases of `i` now end at other true times.
    pub(crate) fn clocks_changed(&mut self, i: usize, clocks: Clocks, time: Time) {
        self.seen[i].clocks_changed = true;
        for hold in self.seen[i].holds.iter_mut().flatten().filter(|hold| hold.end > time) {
            hold.end = clocks.when_passed(hold.deadline).max(time);
        }
    }

    /// The last right of `i` to `ticket`.
    pub(crate) fn hold(&self, i: usize, ticket: &TicketName) -> Option<Hold> {
        self.seen[i].holds[self.places.of(ticket)?]
    }

    /// The newest token under which `ticket` was started.
    pub(crate) fn newest_token(&self, ticket: &TicketName) -> Option<Token> {
        self.newest.get(ticket).map(|(token, _)| *token)
    }

    /// Machine `i` has a new member, which owes nothing for the one before.
    pub(crate) fn installed(&mut self, i: usize) {
        self.standings.installed(i);
    }
}
