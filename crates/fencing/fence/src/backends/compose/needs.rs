//! What a start needs from Docker. A `prune` deletes all of it at a standby, where no container uses it.

use std::collections::BTreeSet;
use std::io;

use serde_json::Value;
use sitegate_host::few::few;

use super::docker::Docker;
use super::model::Model;

/// Fails unless this host could start the active services without a registry.
pub(super) fn require(docker: Docker, model: &Model) -> io::Result<()> {
    let external = |it: &Value| it["name"].as_str().filter(|_| it["external"] == true).map(str::to_owned);
    let volumes =
        model.active().flat_map(|(_, it)| &it.volumes).filter_map(|it| external(&model.volumes[&it.source]));
    let networks =
        model.active().flat_map(|(_, it)| it.networks.keys()).filter_map(|it| external(&model.networks[it]));
    for (kind, names, cure) in [
        ("image", model.images(), "`docker compose pull` or `docker compose build`"),
        (
            "volume",
            BTreeSet::from_iter(volumes.filter(|name| !model.relocated.contains_key(name))),
            "`docker volume create`",
        ),
        ("network", BTreeSet::from_iter(networks), "`docker network create`"),
    ] {
        let found = docker.inspect(kind, &names)?;
        let missing = few(names.iter().filter(|name| !found.contains_key(*name)));
        if !missing.is_empty() {
            return Err(io::Error::other(format!("Docker lacks the {kind} {missing}; run {cure}")));
        }
    }
    Ok(())
}

/// The words that start the project. If all is there, no `pull_policy` fetches a newer image, or waits for a registry.
pub(super) fn up(docker: Docker, model: &Model) -> &'static [&'static str] {
    if require(docker, model).is_ok() {
        &["up", "--detach", "--pull=never", "--no-build"]
    } else {
        &["up", "--detach"]
    }
}
