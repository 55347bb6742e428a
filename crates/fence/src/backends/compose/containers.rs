//! The containers of a project. They are found by their labels, so that a broken file does not matter.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use serde::Deserialize;
use serde_json::Value;
use sitegate_backend::Health;
use sitegate_host::clock::unix_ms;

use super::docker::Docker;
use super::project::{Outline, Project};
use crate::backends::crash_loop::{CRASHES, End, HISTORY_S, is_looping};

const LISTED: &str = concat!(
    r#"{"id": {{json .ID}}, "name": {{json .Names}}, "state": {{json .State}}, "mounts": {{json .Mounts}}, "#,
    r#""project": {{json (.Label "com.docker.compose.project")}}, "service": {{json (.Label "com.docker.compose.service")}}, "#,
    r#""files": {{json (.Label "com.docker.compose.project.config_files")}}, "one_off": {{json (.Label "com.docker.compose.oneoff")}}}"#,
);
const INSPECTED: &str = r#"{"state": {{json .State}}, "restart": {{json .HostConfig.RestartPolicy.Name}}, "restarts": {{json .RestartCount}}}"#;
/// A deploy may remove a container between the list and its inspection.
const INSPECTIONS_MAX: usize = 3;

#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct Container {
    pub(super) id: String,
    pub(super) name: String,
    state: String,
    /// The sources of its mounts, with commas.
    mounts: String,
    pub(super) project: String,
    pub(super) service: String,
    /// The files that it was created from, with commas.
    files: String,
    one_off: String,
    /// Set only by [`inspect`].
    #[serde(skip)]
    details: Details,
}

#[derive(Clone, Debug, Default, Deserialize)]
struct Details {
    state: State,
    restart: String,
    /// The automatic restarts since the last start by a command.
    restarts: usize,
    #[serde(skip)]
    is_in_loop: bool,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct State {
    status: String,
    exit_code: i64,
    health: Option<HealthCheck>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HealthCheck {
    status: String,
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
                let is_in_loop =
                    details.restarts >= CRASHES && is_looping(last_ends(docker, &container.id), unix_ms());
                container.details = Details { is_in_loop, ..details };
            }
        }
        Ok(all)
    };
    (1..INSPECTIONS_MAX).fold(attempt(), |last, _| last.or_else(|_: io::Error| attempt()))
}

/// Docker resets the exit code at each start, but keeps its last few hundred events.
fn last_ends(docker: Docker, id: &str) -> Vec<End> {
    let options = [format!("--since={HISTORY_S}s"), format!("--filter=container={id}")];
    let events: Vec<Value> = docker
        .read(&["events", "--until=0s", "--filter=event=die", "--format={{json .}}"], options)
        .unwrap_or_default();
    let read = |event: &Value| {
        Some(End {
            unix_ms: event["timeNano"].as_u64()? / 1_000_000,
            has_failed: event["Actor"]["Attributes"]["exitCode"].as_str()? != "0",
        })
    };
    events.iter().filter_map(read).collect()
}

impl Container {
    /// An unknown state counts as running.
    pub(super) fn runs(&self) -> bool {
        !matches!(self.state.as_str(), "created" | "exited" | "dead")
    }

    fn has_mount(&self, pass: &Path) -> bool {
        self.mounts.split(',').any(|source| Path::new(source) == pass)
    }

    /// Whether it lacks the mount of `pass`, and runs or would start with Docker.
    pub(super) fn is_unguarded(&self, pass: &Path) -> bool {
        !self.has_mount(pass) && (self.runs() || self.details.restart == "always")
    }

