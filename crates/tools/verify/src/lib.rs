//! Proves from the members' journals that no two leases of a ticket overlapped, or shows where they did.
//! `sitegate verify` is its command line.
//!
//! [`source`] reads journals and checks their chains, and `fact` extracts the facts that a proof can use.
//! `quorum` works out whose votes counted, and `chronology` orders the facts in time. `case` is one ticket,
//! `succession` one lease after another, and [`judge`] gives the verdict. Only the reading does I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;

mod case;
mod chronology;
mod fact;
mod index;
pub mod judge;
mod quorum;
pub mod source;
mod succession;
#[cfg(test)]
mod tests;

pub use judge::{Anomaly, Conclusion, Judged, Kind, Line};
pub use source::{Condition, Journal, SourceError, read};

use case::{Case, TicketJournal};
use fact::Clocks;
use index::Index;
use quorum::Voters;

/// The bound on clock drift if no journal records one: the default of `max-clock-drift`.
const DRIFT_PPM_DEFAULT: u64 = 1000;
/// The default error bound for times of day, which is more than NTP needs.
pub const UNCERTAINTY_DEFAULT: Duration = Duration::from_secs(1);
/// How many lines of each member are shown before a finding. The next constant is for those after it.
const LINES_BEFORE: usize = 6;
const LINES_AFTER: usize = 2;

/// The whole result of a verification.
#[derive(Debug, Serialize)]
pub struct Verification {
    /// The verdict of the worst ticket.
    pub verdict: Conclusion,
    /// How wrong a time of day may have been.
    pub clock_uncertainty_ms: u64,
    /// The journals that were given.
    pub journals: Vec<About>,
    /// The journals or entries that are missing.
    pub missing: Vec<String>,
    /// The tickets, sorted by name.
    pub tickets: Vec<Judged>,
}

/// A journal that was given.
#[derive(Debug, Serialize)]
pub struct About {
    /// The journal's member.
    pub member: String,
    /// The path that the journal came from.
    pub source: String,
    /// The number of entries.
    pub entries: usize,
    /// The number of the first entry.
    pub first: Option<u64>,
    /// The number of the last entry.
    pub last: Option<u64>,
    /// `whole`, `rotated`, `partial` or `broken`.
    pub chain: &'static str,
    /// Why the chain is broken, if it is.
    pub why: Option<String>,
}

