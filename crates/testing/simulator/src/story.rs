//! Renders a run as text, with one line for each message, write and order. The golden traces in tests/trace
//! use it.

use std::collections::BTreeMap;

use sitegate_protocol::{
    Accepted, Body, Effects, Frame, Intent, Key, MemberId, Note, Order, Ownership, Reply, StandbyMode,
    Sureness, Value, Wanted,
};

use crate::clock::{MS, Time};

/// Collects the lines of a trace.
#[derive(Debug, Default)]
pub(crate) struct Story {
    pub(crate) lines: Vec<String>,
    /// Whether to include heartbeats and their acks.
    pub(crate) pulse: bool,
}

pub(crate) fn name(member: MemberId) -> &'static str {
    match member.get() {
        1 => "paris",
        2 => "lyon",
        3 => "tiebreak",
        _ => "another",
    }
}

impl Story {
    pub(crate) fn say(&mut self, time: Time, text: &str) {
        self.lines.push(format!("{:>6} ms  {text}", time / MS));
    }

    /// Records the effects of a turn of `me`.
    pub(crate) fn tell(&mut self, time: Time, me: MemberId, effects: &Effects) {
        for note in &effects.notes {
            if let Some(text) = note_text(note) {
                self.say(time, &format!("{} {text}", name(me)));
            }
        }
        self.tell_frames(time, me, &effects.frames);
        for order in &effects.orders {
            if let Some(text) = order_text(order, self.pulse) {
                self.say(time, &format!("{} orders its fence daemon: {text}", name(me)));
            }
        }
        for (_, reply) in &effects.replies {
            self.say(time, &format!("{} answers the command: {}", name(me), reply_text(reply)));
        }
    }

    /// Records the messages that `me` sends at one moment, with one line for all recipients of the same
    /// message.
    pub(crate) fn tell_frames(&mut self, time: Time, me: MemberId, frames: &[(MemberId, Frame)]) {
        let mut sent: BTreeMap<(usize, String), Vec<&str>> = BTreeMap::new();
        for (to, frame) in frames {
            for (order, body) in frame.bodies.iter().enumerate() {
                if self.pulse || !body.is_prompt() {
                    sent.entry((order, body_text(body))).or_default().push(name(*to));
                }
            }
        }
        for ((_, text), to) in sent {
            self.say(time, &format!("{} -> {}: {text}", name(me), to.join(", ")));
        }
    }
}

fn key_text(key: &Key) -> String {
    match key {
        Key::Ownership(ticket) => format!("ownership of {ticket}"),
        Key::Intent(ticket) => format!("intent for {ticket}"),
        Key::Standby(site) => format!("standby of {}", name(*site)),
        Key::Configuration(0) => "the configuration".into(),
        Key::Configuration(slot) => format!("earlier configuration {slot}"),
        Key::Identities => "identities".into(),
        Key::Attributes(ticket, site) => format!("attributes of {ticket} at {}", name(*site)),
        Key::Claim(ticket, site) => format!("what {} says of {ticket}", name(*site)),
    }
}

fn value_text(value: &Value) -> String {
    match value {
        Value::Ownership(Ownership::Free { last_token, proof, .. }) => {
            format!("Free after token {last_token} ({proof:?})")
        }
        Value::Ownership(Ownership::Held(t)) => {
            format!("Held by {} life {} under token {}", name(t.site), t.incarnation, t.token)
        }
        Value::Intent(intent) => intent_text(intent),
        Value::Standby(standby) => match standby.mode {
            StandbyMode::Online => "Online".into(),
            StandbyMode::Keep => "Keep".into(),
            StandbyMode::Vacate => "Vacate".into(),
        },
        Value::Membership(membership) => format!("members of epoch {}", membership.epoch().0),
        Value::Configuration(revision) => format!("version {}", revision.version),
        Value::Identities(identities) => format!("epoch {}", identities.epoch.0),
        Value::Claim(claim) if claim.held => format!("Held under token {}", claim.token),
        Value::Claim(claim) => format!("Free after token {}", claim.token),
        Value::Attributes(attributes) | Value::ConditionalAttributes(attributes, _) => {
            let of = attributes.of.iter().map(|(name, attribute)| format!(" {name}={}", attribute.value));
            format!("version {}{}", attributes.version, of.collect::<String>())
        }
    }
}

fn intent_text(intent: &Intent) -> String {
    let wanted = match intent.wanted {
        Wanted::Managed { preferred: Some(site) } => format!("Managed, prefers {}", name(site)),
        Wanted::Managed { preferred: None } => "Managed".into(),
        Wanted::HandedBack(state) => format!("Handed back to {}", name(state.to)),
        Wanted::Revoked => "Revoked".into(),
        Wanted::Given { to, after } => format!("Managed, given to {} after token {after}", name(to)),
    };
    let vacate = intent.vacate.map_or(String::new(), |token| format!(", vacate up to token {token}"));
    let paused = if intent.paused { ", paused" } else { "" };
    format!("version {} {wanted}{vacate}{paused}", intent.version)
}

fn accepted_text(accepted: Option<&Accepted>) -> String {
    accepted.map_or("nothing".into(), |a| {
        let adopted = if a.adopted { ", adopted" } else { "" };
        format!("{} at {}{adopted}", value_text(&a.value), a.ballot)
    })
}

