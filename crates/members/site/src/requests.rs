//! Orders as requests to the fence daemon, and its answers.

use sitegate_fence_client::ClientError;
use sitegate_fence_client::request::{Reply, Request};
use sitegate_protocol::{Arming, Incarnation, Order};
use sitegate_sans_io::site::ActionError;
use sitegate_sans_io::site::{OrderOutcome, Renewal, Renewed};
use tracing::{debug, error, warn};

/// The request that carries out `order`.
pub(super) fn request(order: Order, incarnation: Incarnation) -> Request {
    match order {
        Order::Arm(Arming { resource, token, deadline }) => {
            Request::Arm { resource, token, deadline, incarnation }
        }
        Order::Start(resource, token) => Request::Start { resource, token },
        Order::Stop(resource, token) => Request::Stop { resource, token },
        Order::Fence(resource, token, why) => Request::Fence { resource, token, reason: why.into() },
        Order::Extend(_) => unreachable!("deadlines are set by `renewal`"),
    }
}

/// The outcome of `order`, from the fence daemon's reply.
pub(super) fn answer(order: &Order, reply: Result<Reply, ClientError>) -> OrderOutcome {
    match (order, reply) {
        (Order::Arm(..), Ok(Reply::Armed { deadline, nothing_to_start: true })) => {
            OrderOutcome::Ready(deadline)
        }
        (Order::Arm(..), Ok(Reply::Armed { deadline, .. })) => OrderOutcome::Armed(deadline),
        (Order::Start(..), Ok(Reply::Started { failed }))
        | (Order::Stop(..), Ok(Reply::Stopped { failed })) => {
            failed.map_or(OrderOutcome::Ended, OrderOutcome::Failed)
        }
        (Order::Fence(..), Ok(Reply::Receipt(receipt))) => OrderOutcome::Receipt(receipt.token),
        (_, reply) => OrderOutcome::Failed(why_not(reply)),
    }
}

/// The request that sets deadlines.
pub(super) fn renewal(renewals: &[Renewal], incarnation: Incarnation) -> Request {
    Request::Extend { incarnation, set: renewals.iter().map(Renewal::request).collect() }
}

/// The outcome of a renewal, from the fence daemon's reply. After an error, no new deadline is known to be in
/// force.
pub(super) fn renewed(reply: Result<Reply, ClientError>) -> Result<Renewed, ActionError> {
    let Ok(Reply::Extended(extended)) = reply else { return Err(ActionError::new(why_not(reply))) };
    for one in &extended.refused {
        debug!(ticket = %one.resource, token = one.token.0, why = one.why, "a deadline was refused");
    }
    let refused = extended.refused.into_iter().map(|one| (one.resource, one.token)).collect();
    Ok(Renewed { refused, cohorts: extended.cohorts, unknown: extended.unknown })
}

fn why_not(reply: Result<Reply, ClientError>) -> String {
    reply.err().unwrap_or(ClientError::Unexpected).to_string()
}

/// Logs an order that the fence daemon has not carried out.
pub(super) fn complain(order: &Order, why: &str) {
    match order {
        Order::Arm(Arming { resource: ticket, token, .. }) => {
            warn!(%ticket, token = token.0, why, "the fence daemon refused to arm the ticket");
        }
        Order::Extend(_) => warn!(why, "the fence daemon failed to extend the deadlines"),
        Order::Start(ticket, token) => warn!(%ticket, token = token.0, why, "start failed"),
        Order::Stop(ticket, token) => warn!(%ticket, token = token.0, why, "stop failed"),
        Order::Fence(ticket, token, _) => {
            error!(%ticket, token = token.0, why, "the fence daemon refused to fence: the ticket stays here");
        }
    }
}
