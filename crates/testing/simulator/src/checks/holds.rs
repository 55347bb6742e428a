//! I1, I2, I3, I9 and I12: the holders, the running resources, and the deadman's deadlines.

use std::collections::BTreeMap;

use sitegate_deadman::{Changes, Lease, Leases};
use sitegate_protocol::{
    Arming, Deadline, Extension, FenceEvent, LeaseView, Now, Order, Table, Takeover, TicketName, Token,
};
use sitegate_sans_io::fence::FenceReply;
use sitegate_types::Name;

use super::Hold;
use crate::clock::Time;
use crate::fence_request::Request;
use crate::world::World;

impl World {
    /// Checks I1 and I12 after any action of a member that may concern ticket `t`.
    pub(super) fn check_hold(&mut self, i: usize, t: usize, lease: &LeaseView) {
        let node = &self.nodes[i];
        let ticket = self.checks.places.name(t);
        let Some(process) = &node.process else { return };
        let published = node.fence.leases.get(ticket).map(|lease| (lease.token, lease.deadline));
        if let Err(broken) = process.member().check_ticket(ticket) {
            self.checks.violate(broken.number, self.time, broken.what);
        }
        if let Some(published) = published {
            self.check_deadman(i, t, published, self.checks.renewals.now(i));
        }
        if let Some((token, deadline)) = self.holds(i, t) {
            if lease.fencing_until.is_none() {
                self.check_acknowledged(i, t, token, deadline);
            }
            self.check_held(i, t, token, deadline, self.nodes[i].clocks.when_passed(deadline));
        }
    }

    /// The lease that `i` believes it holds, and its deadline.
    pub(super) fn holds(&self, i: usize, t: usize) -> Option<(Token, Deadline)> {
        self.nodes[i].process.as_ref()?.member().holds(self.checks.places.name(t))
    }

    /// I12: a site holds no longer than its fence daemon has ever acknowledged for this ticket. A lease that
    /// is shorter now was shortened since.
    pub(super) fn check_acknowledged(&mut self, i: usize, t: usize, token: Token, deadline: Deadline) {
        let latest = self.checks.seen[i].acknowledged[t].filter(|(of, _)| *of == token);
        if !latest.is_some_and(|(_, latest)| deadline.no_later_than(latest)) {
            let what = format!(
                "{:?} holds {} under {token} until {deadline:?}, and its fence daemon has said no more than {latest:?}",
                self.nodes[i].id,
                self.checks.places.name(t)
            );
            self.checks.violate("I12", self.time, what);
        }
    }

    /// Called when the fence daemon of `i` sends `event` to its member.
    pub(crate) fn checks_acknowledged(&mut self, i: usize, event: &FenceEvent) {
        match event {
            FenceEvent::Armed(arming) | FenceEvent::Ready(arming) => {
                let Arming { resource: ticket, token, deadline } = arming;
                self.checks.acknowledged(i, self.checks.places.of(ticket), *token, *deadline);
            }
            FenceEvent::Up(reports) => {
                for report in reports {
                    if let Some((token, deadline)) = report.armed {
                        self.checks.acknowledged(i, self.checks.places.of(&report.ticket), token, deadline);
                    }
                }
            }
            FenceEvent::Extended { taken, .. } => {
                for extension in taken {
                    let places = self.checks.places.of_all(&extension.tickets);
                    for (t, (_, token)) in places.iter().zip(extension.tickets.iter()) {
                        self.checks.acknowledged(i, *t, *token, extension.deadline);
                    }
                }
            }
            _ => {}
        }
    }

    /// I12: no lease is armed that has already ended, however long its commit took.
    pub(crate) fn checks_order(&mut self, i: usize, order: &Order) {
        self.check_stop(i, order);
        let now = self.nodes[i].now(self.time);
        if let Order::Arm(Arming { resource: ticket, token, deadline }) = order
            && deadline.has_passed(now)
        {
            let what =
                format!("{:?} arms {ticket} under {token} until {deadline:?}, at {now:?}", self.nodes[i].id);
            self.checks.violate("I12", self.time, what);
        }
    }

    /// Checks I12 after an input has changed some leases in the deadman of `i`.
    pub(crate) fn checks_deadman(&mut self, i: usize, changes: &Changes) {
        let cohorts: Table<_> =
            changes.cohorts().filter_map(|(id, deadline)| deadline.map(|_| (id, ()))).collect();
        if !cohorts.is_empty() {
            self.checks_leases(i, |lease| lease.cohort.is_some_and(|id| cohorts.contains_key(&id)));
        }
        let now = self.nodes[i].now(self.time);
        for (name, _) in changes.resources() {
            if let (Some(t), Some(lease)) =
                (self.checks.places.of(name), self.nodes[i].fence.leases.get(name))
            {
                self.check_deadman(i, t, (lease.token, lease.deadline), now);
            }
        }
    }

