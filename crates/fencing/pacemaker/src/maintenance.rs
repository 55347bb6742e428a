//! Finds the tickets whose resources Pacemaker leaves to an operator (docs/pacemaker.md, "Maintenance").

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use sitegate_backend::cluster::{ClusterEvent, Notify};
use tokio::task::yield_now;
use tokio::time::sleep;

use crate::cached::Readings;
use crate::gates::Gates;
use crate::proof::runs;
use crate::service::known::Services;
use crate::view::{Resource, View};
use crate::watch::Watch;

/// A busy daemon drops events, so the last one is repeated.
const REPEAT_AFTER: Duration = Duration::from_secs(5);

/// Why Pacemaker would not start or stop one of `gates`, as a clause.
pub(crate) fn why_unmanaged(view: &View, gates: &Gates) -> Option<String> {
    let node = view.members.iter().find(|member| member.maintenance && member.online);
    let in_maintenance = |name: &str| format!("node {name} is in maintenance");
    if let Some(resource) = view.resources.iter().find(|it| is_unmanaged(it) && gates.of(&it.id).is_some()) {
        let host =
            view.members.iter().find(|member| member.maintenance && resource.on.contains(&member.name));
        return Some(match host {
            _ if view.cib.has_maintenance_mode => "the cluster is in maintenance-mode".to_owned(),
            Some(host) => in_maintenance(&host.name),
            None => format!("{} is unmanaged in Pacemaker", resource.id),
        });
    }
    // A resource that was stopped by hand on such a node counts as managed again, but cannot start there.
    let is_down = |id: &String| !view.instances(id).any(|it| it.disabled || runs(it, gates));
    node.filter(|_| gates.primitives.keys().any(is_down)).map(|node| in_maintenance(&node.name))
}

/// Pacemaker also shows a resource as unmanaged after its stop has failed.
fn is_unmanaged(resource: &Resource) -> bool {
    !resource.managed && !resource.blocked
}

/// Reports the armed resources that are unmanaged, after each change. While the cluster cannot be read, the last
/// result stands.
pub(crate) async fn follow(watch: Watch, readings: Arc<Readings>, services: Services, notify: Notify) {
    let (mut known, mut versions) = watch.subscribe();
    let (mut unmanaged, mut has_reported) = (BTreeMap::new(), false);
    loop {
        let (now, version) = (known.borrow_and_update().clone(), *versions.borrow_and_update());
        unmanaged.retain(|resource, _| now.open.contains_key(resource));
        let open = Vec::from_iter(now.open.keys().filter_map(|resource| now.tickets.get_key_value(resource)));
        if !open.is_empty()
            && version.is_some()
            && let Ok(view) = readings.view(version).await
        {
            unmanaged.clear();
            let has_any =
                view.resources.iter().any(is_unmanaged) || view.members.iter().any(|it| it.maintenance);
            for (resource, ticket) in open.iter().filter(|_| has_any) {
                unmanaged.extend(
                    why_unmanaged(&view, &services.at_least(&view.cib, ticket))
                        .map(|why| ((*resource).clone(), why)),
                );
                // This thread also enforces the deadlines.
                yield_now().await;
            }
        }
        has_reported |= !unmanaged.is_empty();
        if has_reported {
            notify(ClusterEvent::Unmanaged(unmanaged.clone()));
        }
        tokio::select! {
            Ok(()) = versions.changed() => {}
            Ok(()) = known.changed(), if open.is_empty() => {}
            () = sleep(REPEAT_AFTER), if has_reported || !open.is_empty() => {}
            else => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{running, stopped};

    #[test]
    fn each_of_pacemakers_reasons_is_named() {
        let (mut view, gates) = running();
        let why = |view: &View| why_unmanaged(view, &gates).unwrap_or_default();
        view.members[0].maintenance = true;
        assert_eq!(why(&view), "", "db runs on the other node");
        view.resources[0].managed = false;
        assert_eq!(why(&view), "db is unmanaged in Pacemaker");
        view.members[1].maintenance = true;
        assert_eq!(why(&view), "node paris2 is in maintenance");
        view.cib.has_maintenance_mode = true;
        assert_eq!(why(&view), "the cluster is in maintenance-mode");
        view.resources[0].blocked = true;
        assert_eq!(why(&view), "", "a failed stop is no maintenance");
        let (mut view, _) = stopped();
        view.members[1].maintenance = true;
        assert_eq!(why(&view), "node paris2 is in maintenance");
    }
}
