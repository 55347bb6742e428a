//! Queries about a host's projects, for `join`, `ticket add`, `ticket remove` and `check`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use sitegate_backend::Fact;
use sitegate_backend::config::{Config, Resource};
use sitegate_backend::drivers::compose::Compose;
use sitegate_fence_client::facts::is_accepted;

use super::docker::Docker;
use super::model::Model;
use super::project::Project;
use super::{containers, drift, needs, relocated, verbs, volumes};
use crate::facts::replicated::leave_out;

/// The file beside `fenced.toml` that lists the projects with a generated override, so that it is removed with
/// their ticket. `packaging/services` reads it too.
const LIST: &str = "compose-projects";
/// The time limit for the queries about one project.
const WITHIN: Duration = Duration::from_secs(20);
const START_WITHIN: Duration = Duration::from_secs(300);

/// The files of the projects of `config`.
#[must_use]
pub fn files(config: &Config) -> BTreeSet<&Path> {
    let drivers = config.resources.values().flat_map(Resource::drivers);
    drivers.filter_map(|driver| Some(driver.settings::<Compose>()?.file.as_path())).collect()
}

fn docker() -> Docker {
    Docker::within(WITHIN)
}

/// The generated files that differ from what `config` in `directory` needs: each with its text, or `None` if it
/// has to go. A project whose files cannot be read keeps its override.
#[must_use]
pub fn changes(directory: &Path, config: &Config) -> BTreeMap<PathBuf, Option<String>> {
    let files = files(config);
    let before = fs::read_to_string(directory.join(LIST)).unwrap_or_default();
    let gone = before.lines().map(Path::new).filter(|file| !files.contains(file));
    let mut changes = BTreeMap::from_iter(gone.flat_map(|file| Project::at(file).changes(None)));
    for project in files.iter().map(|file| Project::at(file)) {
        changes.extend(
            Model::of(docker(), &project)
                .into_iter()
                .flat_map(|model| project.changes(Some(&model.outline()))),
        );
    }
    let after = String::from_iter(files.iter().flat_map(|file| [file.to_string_lossy(), "\n".into()]));
    changes
        .extend((after != before).then(|| (directory.join(LIST), Some(after).filter(|it| !it.is_empty()))));
    changes
}

/// Why this host could not run the projects of `config`. If they are new, none may run yet.
#[must_use]
pub fn obstacles(config: &Config, is_new: bool) -> Vec<String> {
    let check = |file: &Path| {
        let (docker, project) = (docker(), Project::at(file));
        docker.require_original()?;
        let running = verbs::running(docker, &project)?.filter(|_| is_new);
        if !project.awaits_copy() {
            needs::require(docker, &Model::of(docker, &project)?)?;
        }
        running.map_or(Ok(()), |what| {
            Err(io::Error::other(format!(
                "{what}, which would be fenced until the ticket is granted: add --adopt, or run `docker compose stop`"
            )))
        })
    };
    files(config)
        .into_iter()
        .filter_map(|file| Some(format!("{}: {}", file.display(), check(file).err()?)))
        .collect()
}

/// The state that [`stop`] changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct State {
    /// Whether a container runs.
    pub is_running: bool,
    /// The containers that Docker would start at boot even after a stop.
    always: Vec<String>,
}

impl State {
    /// The state of the projects of `config`.
    ///
    /// # Errors
    /// Docker does not answer.
    pub fn of(config: &Config) -> io::Result<Self> {
        let mut state = Self::default();
        for project in files(config).into_iter().map(Project::at) {
            for container in containers::inspect(docker(), &project)? {
                state.is_running |= container.runs();
                state.always.extend(
                    (container.details.restart == "always" && container.is_unguarded(&project.pass()))
                        .then_some(container.id),
                );
            }
        }
        Ok(state)
    }

    /// Undoes [`stop`].
    ///
    /// # Errors
    /// `docker compose up` fails.
    pub fn restore(&self, config: &Config) -> io::Result<()> {
        // A container that has been created again has its policy from the files.
        let _ = docker().run(&["update", "--restart=always"], &self.always);
        if self.is_running { start(config) } else { Ok(()) }
    }
}

