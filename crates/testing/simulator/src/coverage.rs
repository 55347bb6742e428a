//! The coverage of runs: the faults that struck, and the members' notes, messages and refusals. A sweep that
//! covers too little proves little.

use std::collections::BTreeMap;
use std::fmt::{self, Debug, Write};
use std::mem::{Discriminant, discriminant};

use sitegate_protocol::Body;

/// How often each case has occurred, by its kind and name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    counts: BTreeMap<&'static str, BTreeMap<String, u64>>,
    /// The messages of the current run, by variant. They are so frequent that formatting each name would be
    /// slow.
    sent: Vec<(Discriminant<Body>, String, u64)>,
}

/// The cases that a sweep must cover: every fault, and every branch of the protocol that only a fault leads
/// to.
const EXPECTED: [(&str, &[&str]); 9] = [
    (
        "members",
        &["Settled", "CarryingOver", "AfterRecovery", "Installed", "Replaced", "Recovered", "Purged"],
    ),
    ("obstacle", &["NoQuorum", "Holds", "TooFew"]),
    (
        "fault",
        &[
            "Kill",
            "Freeze",
            "Suspend",
            "Drift",
            "Power",
            "Blackout",
            "CutOff",
            "Cuts",
            "KillFenced",
            "FreezeFenced",
            "BreakLine",
            "Unpublished",
            "SlowRuntime",
            "SlowLine",
            "SlowDisk",
            "Ill",
            "Unhealthy",
            "ServiceDies",
            "Stuck",
            "Reload",
            "Abandon",
            "Suspect",
            "Image",
            "Disk",
            "Clone",
            "Seat",
            "EditMembers",
            "Replan",
            "DeafDeputy",
        ],
    ),
    (
        "done",
        &[
            "Grant",
            "Revoke",
            "Move",
            "Pause",
            "Resume",
            "Standby",
            "AttestDead",
            "Readmit",
            "Attribute",
            "ReadAttributes",
            "Forget",
            "Members",
            "Configure",
        ],
    ),
    (
        "fence",
        &["Interrupted", "Hangs", "Leaves", "KillFails", "FailoverDue", "ResetDue", "CaughtUp", "Tried"],
    ),
    ("disk", &["Wiped", "PutBack", "BeforeBirth", "Unproven"]),
    (
        "note",
        &[
            "Bootstrapped",
            "Recovering",
            "Recovered",
            "TrustsDisk",
            "Voting",
            "Quarantined",
            "EpochChanged",
            "UnknownIdentity",
            "PeerRestarted",
            "RolledBack",
            "CheckFailed",
            "Acquired",
            "Held",
            "Resumed",
            "Lost",
            "Relinquishing",
            "Fenced",
            "FenceFailing",
            "Released",
            "Intent",
            "Standby",
            "Flapping",
            "StartFailed",
            "Unhealthy",
            "RestartsHere",
            "RenewalsSuspended",
            "Unbarred",
            "Parked",
        ],
    ),
    (
        "refusal",
        &[
            "NotVoting",
            "HeldElsewhere",
            "NotHeld",
            "Paused",
            "Revoked",
            "OnStandby",
            "Unwilling",
            "Unreachable",
            "NothingHeld",
            "Overruled",
            "WentTo",
            "NotQuarantined",
            "TooFewMembers",
            "Excluded",
            "Unmet",
            "Follows",
            "NoSuchAttribute",
            "StaleToken",
            "UnknownToken",
            "VersionMismatch",
        ],
    ),
    (
        "said",
        &[
            "Promise",
            "Nack",
            "Leased",
            "Accept",
            "Accepted",
            "Chosen",
            "Heartbeat",
            "Ack",
            "Ping",
            "Pong",
            "ListAsk",
            "Listing",
            "Forgo",
            "Compare",
            "Want",
            "Settle",
            "Settled",
            "Willing",
            "Willingness",
            "HeardAsk",
            "Heard",
            "StartedAsk",
            "Started",
            "Meet",
            "Met",
            "RecoverAsk",
            "RecoverPage",
            "Epoch",
            "RolledBack",
        ],
    ),
];

impl Coverage {
    /// Counts `what` under the name of its variant.
    pub(crate) fn met(&mut self, kind: &'static str, what: &impl Debug) {
        *self.counts.entry(kind).or_default().entry(Name::of(what)).or_default() += 1;
    }

    /// Counts a message that a member has sent.
    pub(crate) fn sent(&mut self, body: &Body) {
        let variant = discriminant(body);
        match self.sent.iter_mut().find(|(known, ..)| *known == variant) {
            Some((.., count)) => *count += 1,
            None => self.sent.push((variant, Name::of(body), 1)),
        }
    }

    /// Ends the run, and counts its messages by name like the rest.
    pub(crate) fn over(mut self) -> Self {
        let sent = self.counts.entry("said").or_default();
        for (_, name, count) in self.sent.drain(..) {
            *sent.entry(name).or_default() += count;
        }
        self
    }

    /// Adds the coverage of other runs.
    pub fn add(&mut self, other: &Self) {
        for (kind, names) in &other.counts {
            let of_kind = self.counts.entry(kind).or_default();
            for (name, count) in names {
                *of_kind.entry(name.clone()).or_default() += count;
            }
        }
    }

    /// All cases that have occurred, by kind and name.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, &str, u64)> {
        self.counts
            .iter()
            .flat_map(|(kind, names)| names.iter().map(|(name, count)| (*kind, name.as_str(), *count)))
    }

    /// The expected cases that have occurred less often than `least`.
    #[must_use]
    pub fn missing(&self, least: u64) -> Vec<String> {
        let met = |kind: &str, name: &str| {
            self.counts.get(kind).and_then(|names| names.get(name)).copied().unwrap_or(0)
        };
        let expected = EXPECTED.iter().flat_map(|(kind, names)| names.iter().map(move |name| (*kind, *name)));
        expected
            .map(|(kind, name)| (kind, name, met(kind, name)))
            .filter(|(.., count)| *count < least)
            .map(|(kind, name, count)| format!("{kind} {name}: {count}"))
            .collect()
    }
}

/// A writer that keeps only the first word, and then fails. The rest of a value's `Debug` text can be long.
#[derive(Default)]
struct Name(String);

impl Name {
    fn of(what: &impl Debug) -> String {
        let mut name = Self::default();
        // The write fails on purpose at the end of the variant's name.
        let _ = write!(name, "{what:?}");
        name.0
    }
}

impl Write for Name {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let text = if self.0.is_empty() { text.trim_start_matches('"') } else { text };
        let end = text.find(|c: char| !c.is_alphanumeric()).unwrap_or(text.len());
        self.0.push_str(&text[..end]);
        if end < text.len() { Err(fmt::Error) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rare_situations_are_named() {
        let mut coverage = Coverage::default();
        (0..3).for_each(|_| coverage.met("disk", &"Wiped"));
        coverage.met("disk", &Some(1));
        assert!(!coverage.missing(3).contains(&"disk Wiped: 3".to_owned()));
        assert!(coverage.missing(4).contains(&"disk Wiped: 3".to_owned()));
        assert!(coverage.missing(1).contains(&"fault Kill: 0".to_owned()));
        let mut sum = Coverage::default();
        sum.add(&coverage);
        sum.add(&coverage);
        assert!(sum.iter().any(|met| met == ("disk", "Some", 2)));
    }
}