    fn health(&self) -> Health {
        let Self { name, state, details, .. } = self;
        let code = details.state.exit_code;
        let check = details.state.health.as_ref().map_or("", |check| &check.status);
        let is_job = !matches!(details.restart.as_str(), "always" | "unless-stopped");
        match (state.as_str(), check) {
            ("running", _) if details.is_in_loop => {
                Health::Down(format!("the container {name} crashes in a loop; see `docker logs {name}`"))
            }
            ("running", "unhealthy") => Health::Down(format!("the container {name} is unhealthy")),
            ("running", "starting") => Health::Changing(format!("the container {name} is not healthy yet")),
            ("running", _) => Health::Up,
            // A worker that exits after some jobs, and is restarted by design.
            ("restarting", _) if code == 0 => Health::Up,
            ("exited", _) if code == 0 && is_job => Health::Up,
            ("exited" | "restarting", _) => {
                Health::Down(format!("the container {name} has exited with {code}; see `docker logs {name}`"))
            }
            ("created" | "removing", _) => {
                Health::Changing(format!("the container {name} is being replaced, or waits for another"))
            }
            _ => Health::Down(format!("the container {name} is {state}")),
        }
    }
}

/// Judges the project at the holder. `started` are the services that its start has brought up. A service that has
/// left the files since does not count, nor does one that has not been deployed yet.
pub(super) fn judge(
    containers: &[Container],
    started: &BTreeSet<String>,
    outline: Option<&Outline>,
) -> Health {
    let counts = |service: &String| match outline {
        Some(outline) => {
            outline.services.get(service).is_some_and(|is_usual| *is_usual || started.contains(service))
        }
        None => started.contains(service),
    };
    let judged = Vec::from_iter(containers.iter().filter(|it| counts(&it.service) && it.one_off != "True"));
    let missing =
        started.iter().filter(|service| counts(service) && judged.iter().all(|it| it.service != **service));
    let missing = missing.map(|service| Health::Down(format!("the service {service} has no container")));
    let gravity = |health: &Health| match health {
        Health::Up => 2,
        Health::Changing(_) => 1,
        _ => 0,
    };
    judged.iter().map(|it| it.health()).chain(missing).min_by_key(gravity).unwrap_or(Health::Up)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `state` is Docker's, then the exit code, the restart policy and the result of the health check.
    fn container(service: &str, state: &str) -> Container {
        let [state, code, restart, check] = Vec::from_iter(state.split(' '))[..] else { panic!("{state}") };
        let health = Some(HealthCheck { status: check.into() });
        let details = Details {
            state: State { status: state.into(), exit_code: code.parse().unwrap(), health },
            restart: restart.into(),
            ..Details::default()
        };
        Container {
            name: format!("shop-{service}-1"),
            service: service.into(),
            state: state.into(),
            details,
            ..Container::default()
        }
    }

    fn judged(containers: &[Container], started: &[&str]) -> String {
        let services = [("web", true), ("new", true), ("tool", false)]
            .map(|(name, is_usual)| (name.to_owned(), is_usual));
        let outline = Outline { project: "shop".into(), services: services.into() };
        format!(
            "{:?}",
            judge(containers, &started.iter().map(|it| (*it).to_owned()).collect(), Some(&outline))
        )
    }

    #[test]
    fn dead_or_unhealthy_container_is_down_and_a_finished_job_is_not() {
        for (state, expected) in [
            ("running 0 always healthy", "Up"),
            ("exited 0 no -", "Up"),
            ("exited 0 on-failure -", "Up"),
            ("running 0 always starting", "Changing"),
            ("created 0 always -", "Changing"),
            ("exited 0 always -", "Down(\"the container shop-web-1 has exited with 0"),
            ("exited 137 no -", "Down"),
            ("restarting 1 always -", "Down"),
            ("running 0 always unhealthy", "Down"),
            ("paused 0 always -", "Down"),
            ("frozen 0 always -", "Down"),
        ] {
            assert!(judged(&[container("web", state)], &["web"]).starts_with(expected), "{state}");
        }
    }

    #[test]
    fn only_deployed_services_count() {
        let dead = |service| [container("web", "running 0 no -"), container(service, "exited 1 no -")];
        assert_eq!(judged(&dead("removed"), &["web", "removed"]), "Up");
        assert_eq!(judged(&dead("tool"), &["web"]), "Up");
        assert!(judged(&dead("tool"), &["web", "tool"]).contains("shop-tool-1"));
        assert!(judged(&dead("new"), &["web"]).contains("shop-new-1"));
        assert!(judged(&[], &["web"]).contains("web has no container"));
    }
}
