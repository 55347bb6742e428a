//! Tickets as they change: first all of them, then what is different, a line of JSON each time.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Extension, State};
use axum::response::Response;
use sitegate_api::{Changes, WatchQuery};
use tokio::time::sleep;

use super::error::ApiError;
use super::query::ApiQuery;
use super::selection::Selection;
use super::state::{Api, Observed};
use super::stream::{Lines, lines};
use super::who::Who;
use crate::driver::now;
use crate::snapshot::{Snapshot, Ticket};

/// Changes are gathered for so long: a takeover of thousands is a few lines.
const GATHER: Duration = Duration::from_millis(100);

/// Where a reader has got to. Positions of another process of this member mean nothing here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Position {
    incarnation: u64,
    count: u64,
}

impl Position {
    const fn of(snapshot: &Snapshot) -> Self {
        Self { incarnation: snapshot.view.life.incarnation.0, count: snapshot.position }
    }

    fn parse(text: &str) -> Option<Self> {
        let (incarnation, count) = text.split_once('.')?;
        Some(Self { incarnation: incarnation.parse().ok()?, count: count.parse().ok()? })
    }
}

impl std::fmt::Display for Position {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.incarnation, self.count)
    }
}

pub(super) async fn watch(
    State(api): State<Arc<Api>>,
    Extension(who): Extension<Who>,
    ApiQuery(question): ApiQuery<WatchQuery>,
) -> Result<Response, ApiError> {
    let WatchQuery { ticket, position } = question;
    let selection = Selection::parse(ticket.as_deref(), None, None, &api.shared.names)?;
    let position = position.map(|text| {
        let wrong = || ApiError::bad_request("that is no position", "give back what a line of /v1/watch had");
        Position::parse(&text).ok_or_else(wrong)
    });
    let position = position.transpose()?;
    let first = api.look().await?.snapshot;
    let place = api.limits.watch(&who).ok_or_else(|| {
        let full = "you have too many watches at this member".to_owned();
        ApiError::unavailable(full, "watch another member, or let one watcher tell the others")
    })?;
    let (lines, response) = lines();
    tokio::spawn(async move {
        let _place = place;
        tokio::select! {
            () = lines.closed() => {}
            () = follow(&api, &selection, position, first, &lines) => {}
        }
    });
    Ok(response)
}

async fn follow(
    api: &Api,
    selection: &Selection,
    position: Option<Position>,
    first: Arc<Snapshot>,
    lines: &Lines,
) {
    let mut handle = api.handle.clone();
    let here = Position::of(&first);
    // What was seen of another process, or of a later time than now, cannot be gone on from.
    let known =
        position.filter(|position| position.incarnation == here.incarnation && position.count <= here.count);
    let mut seen = known.map(|position| position.count);
    let mut snapshot = first;
    loop {
        if seen != Some(snapshot.position) {
            let line = changes(api, selection, &snapshot, seen);
            if (line.whole || !line.tickets.is_empty()) && !lines.write(&line).await {
                return;
            }
            seen = Some(snapshot.position);
            sleep(GATHER).await;
        }
        match handle.next().await {
            Ok(next) => snapshot = next,
            Err(_gone) => return,
        }
    }
}

/// What has changed since the position `seen`, or everything.
fn changes(api: &Api, selection: &Selection, snapshot: &Arc<Snapshot>, seen: Option<u64>) -> Changes {
    let observed = Observed { snapshot: Arc::clone(snapshot), now: now() };
    // Whoever has seen a ticket is told that it is forgotten.
    let new = |ticket: &Ticket| seen.map_or(!ticket.is_forgotten(), |seen| ticket.position > seen);
    let all = snapshot
        .tickets
        .into_iter()
        .filter(|(name, ticket)| new(ticket) && selection.has(snapshot, name, ticket));
    let tickets = all.map(|(name, ticket)| api.ticket(name, ticket, &observed)).collect();
    Changes { position: Position::of(snapshot).to_string(), whole: seen.is_none(), tickets }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_given_back_as_it_was() {
        let position = Position { incarnation: 7, count: 120 };
        assert_eq!(Position::parse(&position.to_string()), Some(position));
        for wrong in ["", "7", "7.", "7.x", "x.7", "7.1.2"] {
            assert_eq!(Position::parse(wrong), None, "{wrong}");
        }
    }
}