    /// Checks I12 for all leases that have `changed`.
    pub(crate) fn checks_leases(&mut self, i: usize, changed: impl Fn(&Lease) -> bool) {
        let now = self.nodes[i].now(self.time);
        let leases = self.nodes[i].fence.leases.iter().filter(|(_, lease)| changed(lease));
        let placed =
            |(name, lease): (_, &Lease)| Some((self.checks.places.of(name)?, (lease.token, lease.deadline)));
        for (t, published) in leases.filter_map(placed).collect::<Vec<_>>() {
            self.check_deadman(i, t, published, now);
        }
    }

    /// I12: every deadline that a site relies on is one that the next start of its fence daemon finds.
    pub(crate) fn checks_told(&mut self, i: usize, request: &Request, answer: &FenceReply) {
        let (Request::Renew(renewals), FenceReply::Extended(extended)) = (request, answer) else { return };
        let refused = &extended.refused;
        let known = renewals.iter().filter(|renewal| !renewal.is_among(&extended.unknown));
        let set = known.map(|renewal| &renewal.extension);
        if set.clone().all(|extension| self.was_published(i, extension)) {
            return;
        }
        let set = set.flat_map(|e| e.tickets.iter().map(|set| (set, e.deadline)));
        // A ticket that has just left its cohort may be listed in it too, so the last entry counts.
        let set: BTreeMap<&(TicketName, Token), Deadline> = set.collect();
        for ((ticket, token), told) in set {
            let name = ticket.clone();
            let is_refused = refused.iter().any(|(of, under, _)| *of == name && under == token);
            let lease = self.nodes[i].fence.leases.get(&name).filter(|lease| lease.token == *token);
            let Some(lease) = lease.filter(|_| !is_refused) else { continue };
            let published = lease.deadline;
            if !told.no_later_than(published) {
                let what = format!(
                    "{} is told that {ticket} has until {told:?}, and {published:?} is published",
                    self.nodes[i].id
                );
                self.checks.violate("I12", self.time, what);
            }
        }
    }

    /// Whether the last published leases of all its tickets cover `extension`, as they nearly always do.
    fn was_published(&mut self, i: usize, extension: &Extension) -> bool {
        let places = self.checks.places.of_all(&extension.tickets);
        places.iter().zip(extension.tickets.iter()).all(|(t, (_, token))| {
            let published = t.and_then(|t| self.checks.seen[i].published[t]);
            published.is_some_and(|(under, until)| under == *token && extension.deadline.no_later_than(until))
        })
    }

    /// Checks I1 for `i`, which holds ticket `t` until `deadline`, at the true time `end`.
    pub(super) fn check_held(&mut self, i: usize, t: usize, token: Token, deadline: Deadline, end: Time) {
        let known = &mut self.checks.seen[i].holds[t];
        if known.is_some_and(|known| known.token == token && known.receipted) {
            return; // already fenced, but this daemon has not learned that yet
        }
        let hold = *known.insert(Hold { token, deadline, end, receipted: false });
        if end > self.time {
            self.check_alone(i, t, hold);
        }
    }

    /// I12: the deadman's deadline is never later than a base of this very moment would allow under the E in
    /// force, nor than the latest that the acks of this lease have ever justified.
    fn check_deadman(&mut self, i: usize, t: usize, (token, deadline): (Token, Deadline), now: Now) {
        let node = &self.nodes[i];
        let seen = &mut self.checks.seen[i];
        seen.published[t] = Some((token, deadline));
        let both_run = node.process.is_some() && node.fence.pump.is_some();
        let Some(lease) = seen.leases[t].filter(|lease| both_run && lease.token == token) else { return };
        let now = Deadline::after(now, self.plan.settings.timing.drift.at_most(lease.expire));
        let justified = self.checks.renewals.latest(i, t, token);
        if !deadline.no_later_than(now) || justified.is_some_and(|latest| !deadline.no_later_than(latest)) {
            let what = format!(
                "the deadman of {} at {:?} waits until {deadline:?}; no base allows more than {now:?}, and acks \
                 have justified no more than {justified:?}",
                self.checks.places.name(t),
                node.id
            );
            self.checks.violate("I12", self.time, what);
        }
    }

    fn check_alone(&mut self, i: usize, t: usize, hold: Hold) {
        for j in (0..self.checks.n).filter(|&j| j != i) {
            let Some(other) = self.checks.seen[j].holds[t] else { continue };
            let ticket = self.checks.places.name(t);
            if other.end > self.time && !other.receipted && !self.is_attested(ticket, other.token) {
                let what = format!(
                    "{:?} holds {ticket} under {} until {} and {:?} under {} until {}",
                    self.nodes[i].id, hold.token, hold.end, self.nodes[j].id, other.token, other.end
                );
                self.checks.violate("I1", self.time, what);
            }
        }
    }

    pub(super) fn is_attested(&self, ticket: &TicketName, token: Token) -> bool {
        self.checks.attested.get(ticket).is_some_and(|attested| token <= *attested)
    }

