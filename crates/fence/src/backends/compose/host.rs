//! What `join`, `ticket add`, `ticket remove` and `check` need to know about the projects of a host.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use sitegate_backend::config::{Config, Resource};
use sitegate_backend::drivers::compose::Compose;
use sitegate_backend::drivers::replica::Replica;

use super::docker::Docker;
use super::project::{Model, Mount, Project};
use super::verbs;

/// The file beside `fenced.toml` that lists the projects with a generated override, so that it is removed with
/// their ticket. `packaging/services` reads it too.
const LIST: &str = "compose-projects";
/// The time limit for the questions about one project.
const WITHIN: Duration = Duration::from_secs(20);
const START_WITHIN: Duration = Duration::from_secs(300);

fn files(config: &Config) -> BTreeSet<&Path> {
    let drivers = config.resources.values().flat_map(Resource::drivers);
    drivers.filter_map(|driver| Some(driver.settings::<Compose>()?.file.as_path())).collect()
}

fn docker() -> Docker {
    Docker { until: Instant::now() + WITHIN }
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
            project.model(docker()).into_iter().flat_map(|model| project.changes(Some(&model.outline()))),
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
        let running = verbs::running(docker, &project)?.filter(|_| is_new);
        verbs::require_images(docker, &project.model(docker)?)?;
        running.map_or(Ok(()), |what| {
            Err(io::Error::other(format!(
                "{what}, which would be fenced until the ticket is granted: run `docker compose stop`"
            )))
        })
    };
    files(config)
        .into_iter()
        .filter_map(|file| Some(format!("{}: {}", file.display(), check(file).err()?)))
        .collect()
}

/// Starts the projects of `config` without a ticket.
///
/// # Errors
/// `docker compose up` fails.
pub fn start(config: &Config) -> io::Result<()> {
    files(config).into_iter().try_for_each(|file| {
        let words = Project::at(file).options(false).into_iter().chain(["up", "--detach"].map(Into::into));
        Docker { until: Instant::now() + START_WITHIN }.run(&["compose"], words).map(drop)
    })
}

/// Stops the projects of `config`, and keeps Docker from starting them.
///
/// # Errors
/// A container may still run.
pub fn stop(config: &Config) -> io::Result<()> {
    files(config).into_iter().map(Project::at).try_for_each(|project| {
        // The fence covers a stop that fails.
        let _ = verbs::stop(Docker { until: Instant::now() + START_WITHIN }, &project);
        verbs::fence(docker(), &project).map(drop)
    })
}

/// A note for each writable volume in the projects of `added` that no ticket of `all` replicates.
#[must_use]
pub fn unreplicated(added: &Config, all: &Config) -> Vec<String> {
    let drivers = all.resources.values().flat_map(Resource::drivers);
    let replicated =
        Vec::from_iter(drivers.filter_map(|driver| Some(driver.settings::<Replica>()?.directory.as_path())));
    let mut notes = Vec::new();
    for model in files(added).into_iter().flat_map(|file| Project::at(file).model(docker())) {
        for (name, service) in &model.services {
            let mounted = service.volumes.iter().filter_map(|mount| stays_behind(&model, mount, &replicated));
            let declared: Vec<Option<BTreeMap<String, serde_json::Value>>> = docker()
                .read(
                    &["image", "inspect", "--format", "{{json .Config.Volumes}}", "--"],
                    [model.image(name)],
                )
                .unwrap_or_default();
            let declared = declared.into_iter().flatten().flat_map(BTreeMap::into_keys);
            let anonymous = declared.filter(|target| {
                service.volumes.iter().all(|mount| Path::new(&mount.target) != Path::new(target))
            });
            let volumes = mounted.chain(anonymous.map(|target| format!("the volume at {target}")));
            notes.extend(volumes.map(|volume| {
                format!("no ticket replicates {volume} of the service {name}, so each site has its own")
            }));
        }
    }
    notes
}

/// Names `mount`, if it can hold data that is not below a `replicated` directory.
fn stays_behind(model: &Model, mount: &Mount, replicated: &[&Path]) -> Option<String> {
    let (name, path) = match mount.kind.as_str() {
        _ if mount.read_only => return None,
        "bind" => (mount.source.clone(), Some(mount.source.as_str())),
        "volume" if mount.source.is_empty() => (format!("the volume at {}", mount.target), None),
        "volume" => (
            format!("the volume {}", mount.source),
            model.volumes[&mount.source]["driver_opts"]["device"].as_str(),
        ),
        _ => return None,
    };
    let is_volatile =
        |path: &Path| ["/run", "/var/run", "/dev", "/proc", "/sys"].iter().any(|it| path.starts_with(it));
    let is_covered = path
        .map(Path::new)
        .is_some_and(|path| is_volatile(path) || replicated.iter().any(|it| path.starts_with(it)));
    (!is_covered).then_some(name)
}
