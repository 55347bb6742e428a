//! When to page, and when to say that it is over (docs/monitoring.md, "One message per incident").
//!
//! An incident has the subjects that were not healthy when it was announced, and ends when all have been healthy for a
//! while. Every page has an end of its own, which only a member that has sent the page sends. So a receiver that drops
//! duplicates gets an end after each page, whatever the members know of each other. The [`Ledger`] only saves pages.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sitegate_api::{Problem, ProblemId, Severity};

use crate::ledger::{Ledger, Level, Page};
use crate::subject::{Findings, State, Subject};
use crate::symptom::digest;

/// How long a critical problem waits for its cause to be found, in ms.
const CRITICAL_AFTER_MS: u64 = 1000;
/// A warning that ends sooner than this, in ms, is not announced.
const WARNING_AFTER_MS: u64 = 10_000;
/// How long a subject must be healthy to leave its incident, in ms: a recovery passes through several problems.
const HEALTHY_FOR_MS: u64 = 10_000;
/// What happens within this many ms counts as one story: a relapse, a side effect, or another member's page.
const SAME_STORY_MS: u64 = 60_000;
/// A member that pages this many ms after the others has missed the beginning. It ends the page so much later too, so that
/// receivers keep their text.
const LATE_MS: u64 = 3000;
/// The most pages of one incident.
const PAGES_MAX: usize = 64;

/// One member's incidents. Call [`Incidents::update`] whenever the problems change, and twice a second unless it
/// [is idle](Incidents::is_idle). What it serializes must survive a power failure, or ids are used again.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Incidents {
    open: Vec<Incident>,
    ledger: Ledger,
    /// The subjects of the open incidents, and those that wait for one.
    #[serde(skip)]
    watched: BTreeMap<Subject, Watch>,
    /// When this process first saw each open page.
    #[serde(skip)]
    learned: BTreeMap<Page, u64>,
    /// When the last page of a subject has ended at any member, if that was recently.
    #[serde(skip)]
    ended: BTreeMap<u32, u64>,
}

/// A message that is due.
#[derive(Clone, Debug)]
pub struct Notice {
    /// The same for a page and its end, and on all members.
    pub key: String,
    /// The level of the page.
    pub level: Level,
    /// The problem that explains the page.
    pub cause: Problem,
    /// For an end: for how many ms all has been healthy.
    pub healthy_ms: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Incident {
    first: Subject,
    #[serde(serialize_with = "write_pairs", deserialize_with = "read_pairs")]
    subjects: Subjects,
    sent: Vec<Sent>,
    /// Whether it is a warning that came back soon after its end. It then waits longer for the next end.
    is_relapse: bool,
    /// Whether this member has joined the page of others long after them.
    is_late: bool,
}

/// Each subject, with the level up to which its trouble is no news.
type Subjects = BTreeMap<Subject, Option<Level>>;

#[derive(Debug, Serialize, Deserialize)]
struct Sent {
    key: String,
    /// `None` once another member has ended it, or if the ledger never had it.
    page: Option<Page>,
    cause: Problem,
}

/// The recent past of a subject, in ms of a monotonic clock.
#[derive(Debug, Default)]
struct Watch {
    healthy_since: Option<u64>,
    /// For each level: since when the subject has had a problem of that level or worse.
    since: [Option<u64>; 2],
    /// For each level: when it may last have had one.
    last: [u64; 2],
}

impl Incidents {
    /// Whether nothing can become due until the problems change.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.watched.is_empty() && self.open.is_empty()
    }

    /// The pages that this member knows of.
    #[must_use]
    pub const fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// The key of the last critical page that is still current.
    #[must_use]
    pub fn outage(&self) -> Option<&str> {
        let is_current = |it: &&Incident| it.subjects.values().any(|known| *known == Some(Level::Critical));
        self.open.iter().rfind(is_current)?.sent.last().map(|it| it.key.as_str())
    }

    /// Takes over a page that was sent under another scheme of ids, so that it gets its end.
    pub fn inherit(&mut self, key: String, cause: Problem, tickets: impl IntoIterator<Item = String>) {
        let level = if cause.severity == Severity::Warning { Level::Warning } else { Level::Critical };
        let first = Subject::Chore(cause.id.to_string());
        let others = tickets.into_iter().map(Subject::Group).chain(cause.member.clone().map(Subject::Member));
        let subjects = others.chain([first.clone()]).map(|it| (it, Some(level))).collect();
        self.open.push(Incident {
            first,
            subjects,
            sent: vec![Sent { key, page: None, cause }],
            is_relapse: false,
            is_late: false,
        });
    }

