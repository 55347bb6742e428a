//! The last step of `attest-dead`: a short wait for the takeovers that the attestation has allowed.

use std::collections::BTreeSet;
use std::time::Duration;

use sitegate_api::Progress;
use sitegate_assess::Outcome;
use sitegate_host::few::few;
use sitegate_protocol::{Command, TicketName};
use tokio::time::{Instant, sleep};

use super::messages::LOOK_EVERY;
use super::stops::is_starting;
use crate::api::state::Api;

/// How long to watch for a takeover, which needs one round of votes. The command has succeeded without it, so
/// a slow start is not waited for.
const WATCHED_FOR: Duration = Duration::from_secs(2);

/// Adds to the final line of an attestation which sites have taken its tickets over.
pub(super) async fn after(api: &Api, command: &Command, request: u64, mut last: Progress) -> Progress {
    if let (Command::AttestDead(..), Progress::Done { text, .. }) = (command, &mut last) {
        let until = Instant::now() + WATCHED_FOR;
        while let Some((holders, is_pending)) = successors(api, request).await {
            if !is_pending || Instant::now() >= until {
                text.extend(
                    (!holders.is_empty()).then(|| format!("; taken over by {}", few(holders.iter()))),
                );
                break;
            }
            sleep(LOOK_EVERY).await;
        }
    }
    last
}

/// The new holders of the tickets that `request` has attested, and whether a takeover or a start is still
/// under way.
async fn successors(api: &Api, request: u64) -> Option<(BTreeSet<String>, bool)> {
    let observed = api.look().await.ok()?;
    let outlook = api.outlook(&observed).ok()?;
    let snapshot = &*observed.snapshot;
    let facts = outlook.facts(snapshot);
    let mut holders = BTreeSet::new();
    let mut is_pending = false;
    let is_meant = |name: &TicketName| {
        let intent = snapshot.ticket(name).and_then(|it| it.intent.as_ref());
        intent.is_some_and(|it| it.attested.is_some() && it.request == request)
    };
    for name in outlook.prospects.settings.tickets.keys().filter(|name| is_meant(name)) {
        match facts.settle(name) {
            Outcome::Runs(site) => {
                holders.insert(api.shared.names.name(site));
                is_pending |= is_starting(&outlook, snapshot)(name);
            }
            Outcome::Starts(_) => is_pending = true,
            Outcome::Nowhere(_) => {}
        }
    }
    Some((holders, is_pending))
}
