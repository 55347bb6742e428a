//! Symptoms: faults as seen at one moment. A symptom that outlasts its grace period becomes a problem.

use std::fmt::Display;
use std::hash::Hasher;
use std::time::Duration;

use siphasher::sip::SipHasher13;
use sitegate_api::{ProblemId, Severity};
use sitegate_protocol::{MemberId, TicketName};
use sitegate_types::words::{NAMED_MAX, few};

/// How many symptoms of one kind get an entry each. The rest share one.
pub(crate) const LISTED_MAX: usize = 5;

/// Something that is wrong now.
#[derive(Clone, Debug)]
pub struct Symptom {
    /// The kind of problem that it becomes.
    pub id: ProblemId,
    /// The symptom's severity.
    pub severity: Severity,
    /// The ticket, if it is about one.
    pub ticket: Option<TicketName>,
    /// The member, if it is about one.
    pub member: Option<MemberId>,
    /// Distinguishes symptoms that have the same id, ticket and member.
    pub detail: String,
    /// Whether this symptom stands for several that are not listed.
    pub is_summary: bool,
    /// The symptom, in one sentence.
    pub text: String,
    /// How long the symptom must last to be a problem.
    pub grace: Duration,
    /// How long the problem outlasts the symptom, so that one that comes and goes is a single problem.
    pub linger: Duration,
    /// A symptom that is missing for less than this keeps the part of its grace that has passed.
    pub gap: Duration,
    /// The Unix time in ms at which it began, if that is known better than by its first sighting.
    pub since_ms: Option<u64>,
    /// For a service that is down: after how many milliseconds its site gives the ticket up.
    pub handover_after_ms: Option<u64>,
    /// Which members see the symptom.
    pub scope: Scope,
}

/// A problem that a site has found in itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnProblem {
    /// The kind of problem.
    pub id: ProblemId,
    /// The ticket, if it is about one.
    pub ticket: Option<TicketName>,
    /// One sentence that names the site, because other members show it too.
    pub text: String,
    /// See [`Symptom::detail`].
    pub detail: String,
    /// See [`Symptom::handover_after_ms`].
    pub handover_after_ms: Option<u64>,
}

impl OwnProblem {
    /// A finding without a hand-over.
    pub const fn new(id: ProblemId, ticket: Option<TicketName>, text: String) -> Self {
        Self { id, ticket, text, detail: String::new(), handover_after_ms: None }
    }
}

/// Which members see a symptom.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Only this member sees the symptom, and reports it to the others.
    Reported,
    /// Only this member sees the symptom, and does not report it.
    Local,
    /// All members see the symptom. The number is a digest of facts that they share, and that differ between
    /// two occurrences.
    Common(u64),
}

impl Symptom {
    /// A symptom that this member reports, without any grace.
    pub fn new(id: ProblemId, text: String) -> Self {
        Self {
            severity: id.severity(),
            id,
            ticket: None,
            member: None,
            detail: String::new(),
            is_summary: false,
            text,
            grace: Duration::ZERO,
            linger: Duration::ZERO,
            gap: Duration::ZERO,
            since_ms: None,
            handover_after_ms: None,
            scope: Scope::Reported,
        }
    }

    /// Sets [`Self::member`].
    pub fn of_member(self, member: MemberId) -> Self {
        Self { member: Some(member), ..self }
    }

    pub(crate) fn of_ticket(self, ticket: &TicketName) -> Self {
        Self { ticket: Some(ticket.clone()), ..self }
    }

    /// Sets [`Self::detail`].
    pub fn with_detail(self, detail: impl Display) -> Self {
        Self { detail: detail.to_string(), ..self }
    }

    /// Sets [`Self::grace`].
    pub fn after(self, grace: Duration) -> Self {
        Self { grace, ..self }
    }

    /// Sets [`Self::linger`].
    pub fn lingering(self, linger: Duration) -> Self {
        Self { linger, ..self }
    }

    /// Makes the symptom critical, or else a warning.
    pub fn critical_if(self, is_critical: bool) -> Self {
        Self { severity: if is_critical { Severity::Critical } else { Severity::Warning }, ..self }
    }

    /// All members see the symptom. Without `facts` that they share, each has an occurrence of its own.
    pub fn common(self, facts: Option<impl Display>) -> Self {
        Self { scope: facts.map_or(Scope::Local, |facts| Scope::Common(digest(facts))), ..self }
    }

    pub(crate) fn local(self) -> Self {
        Self { scope: Scope::Local, ..self }
    }
}

/// A digest of a text that is the same on all machines.
pub fn digest(text: impl Display) -> u64 {
    let mut hasher = SipHasher13::new();
    hasher.write(text.to_string().as_bytes());
    hasher.finish()
}

/// The first few of many tickets, and their number.
#[derive(Clone, Debug, Default)]
pub struct TicketSample {
    first: Vec<TicketName>,
    /// How many tickets there are in all.
    pub count: usize,
}

impl TicketSample {
    pub(crate) fn add(&mut self, ticket: &TicketName) {
        if self.first.len() < NAMED_MAX {
            self.first.push(ticket.clone());
        }
        self.count += 1;
    }
}

impl Display for TicketSample {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let unnamed = std::iter::repeat_n("", self.count - self.first.len());
        f.write_str(&few(self.first.iter().map(TicketName::as_str).chain(unnamed)))
    }
}

/// Symptoms of one kind. However many there are, the list stays short.
#[derive(Debug, Default)]
pub struct Folded {
    listed: Vec<Symptom>,
    /// The first symptom that is not listed, and how many others are not.
    rest: Option<(Symptom, usize)>,
}

impl Folded {
    /// Adds a symptom, which is only put into words if it is shown.
    pub fn add(&mut self, symptom: impl FnOnce() -> Symptom) {
        match &mut self.rest {
            Some((_, others)) => *others += 1,
            None if self.listed.len() < LISTED_MAX => self.listed.push(symptom()),
            None => self.rest = Some((symptom(), 0)),
        }
    }

    /// The listed symptoms, and one for the rest.
    pub fn into_symptoms(self) -> impl Iterator<Item = Symptom> {
        let rest = self.rest.map(|(first, others)| match others {
            0 => first,
            _ => {
                let text = format!("{} more of this kind, starting with: {}", others + 1, first.text);
                Symptom { ticket: None, is_summary: true, text, ..first }.with_detail("rest")
            }
        });
        self.listed.into_iter().chain(rest)
    }
}
