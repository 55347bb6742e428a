//! How the containers that sitegate would create differ from those that the user has. A user's `-p`, `-f`, `--profile`,
//! `--env-file` or exported variable is in no file. Compose's own hash would not do: it changes with Compose's version.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::containers::{self, Container};
use super::docker::Docker;
use super::model::Model;
use super::project::Project;
use crate::facts::replicated::resolved;

/// Each difference, with its cure. Values of the environment may be secret, and are left out.
pub(super) fn find(docker: Docker, project: &Project) -> io::Result<BTreeSet<String>> {
    let mut all = containers::list(docker, project)?;
    let any_runs = all.iter().any(Container::runs);
    all.retain(|it| !it.is_one_off() && (it.runs() || !any_runs));
    let inspected = docker.inspect("container", &all.iter().map(|it| it.id.clone()).collect())?;
    let env = project.file.with_file_name(".env").display().to_string();
    let mut found = BTreeSet::from_iter(all.iter().filter_map(|it| of_files(project, it, &env)));
    // Other files explain any further difference.
    if all.is_empty() || !found.is_empty() {
        return Ok(found);
    }
    let model = Model::of(docker, project)?;
    let written = Vec::from_iter(project.users.iter().flat_map(std::fs::read_to_string)).join("\n");
    let profiles = BTreeSet::from_iter(
        all.iter().filter_map(|it| model.services.get(&it.service)?.profiles.first().cloned()),
    );
    for (Container { service, name, project, .. }, details) in
        all.iter().filter_map(|it| Some((it, inspected.get(&it.id)?)))
    {
        let count = all.iter().filter(|it| it.service == *service).count();
        found.extend(match model.services.get(service) {
            _ if *project != model.name => vec![format!("its containers belong to the project {project}: write COMPOSE_PROJECT_NAME={project} into {env}")],
            None => vec![format!("no service describes the container {name}: remove it")],
            Some(it) if it.is_inactive => {
                vec![format!("{service} would not start: write COMPOSE_PROFILES={} into {env}", Vec::from_iter(profiles.clone()).join(","))]
            }
            Some(it) if count as u64 > it.replicas() => vec![format!("{service} has {count} containers: give it `scale: {count}`")],
            Some(_) => of_service(&model, service, &written, details, &env),
        });
    }
    Ok(found)
}

fn of_files(project: &Project, container: &Container, env: &str) -> Option<String> {
    let theirs = Vec::from_iter(container.files.split(',').filter(|it| !project.is_generated(it.as_ref())));
    let ours = Vec::from_iter(project.users.iter().map(|it| resolved(it)));
    // `up` does not create a container again for a new file that leaves it unchanged.
    let is_known = theirs.iter().all(|it| ours.contains(&resolved(it.as_ref())) || !Path::new(it).exists());
    (!is_known).then(|| {
        format!("its containers come from other files: write COMPOSE_FILE={} into {env}", theirs.join(":"))
    })
}

