//! The story: the accounts of all reachable members, merged.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::Json;
use axum::extract::State;
use axum::response::Response;
use sitegate_api::{Client, Error, HistoryQuery, Story, StoryQuery};
use sitegate_protocol::MemberId;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::debug;

use super::journal::{history, in_background};
use crate::api::error::ApiError;
use crate::api::query::ApiQuery;
use crate::api::state::Api;
use crate::api::stream::lines;
use crate::events::{Account, Merger, Reader, Selection};
use crate::journal::{Entry, archive, read_since};

/// How long a member may take to send its account: time to read a full journal on a busy host.
const ACCOUNT_WITHIN: Duration = Duration::from_secs(15);
/// How long a member may take to send its account of one ticket.
const TICKET_WITHIN: Duration = Duration::from_secs(4);
/// The most parts that are taken from a member: more than a full journal makes.
const PARTS_MAX: usize = 400;
/// How far before `since` the journal is read, for the causes of the events that follow.
const CONTEXT: Duration = Duration::from_secs(3600);
/// The most entries that a member of an older release returns.
const ENTRIES_MAX: usize = 5000;
/// Merging more parts than this frees enough memory to return it to the system.
const PARTS_TO_TRIM: usize = 16;

/// A piece of one member's contribution to a story.
enum Part {
    Account(Account),
    Entries(Vec<Entry>),
}

/// Where one member's parts go.
struct Sink {
    id: u8,
    name: String,
    parts: mpsc::Sender<(u8, Part)>,
}

pub(super) async fn story(
    State(api): State<Arc<Api>>,
    ApiQuery(query): ApiQuery<StoryQuery>,
) -> Result<Json<Story>, ApiError> {
    tell(&api, query).await.map(Json)
}

/// This member's account, for another member's story.
pub(super) async fn account(
    State(api): State<Arc<Api>>,
    ApiQuery(query): ApiQuery<StoryQuery>,
) -> Result<Response, ApiError> {
    let account = own_account(&api, selection(&query)?).await?;
    let (lines, response) = lines();
    tokio::spawn(async move {
        let mut count = 0;
        for part in account.into_parts() {
            count += 1;
            if !timeout(ACCOUNT_WITHIN, lines.write(&part)).await.unwrap_or(false) {
                break;
            }
        }
        drop(lines);
        trim_after(count);
    });
    Ok(response)
}

pub(super) async fn tell(api: &Arc<Api>, query: StoryQuery) -> Result<Story, ApiError> {
    let selection = selection(&query)?;
    // The story of one ticket takes little memory, and need not wait for that of thousands.
    let (_alone, within) = match selection.only_ticket() {
        Some(_) => (None, TICKET_WITHIN),
        None => (Some(api.shared.events.merging.lock().await), ACCOUNT_WITHIN),
    };
    let members = api.members(&api.look().await?);
    let me = api.shared.names.me();
    let member_count = members.len();
    let mut missing = Vec::new();
    let (parts, mut received) = mpsc::channel(4);
    let mut asked = JoinSet::new();
    for member in members.into_iter().filter(|member| member.id != me.get()) {
        let Some(client) =
            MemberId::new(member.id).filter(|_| member.reachable).and_then(|id| api.clients().of(id))
        else {
            missing.push(member.name);
            continue;
        };
        let sink = Sink { id: member.id, name: member.name, parts: parts.clone() };
        let query = query.clone();
        let selection = selection.clone();
        asked.spawn(async move {
            let answer = timeout(within, ask(&client, &query, selection, &sink)).await;
            let has_answered = matches!(answer, Ok(Ok(())));
            debug!(member = sink.name, ?answer, "asked a member for its part of the story");
            (!has_answered).then_some(sink.name)
        });
    }
    drop(parts);
    let shared = Arc::clone(&api.shared);
    let mut merger = Merger::of_groups(Arc::clone(&shared.settings.get().dependencies));
    let mut count = 0;
    let name = move |id| MemberId::new(id).map(|id| shared.names.name(id)).unwrap_or_default();
    let mut add = |id, part| match part {
        Part::Account(account) => merger.add(id, account),
        Part::Entries(entries) => merger.add_entries(&name(id), entries),
    };
    let others = async {
        while let Some((id, part)) = received.recv().await {
            count += 1;
            add(id, part);
        }
    };
    let (own, ()) = tokio::join!(own_account(api, selection.clone()), others);
    for part in own?.into_parts() {
        count += 1;
        add(me.get(), Part::Account(part));
        tokio::task::yield_now().await;
    }
    if let Some(entries) = entries_query(&query, &selection) {
        let Json(own) = history(State(Arc::clone(api)), ApiQuery(entries)).await?;
        add(me.get(), Part::Entries(own.entries));
    }
    missing.extend(asked.join_all().await.into_iter().flatten());
    missing.sort();
    let votes_min = Merger::votes_min(member_count, missing.len());
    let events = in_background(move || {
        let events = merger.tell(&selection, votes_min, &name);
        trim_after(count);
        Ok(events)
    });
    Ok(Story { events: events.await?, missing })
}

