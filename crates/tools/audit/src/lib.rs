//! The report of `sitegate history --report` (docs/audit.md). Nothing here does I/O.
//!
//! Every figure comes from the journals. What they do not show is unknown, and never counts as zero or as passed.
//!
//! `chronicle` reads one member's entries, and `timeline` merges what the members knew of a group. `changes` lists its drills,
//! failovers and moves, and `group` judges them. `summary` and `page` put the result into words.

use std::collections::BTreeMap;
use std::sync::Arc;

use sitegate_api::{Event, StoryQuery};
use sitegate_config::Formation;
use sitegate_member::events::{Merger, Reader, Selection, time};
use sitegate_protocol::TicketName;
use sitegate_verify::{Conclusion, Condition, Journal, UNCERTAINTY_DEFAULT};

mod changes;
mod chronicle;
mod group;
mod page;
mod report;
mod summary;
#[cfg(test)]
mod tests;
mod timeline;

use chronicle::Chronicle;
use group::Evidence;
pub use report::Report;
use report::{Gap, Proof};

/// How many changes of holder that are not proven the report explains. `verify` lists them all.
const UNPROVEN_MAX: usize = 10;

/// The stored lines of one member.
#[derive(Debug)]
pub struct Lines {
    /// The member's name.
    pub member: String,
    /// Its journal.
    pub journal: Vec<String>,
    /// Its archive, read after the journal.
    pub archive: Vec<String>,
}

/// What a report is about.
#[derive(Clone, Copy, Debug)]
pub struct Scope<'s> {
    /// The configuration in force.
    pub formation: &'s Formation,
    /// Only the group of this ticket.
    pub ticket: Option<&'s TicketName>,
    /// The beginning of the period, in ms since 1970.
    pub since_ms: u64,
    /// When the journals were read, which ends the period.
    pub now_ms: u64,
}

impl Report {
    /// The report from the `lines` of all members that have answered.
    #[must_use]
    pub fn of(scope: Scope<'_>, lines: Vec<Lines>) -> Self {
        let Scope { formation, now_ms, .. } = scope;
        let only = scope.ticket.map(|it| formation.dependencies.head(it));
        let is_reported = |name: &&TicketName| {
            formation.dependencies.leader(name).is_none() && only.is_none_or(|it| it == *name)
        };
        let heads = Vec::from_iter(formation.tickets.keys().filter(is_reported));
        let members = formation.members.iter().map(|it| it.name.as_str());
        let missing = Vec::from_iter(members.filter(|name| lines.iter().all(|it| it.member != *name)));
        let read: Vec<_> = std::thread::scope(|threads| {
            let reading =
                Vec::from_iter(lines.into_iter().map(|lines| threads.spawn(|| read(scope, &heads, lines))));
            reading.into_iter().map(|it| it.join().expect("a reader does not panic")).collect()
        });
        let mut merger = Merger::of_groups(Arc::clone(&formation.dependencies));
        let (mut journals, mut chronicles) = (Vec::new(), Vec::new());
        for (id, own, reader, chronicle) in read {
            merger.add(id, reader.finish());
            journals.extend(own);
            chronicles.push(chronicle);
        }
        let since_ms =
            chronicles.iter().filter_map(|it| it.born_ms).min().unwrap_or(0).max(scope.since_ms).min(now_ms);
        let ended_by = merger.ended_by();
        let transfers = transfers(merger, formation, missing.len());
        let evidence = Evidence {
            formation,
            chronicles: &chronicles,
            transfers: &transfers,
            ended_by: &ended_by,
            period: (since_ms, now_ms),
        };
        let absent =
            missing.iter().map(|name| Gap::new(name, (since_ms, now_ms), "the member did not answer"));
        let gaps = chronicles.iter().flat_map(|it| it.gaps(since_ms));
        std::thread::scope(|threads| {
            let proof = threads.spawn(|| prove(&journals));
            Self {
                formation: formation.name.to_string(),
                since: time::format(since_ms),
                until: time::format(now_ms),
                period: (since_ms, now_ms),
                groups: heads.iter().enumerate().map(|(index, head)| evidence.group(index, head)).collect(),
                gaps: absent.chain(gaps).collect(),
                verify: proof.join().expect("a proof does not panic"),
            }
        })
    }
}

/// Every event, however many there are.
fn everything() -> Selection {
    let mut all = Selection::of(&StoryQuery { fold: Some(false), ..StoryQuery::default() })
        .expect("it has no time to parse");
    all.limit = usize::MAX;
    all
}

fn read(scope: Scope<'_>, heads: &[&TicketName], lines: Lines) -> (u8, Vec<Journal>, Reader, Chronicle) {
    let Lines { member, journal, archive } = lines;
    let id = scope.formation.members.iter().find(|it| it.name.as_str() == member).map_or(0, |it| it.id.get());
    let journals = sitegate_verify::source::of_lines(&member, journal);
    let mut reader = Reader::new(member.clone(), id, everything());
    let mut chronicle = Chronicle::new(member, heads);
    let mut take = |entry: &_| {
        if !chronicle.take(entry) {
            reader.take(entry);
        }
    };
    // A file may have gone to the archive between the two requests.
    let first = journals.iter().filter_map(|it| Some(it.entries.first()?.seq)).min().unwrap_or(u64::MAX);
    let archived =
        archive.into_iter().filter_map(|line| serde_json::from_str::<sitegate_journal::Entry>(&line).ok());
    archived.filter(|it| it.seq < first).for_each(|it| take(&it));
    journals.iter().flat_map(|it| &it.entries).for_each(take);
    chronicle.finish(scope.now_ms, journals.iter().any(|it| matches!(it.condition, Condition::Broken(_))));
    (id, journals, reader, chronicle)
}

/// The changes of holder, by ticket.
fn transfers(merger: Merger, formation: &Formation, missing: usize) -> BTreeMap<String, Vec<Event>> {
    let name = |id: u8| {
        let member = formation.members.iter().find(|it| it.id.get() == id);
        member.map_or_else(|| format!("member {id}"), |it| it.name.to_string())
    };
    let mut all: BTreeMap<String, Vec<Event>> = BTreeMap::new();
    for event in merger.tell(&everything(), Merger::votes_min(formation.members.len(), missing), &name) {
        if let Some(ticket) =
            event.ticket.clone().filter(|_| event.transfer.as_ref().is_some_and(|it| it.to.is_some()))
        {
            all.entry(ticket).or_default().push(event);
        }
    }
    all
}

fn prove(journals: &[Journal]) -> Proof {
    let found = sitegate_verify::verify(journals, UNCERTAINTY_DEFAULT, None);
    let unproven = found.tickets.iter().flat_map(|judged| {
        judged.successions.iter().filter_map(|it| {
            let (ticket, why) = (&judged.ticket, it.why.as_ref()?);
            Some(format!(
                "{ticket}, from {} to {} under token {}: {why}",
                it.from.site, it.to.site, it.to.token
            ))
        })
    });
    let firsts = journals.iter().filter_map(|it| Some(it.entries.first()?.at.clone()));
    Proof {
        // A damaged journal proves nothing.
        verdict: if found.problem().is_some() {
            found.verdict.max(Conclusion::Consistent)
        } else {
            found.verdict
        },
        since: firsts.max(),
        leases: found.tickets.iter().map(|it| it.tenures).sum(),
        notes: found
            .problem()
            .into_iter()
            .chain(found.missing.clone())
            .chain(unproven.take(UNPROVEN_MAX))
            .collect(),
    }
}
