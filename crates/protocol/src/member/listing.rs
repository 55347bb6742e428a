//! What each acceptor supports for this site: mirrored from its votes, and asked for where that is not enough
//! (docs/dev/protocol.md, "Heartbeats").

use alloc::vec::Vec;

use sitegate_mutant::planted;
use smallvec::SmallVec;

use super::Member;
use super::peers::Peer;
use super::round::Round;
use crate::ids::{Ballot, MemberId, TicketName};
use crate::key::Key;
use crate::message::{Body, LIST_PAGE};
use crate::mirror::Listed;
use crate::support::Page;
use crate::value::Value;
use sitegate_types::Now;

impl Member {
    pub(super) fn ask_listing(&mut self, now: Now, from: MemberId) {
        let pause = self.cx.settings.timing.retry().times(2);
        let Some(peer) = self.cx.peers.get_mut(from) else { return };
        let Some(mirror) = &mut peer.mirror else { return };
        let recent = peer.list_asked.is_some_and(|at| now.boot.since(at) < pause);
        if mirror.is_listing() && recent {
            return;
        }
        mirror.begin_listing();
        peer.list_asked = Some(now.boot);
        self.ask_page(now, from, None);
    }

    /// The acceptor takes the question for a heartbeat, so it is bound by what bars those. The heartbeat before it serves as
    /// its number: counting from when that was sent is on the safe side.
    fn ask_page(&mut self, now: Now, from: MemberId, after: Option<TicketName>) {
        let barred = self.find_bar(now).is_some() && !planted!(ListAskWhileBarred);
        let seq = (!barred).then_some(self.pulse.seq());
        self.cx.send(from, Body::ListAsk { seq, after });
    }

    pub(super) fn on_listing(&mut self, now: Now, from: MemberId, seq: Option<u64>, page: Page) {
        let base = seq.and_then(|seq| self.answered(from, seq));
        let base = if planted!(ListingFromReceipt) { base.map(|_| now) } else { base };
        let next = page.entries.last().map(|(ticket, _)| ticket.clone());
        let unwanted: Vec<(TicketName, Ballot)> =
            page.entries.iter().filter(|(ticket, _)| !self.renews(ticket)).take(LIST_PAGE).cloned().collect();
        let peer = self.cx.peers.get_mut(from);
        let Some(mirror) = peer.and_then(|peer| peer.mirror.as_mut()) else { return };
        if !mirror.is_listing() {
            return;
        }
        let listed = mirror.page(page, base);
        let changed = mirror.take_changed();
        self.support_changed(&changed);
        match listed {
            Listed::More => self.ask_page(now, from, next),
            Listed::Done | Listed::Torn => {
                self.cohorts_listed(from);
                self.extend(now);
            }
        }
        if !unwanted.is_empty() {
            self.cx.send(from, Body::Forgo { tickets: unwanted });
        }
    }

    /// Whether this site counts, or may come to count, on support for `ticket`.
    fn renews(&self, ticket: &TicketName) -> bool {
        let tenure = self.tickets.get(ticket).and_then(|local| local.state.tenure());
        tenure.is_some() || self.proposer.round_for(ticket).is_some_and(Round::is_accepting)
    }

    /// Whoever is in a cohort, or concerns heartbeats no more, is not looked at again until something changes. Tells acceptors
    /// which tickets this site counts on no more: its heartbeats would keep others waiting for nothing.
    pub(super) fn settle_loose(&mut self) {
        let mut unused = Vec::new();
        for ticket in self.tickets.loose() {
            let tenure = self.tickets.get(&ticket).and_then(|local| local.state.tenure());
            let renewed = tenure.is_some_and(|tenure| tenure.cohort.is_some());
            if !self.renews(&ticket) {
                self.tickets.settle(&ticket);
                unused.push(ticket);
            } else if renewed {
                self.tickets.settle(&ticket);
            }
        }
        if unused.is_empty() {
            return;
        }
        for id in self.cx.settings.members.keys().copied().collect::<Vec<_>>() {
            self.forgo(id, &unused);
        }
    }

