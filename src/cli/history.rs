//! `sitegate history`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use serde::Serialize;
use sitegate_api::{Client, Error, HistoryQuery, StatusQuery, Story, StoryQuery};
use sitegate_config::parse_ticket;
use sitegate_host::errln;
use sitegate_member::events::{Merger, Reader, Selection};
use sitegate_protocol::TicketName;

use crate::api::client::client_of;
use crate::api::place::PlaceArgs;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print_while_read;

mod audit;
mod render;
mod since;

pub(crate) use render::line_in;
use render::{with_ends_folded, with_incidents_folded};

const HISTORY: &str = "\
Examples:
  sitegate history
  sitegate history db --since 2h
  sitegate history --since 'yesterday 21:00' --all
  sitegate history --follow
  sitegate history --events | jq .text
  sitegate history --since 1y --report failovers.html

Merges the journals of all reachable members. Times are local.";

const LIMIT_DEFAULT: usize = 100;
/// The most lines that a member returns at once.
const LIMIT_MAX: usize = 5000;
/// The shortest pause between two requests of `--follow`.
const FOLLOW_EVERY: Duration = Duration::from_secs(1);
/// The longest pause between requests of `--follow`, for journals that are slow to read.
const FOLLOW_PAUSE_MAX: Duration = Duration::from_secs(10);
/// How far before the newest event `--follow` looks for events that arrive late, as from a member whose clock
/// is behind.
const FOLLOW_OVERLAP: SignedDuration = SignedDuration::from_mins(5);

/// `sitegate history`.
#[derive(Debug, Args)]
#[command(after_long_help = HISTORY)]
pub(crate) struct HistoryArgs {
    /// Show only this ticket
    #[arg(value_parser = parse_ticket)]
    ticket: Option<TicketName>,
    /// Start at this time: 30m, 2h, 3d, 21:30, yesterday, 2027-01-15, '2027-01-15 21:30'
    #[arg(long, value_name = "WHEN", value_parser = since::parse, allow_hyphen_values = true)]
    since: Option<Timestamp>,
    /// Show the newest N lines; with --since, up to 5000 unless set [default: 100]
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    /// Keep running, and print new events as they happen
    #[arg(long, short)]
    follow: bool,
    /// Add every journal entry of every reachable member, including ballots and votes
    #[arg(long)]
    all: bool,
    /// Print the events as JSON, one per line
    #[arg(long, conflicts_with = "json")]
    events: bool,
    /// Print this member's journal entries as JSON, one per line
    #[arg(long)]
    json: bool,
    /// Write the record of drills, failovers and moves as one HTML page; as JSON with --json, or if FILE ends in .json
    #[arg(long, value_name = "FILE", conflicts_with_all = ["limit", "follow", "all", "events"])]
    report: Option<PathBuf>,
    #[command(flatten)]
    place: PlaceArgs,
}

/// A line of the output.
struct Line {
    /// Identifies the line, so that `--follow` prints it only once.
    key: String,
    at: Timestamp,
    text: String,
}

/// Prints the history, and with `--follow` new events as they occur.
///
/// # Errors
/// The member is unreachable at the start, or refuses.
pub(crate) async fn run(args: &HistoryArgs) -> Result<(), Failure> {
    let client = client_of(args.place.resolve()?);
    if let Some(file) = &args.report {
        return audit::write(&client, args.ticket.as_ref(), args.since, file, args.json).await;
    }
    let limit =
        args.limit.unwrap_or(if args.since.is_some() { LIMIT_MAX } else { LIMIT_DEFAULT }).min(LIMIT_MAX);
    let (lines, missing) = args.fetch(&client, args.since, limit.max(1)).await?;
    warn_of(&missing);
    if lines.is_empty() && !args.json && !args.events && !args.follow {
        errln!("no events");
    } else if args.since.is_some() && lines.len() == limit {
        errln!("note: showing only the newest {limit} lines");
    }
    if print(&lines[lines.len().saturating_sub(limit)..])? && args.follow {
        args.follow(&client, lines, missing).await?;
    }
    Ok(())
}

