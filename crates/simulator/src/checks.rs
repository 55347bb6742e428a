//! The observer: sees true time, every process that runs, every commit and every frame, and knows the invariants of
//! docs/dev/protocol.md. It looks at disks and registers itself; of what a member says it believes only what it is about
//! to act on.
//!
//! What it has seen is kept here and in `ballots`, `renewals`, `standing` and `wishes`; none of these knows the world. The
//! invariants are methods of the world: in the files below these, and in the other ones.

pub(crate) mod backing;
pub(crate) mod ballots;
mod changes;
mod claims;
mod dependencies;
mod events;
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
mod wishes;

use std::collections::{BTreeMap, BTreeSet};

use sitegate_protocol::{Deadline, LeaseView, Now, TicketName, TicketView, Token};
use sitegate_types::Table;

use crate::clock::{Clocks, Time};
use crate::plan::Plan;

use ballots::{Choices, Proposals};
use places::Places;
use renewals::Renewals;
use standing::Standings;
use starts::Starts;
use voters::Memberships;
use wishes::Wishes;

/// What the observer has seen.
pub(crate) struct Checks {
    violation: Option<Violation>,
    places: Places,
    /// By node.
    seen: Vec<Seen>,
    /// The newest tenure under which something was started.
    newest: Table<TicketName, (Token, usize)>,
    proposals: Proposals,
    choices: Choices,
    renewals: Renewals,
    standings: Standings,
    starts: Starts,
    pub(crate) wishes: Wishes,
    pub(crate) members: Memberships,
    /// Manual tickets that somebody has granted without asking the other sites: they may run at two.
    pub(crate) unasked: BTreeSet<TicketName>,
    /// What operators have vouched for.
    pub(crate) attested: BTreeMap<TicketName, Token>,
    /// What happens, happens to an old machine whose disk was cloned: another has its name.
    pub(crate) haunted: bool,
    pub(crate) tenures: u64,
    pub(crate) losses: u64,
    /// In scenes alone: to look at that costs more than all other checks together.
    pub(crate) shown: Option<Shown>,
    n: usize,
}

/// What a reader of each member would have been shown so far; the process that showed it comes first.
pub(crate) type Shown = BTreeMap<usize, (u64, BTreeMap<TicketName, TicketView>)>;

/// A site's right to run a ticket's resources.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hold {
    pub(crate) token: Token,
    pub(crate) deadline: Deadline,
    /// The true time at which its deadline passes.
    pub(crate) end: Time,
    receipted: bool,
}

/// Of which process of one machine everything was looked at, and what is to be looked at again.
#[derive(Default)]
struct Seen {
    process: u64,
    /// The clocks of the machine run at other rates now: rights end at other times.
    clocks_changed: bool,
    /// Tickets that are fenced to be given up.
    fencing: BTreeSet<usize>,
    /// The newest bases of its process when those were last looked at.
    bases: Vec<Option<Now>>,
    /// By ticket, as all that follows: what its process said of the lease when it was last asked.
    leases: Vec<Option<LeaseView>>,
    /// The span in which it may hold it.
    holds: Vec<Option<Hold>>,
    /// The latest deadline that its fence daemon has acknowledged, of the newest tenure.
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
    /// Its number, as in docs/dev/protocol.md.
    pub invariant: &'static str,
    /// When, in nanoseconds of true time.
    pub at_ns: u64,
    /// What was seen.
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
            wishes: Wishes::default(),
            members: Memberships::default(),
            unasked: BTreeSet::new(),
            attested: BTreeMap::new(),
            haunted: false,
            tenures: 0,
            losses: 0,
            shown: None,
            n,
        }
    }

    /// The formation is set up again: ballots and commands begin afresh, while tokens and rights to run go on.
    pub(crate) fn begin_formation(&mut self, plan: &Plan) {
        let old = std::mem::replace(self, Self::new(plan));
        (self.violation, self.seen, self.newest, self.unasked) =
            (old.violation, old.seen, old.newest, old.unasked);
        (self.tenures, self.losses, self.shown) = (old.tenures, old.losses, old.shown);
        self.seen.iter_mut().for_each(|seen| seen.leases.fill(None));
    }

    /// Tokens need not be above those of an earlier formation: its sites have had no time to tell of their receipts.
    pub(crate) fn excuse_tokens(&mut self) {
        self.newest = Table::new();
    }

    /// The fence daemon of `i` tells of a deadline.
    fn acknowledged(&mut self, i: usize, ticket: Option<usize>, token: Token, deadline: Deadline) {
        let Some(t) = ticket else { return };
        match &mut self.seen[i].acknowledged[t] {
            Some((newest, latest)) if *newest == token => *latest = latest.later(deadline),
            Some((newest, _)) if *newest > token => {}
            older => *older = Some((token, deadline)),
        }
    }

    pub(crate) const fn is_violated(&self) -> bool {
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

    /// Rights of `i` end at other true times now.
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
