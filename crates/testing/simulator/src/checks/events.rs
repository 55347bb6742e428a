//! The world's calls to the observer for each action of a member, and the checks that they run.

use sitegate_protocol::{Ballot, Body, Frame, Key, Note, Now, Record, Step, Value};

use super::voters::Voters;
use crate::world::World;

impl World {
    /// Called when a process of the member has started from its disk.
    pub(crate) fn checks_member_started(&mut self, i: usize) {
        let voters = Voters::of(self.nodes[i].disk.durable.membership.as_deref(), self.nodes.len());
        self.checks.choices.started(self.nodes[i].generation, voters);
        if self.checks_memory(i) {
            self.checks.choices.forgotten(i, &self.nodes[i].disk.durable);
        }
    }

    /// Called when the process has died, with all its uncommitted state.
    pub(crate) fn checks_member_killed(&mut self, i: usize) {
        self.checks.choices.lost(self.nodes[i].generation);
        if !self.checks.haunted {
            self.checks_memory_lost(i);
        }
    }

    /// Called when a member has handled one event at `now`. None of its result `step` is durable yet.
    pub(crate) fn checks_handled(&mut self, i: usize, now: Now, step: &Step) {
        self.checks.choices.voted(i, self.nodes[i].generation, self.nodes.len(), step.records());
        self.check_quorums(i, step);
        self.check_shown(i);
        step.records().for_each(|record| self.record_changed(i, record));
        if self.nodes[i].is_site() {
            self.checks.renewals.handled(i, now);
            self.look_at_tickets(i, step);
            self.check_starts(i, now, step);
        }
    }

    /// Called when the commit of all handled events begins.
    pub(crate) fn checks_committing(&mut self, i: usize) {
        self.checks.choices.committing(self.nodes[i].generation);
        self.checks.standings.committing(i, self.time);
    }

    /// Called when `records` are about to be durable.
    pub(crate) fn checks_commit<'a>(&mut self, i: usize, records: impl Iterator<Item = &'a Record>) {
        for record in records {
            if let Record::Register(key, _) | Record::Purge(key) = record
                && let Some(t) = self.checks.places.of_ownership(key)
            {
                self.record_own(i, t);
                self.checks.renewals.changed(i, t);
            }
        }
    }

    pub(crate) fn checks_committed(&mut self, i: usize) {
        self.check_votes(i);
        self.check_members(i);
        if !self.checks.haunted {
            self.checks.standings.committed(i, self.nodes[i].disk.lsn);
        }
    }

    pub(crate) fn checks_note(&mut self, i: usize, note: &Note) {
        match note {
            Note::Lost(..) => self.checks.losses += 1,
            Note::Voting | Note::Retired => self.nodes[i].disk.suspect = false,
            Note::Intent(ticket, intent) => self.check_bounce(ticket, intent),
            Note::Relinquishing(ticket, token, why) => self.check_kept(ticket, *token, *why),
            _ => {}
        }
        self.check_recovered(i, note);
    }

    /// Called when a frame leaves for `to`, whether or not it arrives.
    pub(crate) fn checks_frame(&mut self, i: usize, to: usize, frame: &Frame) {
        for body in &frame.bodies {
            match body {
                Body::Prepare { key, ballot, .. } => self.record_begin(key, *ballot),
                Body::Accept { key, ballot, value, desired, .. } => {
                    self.record_desired_state(key, *ballot, *desired);
                    self.check_proposed(i, key, *ballot, value);
                    self.check_asked(i, &frame.header, key, *ballot);
                }
                Body::Chosen { key, ballot, value } => self.check_announced(i, key, *ballot, value),
                Body::Epoch { ballot, identities } if *ballot > Ballot::ZERO => {
                    let value = Value::Identities(identities.clone());
                    self.check_announced(i, &Key::Identities, *ballot, &value);
                }
                Body::Membership { ballot, membership } if *ballot > Ballot::ZERO => {
                    self.check_announced(
                        i,
                        &Key::Identities,
                        *ballot,
                        &Value::Membership(membership.clone()),
                    );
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
}