/// Verifies all tickets, or one, from `journals`. Each time of day is trusted to within `uncertainty`, and
/// with zero they are not used.
#[must_use]
pub fn verify(journals: &[Journal], uncertainty: Duration, only: Option<&str>) -> Verification {
    let uncertainty_ns = u64::try_from(uncertainty.as_nanos()).unwrap_or(u64::MAX);
    let mut clocks = Clocks::default();
    let read: Vec<fact::Read> =
        journals.iter().map(|journal| fact::read(&journal.member, &journal.entries, &mut clocks)).collect();
    let numbers = numbers(journals, &read);
    let voters = voters(&read, numbers.len().max(journals.len()).max(2));
    let drift = read.iter().filter_map(|read| read.max_clock_drift_ppm).max();
    let wall_within_ns = (!uncertainty.is_zero()).then(|| i128::from(uncertainty_ns));
    let name = |id: u8| {
        let known = numbers.iter().find(|(_, number)| **number == id).map(|(name, _)| name.clone());
        known.unwrap_or_else(|| format!("member {id}"))
    };
    let tickets: BTreeSet<&String> = read.iter().flat_map(|read| read.facts.keys()).collect();
    let mut judged: Vec<Judged> = Vec::new();
    for ticket in tickets.into_iter().filter(|ticket| only.is_none_or(|only| only == ticket.as_str())) {
        let ticket_journals = journals.iter().zip(&read).map(|(journal, read)| {
            let facts = read.facts.get(ticket).map(Vec::as_slice).unwrap_or_default();
            TicketJournal {
                name: &journal.member,
                id: numbers.get(&journal.member).copied(),
                facts,
                index: Index::of(facts),
                starts: &read.starts,
                reboots: &read.reboots,
                epochs: &read.epochs,
                whole: journal.is_whole() && read.is_whole(),
            }
        });
        let case = Case {
            voters: &voters,
            drift_ppm: drift.unwrap_or(DRIFT_PPM_DEFAULT),
            ticket_journals: ticket_journals.collect(),
        };
        judged.push(judge::judge(ticket, &case, wall_within_ns, &name));
    }
    for finding in judged.iter_mut().flat_map(|judged| &mut judged.findings) {
        finding.lines = lines_around(finding, journals);
    }
    let whole = journals.iter().zip(&read).filter(|(journal, read)| journal.is_whole() && read.is_whole());
    let whole: Vec<Option<u8>> = whole.map(|(journal, _)| numbers.get(&journal.member).copied()).collect();
    let mut missing = missing(journals, &read, &numbers, &voters);
    let mut worst = judged.iter().map(|judged| judged.verdict).max().unwrap_or(Conclusion::Consistent);
    // Without this check, a lease that only the missing members voted for would not show at all.
    for voters in voters.iter().filter(|it| whole.iter().filter(|id| it.has(**id)).count() < it.blocking()) {
        let whose = match voters {
            Voters::All(_) => "members".to_owned(),
            Voters::Listed(ids) => {
                format!("of {}", ids.iter().map(|id| name(*id)).collect::<Vec<_>>().join(", "))
            }
        };
        missing.push(format!(
            "complete journals of {} {whose}, so that every lease appears in at least one",
            voters.blocking()
        ));
        worst = worst.max(Conclusion::Consistent);
    }
    Verification {
        verdict: worst,
        clock_uncertainty_ms: uncertainty_ns / 1_000_000,
        journals: journals.iter().map(About::of).collect(),
        missing,
        tickets: judged,
    }
}

/// The voters of all epochs. If no journal has a membership, all `members` vote.
fn voters(read: &[fact::Read], members: usize) -> BTreeSet<Voters> {
    if read.iter().all(|read| read.listed.is_empty()) {
        return BTreeSet::from([Voters::All(members)]);
    }
    let epochs = read.iter().flat_map(fact::Read::lived_in);
    epochs.flat_map(|epoch| epoch.before.iter().chain([&epoch.voters])).cloned().collect()
}

/// The members with their numbers: from their start entries, or else from their own tokens and ballots.
/// Members that share a name are distinguished by their numbers.
fn numbers(journals: &[Journal], read: &[fact::Read]) -> BTreeMap<String, u8> {
    let mut names: BTreeMap<u8, &String> =
        read.iter().flat_map(|it| &it.listed).map(|(id, name)| (*id, name)).collect();
    let mut numbers: BTreeMap<String, u8> = BTreeMap::new();
    if names.is_empty() {
        numbers.extend(read.iter().flat_map(|printed| printed.members.clone()));
    }
    let all: Vec<&String> = names.values().copied().collect();
    for (journal, id) in journals.iter().zip(read).filter_map(|(journal, read)| Some((journal, read.id?))) {
        names.remove(&id);
        numbers.insert(journal.member.clone(), id);
    }
    for (id, name) in names {
        let is_shared = all.iter().filter(|other| **other == name).count() > 1;
        numbers.insert(if is_shared { source::numbered(name, id) } else { name.clone() }, id);
    }
    for (journal, read) in journals.iter().zip(read) {
        let own = || {
            read.facts.values().flatten().find_map(|fact| match fact.what {
                fact::What::Acquired(token) => Some(case::site_of(token)),
                _ => None,
            })
        };
        if !numbers.contains_key(&journal.member)
            && let Some(id) = own()
        {
            numbers.insert(journal.member.clone(), id);
        }
    }
    numbers
}

impl About {
    fn of(journal: &Journal) -> Self {
        let (chain, why) = match &journal.condition {
            Condition::Whole => ("whole", None),
            Condition::Rotated => ("rotated", None),
            Condition::Partial => ("partial", None),
            Condition::Broken(why) => ("broken", Some(why.clone())),
        };
        Self {
            member: journal.member.clone(),
            source: journal.source.clone(),
            entries: journal.entries.len(),
            first: journal.entries.first().map(|entry| entry.seq),
            last: journal.entries.last().map(|entry| entry.seq),
            chain,
            why,
        }
    }
}