pub(crate) fn body_text(body: &Body) -> String {
    match body {
        Body::Prepare { key, ballot, .. } => format!("Prepare {ballot} for {}", key_text(key)),
        Body::Promise { key, ballot, accepted, context } => {
            let known: Vec<String> =
                context.iter().map(|(k, a)| format!("{}: {}", key_text(k), accepted_text(Some(a)))).collect();
            let known =
                if known.is_empty() { String::new() } else { format!("; knows {}", known.join("; ")) };
            format!(
                "Promise {ballot} for {}, had {}{known}",
                key_text(key),
                accepted_text(accepted.as_deref())
            )
        }
        Body::Nack { key, ballot, promised } => {
            format!("Nack {ballot} for {}, promised {promised}", key_text(key))
        }
        Body::Leased { ticket, ballot, holder, remaining } => {
            format!(
                "Leased: {ballot} for {ticket} waits, {} is guarded for {} ms",
                name(*holder),
                remaining.as_millis()
            )
        }
        Body::Accept { key, ballot, value, desired, .. } => {
            let desired = desired.map_or(String::new(), |desired| format!(", by the wish at {desired}"));
            format!("Accept {ballot} for {}: {}{desired}", key_text(key), value_text(value))
        }
        Body::Accepted { key, ballot, .. } => format!("Accepted {ballot} for {}", key_text(key)),
        Body::Chosen { key, ballot, value } => {
            format!("Chosen {ballot} for {}: {}", key_text(key), value_text(value))
        }
        Body::Heartbeat { seq } => format!("Heartbeat {seq}"),
        Body::Ack { seq, support, .. } => {
            format!(
                "Ack {seq}, supports {}",
                if *support == 0 { "nothing" } else { "a set with that digest" }
            )
        }
        Body::Settle { ticket, .. } => format!("Settle {ticket}"),
        Body::Settled { ticket, ownership, .. } => {
            format!("Settled {ticket}: {}", value_text(&Value::Ownership(ownership.clone())))
        }
        Body::Willing { ticket, .. } => format!("Willing to take {ticket}?"),
        Body::Willingness { refusal: None, .. } => "Willing".into(),
        Body::Willingness { refusal: Some(refusal), .. } => format!("Unwilling: {refusal:?}"),
        Body::RecoverAsk { .. } => "RecoverAsk".into(),
        Body::RecoverPage { registers, sureness, .. } => {
            format!(
                "RecoverPage of {} registers{}",
                registers.len(),
                match sureness {
                    Sureness::Sure => "",
                    Sureness::Unsure => ", unsure",
                    Sureness::Stale => ", amnesic",
                }
            )
        }
        Body::Meet { .. } => "Meet".into(),
        Body::Met { identities, bootstrapped, .. } => {
            format!("Met {}{}", identities.len(), if bootstrapped.is_some() { ", born" } else { "" })
        }
        Body::Epoch { identities, .. } => format!("Epoch {}", identities.epoch.0),
        Body::ListAsk { .. } => "ListAsk".into(),
        Body::Listing { entries, .. } => format!("Listing of {}", entries.len()),
        Body::Forgo { tickets } => format!("Forgo {}", tickets.len()),
        other => {
            let text = format!("{other:?}");
            text.split([' ', '{']).next().unwrap_or_default().to_owned()
        }
    }
}

pub(crate) fn note_text(note: &Note) -> Option<String> {
    let text = match note {
        Note::Acquired(ticket, token) => format!("has acquired {ticket} under token {token}"),
        Note::GrantedTwice(ticket, one, other) => {
            format!("says that {} and {} hold {ticket} at once", name(*one), name(*other))
        }
        Note::Held(ticket, token, _) => format!("holds {ticket} under token {token}: armed"),
        Note::Resumed(ticket, token) => format!("goes on with {ticket} under token {token}"),
        Note::Lost(ticket, token) => format!("has lost {ticket}, token {token}"),
        Note::Relinquishing(ticket, token, why) => format!("gives up {ticket}, token {token}: {why:?}"),
        Note::Fenced(ticket, token) => format!("has the receipt for {ticket}, token {token}"),
        Note::Released(ticket, token) => format!("has released {ticket}, token {token}"),
        Note::Bootstrapped => "is born: all have met".into(),
        Note::Recovering => "may have forgotten: looks for witnesses".into(),
        Note::Recovered => "has found its witnesses".into(),
        Note::Voting => "votes".into(),
        Note::Quarantined => "is in quarantine: the others know another identity".into(),
        Note::EpochChanged(epoch) => format!("lives in epoch {}", epoch.0),
        Note::UnknownIdentity(member) => format!("hears a stranger under the name of {}", name(*member)),
        Note::RolledBack => "is told that it has forgotten: starts again".into(),
        Note::RenewalsSuspended(suspension) => format!("sends pings: {suspension:?}"),
        Note::Unbarred => "sends heartbeats again".into(),
        _ => return None,
    };
    Some(text)
}

fn order_text(order: &Order, pulse: bool) -> Option<String> {
    let text = match order {
        Order::Arm(arming) => format!("arm {}, token {}", arming.resource, arming.token),
        Order::Extend(_) if !pulse => return None,
        Order::Extend(extensions) => {
            format!("extend {}", extensions.iter().map(|e| e.tickets.len()).sum::<usize>())
        }
        Order::Start(ticket, token) => format!("start {ticket}, token {token}"),
        Order::Stop(ticket, token) => format!("stop {ticket}, token {token}"),
        Order::Fence(ticket, token, reason) => format!("fence {ticket}, token {token}: {reason:?}"),
    };
    Some(text)
}

fn reply_text(reply: &Reply) -> String {
    match reply {
        Reply::Recorded => "recorded".into(),
        Reply::Done(done) => format!("done, {done:?}"),
        Reply::Refused(refusal) => format!("refused, {refusal:?}"),
    }
}
