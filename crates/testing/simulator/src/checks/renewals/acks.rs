//! I7: every counted ack stood for a ticket that was supported at the ballot in force, and every base is the
//! time of a sending, never later. The check does not use the digests and mirrors by which members judge
//! acks. It reads the registers of the answering member when the answer leaves.

use std::ops::Range;
use std::sync::Arc;

use sitegate_protocol::{
    Ballot, Body, Deadline, Header, LeaseView, MemberStatus, Membership, Now, Ownership, Record, Register,
    Span, Takeover, TicketName, WithoutQuorum, majority,
};

use super::bases::{Base, Support};
use super::{Attempt, Justified, push, push_first};
use crate::node::Node;
use crate::world::World;

impl World {
    /// Records a body that leaves `i` for `to`, if it is a request for support or an answer.
    pub(crate) fn record_renewal(&mut self, i: usize, to: usize, header: &Header, body: &Body) {
        match body {
            Body::Heartbeat { seq } => {
                let now = self.nodes[i].now(self.time);
                let site = &mut self.checks.renewals.sites[i];
                site.begin(header.life.nonce);
                push_first(&mut site.heartbeats, *seq, now);
            }
            Body::ListAsk { seq: Some(seq), .. } => {
                let now = self.nodes[i].now(self.time);
                let site = &mut self.checks.renewals.sites[i];
                site.begin(header.life.nonce);
                push_first(&mut site.list_asks, *seq, now);
            }
            Body::Accept { key, ballot, attempt, .. } => {
                let Some(ticket) = self.checks.places.of_ownership(key) else { return };
                let at = self.nodes[i].now(self.time);
                let site = &mut self.checks.renewals.sites[i];
                site.begin(header.life.nonce);
                let attempts = &mut site.attempts[ticket];
                if !attempts.iter().rev().any(|a| a.ballot == *ballot && a.number == *attempt) {
                    let attempt = Attempt { ballot: *ballot, number: *attempt, at };
                    push(attempts, attempt);
                }
            }
            Body::Forgo { tickets } => {
                for (ticket, ballot) in tickets {
                    self.record_forgone(i, ticket, *ballot);
                }
            }
            // An ack that supports no ticket justifies nothing.
            Body::Ack { seq, support: 1.., .. } => {
                let site = &self.checks.renewals.sites[to];
                if let Some(base) = site.sent(&site.heartbeats, *seq, header) {
                    self.record_answer(i, to, 0..self.checks.places.len(), None, base);
                }
            }
            Body::Listing { seq: Some(seq), entries, .. } => {
                let site = &self.checks.renewals.sites[to];
                let Some(base) = site.sent(&site.list_asks, *seq, header) else { return };
                for (ticket, ballot) in entries {
                    let Some(t) = self.checks.places.of(ticket) else { continue };
                    self.record_answer(i, to, t..t + 1, Some(*ballot), base);
                }
            }
            Body::Accepted { key, ballot, attempt } => {
                let Some(t) = self.checks.places.of_ownership(key) else { return };
                let site = &self.checks.renewals.sites[to];
                let same = |a: &&Attempt| a.ballot == *ballot && a.number == *attempt;
                let base = site.attempts[t].iter().rev().find(same).map(|a| a.at);
                if let Some(base) = base.filter(|_| header.to.is_some() && header.to == site.nonce) {
                    self.record_answer(i, to, t..t + 1, Some(*ballot), base);
                }
            }
            _ => {}
        }
    }

    fn record_forgone(&mut self, i: usize, ticket: &TicketName, ballot: Ballot) {
        let Some(t) = self.checks.places.of(ticket) else { return };
        let site = &mut self.checks.renewals.sites[i];
        if !site.forgone[t].contains(&ballot) {
            push(&mut site.forgone[t], ballot);
            site.answers.iter_mut().for_each(|answers| answers.forgo(t, ballot));
        }
    }

    /// Records that acceptor `i` has written this record, so far only in memory.
    pub(crate) fn record_changed(&mut self, i: usize, record: &Record) {
        if let Record::Register(key, _) | Record::Purge(key) = record
            && let Some(t) = self.checks.places.of_ownership(key)
        {
            self.checks.renewals.changed(i, t);
        }
    }

