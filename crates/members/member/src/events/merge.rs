//! Merges the accounts of several members into one story.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sitegate_api::{Event, EventKind, Story, StoryQuery};
use sitegate_host::few::ONE_BY_ONE_MAX;
use sitegate_protocol::{Ballot, Dependencies, Token};
use wildmatch::WildMatch;

use super::account::{Account, Evidence, Lease, Note};
use super::consequences;
use super::fold::fold;
use super::incident;
use super::time;
use super::transfer::{self, HANDOVER_MS_MAX, SiteOf};
use crate::journal::Entry;

/// How many events a story has by default.
const LIMIT_DEFAULT: usize = 200;
/// How many events a story has at most.
const LIMIT_MAX: usize = 5000;

/// Which events a story has.
#[derive(Clone, Debug)]
pub struct Selection {
    names: BTreeSet<String>,
    patterns: Vec<WildMatch>,
    /// The earliest time, in ms since 1970.
    pub since_ms: u64,
    /// How many of the newest events.
    pub limit: usize,
    folds: bool,
    only_transfers: bool,
}

impl Selection {
    /// The selection of `query`; `None` if its `since` is not a time.
    #[must_use]
    pub fn of(query: &StoryQuery) -> Option<Self> {
        let tickets = query.ticket.iter().flat_map(|all| all.split(','));
        let (patterns, names): (Vec<&str>, _) = tickets.partition(|ticket| ticket.contains(['*', '?']));
        Some(Self {
            names: names.into_iter().map(str::to_owned).collect(),
            patterns: patterns.into_iter().map(WildMatch::new).collect(),
            since_ms: query.since.as_deref().map_or(Some(0), time::parse)?,
            limit: query.limit.unwrap_or(LIMIT_DEFAULT).min(LIMIT_MAX),
            folds: query.fold.unwrap_or(query.ticket.is_none()),
            only_transfers: query.transfers == Some(true),
        })
    }

    /// Whether events about `ticket`, or about no ticket, are selected.
    #[must_use]
    pub fn has(&self, ticket: Option<&str>) -> bool {
        let matches = |name| self.names.contains(name) || self.patterns.iter().any(|one| one.matches(name));
        self.names.is_empty() && self.patterns.is_empty() || ticket.is_some_and(matches)
    }

    /// The selected ticket, if there is exactly one.
    #[must_use]
    pub fn only_ticket(&self) -> Option<String> {
        self.names.first().filter(|_| self.names.len() == 1 && self.patterns.is_empty()).cloned()
    }
}

/// Collects accounts, and merges them into a story.
#[derive(Debug, Default)]
pub struct Merger {
    /// Each lease with the number of members other than its holder that voted for it.
    leases: BTreeMap<(String, Token), (Lease, usize)>,
    /// The notes by id. If one member reports an id twice, those are two events.
    notes: BTreeMap<String, Vec<(Note, Vec<u8>)>>,
    entries: Vec<Event>,
    dependencies: Arc<Dependencies>,
}

impl Merger {
    /// A merger that ties the events of these groups together.
    #[must_use]
    pub fn of_groups(dependencies: Arc<Dependencies>) -> Self {
        Self { dependencies, ..Self::default() }
    }

    /// The argument of [`Self::tell`] for so many `members`. The holder votes for itself, and the `missing` ones may have.
    #[must_use]
    pub fn votes_min(members: usize, missing: usize) -> usize {
        (members / 2).saturating_sub(missing).max(1)
    }

    /// Who has ended a lease by a move, a revoke or an attestation, by its ticket and token.
    #[must_use]
    pub fn ended_by(&self) -> BTreeMap<(String, u64), String> {
        let by =
            |lease: &Lease| Some(lease.end.attestation.as_ref().or(lease.end.request.as_ref())?.by.clone());
        let named =
            self.leases.values().filter_map(|(it, _)| Some(((it.ticket.clone(), it.token.0), by(it)?)));
        named.filter(|(_, by)| !by.is_empty()).collect()
    }

    /// Adds an account, or the next part of one, of the member with the id `member`.
    pub fn add(&mut self, member: u8, account: Account) {
        for lease in account.leases {
            let is_vote = lease.begin.is_some() && Ballot::of(lease.token).member() != member;
            let empty = || (Lease::new(&lease.ticket, lease.token), 0);
            let (merged, votes) =
                self.leases.entry((lease.ticket.clone(), lease.token)).or_insert_with(empty);
            merged.merge(lease);
            *votes += usize::from(is_vote);
        }
        for note in account.notes {
            let same = self.notes.entry(note.event.id.clone()).or_default();
            let distance = |other: &Note| {
                time::parse(&other.event.at).unwrap_or(0).abs_diff(time::parse(&note.event.at).unwrap_or(0))
            };
            let unmatched = same.iter_mut().filter(|(_, members)| !members.contains(&member));
            match unmatched.min_by_key(|(other, _)| distance(other)) {
                Some((other, members)) => {
                    members.push(member);
                    if (note.has_author, &other.event.at) > (other.has_author, &note.event.at) {
                        *other = note;
                    }
                }
                None => same.push((note, vec![member])),
            }
        }
    }

    /// Adds entries of the journal of `member` as they are.
    pub fn add_entries(&mut self, member: &str, entries: Vec<Entry>) {
        self.entries.extend(entries.into_iter().map(|Entry { seq, at, ticket, text, .. }| {
            let event = Event::new(format!("entry:{member}:{seq}"), at, EventKind::Entry, text);
            Event { ticket, member: Some(member.to_owned()), ..event }
        }));
    }

