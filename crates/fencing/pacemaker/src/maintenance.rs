//! Whether Pacemaker leaves a service to an operator (docs/pacemaker.md, "Maintenance"). No I/O.

use crate::gates::Gates;
use crate::proof::runs;
use crate::view::{Resource, View};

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
pub(crate) fn is_unmanaged(resource: &Resource) -> bool {
    !resource.managed && !resource.blocked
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
