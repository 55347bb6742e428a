//! Chosen values reach everybody: by announcement, and by comparing digests where one was lost
//! (docs/dev/protocol.md, "Messages").

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound;

use sitegate_mutant::planted;

use super::Member;
use super::context::Context;
use super::round::Aim;
use crate::ids::{Ballot, MemberId};
use crate::key::Key;
use crate::message::{Body, COMPARE_PAGE};
use crate::note::Note;
use crate::value::Value;
use sitegate_types::Now;

impl Member {
    pub(super) fn on_chosen(&mut self, now: Now, key: &Key, ballot: Ballot, value: &Value) {
        if self.cx.leaps(key, ballot) || !self.cx.may_open(key) {
            return;
        }
        let mut register = self.cx.memory.register(key).cloned().unwrap_or_default();
        let learnt = register.learn(ballot, value);
        if learnt {
            self.acceptor.register_changed(&mut self.cx, key, register, Some(now));
        }
        if self.cx.memory.mark_chosen(key, ballot) || (learnt && matches!(key, Key::Claim(..))) {
            self.value_chosen(now, key, value);
        }
    }

    pub(super) fn on_compare(
        &mut self,
        now: Now,
        from: MemberId,
        after: Option<Key>,
        entries: &[(Key, Ballot)],
        last: bool,
    ) {
        for wish in self.cx.compare(from, after, entries, last) {
            if !planted!(WishForgotten) {
                self.proposer.begin(&mut self.cx, now, &wish, 0, Aim::Complete);
            }
        }
    }

    /// Takes over a value that a quorum of promises has shown to be chosen.
    pub(super) fn learn_found(&mut self, now: Now, key: &Key, ballot: Ballot, value: &Value) {
        if self.cx.memory.accepted(key).is_none_or(|a| a.ballot <= ballot) {
            self.on_chosen(now, key, ballot, value);
        }
    }

    /// News about a register: acts on it.
    pub(super) fn value_chosen(&mut self, now: Now, key: &Key, value: &Value) {
        match (key, value) {
            (Key::Intent(ticket), Value::Intent(intent)) => {
                self.cx.note(Note::Intent(ticket.clone(), Arc::clone(intent)));
            }
            (Key::Standby(site), Value::Standby(standby)) => {
                self.cx.note(Note::Standby(*site, standby.mode));
            }
            (Key::Claim(ticket, _), Value::Claim(_)) => self.cx.note_if_twice(ticket),
            (Key::Configuration(0), Value::Configuration(revision)) => {
                self.cx.note(Note::Configured(Arc::clone(revision)));
            }
            (Key::Identities, _) => {
                let ballot = self.cx.memory.chosen_at(key).unwrap_or(Ballot::ZERO);
                self.on_epoch(now, ballot, value);
            }
            _ => {}
        }
        self.look_again(now, key, None);
        self.commands.soon(&mut self.cx, now);
    }

    /// After a register has a new accepted value: parked candidates may go on, and this site may have to act.
    pub(super) fn look_again(&mut self, now: Now, key: &Key, proposer: Option<MemberId>) {
        let me = self.cx.me();
        if let Some(ticket) = key.ticket() {
            self.answer_parked(now, ticket);
            if proposer != Some(me) {
                self.cx.drive_soon(now, ticket);
            }
        } else if *key == Key::Standby(me) {
            self.cx.drive_all_soon(now);
        } else if matches!(key, Key::Identities | Key::Configuration(0)) {
            self.watch_unfinished(now);
        }
    }
}

impl Context {
    /// `from` acked with the digest of what it knows to be chosen. Asks around if it differs twice running, and neither has changed: once is what
    /// an announcement on its way looks like. Where something changes all the time, it has to differ for longer.
    pub(super) fn compare_chosen(&mut self, from: MemberId, theirs: u128) {
        /// Acks in a row.
        const DIFFERS_MAX: u8 = 8;
        let ours = self.memory.chosen_digest();
        let Some(peer) = self.peers.get_mut(from) else { return };
        if theirs == ours {
            peer.differed = None;
            return;
        }
        let (last, times) = peer.differed.map_or((None, 0), |(digests, times)| (Some(digests), times));
        if last == Some((ours, theirs)) || times >= DIFFERS_MAX {
            peer.differed = None;
            self.send_comparison(from);
        } else {
            peer.differed = Some(((ours, theirs), times + 1));
        }
    }

    fn send_comparison(&mut self, to: MemberId) {
        let everything = (Bound::Unbounded, Bound::Unbounded);
        let all: Vec<(Key, Ballot)> =
            self.memory.chosen(everything).map(|(key, ballot)| (key.clone(), ballot)).collect();
        let mut pages = all.chunks(COMPARE_PAGE).peekable();
        if pages.peek().is_none() {
            self.send(to, Body::Compare { after: None, entries: Vec::new(), last: true });
        }
        let mut after = None;
        while let Some(page) = pages.next() {
            let last = pages.peek().is_none();
            self.send(to, Body::Compare { after: after.clone(), entries: page.to_vec(), last });
            after = page.last().map(|(key, _)| key.clone());
        }
    }

    /// Tells what this member knows better, asks for what it knows worse. Gives the wishes that it has accepted after what the other
    /// knows to be chosen: nobody may remember that they are chosen, too.
    fn compare(
        &mut self,
        from: MemberId,
        after: Option<Key>,
        entries: &[(Key, Ballot)],
        last: bool,
    ) -> Vec<Key> {
        let begin = after.map_or(Bound::Unbounded, Bound::Excluded);
        let end = match entries.last() {
            Some((key, _)) if !last => Bound::Included(key.clone()),
            _ => Bound::Unbounded,
        };
        if !last && entries.is_empty() {
            return Vec::new();
        }
        let theirs = |key: &Key| entries.binary_search_by(|(k, _)| k.cmp(key)).ok().map(|i| entries[i].1);
        let newer: Vec<Key> = self
            .memory
            .chosen((begin, end))
            .filter(|(key, ballot)| theirs(key).is_none_or(|b| b < *ballot))
            .map(|(key, _)| key.clone())
            .collect();
        let older =
            |(key, ballot): &&(Key, Ballot)| self.memory.chosen_at(key).is_none_or(|ours| ours < *ballot);
        let open = |(key, ballot): &(Key, Ballot)| {
            key.is_wish() && self.memory.accepted(key).is_some_and(|ours| ours.ballot > *ballot)
        };
        let older = entries.iter().filter(older).take(COMPARE_PAGE).cloned();
        let (open, older): (Vec<_>, Vec<_>) = older.partition(open);
        let keys: Vec<Key> = older.into_iter().map(|(key, _)| key).collect();
        self.send_chosen(from, &newer);
        if !keys.is_empty() {
            self.send(from, Body::Want { keys });
        }
        open.into_iter().map(|(key, _)| key).collect()
    }

    pub(super) fn on_want(&mut self, from: MemberId, keys: &[Key]) {
        self.send_chosen(from, &keys[..keys.len().min(COMPARE_PAGE)]);
    }

    fn send_chosen(&mut self, to: MemberId, keys: &[Key]) {
        for key in keys.iter().filter(|key| self.is_chosen(key)).cloned().collect::<Vec<_>>() {
            if let Some(accepted) = self.memory.accepted(&key).cloned() {
                self.send(to, Body::Chosen { key, ballot: accepted.ballot, value: accepted.value });
            }
        }
    }
}