    /// Records the answer of acceptor `by` to the message that `site` sent at `base`, for those of `tickets`
    /// that it supports. With `only`, just at that ballot.
    fn record_answer(
        &mut self,
        by: usize,
        site: usize,
        tickets: Range<usize>,
        only: Option<Ballot>,
        base: Now,
    ) {
        let Some(nonce) = self.nodes[by].process.as_ref().map(|p| p.member().life().nonce) else { return };
        let processes = [by, site].map(|i| self.nodes[i].generation);
        let look = |world: &Self, t| world.supports(by, site, t).map_or(Support::Lacking, Support::At);
        for t in tickets {
            let mut support = self.checks.renewals.sites[site].answers[by].support(t, processes);
            if support == Support::Unknown {
                support = look(self, t);
                self.checks.renewals.sites[site].answers[by].set_support(t, support);
            }
            debug_assert_eq!(support, look(self, t), "a register has changed unseen");
            if let Support::At(ballot) = support
                && only.is_none_or(|only| only == ballot)
            {
                self.checks.renewals.sites[site].answers[by].add(t, Base { nonce, ballot, base });
            }
        }
    }

    /// The ballot at which acceptor `by` now supports `site` for ticket `t`. Its vote must be for a lease of
    /// the site's running process that was not forgone, and its promise must be that site's own, on disk and
    /// in memory.
    fn supports(&self, by: usize, site: usize, t: usize) -> Option<Ballot> {
        let key = self.checks.places.ownership(t);
        let durable = supported(self.nodes[by].disk.durable.registers.get(&key)?, &self.nodes[site])?;
        let in_memory =
            || supported(self.nodes[by].process.as_ref()?.member().register_of(&key)?, &self.nodes[site]);
        let is_forgone = self.checks.renewals.sites[site].forgone[t].contains(&durable);
        (!is_forgone && (by == site || in_memory() == Some(durable))).then_some(durable)
    }

    /// Records a site's support for its own lease. It counts as an immediate answer at every event while the
    /// site's own vote stands, until another register is on its disk. It is recorded on demand, and before it
    /// ends.
    pub(crate) fn record_own(&mut self, i: usize, t: usize) {
        if self.nodes[i].is_site() {
            self.record_answer(i, i, t..t + 1, None, self.checks.renewals.now(i));
        }
    }

    /// Checks that any new deadline for ticket `t` is justified by answers that the site was sent.
    ///
    /// `superseded` are deadlines that the same step ordered and then replaced.
    pub(crate) fn check_lease(&mut self, i: usize, t: usize, lease: &LeaseView, superseded: &[Deadline]) {
        let in_force = (lease.ballot, lease.expire);
        let before = self.checks.renewals.sites[i].leases[t].filter(|before| before.token == lease.token);
        let known = before.is_some_and(|b| {
            b.ordered == lease.ordered && b.fencing_until == lease.fencing_until && b.in_force[0] == in_force
        });
        if known && superseded.is_empty() {
            return;
        }
        self.record_own(i, t);
        let previous = before.map_or(in_force, |b| b.in_force[usize::from(b.in_force[0] == in_force)]);
        // A sole voter chooses and counts its lease in one step, before its vote is durable; it acts only
        // afterwards.
        let is_alone = self.voters_of(self.members_at(i).as_deref()) == 1;
        if before.is_none_or(|b| b.in_force[0] != in_force) && !is_alone {
            self.check_chosen(i, &self.checks.places.ownership(t), lease.ballot, "renews");
        }
        let mut latest = before.map_or(lease.ordered, |b| b.latest);
        let old = before.map(|b| (b.ordered, b.fencing_until));
        let mut under_it = before.filter(|b| b.in_force[0] == in_force).map(|b| b.under_it);
        let deadlines = superseded.iter().copied().chain([lease.ordered]).chain(lease.fencing_until);
        for deadline in deadlines {
            let before = old.iter().flat_map(|(ordered, until)| until.iter().chain([ordered]));
            let justified =
                before.chain(under_it.iter().flatten()).any(|known| deadline.no_later_than(*known));
            if !justified && !is_alone && !self.may_renew_itself(i, t, lease.ballot) {
                self.check_deadline(i, t, deadline, old.map(|(ordered, _)| ordered), [in_force, previous]);
            }
            latest = latest.later(deadline);
            under_it = Some(match under_it {
                Some([older, newer]) if deadline.no_later_than(newer) => [older, newer],
                Some([_, newer]) => [newer, deadline],
                None => [deadline; 2],
            });
        }
        let under_it = under_it.unwrap_or([lease.ordered; 2]);
        let ordered = lease.ordered;
        let fencing_until = lease.fencing_until;
        let in_force = [in_force, previous];
        let justified = Justified { token: lease.token, ordered, fencing_until, latest, under_it, in_force };
        self.checks.renewals.sites[i].leases[t] = Some(justified);
    }