    /// The story of the member `me` alone, for a program that is not a member. `members` has the names by id.
    #[must_use]
    pub fn tell_alone(self, selection: &Selection, me: u8, members: &BTreeMap<u8, String>) -> Story {
        let name = |id| members.get(&id).cloned().unwrap_or_else(|| format!("member {id}"));
        let missing = members.iter().filter(|(id, _)| **id != me).map(|(_, name)| name.clone()).collect();
        Story { events: self.tell(selection, 1, &name), missing }
    }

    /// The selected events, oldest first. A lease is believed if its holder recorded it, or `votes_min` other
    /// members voted for it.
    pub fn tell(self, selection: &Selection, votes_min: usize, name: &dyn Fn(u8) -> String) -> Vec<Event> {
        let site_of = |token| name(Ballot::of(token).member());
        let is_believed = |(lease, votes): &(Lease, usize)| {
            let is_confirmed = lease.end.freed_at_ms.is_some() || *votes >= votes_min;
            is_confirmed || lease.begin.as_ref().is_none_or(|begin| begin.evidence == Evidence::Acquired)
        };
        let mut leases: Vec<Lease> =
            self.leases.into_values().filter(is_believed).map(|(lease, _)| lease).collect();
        let mut transfers = Vec::new();
        let mut fulfilled = BTreeSet::new();
        for of_ticket in leases.chunk_by_mut(|one, other| one.ticket == other.ticket) {
            return_grants(of_ticket);
            tell_leases(of_ticket, &site_of, &mut transfers, &mut fulfilled);
        }
        drop(leases);
        let notes = self.notes.into_values().flatten().map(|(note, _)| *note.event);
        let notes = notes.filter(|note| !selection.only_transfers && !fulfilled.contains(&note.id));
        let since = time::format(selection.since_ms);
        let is_selected = |event: &Event| event.at >= since && selection.has(event.ticket.as_deref());
        // In place: the events of 10 000 tickets take megabytes, and an arbitrator has few.
        transfers.splice(..0, notes);
        let mut events = transfers;
        events.retain(is_selected);
        events.sort_by_cached_key(|event| time::parse(&event.at));
        incident::mark(&mut events, &self.dependencies);
        consequences::mark(&mut events);
        if selection.folds {
            events = fold(events, ONE_BY_ONE_MAX);
        }
        events.drain(..events.len().saturating_sub(selection.limit));
        let mut all: Vec<Event> = self.entries.into_iter().filter(is_selected).chain(events).collect();
        all.sort_by(|one, other| one.at.cmp(&other.at));
        all.split_off(all.len().saturating_sub(selection.limit))
    }
}

/// A member that missed the lease which fulfilled a grant credits the grant to the takeover that followed.
/// This moves it back.
fn return_grants(leases: &mut [Lease]) {
    for index in (1..leases.len()).rev() {
        let [previous, lease] = &mut leases[index - 1..=index] else { continue };
        let is_cut_short = previous.end.freed_at_ms.is_none() && !transfer::is_revoked(previous);
        let takeover = lease.begin.as_mut().filter(|begin| begin.is_takeover && is_cut_short);
        if let (Some(grant), Some(begin)) = (takeover.and_then(|it| it.grant.take()), &mut previous.begin) {
            begin.grant.get_or_insert(grant);
        }
    }
}

/// Appends the transfers of one ticket to `events`, and the ids of the requests that they fulfil to
/// `fulfilled`.
fn tell_leases(
    leases: &[Lease],
    site_of: SiteOf<'_>,
    events: &mut Vec<Event>,
    fulfilled: &mut BTreeSet<String>,
) {
    // Tokens order the events of a ticket, even if the members' clocks disagree.
    let (mut earliest_ms, mut downtime) = (0, None);
    for (index, lease) in leases.iter().enumerate() {
        if let Some(begin) = &lease.begin {
            let mut event = transfer::began((leases[..index].last(), downtime), lease, begin, site_of);
            downtime = event.transfer.as_ref().and_then(|it| it.downtime);
            earliest_ms = begin.at_ms.max(earliest_ms);
            event.at = time::format(earliest_ms);
            events.push(event);
            fulfilled.extend(begin.grant.iter().map(|grant| grant.id(&lease.ticket)));
        }
        let next = leases.get(index + 1).and_then(|next| next.begin.as_ref());
        if lease.end.freed_at_ms.is_some() || next.is_some_and(|next| transfer::was_released(lease, next)) {
            fulfilled.extend(lease.end.request.iter().map(|request| request.id(&lease.ticket)));
        }
        let Some(freed_at_ms) = lease.end.freed_at_ms else { continue };
        let is_handover = match next {
            Some(next) if transfer::is_grant(lease, next) => false,
            Some(next) => {
                let free_ms = next.free.map_or(next.at_ms.saturating_sub(freed_at_ms), |free| free.ms);
                free_ms < HANDOVER_MS_MAX
            }
            None => {
                let is_recent = sitegate_host::clock::unix_ms().abs_diff(freed_at_ms) < HANDOVER_MS_MAX;
                is_recent && !transfer::is_revoked(lease)
            }
        };
        if !is_handover {
            earliest_ms = freed_at_ms.max(earliest_ms);
            events.push(transfer::released(lease, earliest_ms, site_of));
        }
    }
}
