//! The parts of `docker compose config` that matter here.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use serde::Deserialize;
use serde_json::Value;

use super::docker::Docker;
use super::project::{Outline, Project};
use crate::facts::replicated::resolved;

/// The folder at the top of a replicated subvolume that holds the named volumes of its projects.
pub const VOLUMES: &str = "sitegate-volumes";
/// The words that print the services of all profiles.
const CONFIG: [&str; 5] = ["--profile", "*", "config", "--format", "json"];

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Model {
    pub(super) name: String,
    pub(super) services: BTreeMap<String, Service>,
    pub(super) volumes: Value,
    pub(super) networks: Value,
    /// The folders of the volumes that are in one subvolume with the project, by Docker's names.
    #[serde(skip)]
    pub(super) relocated: BTreeMap<String, PathBuf>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Service {
    image: Option<String>,
    pub(super) profiles: Vec<String>,
    pub(super) volumes: Vec<Mount>,
    pub(super) tmpfs: Value,
    pub(super) networks: BTreeMap<String, Value>,
    pub(super) environment: BTreeMap<String, Value>,
    pub(super) ports: Vec<Value>,
    pub(super) command: Value,
    /// Since Compose 5.3: the containers that run before it.
    pre_start: Vec<Value>,
    scale: Value,
    deploy: Value,
    /// Whether `.env` selects none of its profiles.
    #[serde(skip)]
    pub(super) is_inactive: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Mount {
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) source: String,
    pub(super) target: String,
    pub(super) read_only: bool,
}

impl Service {
    pub(super) fn replicas(&self) -> u64 {
        self.scale.as_u64().or(self.deploy["replicas"].as_u64()).unwrap_or(1)
    }
}

impl Model {
    /// Reads the user's files.
    pub(super) fn of(docker: Docker, project: &Project) -> io::Result<Self> {
        // A profile that nobody uses may lack its `env_file`. Its services cannot start then.
        let of_active = |_| project.compose(docker, false, &CONFIG[2..]);
        let printed = project.compose(docker, false, &CONFIG).or_else(of_active)?.replace("$$", "$");
        let mut model: Self = serde_json::from_str(&printed).map_err(|error| {
            io::Error::other(format!("the output of `docker compose config` is not understood: {error}"))
        })?;
        if model.services.values().any(|it| !it.profiles.is_empty()) {
            let active = project.compose(docker, false, &["config", "--services"])?;
            model
                .services
                .iter_mut()
                .for_each(|(name, it)| it.is_inactive = active.lines().all(|line| line != name));
        }
        let is_roots = |path: &PathBuf| path.symlink_metadata().is_ok_and(|it| it.is_dir() && it.uid() == 0);
        if let Some(home) = resolved(project.folder()).ancestors().map(|it| it.join(VOLUMES)).find(is_roots) {
            let folders = model.named_volumes().map(|(_, name)| (name.to_owned(), home.join(name)));
            model.relocated = folders.filter(|(_, path)| path.is_dir()).collect();
        }
        Ok(model)
    }

    /// Each volume's name in the files, and Docker's name for it.
    pub(super) fn named_volumes(&self) -> impl Iterator<Item = (&str, &str)> {
        self.volumes
            .as_object()
            .into_iter()
            .flatten()
            .filter_map(|(key, it)| Some((&**key, it["name"].as_str()?)))
    }

    /// The services that `up` brings up.
    pub(super) fn active(&self) -> impl Iterator<Item = (&String, &Service)> {
        self.services.iter().filter(|(_, it)| !it.is_inactive)
    }

    pub(super) fn outline(&self) -> Outline {
        let services =
            self.services.iter().map(|(name, service)| (name.clone(), service.profiles.is_empty()));
        Outline { project: self.name.clone(), services: services.collect() }
    }

    /// The image of a service. An image that Compose builds is named after the service.
    pub(super) fn image(&self, service: &str) -> String {
        self.services[service].image.clone().unwrap_or_else(|| format!("{}-{service}", self.name))
    }

    pub(super) fn images(&self) -> BTreeSet<String> {
        let before = self.active().flat_map(|(_, it)| &it.pre_start).filter_map(|it| it["image"].as_str());
        self.active().map(|(name, _)| self.image(name)).chain(before.map(str::to_owned)).collect()
    }

    /// Docker's name for the source of `mount`.
    pub(super) fn source<'a>(&'a self, mount: &'a Mount) -> &'a str {
        self.volumes[&mount.source]["name"].as_str().unwrap_or(&mount.source)
    }
}
