//! Spares this host a reset that would buy no failover (docs/resets.md).
//!
//! A site renews its lease until the protocol learns that the stop has ended. So that news is held back for
//! as long as the fence would reset this host. If the lease is lost meanwhile, the whole plan runs as ever.

use std::time::Duration;

use sitegate_fence_client::Client;
use sitegate_fence_client::site::Request;
use sitegate_member::site::Lookout;
use sitegate_protocol::{TicketName, Token};
use sitegate_sans_io::site::OrderOutcome;
use tokio::time::sleep;

/// The pause between two tries of a plan that fails.
const TRY_EVERY: Duration = Duration::from_secs(10);

/// The `outcome` of a stop, once the fence that follows it may run.
pub(super) async fn after_stop(
    (ticket, token): (TicketName, Token),
    mut outcome: OrderOutcome,
    client: Client,
    lookout: Lookout,
) -> OrderOutcome {
    // No fence follows.
    if outcome == OrderOutcome::Ended && lookout.is_restarting(&ticket).await {
        return outcome;
    }
    while let Some(why) = lookout.reason_to_spare_host(&ticket) {
        match client.run(Request::TryPlan { resource: ticket.clone(), token, why }).await {
            Ok(None) => return OrderOutcome::Ended,
            Ok(Some(failure)) => outcome = OrderOutcome::Failed(failure),
            // The fence daemon is of an older release, or has begun the fence.
            Err(_) => break,
        }
        sleep(TRY_EVERY).await;
    }
    outcome
}
