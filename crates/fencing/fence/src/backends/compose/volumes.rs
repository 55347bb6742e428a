//! Where a project keeps data.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use serde_json::Value;
use sitegate_backend::{Fact, Facts};

use super::docker::Docker;
use super::model::{Model, Mount};
use super::relocated::is_plain;
use crate::facts::replicated::resolved;

/// The paths that containers mount to inspect their host.
const OF_HOST: [&str; 7] =
    ["/run", "/dev", "/proc", "/sys", "/etc/localtime", "/etc/timezone", "/usr/share/zoneinfo"];
const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;

/// A hazard for each writable volume, by the name that accepts it. `images` are those of the active services.
pub(super) fn hazards(docker: Docker, model: &Model, images: &BTreeMap<String, Value>) -> io::Result<Facts> {
    let is_named = |it: &&Mount| it.kind == "volume" && !it.source.is_empty();
    let named = model.active().flat_map(|(_, it)| &it.volumes).filter(is_named);
    let existing = docker.inspect("volume", &named.map(|it| model.source(it).to_owned()).collect())?;
    let mut facts = Facts::new();
    for (service, settings) in model.active().filter(|(_, it)| it.replicas() > 0) {
        let anonymous = |target: &str| (format!("volume {service}:{target}"), None);
        let mounted =
            settings.volumes.iter().filter(|it| !it.read_only).filter_map(|mount| match &*mount.kind {
                "bind" => Some((mount.source.clone(), Some(data_at(&mount.source)?))),
                "volume" if mount.source.is_empty() => Some(anonymous(&mount.target)),
                "volume" => {
                    // A volume keeps the options with which it was created.
                    let found = existing.get(model.source(mount));
                    let options =
                        found.map_or(&model.volumes[&mount.source]["driver_opts"], |it| &it["Options"]);
                    let path = match options["device"].as_str() {
                        _ if options["type"] == "tmpfs" => return None,
                        Some(device) if options["o"].as_str().is_some_and(|it| it.contains("bind")) => {
                            Some(data_at(device)?)
                        }
                        // The next start creates the link for such a volume.
                        _ if let Some(path) = model.relocated.get(model.source(mount))
                            && found.is_none_or(is_plain) =>
                        {
                            Some(path.clone())
                        }
                        _ => found.and_then(|it| it["Mountpoint"].as_str()).map(PathBuf::from),
                    };
                    Some((format!("volume {}", mount.source), path))
                }
                _ => None,
            });
        let in_memory = settings
            .tmpfs
            .as_array()
            .into_iter()
            .flatten()
            .chain([&settings.tmpfs])
            .filter_map(|it| it.as_str()?.split(':').next());
        let covered =
            Vec::from_iter(settings.volumes.iter().map(|it| &*it.target).chain(in_memory).map(Path::new));
        let declared = images.get(&model.image(service)).and_then(|it| it["Config"]["Volumes"].as_object());
        let declared = declared
            .into_iter()
            .flatten()
            .map(|(target, _)| target)
            .filter(|it| !covered.contains(&Path::new(it)));
        for (name, path) in mounted.chain(declared.map(|target| anonymous(target))) {
            let shown = name.trim_start_matches("volume ");
            let text = format!(
                "no ticket replicates the volume {shown}, so {service} would start on other data after a failover; keep it in a replicated directory (docs/snapshots.md)"
            );
            facts.entry(name).or_insert(Fact::Hazard { text, path });
        }
    }
    Ok(facts)
}

/// A hazard for each service that can start containers of its own, by the name that accepts it.
pub(super) fn sockets(model: &Model) -> impl Iterator<Item = (String, String)> {
    let is_socket = |it: &Mount| {
        it.kind == "bind"
            && (it.source.ends_with("/docker.sock") || resolved(it.source.as_ref()) == Path::new("/run"))
    };
    model.active().filter(move |(_, it)| it.volumes.iter().any(is_socket)).map(|(service, _)| {
        let text = format!(
            "{service} mounts Docker's socket; sitegate neither stops nor copies the containers that it may start, so those could run at both sites"
        );
        (format!("socket {service}"), text)
    })
}

/// `source`, unless it is a socket, a device, or in memory.
pub(super) fn data_at(source: &str) -> Option<PathBuf> {
    let path = resolved(source.as_ref());
    let is_special = path.metadata().is_ok_and(|it| !it.is_dir() && !it.is_file());
    let is_in_memory = rustix::fs::statfs(&path).is_ok_and(|it| it.f_type == TMPFS_MAGIC);
    (!is_special && !is_in_memory && !OF_HOST.iter().any(|it| path.starts_with(it))).then_some(path)
}
