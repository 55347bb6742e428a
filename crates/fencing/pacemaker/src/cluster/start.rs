//! The `start` hook.

use std::time::Duration;

use sitegate_backend::cluster::ClusterEvent;
use sitegate_fence_client::wire::Name;
use tokio::time::{Instant, timeout_at};

use super::{PacemakerCluster, Tenure, pause};
use crate::change::What;
use crate::error::PacemakerError;
use crate::gates::Gates;
use crate::maintenance::why_unmanaged;
use crate::started::{Started, started};

/// How long a start without `within` waits while Pacemaker is not at work.
const STALLED_AFTER: Duration = Duration::from_secs(60);

impl PacemakerCluster {
    /// Grants `tenure`'s ticket to `owner` for `resource`, and waits until the cluster has started its
    /// service. If it `is_patient`, the hook has no `within`, and Pacemaker's own timeouts count.
    pub(crate) async fn grant(
        &self,
        tenure: &Tenure,
        (resource, owner): (&Name, &str),
        until: Instant,
        is_patient: bool,
    ) -> Result<(), PacemakerError> {
        let began = Instant::now();
        let from_now = || if is_patient { until.min(Instant::now() + STALLED_AFTER) } else { until };
        let is_inherited = self.inherited.get(resource) == Some(&tenure.token);
        let (owner, node, gates) = (owner.to_owned(), String::new(), Gates::default());
        let grant = What::Grant { owner, node, expires: 0, gates, again: false };
        let (mut why, mut limit, mut is_reported) = (PacemakerError::Silent, from_now(), false);
        if let Ok(written) = timeout_at(limit, self.write(tenure, grant, Some(resource), &mut why)).await {
            written?;
        }
        while Instant::now() < limit
            && let Ok(view) = timeout_at(limit, self.look(&mut why)).await
        {
            let is_unmanaged =
                || why_unmanaged(&view, &self.services.at_least(&view.cib, &tenure.ticket)).is_some();
            match started(
                &view,
                &tenure.ticket,
                tenure.token,
                self.services.of(&view.cib, &tenure.ticket).as_ref(),
            ) {
                Started::Up(_) => return Ok(()),
                Started::Nothing(_) | Started::Coming(_) if is_inherited && is_unmanaged() => return Ok(()),
                Started::Nothing(_) if is_reported || is_inherited => return Ok(()),
                // Taking another view gives the finding time to reach the site before the start ends.
                Started::Nothing(what) => {
                    self.operator.note_unstarted(&tenure.ticket, tenure.token);
                    (self.notify)(ClusterEvent::NothingStarted(resource.clone(), tenure.token, what));
                    is_reported = true;
                }
                Started::Failed(what) => return Err(PacemakerError::NotStarted(what)),
                Started::Coming(what) => why = PacemakerError::NotStarted(what),
            }
            if view.is_working() {
                limit = from_now();
            }
            pause(began).await;
        }
        // A move of the active role must not cost the ticket, whatever the cluster is doing. The monitor takes over.
        if is_inherited { Ok(()) } else { Err(why) }
    }
}
