//! What one member's entries tell beside the changes of holders: the groups' states, drills, fence plans, and gaps.

use std::collections::BTreeMap;

use sitegate_api::recovery::{Availability, DrillOutcome, DrillRecord, GroupState};
use sitegate_journal::content::{Drilled, Groups};
use sitegate_journal::{Content, Entry};
use sitegate_member::events::time;
use sitegate_protocol::TicketName;

use crate::report::{Gap, Period};
use crate::timeline::Timeline;

/// How late an hourly entry may be, and how close two gaps must be to count as one, in ms.
const SLACK_MS: u64 = 60_000;
const KINDS: [&str; 8] =
    ["groups", "drill", "drilled", "plans", "started", "stopped", "entries-lost", "born"];

#[derive(Debug)]
pub(crate) struct Chronicle {
    pub(crate) member: String,
    /// The positions of the report's groups.
    positions: BTreeMap<String, usize>,
    /// Which of them the member has had, once it has named its groups.
    configured: Option<Vec<bool>>,
    pub(crate) timelines: Vec<Timeline>,
    pub(crate) drills: Vec<DrillRecord>,
    pub(crate) plans: Vec<(u64, BTreeMap<String, u32>)>,
    pub(crate) born_ms: Option<u64>,
    gaps: Vec<(Period, &'static str)>,
    /// The time of the last entry, apart from the drills that outlive all others.
    last_ms: Option<u64>,
    /// Until when the last states hold, if no other entry follows.
    valid_until_ms: Option<u64>,
    has_stopped: bool,
}

impl Chronicle {
    pub(crate) fn new(member: String, heads: &[&TicketName]) -> Self {
        Self {
            member,
            positions: heads.iter().enumerate().map(|(index, head)| (head.to_string(), index)).collect(),
            configured: None,
            timelines: vec![Timeline::default(); heads.len()],
            drills: Vec::new(),
            plans: Vec::new(),
            born_ms: None,
            gaps: Vec::new(),
            last_ms: None,
            valid_until_ms: None,
            has_stopped: false,
        }
    }

    /// Takes the next entry, and returns whether nothing else needs it.
    pub(crate) fn take(&mut self, entry: &Entry) -> bool {
        let Some(at_ms) = time::parse(&entry.at) else { return true };
        let content = KINDS.contains(&entry.kind.as_str()).then(|| entry.content().ok()).flatten();
        match content {
            Some(Content::Drill(record)) => self.drills.push(*record),
            Some(Content::Drilled(result)) => self.result(entry, at_ms, result),
            content => self.follow(entry, at_ms, content),
        }
        ["groups", "drill", "plans"].contains(&entry.kind.as_str())
    }

    fn follow(&mut self, entry: &Entry, at_ms: u64, content: Option<Content>) {
        let last_ms = self.last_ms.replace(at_ms).unwrap_or_else(|| {
            let cause =
                if entry.seq > 1 { "only its drills are still kept" } else { "its journal had not begun" };
            self.gaps.push(((0, at_ms), cause));
            at_ms
        });
        match content {
            Some(Content::Started(_)) if last_ms < at_ms => {
                let has_stopped = std::mem::take(&mut self.has_stopped);
                self.gap(
                    (last_ms, at_ms),
                    if has_stopped { "its daemon was stopped" } else { "its daemon or host had failed" },
                );
            }
            Some(Content::EntriesLost(_)) => self.gap((last_ms, at_ms), "its disk took no entries"),
            _ if self.valid_until_ms.is_some_and(|it| it < at_ms) => {
                self.gap((last_ms, at_ms), "it wrote no entries");
            }
            _ => {}
        }
        match content {
            Some(Content::Stopped(_)) => self.has_stopped = true,
            Some(Content::Bootstrapped(_)) => self.born_ms = self.born_ms.or(Some(at_ms)),
            Some(Content::Plans(plans)) => self.plans.push((at_ms, plans.checksums)),
            Some(Content::Groups(groups)) => self.states(at_ms, &groups),
            _ => {}
        }
    }

    /// Ends the chronicle of a journal that was read at `now_ms`.
    pub(crate) fn finish(&mut self, now_ms: u64, is_broken: bool) {
        let rest = (self.last_ms.unwrap_or(0), now_ms);
        if is_broken {
            self.gap(rest, "its journal is damaged");
        } else if self.valid_until_ms.is_some_and(|it| it < now_ms) {
            self.gap(rest, "it wrote no entries");
        }
    }

    /// The gaps that end after `since_ms`.
    pub(crate) fn gaps(&self, since_ms: u64) -> impl Iterator<Item = Gap> {
        let recent = self.gaps.iter().filter(move |((_, end), _)| *end > since_ms);
        recent.map(move |((begin, end), cause)| Gap::new(&self.member, (since_ms.max(*begin), *end), cause))
    }

    fn gap(&mut self, (begin, end): Period, cause: &'static str) {
        self.valid_until_ms = None;
        self.timelines.iter_mut().for_each(|it| it.push(begin, GroupState::default()));
        match self.gaps.last_mut() {
            Some((last, same)) if *same == cause && begin < last.1 + SLACK_MS => last.1 = end,
            _ => self.gaps.push(((begin, end), cause)),
        }
    }

    fn states(&mut self, at_ms: u64, groups: &Groups) {
        self.valid_until_ms =
            u64::try_from(Groups::EVERY.as_millis()).ok().map(|every| at_ms + every + SLACK_MS);
        let position = |name: &String| self.positions.get(name).copied();
        if let Some(names) = &groups.names {
            let mut configured = vec![false; self.timelines.len()];
            names.iter().filter_map(position).for_each(|index| configured[index] = true);
            // A member with too many groups names none.
            self.configured = (!names.is_empty()).then_some(configured);
        }
        let off = GroupState { availability: Availability::Off, ..GroupState::default() };
        let mut states = match &self.configured {
            Some(configured) => configured.iter().map(|it| if *it { groups.most } else { off }).collect(),
            None => vec![GroupState::default(); self.timelines.len()],
        };
        for (state, names) in &groups.others {
            names.iter().filter_map(position).for_each(|index| states[index] = *state);
        }
        self.timelines.iter_mut().zip(states).for_each(|(timeline, state)| timeline.push(at_ms, state));
    }

    /// The journals of 0.6.0 have only a drill's result.
    fn result(&mut self, entry: &Entry, at_ms: u64, result: Drilled) {
        let ticket = entry.ticket.clone().unwrap_or_default();
        if self.drills.last().is_none_or(|it| (&it.ticket, it.token) != (&ticket, result.token.0)) {
            self.drills.push(DrillRecord {
                began_ms: at_ms.saturating_sub(result.recovered_ms.unwrap_or(0)),
                from: self.member.clone(),
                outcome: if result.passed { DrillOutcome::Passed } else { DrillOutcome::Failed },
                recovered_ms: result.recovered_ms,
                text: entry.text.clone(),
                ticket,
                token: result.token.0,
                ..DrillRecord::default()
            });
        }
    }
}
