//! Conversions between the protocol's types and the fence daemon's.

use sitegate_fence_client::status::{ResourceState, Status};
use sitegate_protocol::FenceReport;

/// The fence daemon's reports on the resources that are tickets.
pub(super) fn reports(status: &Status) -> Vec<FenceReport> {
    let report = |resource: &sitegate_fence_client::status::ResourceStatus| {
        let (armed, fencing) = match &resource.state {
            ResourceState::Armed { token, deadline, .. } => (Some((*token, *deadline)), None),
            // A resource that was never armed is fenced under token 0, which is no lease and gets no receipt here.
            ResourceState::Fencing { token, .. } => (None, Some(*token).filter(|token| token.0 != 0)),
            ResourceState::Unarmed | ResourceState::Arming { .. } => (None, None),
        };
        let receipt = resource.receipt.as_ref().map(|receipt| receipt.token);
        FenceReport { ticket: resource.name.clone(), armed, fencing, receipt }
    };
    status.resources.iter().map(report).collect()
}

/// Whether an arming is being recorded: a moment later its deadline will be known.
pub(super) fn is_arming(status: &Status) -> bool {
    status.resources.iter().any(|resource| matches!(resource.state, ResourceState::Arming { .. }))
}