/// Describes the journals and entries that are missing.
fn missing(
    journals: &[Journal],
    read: &[fact::Read],
    numbers: &BTreeMap<String, u8>,
    voters: &BTreeSet<Voters>,
) -> Vec<String> {
    let mut missing = Vec::new();
    let voted = numbers.iter().filter(|(_, id)| voters.iter().any(|voters| voters.has(Some(**id))));
    for name in
        voted.map(|(name, _)| name).filter(|name| journals.iter().all(|journal| journal.member != **name))
    {
        missing.push(format!("the journal of {name} was not given"));
    }
    for (journal, read) in journals.iter().zip(read) {
        let name = &journal.member;
        match &journal.condition {
            Condition::Whole => {}
            Condition::Rotated => {
                let first = journal.entries.first().map_or(0, |entry| entry.seq);
                missing
                    .push(format!("the journal of {name} begins with entry {first}: older entries are gone"));
            }
            Condition::Partial => {
                missing.push(format!(
                    "the export from {name} omits entries, so its hash chain cannot be verified"
                ));
            }
            Condition::Broken(why) => missing.push(format!("the journal of {name} is broken {why}")),
        }
        if read.lost > 0 {
            missing.push(format!(
                "{} entries of {name} were never written: its disk did not keep up",
                read.lost
            ));
        }
        if let Some((seq, kind)) = read.unread.first() {
            let more = read.unread.len() - 1;
            let more = if more == 0 { String::new() } else { format!(", nor {more} more") };
            missing.push(format!("entry {seq} of {name} cannot be read: {kind}{more}"));
        }
        if read.members.is_empty() {
            missing.push(format!(
                "the journal of {name} has no start entry that lists the members: it is from an older version, or too short"
            ));
        }
    }
    missing
}

/// Entries of all members around those that a finding names, in the order of their times of day.
fn lines_around(finding: &Anomaly, journals: &[Journal]) -> Vec<Line> {
    let moments = finding.at.iter().filter_map(|(member, seq)| {
        let journal = journals.iter().find(|journal| journal.member == *member)?;
        journal.entry(*seq).map(|entry| entry.at.clone())
    });
    let Some(last) = moments.max() else { return Vec::new() };
    let mut lines: Vec<Line> = Vec::new();
    for journal in journals {
        let after = journal.entries.partition_point(|entry| entry.at <= last);
        let shown = &journal.entries
            [after.saturating_sub(LINES_BEFORE)..(after + LINES_AFTER).min(journal.entries.len())];
        let named = finding.at.iter().filter(|(member, _)| *member == journal.member).map(|(_, seq)| *seq);
        let named: BTreeSet<u64> = named.chain(shown.iter().map(|entry| entry.seq)).collect();
        lines.extend(named.into_iter().filter_map(|seq| journal.entry(seq)).map(|entry| Line {
            member: journal.member.clone(),
            seq: entry.seq,
            at: entry.at.clone(),
            text: entry.text.clone(),
        }));
    }
    lines.sort_by(|a, b| (&a.at, &a.member, a.seq).cmp(&(&b.at, &b.member, b.seq)));
    lines
}

impl Verification {
    /// The verdict in a word.
    #[must_use]
    pub const fn word(&self) -> &'static str {
        match self.verdict {
            Conclusion::Proven => "proven",
            Conclusion::Consistent => "consistent",
            Conclusion::Violated => "violated",
        }
    }

    /// The first violation, if there is one.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        let findings = self.tickets.iter().flat_map(|judged| &judged.findings);
        let found =
            findings.filter(|finding| finding.what.is_violation()).map(|finding| finding.text.clone());
        let broken = self
            .journals
            .iter()
            .filter_map(|about| Some(format!("{}: {}", about.member, about.why.as_ref()?)));
        found.chain(broken).next()
    }
}
