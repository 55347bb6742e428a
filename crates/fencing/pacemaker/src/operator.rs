//! Follows what an operator does to the armed services in Pacemaker, and reports it to the fence daemon.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use sitegate_backend::cluster::{ClusterEvent, Maintenance, Notify};
use sitegate_fence_client::wire::{Name, Token};
use tokio::task::yield_now;
use tokio::time::sleep;

use crate::cached::Readings;
use crate::disabled::Disabled;
use crate::gates::Gates;
use crate::maintenance::why_unmanaged;
use crate::proof::runs;
use crate::service::intent::Intent;
use crate::service::known::Services;
use crate::tools::Tools;
use crate::view::View;
use crate::watch::Watch;

/// A busy daemon drops events, so the last one is repeated.
const REPEAT_AFTER: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub(crate) struct Operator {
    intent: Intent,
    /// The tickets that have run nothing yet under this token.
    unstarted: Arc<Mutex<BTreeMap<Name, Token>>>,
}

impl Operator {
    pub(crate) fn start(tools: Tools) -> Self {
        Self { intent: Intent::start(tools), unstarted: Arc::default() }
    }

    /// Notes that a start has started nothing. Nobody has asked for that outage, whatever is disabled here.
    pub(crate) fn note_unstarted(&self, ticket: &Name, token: Token) {
        self.unstarted.lock().unwrap_or_else(PoisonError::into_inner).insert(ticket.clone(), token);
    }

    /// The part of the `service` of a granted ticket that is stopped on purpose.
    pub(crate) fn disabled(&self, view: &View, ticket: &Name, service: &Gates) -> Disabled {
        let is_up = |id: &String| view.instances(id).any(|it| runs(it, service));
        let mut unstarted = self.unstarted.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(token) = unstarted.get(ticket) {
            let granted = view.cib.tickets.get(ticket.as_str()).and_then(|it| it.token);
            if granted == Some(token.0) && !view.resources.iter().any(|it| runs(it, service)) {
                return Disabled::default();
            }
            unstarted.remove(ticket);
        }
        let intent = self.intent.latest(&view.cib, !service.primitives.keys().all(is_up));
        Disabled::find(view, ticket, service, intent.as_deref())
    }

    /// Waits until [`disabled`](Self::disabled) knows the settings of `view`.
    pub(crate) async fn renew(&self, view: &View) {
        self.intent.renew(&view.cib).await;
    }

    /// Reports the armed resources that are in maintenance, after each change. While the cluster cannot be read, the
    /// last result stands.
    pub(crate) async fn follow(
        mut self,
        watch: Watch,
        readings: Arc<Readings>,
        services: Services,
        notify: Notify,
    ) {
        let (mut known, mut versions) = watch.subscribe();
        let (mut found, mut has_reported) = (BTreeMap::new(), false);
        loop {
            let (now, version) = (known.borrow_and_update().clone(), *versions.borrow_and_update());
            found.retain(|resource, _| now.open.contains_key(resource));
            let open =
                Vec::from_iter(now.open.keys().filter_map(|resource| now.tickets.get_key_value(resource)));
            if !open.is_empty()
                && version.is_some()
                && let Ok(view) = readings.view(version).await
            {
                found.clear();
                for (resource, ticket) in &open {
                    found.extend(
                        self.maintenance(&view, ticket, &services).map(|it| ((*resource).clone(), it)),
                    );
                    // This thread also enforces the deadlines.
                    yield_now().await;
                }
            }
            has_reported |= !found.is_empty();
            if has_reported {
                notify(ClusterEvent::Maintenance(found.clone()));
            }
            tokio::select! {
                Ok(()) = versions.changed() => {}
                Ok(()) = self.intent.changed(), if !open.is_empty() => {}
                Ok(()) = known.changed(), if open.is_empty() => {}
                () = sleep(REPEAT_AFTER), if has_reported || !open.is_empty() => {}
                else => return,
            }
        }
    }

    fn maintenance(&self, view: &View, ticket: &Name, services: &Services) -> Option<Maintenance> {
        let service = services.at_least(&view.cib, ticket);
        why_unmanaged(view, &service).map(Maintenance::Unmanaged).or_else(|| {
            let members = services.members(&view.cib, ticket).filter(|_| view.cib.is_granted(ticket))?;
            self.disabled(view, ticket, &service).why(view, ticket, &members).map(Maintenance::Disabled)
        })
    }
}