/// Lets the containers of the projects of `config` start until the next boot, although they have the mount.
///
/// # Errors
/// A pass cannot be written.
pub fn admit(config: &Config) -> io::Result<()> {
    files(config).into_iter().try_for_each(|file| verbs::give_pass(&Project::at(file)))
}

/// Starts the projects of `config` without a ticket. One that still has its generated override gets the mount.
///
/// # Errors
/// `docker compose up` fails.
pub fn start(config: &Config) -> io::Result<()> {
    files(config).into_iter().map(Project::at).try_for_each(|project| {
        let docker = Docker::within(START_WITHIN);
        let model = Model::of(docker, &project)?;
        relocated::link_volumes(docker, &project, &model)?;
        let is_guarded = project.outline().is_some();
        is_guarded.then(|| verbs::give_pass(&project)).transpose()?;
        project.compose(docker, is_guarded, needs::up(docker, &model)).map(drop)
    })
}

/// Stops the projects of `config`, and keeps Docker from starting them.
///
/// # Errors
/// A container may still run.
pub fn stop(config: &Config) -> io::Result<()> {
    let State { always, .. } = State::of(config)?;
    if !always.is_empty() {
        docker().run(&["update", "--restart=unless-stopped"], always)?;
    }
    for project in files(config).into_iter().map(Project::at) {
        // The fence covers a stop that fails.
        let _ = verbs::stop(Docker::within(START_WITHIN), &project);
    }
    fence(config)
}

/// Runs the level of the projects of `config`.
///
/// # Errors
/// A container may still run.
pub fn fence(config: &Config) -> io::Result<()> {
    files(config).into_iter().try_for_each(|file| verbs::fence(docker(), &Project::at(file)).map(drop))
}

/// How the containers that a start would create differ from those that exist.
#[must_use]
pub fn differences(config: &Config) -> Vec<String> {
    let of = |file: &Path| {
        let found =
            drift::find(docker(), &Project::at(file)).unwrap_or_else(|error| [error.to_string()].into());
        Vec::from_iter(found.iter().map(|text| format!("{}: {text}", file.display())))
    };
    files(config).into_iter().filter(|file| !Project::at(file).awaits_copy()).flat_map(of).collect()
}

/// A line for each service of the projects of `config` that can start containers of its own.
#[must_use]
pub fn sockets(config: &Config) -> Vec<String> {
    let is_open = |name: &str| config.resources.values().all(|it| !is_accepted(&it.accepted, name));
    let models = files(config).into_iter().filter_map(|file| Model::of(docker(), &Project::at(file)).ok());
    let found =
        models.flat_map(|model| Vec::from_iter(volumes::sockets(&model))).filter(|(name, _)| is_open(name));
    found.map(|(name, text)| format!("{text}; if it starts none, pass --accept '{name}'")).collect()
}

/// A line for each writable volume in the projects of `config` that is neither `replicated` nor accepted.
#[must_use]
pub fn unreplicated(config: &Config, replicated: &BTreeSet<PathBuf>) -> Vec<String> {
    let mut found = Vec::new();
    for resource in config.resources.values() {
        for file in BTreeSet::from_iter(
            resource
                .drivers()
                .filter_map(|it| Some(&it.settings::<Compose>()?.file))
                .filter(|file| !Project::at(file).awaits_copy()),
        ) {
            let hazards = Model::of(docker(), &Project::at(file)).and_then(|model| {
                volumes::hazards(docker(), &model, &docker().inspect("image", &model.images())?)
            });
            found.extend(hazards.as_ref().err().map(ToString::to_string));
            for (name, fact) in leave_out(hazards.unwrap_or_default(), replicated) {
                if let (Fact::Hazard { text, .. }, false) = (fact, is_accepted(&resource.accepted, &name)) {
                    found.push(format!(
                        "{text}, or pass --accept '{}' if it is a cache",
                        name.replace('\'', r"'\''")
                    ));
                }
            }
        }
    }
    found
}
