//! The status line for systemd, and the log message when the daemon is stopped.

use std::sync::Arc;
use std::time::Duration;

use sitegate_assess::Snapshot;
use sitegate_host::few::few;
use sitegate_protocol::{Deadline, Now, StandingView, TicketName};
use tokio::time::timeout;
use tracing::{info, warn};

use crate::daemon::service::Service;
use crate::event_loop::{Handle, now};
use crate::state::shared::Shared;

/// How long to wait for the loop's first snapshot.
const LOOK_WITHIN: Duration = Duration::from_secs(2);

/// Logs by when the daemon must be back, once the loop has ended. Nothing is stopped or given up: this site
/// keeps its tickets, and its fence daemon stays armed.
pub(super) async fn say_goodbye(handle: &Handle, shared: &Shared) {
    if let Ok(snapshot) = handle.look().await {
        let now = now();
        if let Some(first) = armed(&snapshot, now).map(|(_, deadline)| deadline.remaining(now)).min() {
            let left = jiff::SignedDuration::from_nanos(i64::try_from(first.as_nanos()).unwrap_or(i64::MAX));
            let at = jiff::Timestamp::now() + left;
            let held = few(armed(&snapshot, now).map(|(ticket, _)| ticket));
            let stays = match armed(&snapshot, now).count() {
                1 => "stays held and keeps running",
                _ => "stay held and keep running",
            };
            warn!(
                left_ms = first.as_millis(),
                "{held} {stays}: restart this daemon before {at:.0} to avoid fencing"
            );
        } else {
            info!(member = %shared.configuration.get().local.name, "stopping; this member holds no tickets");
        }
    }
}

fn armed(snapshot: &Snapshot, now: Now) -> impl Iterator<Item = (&TicketName, Deadline)> {
    snapshot.tickets.into_iter().filter_map(move |(name, ticket)| {
        let deadline = snapshot.view.deadline(ticket.view.local.as_ref()?)?;
        (!deadline.has_passed(now)).then_some((name, deadline))
    })
}

/// Sends the service manager the current status line.
pub(super) async fn status_line(handle: Handle, shared: Arc<Shared>, service: Service) {
    let line = match timeout(LOOK_WITHIN, handle.look()).await {
        Ok(Ok(snapshot)) => describe(&snapshot, &shared),
        Ok(Err(_gone)) => return,
        Err(_elapsed) => format!("the first commit has been running for more than {LOOK_WITHIN:?}"),
    };
    service.status(&line);
}

fn describe(snapshot: &Snapshot, shared: &Shared) -> String {
    let standing = match snapshot.view.standing {
        StandingView::Bootstrapping { .. } => "bootstrapping",
        StandingView::Recovering => "recovering state from peers",
        StandingView::Settling => "readmitted; waiting for earlier leases to expire",
        StandingView::Voting => "voting",
        StandingView::Quarantined => "in quarantine",
        StandingView::Retired => return "retired: this member was removed from the formation".to_owned(),
    };
    let heard = snapshot.view.peers.values().filter(|peer| peer.heard.is_some()).count();
    let held = few(armed(snapshot, now()).map(|(ticket, _)| ticket));
    let of = shared.names.others().count();
    if held.is_empty() {
        format!("{standing}; {heard} of {of} peers seen since the start")
    } else {
        format!("{standing}; {heard} of {of} peers seen since the start; holds {held}")
    }
}