fn selection(query: &StoryQuery) -> Result<Selection, ApiError> {
    Selection::of(query).ok_or_else(|| {
        ApiError::bad_request("`since` is not a time", "write it in RFC 3339, as in 2027-01-15T21:30:00Z")
    })
}

fn entries_query(query: &StoryQuery, selection: &Selection) -> Option<HistoryQuery> {
    (query.all == Some(true))
        .then(|| HistoryQuery { ticket: selection.only_ticket(), limit: Some(selection.limit) })
}

fn trim_after(parts: usize) {
    if parts > PARTS_TO_TRIM {
        sitegate_sys::trim_heap();
    }
}

async fn own_account(api: &Arc<Api>, selection: Selection) -> Result<Account, ApiError> {
    let events = &api.shared.events;
    let turn = if selection.only_ticket().is_some() { &events.reading_one } else { &events.reading_many };
    let turn = Arc::clone(turn).lock_owned().await;
    let api = Arc::clone(api);
    in_background(move || {
        let _turn = turn;
        let names = &api.shared.names;
        let since =
            SystemTime::UNIX_EPOCH + Duration::from_millis(selection.since_ms).saturating_sub(CONTEXT);
        // A live event must not wait for the archive.
        let has_archive = selection.since_ms > 0;
        let mut reader = Reader::new(names.name(names.me()), names.me().get(), selection);
        let mut take = |line: String| {
            reader.take_line(&line);
            true
        };
        api.journal.catch_up();
        if has_archive {
            archive::read(&api.journal.directory(), since, &mut take)?;
        }
        read_since(&api.journal.directory(), since, take)?;
        Ok(reader.finish())
    })
    .await
}

async fn ask(client: &Client, query: &StoryQuery, selection: Selection, sink: &Sink) -> Result<(), Error> {
    // Sending only fails once the request has been dropped, which also ends this task.
    let send = async |part| drop(sink.parts.send((sink.id, part)).await);
    if let Some(entries) = entries_query(query, &selection) {
        send(Part::Entries(client.history(&entries).await?.entries)).await;
    }
    let wanted =
        StoryQuery { ticket: query.ticket.clone(), since: query.since.clone(), ..StoryQuery::default() };
    match client.account(&wanted).await {
        Ok(mut parts) => {
            for _ in 0..PARTS_MAX {
                let Some(part) = parts.next().await? else { break };
                send(Part::Account(part)).await;
            }
        }
        // A member of an older release has only its entries.
        Err(error) if error.is_not_found() => {
            let query = HistoryQuery { ticket: selection.only_ticket(), limit: Some(ENTRIES_MAX) };
            let mut reader = Reader::new(sink.name.clone(), sink.id, selection);
            client.history(&query).await?.entries.iter().for_each(|entry| reader.take(entry));
            send(Part::Account(reader.finish())).await;
        }
        Err(error) => return Err(error),
    }
    Ok(())
}
