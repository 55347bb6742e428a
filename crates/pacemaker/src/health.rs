//! Whether the cluster still runs the resources of a granted ticket. Pacemaker recovers its own resources, so
//! only a state that it has settled on counts as down.

use std::sync::Arc;
use std::time::Duration;

use sitegate_backend::Health;
use sitegate_fence_client::wire::{Name, Token};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::cib::Version;
use crate::error::ToolError;
use crate::proof::{runs, shown};
use crate::started::{Started, started};
use crate::tools::Tools;
use crate::view::View;

/// How long the checks of all tickets share one view without asking Pacemaker.
const FRESH_FOR: Duration = Duration::from_secs(1);

/// The monitor's view of the cluster. It is separate from the views of fences, which must not wait for it.
#[derive(Debug, Default)]
pub(crate) struct CachedView(Mutex<Option<(Instant, Version, Arc<View>)>>);

impl CachedView {
    /// Takes a new view only if the CIB has changed, or the cluster was busy.
    pub(crate) async fn get(&self, tools: &Tools) -> Result<Arc<View>, ToolError> {
        let mut cached = self.0.lock().await;
        if let Some((_, _, view)) = cached.as_ref().filter(|(at, ..)| at.elapsed() < FRESH_FOR) {
            return Ok(Arc::clone(view));
        }
        let version = tools.version().await?;
        let view = match cached.take() {
            Some((_, seen, view)) if seen == version && view.busy.is_none() => view,
            _ => Arc::new(View::take(tools).await?),
        };
        *cached = Some((Instant::now(), version, Arc::clone(&view)));
        Ok(view)
    }
}

pub(crate) fn health(view: &View, ticket: &Name, token: Token) -> Health {
    let gates = view.gates_of(ticket);
    let any_runs = view.resources.iter().any(|resource| runs(resource, &gates));
    let mut gated = view.resources.iter().filter(|resource| gates.of(&resource.id).is_some());
    let stuck = gated.find(|resource| resource.failed && (resource.blocked || !resource.managed));
    match (started(view, ticket, token), stuck) {
        (Started::Failed(why), _) => Health::Down(why),
        (_, Some(resource)) => Health::Down(shown(resource)),
        _ if any_runs || gates.is_empty() => Health::Up,
        (Started::Coming(why), _) => Health::Changing(why),
        (Started::Up(_), _) => {
            Health::Down(format!("Pacemaker runs none of the resources of ticket {ticket}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cib::TicketState;
    use crate::fixture::stopped;

    #[test]
    fn resource_is_down_only_if_pacemaker_does_not_recover_it() {
        let (mut view, _) = stopped();
        let of = |view: &View| health(view, &Name::new("T").unwrap(), Token(7));
        view.cib
            .tickets
            .insert("T".to_owned(), TicketState { granted: true, token: Some(7), ..TicketState::default() });
        assert!(matches!(of(&view), Health::Down(why) if why.contains("runs none")));
        view.busy = Some("S_TRANSITION_ENGINE".to_owned());
        assert!(matches!(of(&view), Health::Changing(_)));
        view.resources[0].active = true;
        assert_eq!(of(&view), Health::Up);
        view.resources[0].failed = true;
        view.resources[0].blocked = true;
        assert!(matches!(of(&view), Health::Down(why) if why.contains("blocked")));
    }
}
