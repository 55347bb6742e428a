//! Services that an operator has taken over with `pause --unmanaged`. Their failures are reported, and not
//! acted on.

use std::collections::BTreeMap;
use std::time::Duration;

use sitegate_api::ProblemId;
use sitegate_member::site::{Lookout, OwnProblem};
use sitegate_protocol::TicketName;
use tokio::time::{Instant, sleep_until};

/// After `resume`, the monitor gets this long to see that the operator has started the service.
const GRACE: Duration = Duration::from_secs(10);
/// How often the tickets of dead services are looked up.
const LOOK_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Unmanaged {
    /// The tickets whose services are down, each with when it was last seen unmanaged.
    seen: BTreeMap<TicketName, Instant>,
    next_look: Option<Instant>,
}

impl Unmanaged {
    /// Looks up the tickets whose services are `down`.
    pub(super) fn update(&mut self, down: Vec<TicketName>, lookout: &Lookout) {
        let now = Instant::now();
        self.next_look = (!down.is_empty()).then(|| now + LOOK_EVERY);
        self.seen.retain(|_, seen| now < *seen + GRACE);
        self.seen.extend(down.into_iter().filter(|ticket| lookout.is_unmanaged(ticket)).map(|it| (it, now)));
    }

    /// Waits until [`update`](Self::update) is due. Safe to cancel.
    pub(super) async fn due(&self) {
        match self.next_look {
            Some(at) => sleep_until(at).await,
            None => std::future::pending().await,
        }
    }

    pub(super) fn contains(&self, ticket: &TicketName) -> bool {
        self.seen.contains_key(ticket)
    }

    /// Takes the forecast of a restart out of `finding`, a problem of `site`.
    pub(super) fn reword(&self, finding: &mut OwnProblem, site: &str) {
        if let Some(ticket) =
            finding.ticket.as_ref().filter(|it| finding.id == ProblemId::ServiceDown && self.contains(it))
        {
            finding.text = format!(
                "{site} holds {ticket}, but its service is down; it is unmanaged, so nothing restarts it until `sitegate resume {ticket}`"
            );
            finding.handover_after_ms = None;
        }
    }
}