    /// Checks I2, I3 and I9 when a resource starts at a site where it already ran under `before`.
    pub(crate) fn checks_started(
        &mut self,
        i: usize,
        ticket: &TicketName,
        token: Token,
        before: Option<Token>,
    ) {
        self.check_start_allowed(i, ticket, token);
        self.check_together(i, ticket, token);
        if self.checks.unasked.contains(ticket) {
            return;
        }
        let name = ticket.clone();
        if let Some(before) = before.filter(|before| *before != token) {
            let site = self.nodes[i].id;
            let what =
                format!("{ticket} starts at {site:?} under {token} beside what runs there under {before}");
            self.checks.violate("I2", self.time, what);
        }
        for j in (0..self.nodes.len()).filter(|&j| j != i) {
            if let Some(other) = self.nodes[j].fence.running.get(&name).copied()
                && !self.is_attested(ticket, other)
            {
                let a = self.nodes[i].id;
                let b = self.nodes[j].id;
                let what = format!("{ticket} runs at {a:?} under {token} and still at {b:?} under {other}");
                self.checks.violate("I2", self.time, what);
            }
            self.check_waited(i, j, ticket);
        }
        let newest = self.checks.newest.get(ticket).copied();
        if let Some((last, site)) = newest
            && (token < last || (token == last && site != i))
        {
            let what = format!("{ticket} starts under {token} after {last}");
            self.checks.violate("I3", self.time, what);
        }
        if newest.is_none_or(|(last, _)| token > last) {
            self.checks.tenures += 1;
        }
        self.checks.newest.insert(ticket.clone(), (token, i));
    }

    /// I2: the other site has its receipt, or was given all of A to fence.
    fn check_waited(&mut self, i: usize, j: usize, ticket: &TicketName) {
        let Some(other) = self.checks.hold(j, ticket) else { return };
        if other.receipted || self.is_attested(ticket, other.token) {
            return;
        }
        let kept = self.nodes[j].edits.deputy.as_ref().and_then(|deputy| deputy.fenced_by.get(ticket));
        if let Some((token, by)) = kept.filter(|(token, by)| *token == other.token && *by > self.time) {
            let site = self.nodes[j].id;
            let what =
                format!("{ticket} starts while a deputy of {site:?} may run it under {token} until {by}");
            self.checks.violate("I2", self.time, what);
        }
        let terms = self.checks.proposals.terms(ticket, other.token);
        let (acquire_after, takeover) = terms.unwrap_or((0, Takeover::Timed));
        if takeover == Takeover::Confirmed || other.end.saturating_add(acquire_after) > self.time {
            let what = format!(
                "{ticket} starts at {:?} at {} while {:?} may run it under {}: held until {}, A {acquire_after}",
                self.nodes[i].id, self.time, self.nodes[j].id, other.token, other.end
            );
            self.checks.violate("I2", self.time, what);
        }
    }

    pub(crate) fn checks_receipted(&mut self, i: usize, ticket: &TicketName, token: Token) {
        if let Some(running) = self.nodes[i].fence.running.get(ticket).copied()
            && running <= token
        {
            let what = format!("receipt for {ticket} up to {token} while {running} runs");
            self.checks.violate("I2", self.time, what);
        }
        if let Some(t) = self.checks.places.of(ticket)
            && let Some(hold) = &mut self.checks.seen[i].holds[t]
            && hold.token <= token
        {
            hold.receipted = true;
            hold.end = hold.end.min(self.time);
        }
    }

    /// Called when another node of the site takes over from a lost one, until its own fence daemon's
    /// deadline. I12: that is no later than the lost node's, in `before`.
    pub(crate) fn checks_moved(&mut self, i: usize, before: &Leases) {
        let node = &self.nodes[i];
        self.checks.seen[i].published.fill(None);
        for (t, hold) in self.checks.seen[i].holds.iter_mut().enumerate() {
            let (name, Some(hold)) = (self.checks.places.name(t), hold) else { continue };
            let lease = node.fence.leases.get(name).filter(|lease| lease.token == hold.token);
            if let Some(lease) = lease.filter(|_| !hold.receipted) {
                hold.deadline = lease.deadline;
                hold.end = node.clocks.when_passed(lease.deadline);
            }
        }
        let now = node.clocks.now(self.time);
        let is_late = |(name, lease): &(&Name, &Lease)| {
            !lease.deadline.no_later_than(before[*name].deadline) && !lease.deadline.has_passed(now)
        };
        if let Some((name, lease)) = node.fence.leases.iter().find(is_late) {
            let what = format!(
                "another node keeps {name} until {:?}, and the seat did until {:?}",
                lease.deadline, before[name].deadline
            );
            self.checks.violate("I12", self.time, what);
        }
    }

    /// Called when a machine loses power. It runs nothing, but its lease stands, since no other member knows.
    pub(crate) fn checks_powered_off(&mut self, i: usize) {
        for hold in self.checks.seen[i].holds.iter_mut().flatten() {
            hold.end = hold.end.min(self.time);
        }
    }
}
