//! The observer's record of every site's renewals and their answers, by which deadlines are judged.

mod acks;
mod bases;

use std::collections::VecDeque;

use sitegate_protocol::{Ballot, Deadline, Header, Nonce, Now, Span, Token};

use bases::{Bases, Support};

/// How many sendings of one process are remembered, and of each ticket's proposals. It is more than a member
/// itself keeps.
const SENDINGS_MAX: usize = 128;

/// The observer's record of every site's renewals and their answers.
pub(super) struct Renewals {
    sites: Vec<Site>,
}

/// One site's running process, and the answers that justify its leases.
struct Site {
    nonce: Option<Nonce>,
    /// When the site last handled an event.
    handled: Now,
    heartbeats: VecDeque<(u64, Now)>,
    /// When it first asked for a listing, by the number that the questions carried.
    list_asks: VecDeque<(u64, Now)>,
    /// The sendings of proposals, by ticket.
    attempts: Vec<VecDeque<Attempt>>,
    /// The answers, by acceptor.
    answers: Vec<Bases>,
    /// The ballots that the site has asked acceptors to forgo, by ticket.
    forgone: Vec<VecDeque<Ballot>>,
    /// The justified lease of each ticket, of this process or an earlier one.
    leases: Vec<Option<Justified>>,
}

/// One sending of a proposal.
#[derive(Clone)]
struct Attempt {
    ballot: Ballot,
    number: u32,
    at: Now,
}

/// A lease of which every deadline so far was found to be justified.
#[derive(Clone, Copy)]
struct Justified {
    token: Token,
    ordered: Deadline,
    fencing_until: Option<Deadline>,
    /// The latest deadline on each clock. While E shrinks and a clock changes its rate, one deadline may be
    /// later than another on one clock only.
    latest: Deadline,
    /// The latest two deadlines under the value in force. A fence daemon that comes back reports an earlier
    /// one, and may acknowledge a later one after that.
    under_it: [Deadline; 2],
    /// The value in force, and the one before. One event may use both.
    in_force: [(Ballot, Span); 2],
}

impl Renewals {
    pub(super) fn new(n: usize, tickets: usize) -> Self {
        let site = || Site {
            nonce: None,
            handled: Now::default(),
            heartbeats: VecDeque::new(),
            list_asks: VecDeque::new(),
            attempts: vec![VecDeque::new(); tickets],
            answers: vec![Bases::new(tickets); n],
            forgone: vec![VecDeque::new(); tickets],
            leases: vec![None; tickets],
        };
        Self { sites: (0..n).map(|_| site()).collect() }
    }

    pub(super) fn handled(&mut self, i: usize, now: Now) {
        self.sites[i].handled = now;
    }

    /// The clocks of site `i` in the event that it has just handled.
    pub(super) fn now(&self, i: usize) -> Now {
        self.sites[i].handled
    }

    /// Records that the ownership register of `ticket` changes at acceptor `by`, in its memory or on its
    /// disk.
    pub(super) fn changed(&mut self, by: usize, ticket: usize) {
        self.sites.iter_mut().for_each(|site| site.answers[by].set_support(ticket, Support::Unknown));
    }

    /// The latest deadline that acks have justified for the lease `token` of site `i`.
    pub(super) fn latest(&self, i: usize, ticket: usize, token: Token) -> Option<Deadline> {
        let lease = self.sites[i].leases[ticket].filter(|lease| lease.token == token)?;
        Some(lease.latest)
    }
}

impl Site {
    fn begin(&mut self, nonce: Nonce) {
        if self.nonce == Some(nonce) {
            return;
        }
        self.nonce = Some(nonce);
        self.heartbeats.clear();
        self.list_asks.clear();
        self.attempts.iter_mut().for_each(VecDeque::clear);
        self.forgone.iter_mut().for_each(VecDeque::clear);
        self.answers.fill(Bases::new(self.leases.len()));
    }

    /// When the site first sent the message with this number that `header` answers.
    fn sent(&self, sendings: &VecDeque<(u64, Now)>, seq: u64, header: &Header) -> Option<Now> {
        let sent = sendings.iter().rev().find(|(s, _)| *s == seq).map(|(_, at)| *at);
        sent.filter(|_| header.to.is_some() && header.to == self.nonce)
    }
}

fn push<T>(queue: &mut VecDeque<T>, item: T) {
    if queue.len() == SENDINGS_MAX {
        queue.pop_front();
    }
    queue.push_back(item);
}

fn push_first(sendings: &mut VecDeque<(u64, Now)>, seq: u64, at: Now) {
    if sendings.back().is_none_or(|(last, _)| *last < seq) {
        push(sendings, (seq, at));
    }
}
