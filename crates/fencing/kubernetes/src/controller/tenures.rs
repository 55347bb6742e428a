//! Which tickets run at this site. The source is the seat's fence daemon, which also knows while `sitegated`
//! restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sitegate_fence_client::status::ResourceState;
use sitegate_fence_client::wire::{Activity, Token};
use tokio::sync::watch;
use tokio::time::sleep;

use super::trouble::Trouble;

const ASK_EVERY: Duration = Duration::from_millis(100);

/// Each ticket that pods can have, with the namespaces of those pods.
pub(super) type Tickets = BTreeMap<String, BTreeSet<String>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tenure {
    /// Pods may run under this token.
    Open(Token),
    /// No pod may start or keep running.
    Over,
    /// The lease is about to open or end.
    Unsettled,
}

/// The lease of each ticket; `None` while the seat does not answer.
pub(super) type Tenures = Option<BTreeMap<String, Tenure>>;

/// Polls the seat, and requests the whole status only when its revision has changed.
pub(super) async fn follow(member: &sitegate_api::Client, known: watch::Sender<Tenures>) {
    let mut trouble = Trouble::new("cannot ask the seat");
    let mut revision = None;
    loop {
        let asked = async {
            if Some(member.fence_deadlines().await?.revision) == revision {
                return Ok(None);
            }
            Ok(Some(member.fence_status().await?))
        };
        match trouble.note(asked.await) {
            Some(None) => {}
            Some(Some(status)) => {
                revision = Some(status.revision);
                let tenures = status.resources.iter().map(|it| (it.name.to_string(), tenure(&it.state)));
                known.send_replace(Some(tenures.collect()));
            }
            None => {
                revision = None;
                known.send_replace(None);
            }
        }
        sleep(ASK_EVERY).await;
    }
}

const fn tenure(state: &ResourceState) -> Tenure {
    match state {
        ResourceState::Armed { token, activity: Activity::Starting | Activity::Started, .. } => {
            Tenure::Open(*token)
        }
        ResourceState::Arming { .. } | ResourceState::Armed { activity: Activity::Idle, .. } => {
            Tenure::Unsettled
        }
        ResourceState::Armed { .. } | ResourceState::Unarmed | ResourceState::Fencing { .. } => Tenure::Over,
    }
}
