//! `GET /v1/watch`: first all selected tickets, then their changes, as lines of JSON.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Extension, State};
use axum::response::Response;
use sitegate_api::{Changes, WatchQuery};
use sitegate_assess::{Outlook, Snapshot, Ticket};
use sitegate_protocol::TicketName;
use tokio::time::sleep;

use super::error::ApiError;
use super::query::ApiQuery;
use super::selection::Selection;
use super::state::{Api, Observed};
use super::stream::{Lines, lines};
use super::who::Who;
use crate::event_loop::now;

/// Changes are gathered for this long, so that a takeover of thousands of tickets takes few lines.
const GATHER: Duration = Duration::from_millis(100);

/// A reader's position in the stream. It is valid only for the process that issued it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Position {
    incarnation: u64,
    count: u64,
    /// The generation of the outlook; 0 before the first.
    outlook: u64,
}

impl Position {
    fn of(snapshot: &Snapshot, outlook: Option<&Outlook>) -> Self {
        let outlook = outlook.map_or(0, |outlook| outlook.generation);
        Self { incarnation: snapshot.view.life.incarnation.0, count: snapshot.position, outlook }
    }

    /// Parses a watch position. Those of earlier releases have no outlook.
    fn parse(text: &str) -> Option<Self> {
        let numbers: Vec<u64> = text.split('.').map(|number| number.parse().ok()).collect::<Option<_>>()?;
        match numbers[..] {
            [incarnation, count] => Some(Self { incarnation, count, outlook: 0 }),
            [incarnation, count, outlook] => Some(Self { incarnation, count, outlook }),
            _ => None,
        }
    }
}

impl std::fmt::Display for Position {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}.{}", self.incarnation, self.count, self.outlook)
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
        let wrong =
            || ApiError::bad_request("invalid position", "use the `position` of a line from /v1/watch");
        Position::parse(&text).ok_or_else(wrong)
    });
    let position = position.transpose()?;
    let first = api.look().await?.snapshot;
    let place = api.limits.watch(&who).ok_or_else(|| {
        let full = "you have too many open watches on this member".to_owned();
        ApiError::unavailable(full, "close one, or watch another member")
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
    let mut outlooks = api.monitor.outlook.subscribe();
    let here = Position::of(&first, None);
    // A position from another process, or from the future, cannot be resumed.
    let known =
        position.filter(|position| position.incarnation == here.incarnation && position.count <= here.count);
    let mut seen = known.map(|position| (position, api.monitor.outlook_of(position.outlook)));
    let mut snapshot = first;
    loop {
        let observed = Observed { snapshot, now: now() };
        let outlook = outlooks.borrow_and_update().clone();
        let position = Position::of(&observed.snapshot, outlook.as_deref());
        if seen.as_ref().is_none_or(|(seen, _)| *seen != position) {
            let is_new = |name: &TicketName, ticket: &Ticket| match &seen {
                None => !ticket.is_forgotten(),
                // A reader that has seen a ticket also gets the change that forgets it.
                Some((seen, _)) if ticket.position > seen.count => true,
                Some((seen, _)) if seen.outlook == position.outlook => false,
                Some((_, earlier)) => match outlook.as_ref().zip(earlier.as_ref()) {
                    Some((outlook, earlier)) => outlook.changes(earlier, name, ticket, &observed.snapshot),
                    None => ticket.view.ownership.held().is_some(),
                },
            };
            let all = observed.snapshot.tickets.into_iter();
            let new =
                all.filter(|(name, it)| is_new(name, it) && selection.has(&observed.snapshot, name, it));
            let tickets = new.map(|(name, ticket)| api.ticket(name, ticket, &observed)).collect();
            let line = Changes { position: position.to_string(), whole: seen.is_none(), tickets };
            if (line.whole || !line.tickets.is_empty()) && !lines.write(&line).await {
                return;
            }
            seen = Some((position, outlook));
            sleep(GATHER).await;
        }
        let next = tokio::select! {
            next = handle.next() => next,
            Ok(()) = outlooks.changed() => api.handle.look().await,
        };
        let Ok(next) = next else { return };
        snapshot = next;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_given_back_as_it_was() {
        let position = Position { incarnation: 7, count: 120, outlook: 3 };
        assert_eq!(Position::parse(&position.to_string()), Some(position));
        assert_eq!(Position::parse("7.120"), Some(Position { outlook: 0, ..position }));
        for wrong in ["", "7", "7.", "7.x", "x.7", "7.1.2.3"] {
            assert_eq!(Position::parse(wrong), None, "{wrong}");
        }
    }
}
