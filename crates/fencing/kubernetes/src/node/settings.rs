//! The node pod's settings from fenced.toml.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use sitegate_backend::Driver;
use sitegate_backend::drivers::kubernetes::Kubernetes;
use sitegate_fence_client::wire::Name;
use sitegate_pods::volumes::Volumes;

use crate::program::Fatal;

#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) fence_socket: PathBuf,
    pub(super) volumes: Volumes,
    pub(super) cgroup_dir: PathBuf,
    /// The tickets that have a volume, each with the namespaces whose pods may have it; none for all.
    pub(super) namespaces: BTreeMap<Name, Vec<String>>,
}

impl Settings {
    pub(super) fn load(directory: &Path) -> Result<Self, Fatal> {
        let fenced = sitegate_backend::config::load(
            &directory.join("fenced.toml"),
            &sitegate_backend::drivers::registry(),
        )
        .map_err(|error| error.to_string())?;
        let levels: BTreeMap<&Name, &Kubernetes> = (fenced.resources.iter())
            .filter_map(|(name, resource)| Some((name, resource.plan.drivers().find_map(Driver::settings)?)))
            .collect();
        let first = levels.values().next().ok_or("fenced.toml has no level with driver \"kubernetes\"")?;
        if levels
            .values()
            .any(|level| (&level.directory, &level.cgroup_dir) != (&first.directory, &first.cgroup_dir))
        {
            return Err("all levels in fenced.toml must have the same `directory` and `cgroup-dir`".into());
        }
        Ok(Self {
            volumes: Volumes(first.directory.clone()),
            cgroup_dir: first.cgroup_dir.clone(),
            namespaces: levels
                .iter()
                .map(|(name, level)| ((*name).clone(), level.namespaces.clone()))
                .collect(),
            fence_socket: fenced.socket.clone(),
        })
    }
}
