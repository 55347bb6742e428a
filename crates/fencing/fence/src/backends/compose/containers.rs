//! The containers of a project. They are found by their labels, so that a broken file does not matter.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use serde::Deserialize;
use serde_json::Value;

use super::docker::Docker;
use super::project::Project;

const LISTED: &str = concat!(
    r#"{"id": {{json .ID}}, "name": {{json .Names}}, "state": {{json .State}}, "mounts": {{json .Mounts}}, "#,
    r#""project": {{json (.Label "com.docker.compose.project")}}, "service": {{json (.Label "com.docker.compose.service")}}, "#,
    r#""files": {{json (.Label "com.docker.compose.project.config_files")}}, "one_off": {{json (.Label "com.docker.compose.oneoff")}}}"#,
);
const INSPECTED: &str = concat!(
    r#"{"state": {{json .State}}, "restart": {{json .HostConfig.RestartPolicy.Name}}, "restarts": {{json .RestartCount}}, "#,
    r#""image": {{json .Image}}, "ports": {{json .HostConfig.PortBindings}}, "labels": {{json .Config.Labels}}}"#,
);
/// A deploy may remove a container between the list and its inspection.
const INSPECTIONS_MAX: usize = 3;

#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct Container {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) state: String,
    /// The sources of its mounts, with commas.
    pub(super) mounts: String,
    pub(super) project: String,
    pub(super) service: String,
    /// The files that it was created from, with commas.
    pub(super) files: String,
    pub(super) one_off: String,
    /// Set only by [`inspect`].
    #[serde(skip)]
    pub(super) details: Details,
}

#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct Details {
    pub(super) state: State,
    pub(super) restart: String,
    /// The automatic restarts since the last start by a command.
    pub(super) restarts: usize,
    /// The id of its image.
    pub(super) image: String,
    pub(super) ports: Value,
    pub(super) labels: Value,
    /// Set only by `Memory::find_loops`.
    #[serde(skip)]
    pub(super) is_in_loop: bool,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct State {
    pub(super) status: String,
    pub(super) exit_code: i64,
    /// The container's init, or 0.
    #[serde(default)]
    pub(super) pid: i32,
    #[serde(default)]
    pub(super) health: Value,
    pub(super) started_at: String,
    pub(super) finished_at: String,
}

/// All containers of `project`, also those that do not run.
pub(super) fn list(docker: Docker, project: &Project) -> io::Result<Vec<Container>> {
    let mut all: Vec<Container> = docker.read(
        &["ps", "--all", "--no-trunc", "--filter", "label=com.docker.compose.project", "--format"],
        [LISTED],
    )?;
    let real = fs::canonicalize(&project.file).ok();
    let is_own_file = |file: &str| {
        Path::new(file) == project.file || (real.is_some() && fs::canonicalize(file).ok() == real)
    };
    let pass = project.pass();
    let own = all.iter().filter(|it| it.has_mount(&pass) || it.files.split(',').any(is_own_file));
    let names =
        BTreeSet::from_iter(own.map(|it| it.project.clone()).chain(project.outline().map(|it| it.project)));
    all.retain(|it| names.contains(&it.project));
    Ok(all)
}

/// Like [`list`], with exit codes, health and restart policies.
pub(super) fn inspect(docker: Docker, project: &Project) -> io::Result<Vec<Container>> {
    let attempt = || {
        let mut all = list(docker, project)?;
        if !all.is_empty() {
            let details: Vec<Details> =
                docker.read(&["inspect", "--format", INSPECTED], all.iter().map(|it| &it.id))?;
            for (container, details) in all.iter_mut().zip(details) {
                container.state.clone_from(&details.state.status);
                container.details = details;
            }
        }
        Ok(all)
    };
    (1..INSPECTIONS_MAX).fold(attempt(), |last, _| last.or_else(|_: io::Error| attempt()))
}

impl Container {
    /// An unknown state counts as running. Docker reports `removing` only once the processes have ended, even
    /// in `rm --force` (`StateString` in Moby).
    pub(super) fn runs(&self) -> bool {
        !matches!(self.state.as_str(), "created" | "exited" | "removing" | "dead")
    }

    fn has_mount(&self, pass: &Path) -> bool {
        self.mounts.split(',').any(|source| Path::new(source) == pass)
    }

    /// Whether it lacks the mount of `pass`, and runs or would start with Docker.
    pub(super) fn is_unguarded(&self, pass: &Path) -> bool {
        !self.has_mount(pass) && (self.runs() || self.details.restart == "always")
    }

    pub(super) fn is_one_off(&self) -> bool {
        self.one_off == "True"
    }

    /// Whether Docker restarts it even after an exit with 0.
    pub(super) fn is_permanent(&self) -> bool {
        matches!(self.details.restart.as_str(), "always" | "unless-stopped")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removing_a_stopped_container_does_not_make_it_run() {
        let runs = |state: &str| Container { state: state.into(), ..Container::default() }.runs();
        assert_eq!(["created", "exited", "removing", "dead"].map(runs), [false; 4]);
        assert_eq!(["running", "paused", "restarting", "stopping", ""].map(runs), [true; 5]);
    }
}