/// `written` is the text of the user's files, and `container` the output of `docker inspect`.
fn of_service(model: &Model, name: &str, written: &str, container: &Value, env: &str) -> Vec<String> {
    let (service, config) = (&model.services[name], &container["Config"]);
    let mut found = Vec::new();
    let mut differs = |what: &str, is_meant: &dyn Fn(&str, &str) -> bool, value: Option<&str>| {
        let other_file = config["Labels"]["com.docker.compose.project.environment_file"]
            .as_str()
            .filter(|it| *it != env && !it.is_empty());
        let cure = match (other_file, assignment(template(written, name, is_meant), value)) {
            (Some(file), _) => format!("copy the lines of {file} into {env}"),
            (None, Some(line)) => format!("write {line} into {env}"),
            (None, None) => format!("put its variables into {env}, or deploy the files as they are now"),
        };
        found.push(format!("{name} would get another {what}: {cure}"));
    };
    if config["Image"] != model.image(name) {
        let image = config["Image"].as_str().unwrap_or_default();
        differs(
            "image",
            &|key, word| key == "image:" && word.split('$').next().is_some_and(|it| image.starts_with(it)),
            Some(image),
        );
    }
    if service.command.as_array().is_some_and(|it| !it.is_empty()) && service.command != config["Cmd"] {
        differs("command", &|_, _| false, None);
    }
    for (key, value) in &service.environment {
        if items(&config["Env"]).find_map(|it| it.as_str()?.strip_prefix(key)?.strip_prefix('='))
            != value.as_str()
        {
            differs(
                &format!("value of {key}"),
                &|before, word| before == format!("{key}:") || word.starts_with(&format!("{key}=")),
                None,
            );
        }
    }
    for mount in service.volumes.iter().filter(|it| !it.source.is_empty()) {
        let mounted = items(&container["Mounts"])
            .find(|it| it["Destination"].as_str().map(PathBuf::from) == Some((&mount.target).into()));
        let source = mounted.and_then(|it| it["Name"].as_str().or(it["Source"].as_str()));
        if source.map(|it| resolved(it.as_ref())) != Some(resolved(model.source(mount).as_ref())) {
            differs(
                &format!("volume at {}", mount.target),
                &|_, word| word.split(':').any(|it| it == mount.target),
                source,
            );
        }
    }
    for port in &service.ports {
        let inner = format!("{}/{}", port["target"], port["protocol"].as_str().unwrap_or("tcp"));
        let bound = &container["HostConfig"]["PortBindings"][&inner];
        if items(bound).all(|it| it["HostPort"] != port["published"].as_str().unwrap_or_default()) {
            differs(
                &format!("port for {inner}"),
                &|_, word| word.contains(&format!(":{}", port["target"])),
                bound[0]["HostPort"].as_str(),
            );
        }
    }
    found
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// The first word with a variable that `is_meant`, given the word before it, from the definition of `service` on. It only
/// improves a hint. `config --no-interpolate` would fail on a default in a volume.
fn template<'t>(written: &'t str, service: &str, is_meant: &dyn Fn(&str, &str) -> bool) -> &'t str {
    let mut words = Vec::from_iter(
        written.split(|c: char| c.is_whitespace() || "'\",[]".contains(c)).filter(|it| !it.is_empty()),
    );
    let begin = words.iter().position(|it| it.strip_suffix(':') == Some(service)).unwrap_or(0);
    words.rotate_left(begin);
    words.windows(2).find(|it| it[1].contains('$') && is_meant(it[0], it[1])).map_or("", |it| it[1])
}

/// The line with which the first variable in `template` makes `value` of it, up to any colon that follows.
fn assignment(template: &str, value: Option<&str>) -> Option<String> {
    let (before, rest) = template.split_once('$')?;
    let name = rest
        .trim_start_matches('{')
        .split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .next()
        .filter(|it| !it.is_empty())?;
    let after = if rest.starts_with('{') { rest.split_once('}')?.1 } else { &rest[name.len()..] };
    let value = value.and_then(|it| it.strip_suffix(after).or(it.strip_suffix(after.split(':').next()?)));
    let value = value.and_then(|it| it.strip_prefix(before));
    Some(format!("{name}={}", value.unwrap_or("VALUE")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cure_names_the_variable_and_its_value() {
        for (template, value, line) in [
            ("$GITLAB_HOME/data:/var/opt", Some("/srv/gitlab/data"), Some("GITLAB_HOME=/srv/gitlab")),
            ("app:${TAG:-latest}", Some("app:2"), Some("TAG=2")),
            ("${PORT-80}:8080", Some("81"), Some("PORT=81")),
            ("${PASSWORD}", None, Some("PASSWORD=VALUE")),
            ("plain", Some("other"), None),
        ] {
            assert_eq!(assignment(template, value).as_deref(), line);
        }
    }
}
