//! Containers that count as stopped although Docker still waits for the kernel to free their killed processes.

use std::path::Path;
use std::{fs, io};

use sitegate_host::cgroup::Cgroup;
use sitegate_host::process;

use super::containers::{self, Container};
use super::docker::Docker;
use super::project::Project;

/// Whether Docker has the container as running, and only harmless processes are left of it.
pub(super) fn is_exiting(container: &Container) -> bool {
    has_lost_init(container) && group(container).is_some_and(|it| it.only_harmless().is_some())
}

/// Whether Docker has the container as running, and is about to find that it has ended.
pub(super) fn has_lost_init(container: &Container) -> bool {
    container.runs() && process::is_exiting(container.details.state.pid)
}

/// Whether containers are left, but all of them are exiting. Call it in a fence, once `docker stop` has had time to kill them.
pub(super) fn are_only_exiting(docker: Docker, project: &Project, stop: &[&str]) -> io::Result<bool> {
    // Docker could restart a container that lacks the mount.
    let is_over = |it: &Container| is_exiting(it) && !it.is_unguarded(&project.pass());
    let (running, others): (Vec<_>, Vec<_>) =
        containers::inspect(docker, project)?.into_iter().partition(Container::runs);
    // The kernel kills a container's other processes only once it has freed the memory of its init.
    running.iter().filter(|it| has_lost_init(it)).filter_map(group).for_each(|it| drop(it.kill()));
    if running.is_empty() || !running.iter().all(is_over) {
        return Ok(false);
    }
    // This waits for a container that is starting.
    if !others.is_empty() {
        docker.run(stop, others.iter().map(|it| &it.id))?;
    }
    Ok(containers::inspect(docker, project)?.iter().filter(|it| it.runs()).all(is_over))
}

fn group(container: &Container) -> Option<Cgroup> {
    let groups = fs::read_to_string(format!("/proc/{}/cgroup", container.details.state.pid)).ok()?;
    Cgroup::of(own_group(&groups, &container.id)?)
}

/// The outermost group with the container's id in its name. The id also shows that the process is still the container's.
fn own_group<'g>(groups: &'g str, id: &str) -> Option<&'g Path> {
    let path = Path::new(groups.lines().find_map(|line| line.strip_prefix("0::"))?);
    path.ancestors()
        .filter(|it| it.file_name().is_some_and(|name| name.to_string_lossy().contains(id)))
        .last()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_known_by_the_id_of_its_container() {
        let of = |groups| own_group(groups, "f00").and_then(Path::to_str);
        assert_eq!(
            of("0::/system.slice/docker-f00.scope/init.scope\n"),
            Some("/system.slice/docker-f00.scope")
        );
        assert_eq!(of("1:cpu:/docker/f00\n0::/docker/f00\n"), Some("/docker/f00"));
        assert_eq!(of("1:cpu:/docker/f00\n0::/\n"), None);
        assert_eq!(of("0::/system.slice/cron.service\n"), None);
    }
}
