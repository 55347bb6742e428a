//! A project whose folder and named volumes are in a replicated subvolume (docs/snapshots.md).
//!
//! Links lead there from the old places. Unlike a volume with `driver_opts`, a link needs no new volume or container, and
//! Docker refuses to prune what is behind it.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use serde_json::Value;
use sitegate_fence_client::facts::is_accepted;
use sitegate_host::durable;

use super::containers;
use super::docker::Docker;
use super::model::Model;
pub use super::model::VOLUMES;
use super::project::{Project, USUAL_FILES};
pub use crate::facts::replicated::resolved;

const WITHIN: Duration = Duration::from_secs(60);
/// The suffix of the folders that an adoption leaves behind.
const ORIGINAL: &str = "before-sitegate";

/// A project's volumes, images and containers in this host's Docker.
#[derive(Debug)]
pub struct Belongings {
    /// The folders of the named volumes that are still to be moved, by Docker's names.
    pub volumes: BTreeMap<String, PathBuf>,
    /// The volumes that a start would create.
    pub missing: Vec<String>,
    /// The images of the active services.
    pub images: BTreeSet<String>,
    /// Whether it has any container or volume.
    pub has_run: bool,
    /// The paths that other running containers mount, each with the container's name.
    pub others: Vec<(PathBuf, String)>,
}

impl Belongings {
    /// The belongings of the project in `file`, without its `accepted` volumes.
    ///
    /// # Errors
    /// Docker does not answer, or the files are invalid.
    pub fn of(file: &Path, accepted: &[String]) -> io::Result<Self> {
        let (docker, project) = (Docker::within(WITHIN), Project::at(file));
        let model = Model::of(docker, &project)?;
        let existing =
            docker.inspect("volume", &model.named_volumes().map(|(_, name)| name.to_owned()).collect())?;
        let (mut volumes, mut missing) = (BTreeMap::new(), Vec::new());
        for (key, name) in model.named_volumes() {
            let mut mounts =
                model.active().filter(|(_, it)| it.replicas() > 0).flat_map(|(_, it)| &it.volumes);
            match existing.get(name) {
                _ if is_accepted(accepted, &format!("volume {key}")) => {}
                Some(volume) => {
                    let is_due = |path: &PathBuf| !model.relocated.contains_key(name) || is_filled(path);
                    volumes.extend(folder(volume).filter(is_due).map(|path| (name.to_owned(), path)));
                }
                None if model.relocated.contains_key(name) => {}
                None => missing.extend(mounts.any(|it| it.source == key).then(|| name.to_owned())),
            }
        }
        let own = containers::list(docker, &project)?;
        let running = docker.run(&["ps", "--quiet", "--no-trunc"], [""; 0])?;
        let ids = running.lines().filter(|id| own.iter().all(|it| it.id != *id)).map(str::to_owned).collect();
        let mut others = Vec::new();
        for container in docker.inspect("container", &ids)?.values() {
            let name = container["Name"].as_str().unwrap_or_default().trim_start_matches('/');
            let sources =
                container["Mounts"].as_array().into_iter().flatten().filter_map(|it| it["Source"].as_str());
            others.extend(sources.map(|source| (resolved(source.as_ref()), name.to_owned())));
        }
        Ok(Self {
            volumes,
            missing,
            images: model.images(),
            has_run: !own.is_empty() || !existing.is_empty(),
            others,
        })
    }
}

/// Returns the `images` that this host lacks.
///
/// # Errors
/// Docker does not answer.
pub fn lacking(images: &BTreeSet<String>) -> io::Result<Vec<String>> {
    let docker = Docker::within(WITHIN);
    docker.require_original()?;
    if docker.run(&["info", "--format", "{{.DockerRootDir}}"], [""; 0])?.starts_with("/var/snap/") {
        return Err(io::Error::other(
            "Docker is a snap, which cannot follow the links to the replicated data: install Docker's own package, or the distribution's",
        ));
    }
    let found = docker.inspect("image", images)?;
    Ok(images.iter().filter(|name| !found.contains_key(*name)).cloned().collect())
}

/// Whether an inspected volume is an ordinary folder of Docker's.
pub(super) fn is_plain(volume: &Value) -> bool {
    volume["Driver"] == "local" && volume["Options"].as_object().is_none_or(serde_json::Map::is_empty)
}

fn folder(volume: &Value) -> Option<PathBuf> {
    volume["Mountpoint"].as_str().filter(|_| is_plain(volume)).map(PathBuf::from)
}

/// Whether `path` is a real folder with data, rather than a link.
fn is_filled(path: &Path) -> bool {
    !path.is_symlink() && path.read_dir().is_ok_and(|mut entries| entries.next().is_some())
}

/// The folders of the volumes in `names` that have data at this host and are not links.
///
/// # Errors
/// Docker does not answer.
pub fn filled(names: &BTreeSet<String>) -> io::Result<BTreeMap<String, PathBuf>> {
    filled_in(Docker::within(WITHIN), names)
}

fn filled_in(docker: Docker, names: &BTreeSet<String>) -> io::Result<BTreeMap<String, PathBuf>> {
    let existing = docker.inspect("volume", names)?.into_iter();
    Ok(existing.filter_map(|(name, it)| Some((name, folder(&it).filter(|path| is_filled(path))?))).collect())
}

