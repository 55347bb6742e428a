//! What a member does, as the world tells the observer: which checks look at it, and at which tickets.

use sitegate_protocol::{Ballot, Body, Deadline, Frame, Key, Note, Now, Record, Step, Table, Value};

use super::Checks;
use crate::world::World;

impl World {
    /// A process of the member has started from its disk.
    pub(crate) fn checks_member_started(&mut self, i: usize) {
        if self.checks_memory(i) {
            self.checks.choices.forgotten(i, &self.nodes[i].disk.durable);
        }
    }

    /// The process is gone, with all that it had not committed.
    pub(crate) fn checks_member_killed(&mut self, i: usize) {
        self.checks.choices.lost(self.nodes[i].generation);
        if !self.checks.haunted {
            self.checks_memory_lost(i);
        }
    }

    /// A member has handled one event at `now`: `step` is what came of it, nothing of it is durable.
    pub(crate) fn checks_handled(&mut self, i: usize, now: Now, step: &Step) {
        self.checks.choices.voted(i, self.nodes[i].generation, step.records());
        self.check_quorums(i, step);
        self.check_shown(i);
        if self.nodes[i].is_site() {
            self.checks.renewals.handled(i, now);
            let tickets = self.tickets_to_look_at(i);
            if tickets.is_empty() {
                return;
            }
            let superseded = self.checks.superseded(step);
            for t in tickets {
                self.check_lease(i, t, &superseded);
                self.check_hold(i, t);
            }
        }
    }

    /// All that was handled so far is being committed.
    pub(crate) fn checks_committing(&mut self, i: usize) {
        self.checks.choices.committing(self.nodes[i].generation);
        self.checks.standings.committing(i, self.time);
    }

    /// `records` are about to be durable.
    pub(crate) fn checks_commit<'a>(&mut self, i: usize, records: impl Iterator<Item = &'a Record>) {
        for record in records {
            if let Record::Register(key, _) = record {
                self.record_own(i, key);
            }
        }
    }

    pub(crate) fn checks_committed(&mut self, i: usize) {
        self.check_votes(i);
        if !self.checks.haunted {
            self.checks.standings.committed(i, self.nodes[i].disk.lsn);
        }
    }

    pub(crate) fn checks_note(&mut self, i: usize, note: &Note) {
        match note {
            Note::Lost(..) => self.checks.losses += 1,
            Note::Voting => self.nodes[i].disk.suspect = false,
            _ => {}
        }
        self.check_recovered(i, note);
    }

    /// A frame leaves for `to`; whether it arrives does not matter.
    pub(crate) fn checks_frame(&mut self, i: usize, to: usize, frame: &Frame) {
        for body in &frame.bodies {
            match body {
                Body::Prepare { key, ballot, .. } => self.record_begin(key, *ballot),
                Body::Accept { key, ballot, value, wish, .. } => {
                    self.record_wish(key, *ballot, *wish);
                    self.check_proposed(i, key, *ballot, value);
                    self.check_asked(i, &frame.header, key, *ballot);
                }
                Body::Chosen { key, ballot, value } => self.check_announced(i, key, *ballot, value),
                Body::Epoch { ballot, identities } if *ballot > Ballot::ZERO => {
                    let value = Value::Identities(identities.clone());
                    self.check_announced(i, &Key::Identities, *ballot, &value);
                }
                Body::Settled { ticket, ownership, .. } if !self.plan.settings.is_manual(ticket) => {
                    self.check_settled(i, ticket, ownership);
                }
                _ => {}
            }
            self.check_backed(i, to, &frame.header, body);
            self.check_replier(i, &frame.header, body);
            self.record_renewal(i, to, &frame.header, body);
        }
    }

    /// The tickets of which something that is checked after an event of site `i` may have changed. What is checked are its
    /// leases and rights, by what its process says of them, its clocks, and what else was seen. Of tickets that the
    /// process has not touched it says what it said before, unless they are fenced to be given up. What was seen
    /// changes on its own only in ways that cannot make wrong what was right: time passes, answers justify later deadlines,
    /// operators vouch for more; a right that begins elsewhere is compared with all others there.
    fn tickets_to_look_at(&mut self, i: usize) -> Vec<usize> {
        let Some(process) = &self.nodes[i].process else { return Vec::new() };
        let (generation, seen) = (self.nodes[i].generation, &mut self.checks.seen[i]);
        if std::mem::take(&mut seen.clocks_changed) || seen.process != generation {
            seen.process = generation;
            return (0..self.checks.tickets.len()).collect();
        }
        let mut places: Vec<usize> = self.checks.seen[i].fencing.iter().copied().collect();
        // Most events touch none: `for_each` finds that out sooner than `next` does.
        process.member().touched().for_each(|ticket| places.extend(self.checks.place_of(ticket)));
        places.sort_unstable();
        places.dedup();
        places
    }
}

impl Checks {
    /// The deadlines that a step orders and takes back in the same breath.
    fn superseded(&self, step: &Step) -> Vec<(usize, Deadline)> {
        let mut newest = Table::new();
        let before = step.deadlines().filter_map(|(ticket, deadline)| {
            let before = newest.insert(ticket, deadline)?;
            Some((self.place_of(ticket)?, before))
        });
        before.collect()
    }
}