    /// Takes the current `findings` and the other members' pages, and returns the messages that are due.
    pub fn update(&mut self, findings: &Findings<'_>, shared: &Ledger, now_ms: u64) -> Vec<Notice> {
        self.ledger.merge(shared);
        let ended = self.learned.keys().filter(|page| self.ledger.has_ended(**page));
        self.ended.extend(ended.map(|page| (page.subject, now_ms)));
        let learned = |page| (page, self.learned.get(&page).copied().unwrap_or(now_ms));
        self.learned = self.ledger.open().map(learned).collect();
        self.ended.retain(|_, at| now_ms - *at < SAME_STORY_MS + WARNING_AFTER_MS);
        for subject in findings.states.keys().chain(self.open.iter().flat_map(|it| it.subjects.keys())) {
            if !self.watched.contains_key(subject) {
                self.watched.insert(subject.clone(), Watch { last: [now_ms; 2], ..Watch::default() });
            }
        }
        self.watched.iter_mut().for_each(|(subject, watch)| watch.see(findings.state(subject), now_ms));

        let mut notices = self.end(now_ms);
        self.begin(findings, now_ms);
        notices.extend((0..self.open.len()).filter_map(|index| self.page(index, findings, now_ms)));
        notices
    }

    /// Lets healthy subjects leave, and ends the incidents that have no others.
    fn end(&mut self, now_ms: u64) -> Vec<Notice> {
        let mut notices = Vec::new();
        self.open.retain_mut(|incident| {
            let needed_ms = if incident.is_relapse { SAME_STORY_MS } else { HEALTHY_FOR_MS };
            let needed_ms = needed_ms + if incident.is_late { LATE_MS } else { 0 };
            let healthy_ms = |subject| self.watched[subject].healthy_ms(now_ms);
            let shortest_ms = incident.subjects.keys().map(healthy_ms).min().unwrap_or_default();
            // Receivers have seen the end of such a page, so any further trouble is news.
            let last = incident.sent.last_mut();
            let is_resolved =
                last.and_then(|it| it.page.take_if(|page| self.ledger.has_ended(*page))).is_some();
            incident.subjects.retain(|subject, known| {
                let watch = &self.watched[subject];
                let is_recent = |level: &Level| {
                    Some(*level) <= *known && now_ms - watch.last[*level as usize] < SAME_STORY_MS
                };
                *known =
                    [Level::Critical, Level::Warning].into_iter().find(is_recent).filter(|_| !is_resolved);
                *subject == incident.first || watch.healthy_ms(now_ms) < needed_ms
            });
            if shortest_ms < needed_ms {
                return true;
            }
            self.ended.insert(digest_of(&incident.first), now_ms);
            for Sent { key, page, cause } in incident.sent.drain(..) {
                page.into_iter().for_each(|page| self.ledger.record(page, true));
                notices.push(Notice { key, level: Level::Warning, cause, healthy_ms: Some(shortest_ms) });
            }
            false
        });
        notices
    }

    /// Opens an incident for all subjects that have none, once one of them is due. A chore stays alone.
    fn begin(&mut self, findings: &Findings<'_>, now_ms: u64) {
        let is_free = |subject: &&Subject| !self.open.iter().any(|it| it.subjects.contains_key(subject));
        let free = self.watched.keys().filter(is_free).cloned();
        let (chores, others): (Vec<_>, Vec<_>) = free.partition(|it| matches!(it, Subject::Chore(_)));
        for subjects in chores.into_iter().map(|it| vec![it]).chain([others]) {
            if subjects.iter().any(|it| self.due(it, findings, now_ms).is_some()) {
                let is_paged = |it: &&Subject| self.ledger.open().any(|page| page.subject == digest_of(it));
                let first = subjects.iter().find(is_paged).unwrap_or(&subjects[0]).clone();
                let subjects = subjects.into_iter().map(|it| (it, None)).collect();
                self.open.push(Incident {
                    first,
                    subjects,
                    sent: Vec::new(),
                    is_relapse: false,
                    is_late: false,
                });
            } else if subjects.iter().all(|it| self.watched[it].since[0].is_none()) {
                // While one subject waits for its page, the healthy ones stay: the members then agree on the first.
                for subject in subjects {
                    if self.watched[&subject].healthy_ms(now_ms) >= HEALTHY_FOR_MS {
                        self.watched.remove(&subject);
                    }
                }
            }
        }
    }