/// Fails if a relocated volume has other data in place of its link. Only the operator knows which data to keep.
pub(super) fn refuse_rivals(docker: Docker, model: &Model) -> io::Result<()> {
    filled_in(docker, &model.relocated.keys().cloned().collect())?.pop_first().map_or(Ok(()), |(name, path)| {
        Err(io::Error::other(format!(
            "the volume {name} has data in {}, which is not the replicated data: move that folder away, or see \"Restore\" in docs/snapshots.md",
            path.display()
        )))
    })
}

/// The folders that adoptions have left beside the project, and from which Compose would still start it.
pub(super) fn startable_originals(project: &Project) -> Vec<PathBuf> {
    let prefix = project.folder().with_added_extension(ORIGINAL).into_os_string();
    let beside = project
        .folder()
        .parent()
        .into_iter()
        .flat_map(Path::read_dir)
        .flatten()
        .flatten()
        .map(|it| it.path());
    let originals =
        beside.filter(|it| it.as_os_str().as_encoded_bytes().starts_with(prefix.as_encoded_bytes()));
    originals.filter_map(|it| Some(it.join(project.file.file_name()?)).filter(|file| file.exists())).collect()
}

/// Renames the files from which Compose could start the project of `file` in its `original` folder.
///
/// # Errors
/// The file system refuses.
pub fn disarm(original: &Path, file: &Path) -> io::Result<()> {
    let own = file.file_name().map(|name| original.join(name));
    for path in USUAL_FILES.iter().map(|name| original.join(name)).chain(own).filter(|it| it.exists()) {
        fs::rename(&path, path.with_added_extension(ORIGINAL))?;
        durable::sync_parent(&path).map_err(io::Error::other)?;
    }
    Ok(())
}

/// Undoes [`disarm`].
///
/// # Errors
/// The file system refuses.
pub fn rearm(original: &Path) -> io::Result<()> {
    let files =
        original.read_dir().into_iter().flatten().flatten().map(|it| it.path()).filter(|it| it.is_file());
    let renamed =
        files.filter(|it| it.extension().is_some_and(|it| it == ORIGINAL) && !it.with_extension("").exists());
    Vec::from_iter(renamed).iter().try_for_each(|path| fs::rename(path, path.with_extension("")))
}

/// Makes Docker use the relocated volumes, apart from those that have data of their own. Every start does so, so a
/// standby needs none of them beforehand.
pub(super) fn link_volumes(docker: Docker, project: &Project, model: &Model) -> io::Result<()> {
    if project.is_copy() {
        let folder = project.folder().display();
        return Err(io::Error::other(format!(
            "{folder} is a standby's copy: let this ticket follow that of the snapshots"
        )));
    }
    let mut existing = docker.inspect("volume", &model.relocated.keys().cloned().collect())?;
    for (key, name) in model.named_volumes() {
        let Some(target) = model.relocated.get(name) else { continue };
        if !existing.contains_key(name) {
            let label = |what, value| format!("--label=com.docker.compose.{what}={value}");
            docker.run(
                &["volume", "create"],
                [&label("project", &*model.name), &label("volume", key), "--", name],
            )?;
            existing.append(&mut docker.inspect("volume", &[name.to_owned()].into())?);
        }
        let is_due = |path: &PathBuf| resolved(path) != *target && !is_filled(path);
        if let Some(path) = existing.get(name).and_then(folder).filter(is_due) {
            let _ = fs::remove_dir(&path);
            replace_by_link(&path, &name_for_original(&path), target)?;
        }
    }
    Ok(())
}

/// An unused name beside `path`.
#[must_use]
pub fn name_for_original(path: &Path) -> PathBuf {
    let mut name = path.with_added_extension(ORIGINAL);
    let mut number = 1;
    while name != path && name.symlink_metadata().is_ok() {
        number += 1;
        name = path.with_added_extension(format!("{ORIGINAL}-{number}"));
    }
    name
}

/// Renames `path` to `original` if it exists, and links it to `target`.
///
/// # Errors
/// The file system refuses.
pub fn replace_by_link(path: &Path, original: &Path, target: &Path) -> io::Result<()> {
    if path.symlink_metadata().is_ok() {
        fs::rename(path, original)?;
    }
    symlink(target, path)?;
    durable::sync_parent(path).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_original_cannot_be_started_until_it_is_needed_again() {
        let top = tempfile::tempdir().unwrap();
        let (original, file) = (top.path().join("shop.before-sitegate-2"), top.path().join("shop/prod.yaml"));
        fs::create_dir(&original).unwrap();
        ["prod.yaml", "compose.yaml"].iter().for_each(|name| fs::write(original.join(name), "").unwrap());
        let found = || startable_originals(&Project::at(&file));
        assert_eq!(found(), [original.join("prod.yaml")]);
        disarm(&original, &file).unwrap();
        assert!(found().is_empty() && !original.join("compose.yaml").exists());
        rearm(&original).unwrap();
        assert!(found().len() == 1 && original.join("compose.yaml").exists());
    }
}