impl HistoryArgs {
    /// The lines from `since` on, and the members whose journals are missing from them.
    async fn fetch(
        &self,
        client: &Client,
        since: Option<Timestamp>,
        limit: usize,
    ) -> Result<(Vec<Line>, Vec<String>), Failure> {
        let ticket = self.ticket.as_ref().map(ToString::to_string);
        let limit = Some(limit);
        let line =
            |id: &str, at: &str, text| Line { key: id.to_owned(), at: at.parse().unwrap_or_default(), text };
        if self.json {
            let entries = client.history(&HistoryQuery { ticket, limit }).await?.entries;
            let lines = entries.iter().map(|entry| line(&entry.hash, &entry.at, json(entry)));
            return Ok((lines.filter(|line| Some(line.at) >= since).collect(), Vec::new()));
        }
        let since = since.map(|since| since.to_string());
        let query =
            StoryQuery { ticket, since, limit, all: self.all.then_some(true), ..StoryQuery::default() };
        let Story { events, missing } = story(client, &query).await?;
        let zone = TimeZone::system();
        let events = if self.events || self.follow || self.all {
            events
        } else {
            with_ends_folded(with_incidents_folded(events))
        };
        let mut lines: Vec<Line> = Vec::new();
        for event in &events {
            let text = if self.events { json(event) } else { line_in(event, &zone, self.all) };
            lines.push(line(&event.id, &event.at, text));
        }
        Ok((lines, missing))
    }

    /// Prints the events after `first` until standard output is closed. Waits for an unreachable member.
    async fn follow(
        &self,
        client: &Client,
        first: Vec<Line>,
        mut missing: Vec<String>,
    ) -> Result<(), Failure> {
        let mut since = first.first().map(|line| line.at).or(self.since);
        // Lines of the same millisecond may have been cut off by the limit.
        let mut cut_at = first.first().map(|line| line.at);
        let mut printed: BTreeSet<String> = first.into_iter().map(|line| line.key).collect();
        let mut pause = FOLLOW_EVERY;
        let mut is_connected = true;
        loop {
            tokio::time::sleep(pause).await;
            let began = Instant::now();
            let (mut lines, now_missing) = match self.fetch(client, since, LIMIT_MAX).await {
                Ok(fetched) => fetched,
                Err(failure) if matches!(failure.exit, Exit::Unreachable | Exit::Refused) => {
                    if std::mem::replace(&mut is_connected, false) {
                        errln!("warning: {}; retrying", failure.text());
                    }
                    continue;
                }
                Err(failure) => return Err(failure),
            };
            pause = (began.elapsed() * 10).clamp(FOLLOW_EVERY, FOLLOW_PAUSE_MAX);
            if !std::mem::replace(&mut is_connected, true) {
                errln!("reconnected");
            }
            if now_missing.iter().any(|member| !missing.contains(member)) {
                warn_of(&now_missing);
            }
            missing = now_missing;
            since = since.max(lines.last().and_then(|line| line.at.checked_sub(FOLLOW_OVERLAP).ok()));
            if printed.len() > 4 * LIMIT_MAX {
                let current: BTreeSet<&String> = lines.iter().map(|line| &line.key).collect();
                printed.retain(|key| current.contains(key));
            }
            lines.retain(|line| printed.insert(line.key.clone()) && Some(line.at) > cut_at);
            cut_at = None;
            if !print(&lines)? {
                return Ok(());
            }
        }
    }
}

/// The formation's history from `client`'s member. A member of an older release provides only its own
/// journal.
pub(crate) async fn story(client: &Client, query: &StoryQuery) -> Result<Story, Error> {
    let selection = match (client.story(query).await, Selection::of(query)) {
        (Err(error), Some(selection)) if error.is_not_found() => selection,
        (told, _) => return told,
    };
    let status = client.status(&StatusQuery::first(1)).await?;
    let entries = client
        .history(&HistoryQuery { ticket: selection.only_ticket(), limit: Some(LIMIT_MAX) })
        .await?
        .entries;
    let id = status.members.iter().find(|member| member.name == status.member).map_or(0, |own| own.id);
    let mut reader = Reader::new(status.member.clone(), id, selection.clone());
    let mut merger = Merger::default();
    entries.iter().for_each(|entry| reader.take(entry));
    merger.add(id, reader.finish());
    if query.all == Some(true) {
        merger.add_entries(&status.member, entries);
    }
    let members = status.members.into_iter().map(|member| (member.id, member.name)).collect();
    Ok(merger.tell_alone(&selection, id, &members))
}

fn warn_of(missing: &[String]) {
    if !missing.is_empty() {
        errln!(
            "warning: cannot read the journal of {}; events and causes may be missing",
            missing.join(", ")
        );
    }
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("events and entries have nothing that JSON cannot hold")
}

/// Prints the lines. Returns false once standard output is closed.
fn print(lines: &[Line]) -> Result<bool, Failure> {
    print_while_read(&lines.iter().flat_map(|line| [&line.text, "\n"]).collect::<String>())
}
