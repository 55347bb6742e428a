//! The facts of a project (docs/standby.md).

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use sitegate_backend::{Fact, Facts};

use super::docker::Docker;
use super::model::Model;
use super::project::Project;
use super::{containers, health, relocated, volumes};

const WITHIN: Duration = Duration::from_secs(14);

pub(crate) fn of(file: &Path) -> io::Result<Facts> {
    let (docker, project) = (Docker::within(WITHIN), Project::at(file));
    let mut model = Model::of(docker, &project)?;
    if project.pass().is_file() {
        // At the holder, only the links count.
        model.relocated.clear();
    }
    let mut images = docker.inspect("image", &model.images())?;
    let mut facts = volumes::hazards(docker, &model, &images)?;
    let originals = relocated::startable_originals(&project).into_iter().map(|file| {
        let shown = file.display();
        (
            shown.to_string(),
            format!(
                "`docker compose up` beside {shown} would start the project on its old data; rename that file"
            ),
        )
    });
    facts.extend(
        volumes::sockets(&model)
            .chain(originals)
            .map(|(name, text)| (name, Fact::Hazard { text, path: None })),
    );
    let services = model.active().map(|(name, _)| (format!("service {name}"), model.image(name)));
    let values = services.chain([("project".to_owned(), model.name.clone())]).collect();
    let cure = "deploy the same files and .env at both sites".to_owned();
    facts.insert(file.display().to_string(), Fact::Values { values, cure });
    // Docker would mount an empty directory instead.
    for mount in model.active().flat_map(|(_, it)| &it.volumes).filter(|it| it.kind == "bind" && it.read_only)
    {
        let lack = (!Path::new(&mount.source).exists()).then(|| format!("{} is missing", mount.source));
        facts.entry(mount.source.clone()).or_insert(Fact::Need {
            lack,
            mount: "/".to_owned(),
            is_vital: false,
        });
    }
    let mut all = if project.pass().is_file() { containers::inspect(docker, &project)? } else { Vec::new() };
    all.retain(|it| !it.is_one_off() && model.services.get(&it.service).is_some_and(|it| !it.is_inactive));
    for job in all.iter().filter(|it| health::is_failed_job(it, &all)) {
        let text = format!("the job {} has failed; see `docker logs {}`", job.service, job.name);
        facts.insert(format!("job {}", job.service), Fact::Hazard { text, path: None });
    }
    // At the holder, the tag may name a newer image than the one that runs.
    let running =
        BTreeMap::from_iter(all.iter().filter(|it| it.runs()).map(|it| (&it.service, &it.details.image)));
    images.append(&mut docker.inspect("image", &running.values().copied().cloned().collect())?);
    for (service, _) in model.active() {
        let found = running.get(service).and_then(|id| images.get(*id)).or(images.get(&model.image(service)));
        facts.extend(found.map(|it| (format!("image of {service}"), image(it))));
    }
    Ok(facts)
}

/// An image's id depends on the store, so its content is its layers and the second at which it was built.
fn image(inspected: &Value) -> Fact {
    let texts = |list: &Value| {
        Vec::from_iter(
            list.as_array()
                .into_iter()
                .flatten()
                .filter_map(|it| Some(it.as_str()?.rsplit(':').next()?.get(..16)?.to_owned())),
        )
    };
    let built = inspected["Created"]
        .as_str()
        .and_then(|it| it.parse::<jiff::Timestamp>().ok())
        .map_or(0, jiff::Timestamp::as_second);
    Fact::Image {
        content: format!("{} {}", built.max(0), texts(&inspected["RootFS"]["Layers"]).concat()),
        origins: texts(&inspected["RepoDigests"]).into_iter().collect(),
        platform: inspected["Architecture"].to_string(),
    }
}
