//! Finds a container that has begun to use a project's data after the project stopped: somebody's backup or restore.

use std::io;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::containers;
use super::docker::Docker;
use super::health::millis;
use super::model::Model;
use super::project::Project;
use crate::facts::replicated::resolved;

/// The name of such a container, if one runs.
pub(super) fn find(docker: Docker, project: &Project) -> io::Result<Option<String>> {
    let mut own = containers::inspect(docker, project)?;
    own.retain(|it| !it.is_one_off());
    let running = docker.run(&["ps", "--quiet", "--no-trunc"], [""; 0])?;
    let others = running.lines().filter(|id| own.iter().all(|it| it.id != *id)).map(str::to_owned).collect();
    let stopped_at = own.iter().filter(|it| !it.runs()).map(|it| millis(&it.details.state.finished_at)).max();
    // After `down`, no container is left to show when the project stopped.
    let Some(stopped_at) = stopped_at.or(own.is_empty().then_some(0)) else { return Ok(None) };
    let mut late = docker.inspect("container", &others)?;
    late.retain(|_, it| is_late(it, stopped_at));
    if late.is_empty() {
        return Ok(None);
    }
    let model = Model::of(docker, project)?;
    let binds =
        model.active().flat_map(|(_, it)| &it.volumes).filter(|it| it.kind == "bind" && !it.read_only);
    let folders =
        binds.filter_map(|it| super::volumes::data_at(&it.source)).chain([resolved(project.folder())]);
    let folders = Vec::from_iter(folders.chain(model.relocated.values().cloned()));
    let volumes = Vec::from_iter(model.named_volumes().map(|(_, name)| name));
    let visitor = late.values().find(|it| mounts(it, &volumes, &folders));
    Ok(visitor.map(|it| it["Name"].as_str().unwrap_or_default().trim_start_matches('/').to_owned()))
}

/// A container that Docker always restarts is a sidecar, whenever it has started.
fn is_late(container: &Value, stopped_at: u64) -> bool {
    let is_permanent = matches!(
        container["HostConfig"]["RestartPolicy"]["Name"].as_str(),
        Some("always" | "unless-stopped")
    );
    !is_permanent && container["State"]["StartedAt"].as_str().is_some_and(|at| millis(at) >= stopped_at)
}

fn mounts(container: &Value, volumes: &[&str], folders: &[PathBuf]) -> bool {
    container["Mounts"].as_array().into_iter().flatten().any(|mount| {
        let source = mount["Source"].as_str().map(|it| resolved(Path::new(it)));
        mount["Name"].as_str().is_some_and(|name| volumes.contains(&name))
            || source.is_some_and(|source| folders.iter().any(|it| source.starts_with(it)))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_temporary_container_that_came_after_the_stop_holds_the_project_up() {
        let container = |policy, second: u32| {
            let started = format!("1970-01-01T00:00:{second:02}Z");
            json!({ "HostConfig": { "RestartPolicy": { "Name": policy } }, "State": { "StartedAt": started } })
        };
        let found =
            [container("no", 11), container("no", 9), container("always", 11)].map(|it| is_late(&it, 10_000));
        assert_eq!(found, [true, false, false]);
        let uses = |mount| mounts(&json!({ "Mounts": [mount] }), &["shop_store"], &["/none/shop".into()]);
        assert!(uses(json!({ "Name": "shop_store" })) && uses(json!({ "Source": "/none/shop/db" })));
        assert!(!uses(json!({ "Name": "other", "Source": "/none/shopping" })));
    }
}
