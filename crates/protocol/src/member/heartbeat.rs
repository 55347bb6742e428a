//! Heartbeats: one small frame that renews all tickets of a site, and what its answers prove (docs/dev/protocol.md, "Heartbeats").

use sitegate_mutant::planted;

use super::Member;
use super::context::Context;
use super::pulse::{is_arming, smallest_expire};
use crate::digest::Digest;
use crate::durable::Record;
use crate::ids::{Lsn, MemberId};
use crate::message::Body;
use crate::note::{Bar, Note};
use sitegate_types::{Boot, Now, Span};

/// A peer's clock is judged over at least this long: shorter, and the network's jitter outweighs the drift.
const CLOCK_SPAN: Span = Span::from_secs(600);

impl Member {
    /// Sends the next heartbeat, or a ping where a heartbeat is barred.
    pub(super) fn beat(&mut self, now: Now) {
        if !self.cx.votes() || !self.cx.is_site() {
            return;
        }
        if is_arming(&self.tickets) {
            self.fence.ordered(now);
        }
        let bar = self.find_bar(now);
        if self.pulse.set_bar(now, bar) {
            self.cx.note(bar.map_or(Note::Unbarred, Note::Barred));
        }
        if bar == Some(Bar::Fence) && !planted!(OrderNotRepeated) {
            self.extend_again(now);
        }
        let smallest = smallest_expire(&self.cx, &self.tickets);
        if smallest.is_some_and(|e| now.since_at_most(self.pulse.last_commit()) >= e.divided(8)) {
            self.cx.write(Record::Touch);
        }
        self.settle_loose();
        self.cx.watch_cohorts(now, bar.is_some() && !planted!(WideningForgotten));
        let seq = self.pulse.next_seq(now);
        let barred = bar.is_some() && !planted!(HeartbeatWhileBarred);
        self.cx.send_to_all(&if barred { Body::Ping { seq } } else { Body::Heartbeat { seq } });
        self.pulse.schedule(&mut self.cx, smallest);
    }

    pub(super) fn find_bar(&self, now: Now) -> Option<Bar> {
        self.pulse.find_bar(&self.cx, &self.tickets, &self.fence, now)
    }

    pub(super) fn on_ack(
        &mut self,
        now: Now,
        from: MemberId,
        seq: u64,
        support: u128,
        chosen: u128,
        clock: Boot,
    ) {
        let Some(base) = self.answered(from, seq) else { return };
        let base = if planted!(AckFromReceipt) { now } else { base };
        let Some(peer) = self.cx.peers.get_mut(from) else { return };
        let known = peer.mirror.as_mut().is_some_and(|mirror| mirror.ack(Digest(support), base));
        if !known {
            self.ask_listing(now, from);
        }
        watch_clock(&mut self.cx, now, base, from, clock);
        self.extend(now);
        self.cx.compare_chosen(from, chosen);
        self.beat_again(now);
    }

    pub(super) fn on_pong(&mut self, now: Now, from: MemberId, seq: u64) {
        if self.answered(from, seq).is_some() {
            self.beat_again(now);
        }
    }

    /// Notes that `from` has answered; the send time of what it answered.
    pub(super) fn answered(&mut self, from: MemberId, seq: u64) -> Option<Now> {
        if seq > self.pulse.seq() {
            // An answer to what this process has not said yet: it was put back in time.
            self.on_rolled_back(self.cx.life.incarnation, Lsn(0));
            return None;
        }
        let base = self.pulse.sent_at(seq)?;
        let peer = self.cx.peers.get_mut(from)?;
        peer.answered = peer.answered.max(Some(base));
        Some(base)
    }

    /// Heard again after a silence, or the fence daemon answers again: renews at once.
    pub(super) fn beat_again(&mut self, now: Now) {
        if matches!(self.pulse.bar(), Some(Bar::Unheard | Bar::Fence)) && self.find_bar(now).is_none() {
            self.beat(now);
        }
    }
}

fn watch_clock(cx: &mut Context, now: Now, base: Now, from: MemberId, clock: Boot) {
    let drift = i128::from(cx.settings.timing.drift.ppm());
    let Some(peer) = cx.peers.get_mut(from) else { return };
    let Some((first, first_clock)) = peer.clock else {
        peer.clock = Some((base, clock));
        return;
    };
    let here = i128::from(base.boot.since(first.boot).as_nanos());
    let there = i128::from(clock.since(first_clock).as_nanos());
    let round_trip = i128::from(now.boot.since(base.boot).as_nanos());
    if here < i128::from(CLOCK_SPAN.as_nanos()) {
        return;
    }
    let ppm = (there - here).abs().saturating_sub(2 * round_trip).max(0) * 1_000_000 / here;
    let off = ppm > 2 * drift;
    let known = core::mem::replace(&mut peer.clock_off, off);
    if off && !known {
        let signed = i64::try_from((there - here) * 1_000_000 / here).unwrap_or(i64::MAX);
        cx.note(Note::ClockOff(from, signed));
    }
}