    /// Tells an acceptor which of these it supports in vain.
    fn forgo(&mut self, id: MemberId, unused: &[TicketName]) {
        let Some(mirror) = self.cx.peers.get_mut(id).and_then(|peer| peer.mirror.as_mut()) else { return };
        let listed = unused.iter().filter_map(|ticket| Some((ticket.clone(), mirror.ballot_of(ticket)?)));
        let listed: Vec<(TicketName, Ballot)> = listed.collect();
        for tickets in listed.chunks(LIST_PAGE) {
            mirror.change(tickets.iter().map(|(ticket, _)| (ticket.clone(), None)), false);
        }
        mirror.take_changed();
        for tickets in listed.chunks(LIST_PAGE) {
            self.cx.send(id, Body::Forgo { tickets: tickets.to_vec() });
        }
    }

    /// Tenures whose support has changed count for themselves, until a cohort fits them.
    fn support_changed(&mut self, tickets: &[TicketName]) {
        for ticket in tickets {
            let tenure = self.tickets.get_mut(ticket).and_then(|local| local.state.tenure_mut());
            if let Some(tenure) = tenure.filter(|_| !planted!(CohortNotLeft)) {
                self.cx.leave_cohort(ticket, tenure);
            }
        }
    }

    /// The acceptor has gone through all that it supports: whichever cohort was shown whole is renewed by that.
    fn cohorts_listed(&mut self, from: MemberId) {
        let Some(mirror) = self.cx.peers.get(from).and_then(Peer::current_mirror) else { return };
        let base = |ticket: &TicketName| {
            let tenure = self.tickets.get(ticket)?.state.tenure()?;
            mirror.listed_base(ticket, tenure.ballot)
        };
        for cohort in self.cx.cohorts.values_mut() {
            let supports = cohort.supporters.get(&from).is_some_and(|shown| shown.nonce == mirror.nonce());
            let bases = cohort.tickets().iter().map(|(ticket, _)| base(ticket));
            if supports && let Some(oldest) = bases.collect::<Option<Vec<_>>>().into_iter().flatten().min() {
                cohort.listed.insert(from, oldest);
            }
        }
    }

    /// Follows in the mirror of `from` what its accepts in one frame have changed.
    pub(super) fn mirror_accepts(&mut self, now: Now, from: MemberId, bodies: &[Body]) {
        let changes: SmallVec<[(TicketName, Option<Ballot>); 1]> = bodies
            .iter()
            .filter_map(|body| match body {
                Body::Accepted { key: Key::Ownership(ticket), ballot, .. } => {
                    let supported = self.is_supported_by_accept(ticket, *ballot)?;
                    Some((ticket.clone(), supported.then_some(*ballot)))
                }
                _ => None,
            })
            .collect();
        if changes.is_empty() {
            return;
        }
        let own = from == self.cx.me();
        let mirror = self.cx.peers.get_mut(from).and_then(|peer| peer.mirror.as_mut());
        let Some(mirror) = mirror else { return };
        let counts = mirror.change(changes, own);
        let changed = mirror.take_changed();
        self.support_changed(&changed);
        if counts {
            self.extend(now);
        }
    }

    /// Whether who accepts `ticket` at `ballot` supports this site for it; `None` if neither a tenure nor a round is at that ballot.
    fn is_supported_by_accept(&self, ticket: &TicketName, ballot: Ballot) -> Option<bool> {
        let tenure = self.tickets.get(ticket).and_then(|local| local.state.tenure());
        if tenure.is_some_and(|tenure| tenure.ballot == ballot) {
            return Some(true);
        }
        let round = self.proposer.round_for(ticket).filter(|round| round.ballot == ballot)?;
        let ownership = round.proposed().and_then(Value::ownership)?;
        Some(ownership.held().is_some_and(|tenancy| tenancy.site == self.cx.me()))
    }
}