    /// I23: whether a site of one node has chosen terms without a deadline at `ballot`, and has proposed none
    /// with a deadline since. A new incarnation has a new ballot.
    fn may_renew_itself(&self, i: usize, t: usize, ballot: Ballot) -> bool {
        let runs = self
            .plan
            .settings
            .tickets
            .get(self.checks.places.name(t))
            .is_some_and(|it| it.without_quorum != WithoutQuorum::Stop);
        let since = self
            .checks
            .proposals
            .newest_first(&self.checks.places.ownership(t))
            .take_while(|(at, _)| *at >= ballot);
        let own = since.filter(|(at, _)| at.is_of(self.nodes[i].id));
        runs && !self.plan.faults.disks
            && own
                .filter_map(|(_, value)| value.ownership()?.held())
                .all(|tenancy| tenancy.takeover == Takeover::Confirmed && !tenancy.has_deadline)
    }

    /// The members in the epoch of `i`; `None` if they have never changed.
    pub(crate) fn members_at(&self, i: usize) -> Option<Arc<Membership>> {
        let members = self.nodes[i].process.as_ref()?.member().membership()?;
        let known = self.checks.seen[i].members.clone().filter(|known| **known == *members);
        known.or_else(|| Some(Arc::new(members.clone())))
    }

    fn voters_of(&self, membership: Option<&Membership>) -> usize {
        membership.map_or(self.nodes.len(), |all| all.with_status(MemberStatus::Voter).count())
    }

    /// Checks that on each clock, `deadline` is allowed by a majority's answers or is no later than the one
    /// that was ordered `before`.
    fn check_deadline(
        &mut self,
        i: usize,
        t: usize,
        deadline: Deadline,
        before: Option<Deadline>,
        in_force: [(Ballot, Span); 2],
    ) {
        // One frame can complete a lease by the old voters, and then begin a new epoch.
        let epochs = [self.members_at(i), self.checks.seen[i].members.clone()];
        let is_over = deadline.has_passed(self.checks.renewals.now(i));
        let mut is_allowed = |terms, members| {
            let majority = majority(self.voters_of(members));
            let ends =
                self.ends(i, t, terms, members).map(|end| before.map_or(end, |before| end.later(before)));
            ends.filter(|end| deadline.no_later_than(*end)).nth(majority - 1).is_some()
        };
        if !is_over
            && !epochs.iter().any(|it| in_force.into_iter().any(|terms| is_allowed(terms, it.as_deref())))
        {
            let ends = in_force.map(|terms| self.ends(i, t, terms, epochs[0].as_deref()).collect::<Vec<_>>());
            let what = format!(
                "{:?} counts on {} until {deadline:?}; what was answered for it at {in_force:?} allows {ends:?}",
                self.nodes[i].id,
                self.checks.places.name(t)
            );
            self.checks.violate("I7", self.time, what);
        }
    }

    /// The latest end that the lease can have by each acceptor that has answered: its base, plus E(1−ρ).
    fn ends(
        &mut self,
        i: usize,
        t: usize,
        (ballot, expire): (Ballot, Span),
        members: Option<&Membership>,
    ) -> impl Iterator<Item = Deadline> {
        let process = self.nodes[i].process.as_ref();
        let span = self.plan.settings.timing.drift.at_most(expire);
        self.checks.renewals.sites[i].answers.iter_mut().zip(&self.nodes).filter_map(
            move |(answers, node)| {
                // The answers of an acceptor's earlier incarnation do not count once a later one is known.
                let member = process?.member();
                let votes = members.is_none_or(|all| all.status(node.id) == Some(MemberStatus::Voter));
                let life = member.life_of(node.id).filter(|_| votes)?;
                Some(Deadline::after(answers.find(t, life.nonce, ballot)?.base, span))
            },
        )
    }
}

/// The ballot at which `register` supports the running process of `site`.
fn supported(register: &Register, site: &Node) -> Option<Ballot> {
    let accepted = register.accepted().filter(|a| !a.adopted && register.promised().is_of(site.id))?;
    let tenancy = accepted.value.ownership().and_then(Ownership::held).filter(|t| t.site == site.id)?;
    let life = site.process.as_ref()?.member().life();
    (tenancy.incarnation == life.incarnation).then_some(accepted.ballot)
}