    /// The level and the index of the problem of `subject`, if that has lasted long enough for a page.
    fn due(&self, subject: &Subject, findings: &Findings<'_>, now_ms: u64) -> Option<(Level, usize)> {
        let State::Troubled(level, index) = findings.state(subject) else { return None };
        let is_group = |it: &Subject| matches!(it, Subject::Group(_));
        let wait_ms = match level {
            // A holder whose service has failed is often reset next. That is the same outage.
            Level::Critical
                if findings.problems[index].id == ProblemId::HolderUnreachable
                    && self.has_paged_all_groups(findings) =>
            {
                SAME_STORY_MS
            }
            Level::Critical => CRITICAL_AFTER_MS,
            // A recovery has side effects, such as a member that has restarted.
            Level::Warning
                if !is_group(subject)
                    && self.open.iter().any(|it| is_group(&it.first) && !it.sent.is_empty()) =>
            {
                SAME_STORY_MS
            }
            Level::Warning => WARNING_AFTER_MS,
        };
        (now_ms - self.watched[subject].since[level as usize]? >= wait_ms).then_some((level, index))
    }

    /// Whether some groups are not healthy, and receivers know all of them to be down.
    fn has_paged_all_groups(&self, findings: &Findings<'_>) -> bool {
        let is_group = |it: &&Subject| matches!(it, Subject::Group(_) | Subject::OtherTickets);
        let is_paged =
            |group| self.open.iter().any(|it| it.subjects.get(group) == Some(&Some(Level::Critical)));
        let mut groups = findings.states.keys().filter(is_group).peekable();
        groups.peek().is_some() && groups.all(is_paged)
    }

    /// Announces an incident if one of its subjects is worse than receivers know.
    fn page(&mut self, index: usize, findings: &Findings<'_>, now_ms: u64) -> Option<Notice> {
        let incident = &self.open[index];
        let news = incident.subjects.iter().filter_map(|(subject, known)| {
            self.due(subject, findings, now_ms).filter(|(level, _)| Some(*level) > *known)
        });
        let (level, worst) =
            news.min_by_key(|(_, index)| *index).filter(|_| incident.sent.len() < PAGES_MAX)?;
        let worst = &findings.problems[worst];
        let cause = findings.problems.iter().find(|it| worst.caused_by.as_ref() == Some(&it.occurrence));

        let subject = digest_of(&incident.first);
        let is_same = |page: &Page| {
            let is_recent = self.learned.get(page).is_some_and(|at| now_ms - at < SAME_STORY_MS);
            page.subject == subject
                && page.level >= level
                && (level == Level::Warning || is_recent)
                && incident.sent.last().and_then(|it| it.page) < Some(*page)
        };
        let page = self.ledger.open().find(is_same);
        let page = page.unwrap_or_else(|| Page { number: self.ledger.next_number(), level, subject });
        self.ledger.record(page, false);

        let incident = &mut self.open[index];
        incident.is_late = self.learned.get(&page).is_some_and(|at| now_ms - at >= LATE_MS);
        incident.is_relapse =
            level == Level::Warning && (incident.is_relapse || self.ended.contains_key(&subject));
        for (subject, known) in &mut incident.subjects {
            *known = Some(page.level).max(*known);
            self.watched.get_mut(subject)?.last[..=page.level as usize].fill(now_ms);
        }
        let letter = if page.level == Level::Critical { 'c' } else { 'w' };
        let key = format!("{}:{}:{letter}", incident.first, page.number);
        let cause = Problem { severity: worst.severity.clone(), ..cause.unwrap_or(worst).clone() };
        incident.sent.push(Sent { key: key.clone(), page: Some(page), cause: cause.clone() });
        Some(Notice { key, level: page.level, cause, healthy_ms: None })
    }
}

impl Watch {
    fn see(&mut self, state: State, now_ms: u64) {
        self.healthy_since = (state == State::Healthy).then(|| self.healthy_since.unwrap_or(now_ms));
        for level in [Level::Warning, Level::Critical] {
            let (since, last) = (&mut self.since[level as usize], &mut self.last[level as usize]);
            match state {
                State::Unknown => *last = now_ms,
                State::Troubled(own, _) if own >= level => (*since, *last) = (since.or(Some(now_ms)), now_ms),
                _ => *since = None,
            }
        }
    }

    fn healthy_ms(&self, now_ms: u64) -> u64 {
        self.healthy_since.map_or(0, |since| now_ms - since)
    }
}

/// Short, because every report carries the ledger. A collision costs at most a second page.
fn digest_of(subject: &Subject) -> u32 {
    (digest(subject) >> 43) as u32
}

/// Writes the map as a list of pairs, since JSON has only strings as keys.
fn write_pairs<S: Serializer>(subjects: &Subjects, to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(subjects)
}

fn read_pairs<'de, D: Deserializer<'de>>(from: D) -> Result<Subjects, D::Error> {
    Ok(Vec::deserialize(from)?.into_iter().collect())
}

#[cfg(test)]
mod tests;
