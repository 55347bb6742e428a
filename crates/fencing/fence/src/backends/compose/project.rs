//! The files of a project: the user's own, the generated override, and the pass.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sitegate_backend::drivers::replica::{COPIES, SUBVOLUME};

use super::docker::Docker;
use crate::facts::replicated::resolved;

/// It is in memory, because no ticket is held after a reboot.
const PASSES: &str = "/run/sitegate/compose";
/// The first line of a generated file, by which `packaging/services` finds it too.
const HEADER: &str =
    "# Written by sitegate: these containers start only while the site holds their ticket. Do not edit it.\n";
/// The text of an override that changes nothing.
const EMPTY: &str = "services: {}\n";
/// The files that Compose reads without `-f`. It takes the first of each list that exists.
pub(super) const USUAL_FILES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const USUAL_OVERRIDES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

/// A project, read from its directory.
#[derive(Debug)]
pub(super) struct Project {
    pub(super) file: PathBuf,
    /// The user's files, with `file`.
    pub(super) users: Vec<PathBuf>,
    /// The generated override.
    pub(super) generated: PathBuf,
    /// Whether a plain `docker compose up` reads the generated override.
    is_found: bool,
}

/// What the generated override records, so that a fence needs none of the user's files.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Outline {
    pub(super) project: String,
    /// Each service, and whether it runs without a profile.
    pub(super) services: BTreeMap<String, bool>,
}

impl Project {
    pub(super) fn at(file: &Path) -> Self {
        let mut project =
            Self { file: file.into(), users: vec![file.into()], generated: apart(file), is_found: false };
        let beside = |name: &str| file.with_file_name(name);
        let listed = Vec::from_iter(
            listed_in_env(&fs::read_to_string(beside(".env")).unwrap_or_default()).map(beside),
        );
        if listed.iter().any(|it| it == file) {
            project.is_found = listed.contains(&project.generated);
            project.users = listed.into_iter().filter(|it| *it != project.generated).collect();
        } else if listed.is_empty()
            && USUAL_FILES.map(beside).iter().find(|it| it.exists()).is_none_or(|it| it == file)
            && is_usual(file)
        {
            match USUAL_OVERRIDES.map(beside).into_iter().find(|it| it.exists() && project.read(it).is_none())
            {
                Some(own) => project.users.push(own),
                None => (project.generated, project.is_found) = (usual_override(file), true),
            }
        }
        project
    }

    pub(super) fn folder(&self) -> &Path {
        self.file.parent().unwrap_or(&self.file)
    }

    /// Whether the files are a standby's read-only snapshot of the holder's.
    pub(super) fn is_copy(&self) -> bool {
        resolved(self.folder()).ancestors().any(|it| it.ends_with(COPIES))
    }

    /// Whether the files are going to arrive with a snapshot.
    pub(super) fn awaits_copy(&self) -> bool {
        let home = self.folder().read_link().unwrap_or_else(|_| self.folder().into());
        !home.exists()
            && home.ancestors().any(|it| it.ends_with(SUBVOLUME) && it.with_file_name(COPIES).exists())
    }

    pub(super) fn pass(&self) -> PathBuf {
        Path::new(PASSES).join(self.file.to_string_lossy().trim_start_matches('/').replace('/', "+"))
    }

    /// The options that select the user's files, and the generated one if `is_guarded`.
    fn options(&self, is_guarded: bool) -> Vec<OsString> {
        let files = self.users.iter().chain(is_guarded.then_some(&self.generated));
        files.flat_map(|file| ["-f".into(), file.into()]).collect()
    }

    /// Runs `docker compose` with the user's files, and with the generated one if `is_guarded`.
    pub(super) fn compose(&self, docker: Docker, is_guarded: bool, words: &[&str]) -> io::Result<String> {
        docker.run(&["compose"], self.options(is_guarded).into_iter().chain(words.iter().map(Into::into)))
    }

    /// Whether `file` is one that sitegate writes, or has written, for this project.
    pub(super) fn is_generated(&self, file: &Path) -> bool {
        file == self.generated || file == apart(&self.file)
    }

    /// The outline in the generated override.
    pub(super) fn outline(&self) -> Option<Outline> {
        [&self.generated, &usual_override(&self.file), &apart(&self.file)]
            .into_iter()
            .find_map(|file| self.read(file))
    }

    /// The outline in `file`, if that is exactly as sitegate has written it.
    fn read(&self, file: &Path) -> Option<Outline> {
        let text = fs::read_to_string(file).ok()?;
        let mut written: Value = serde_json::from_str(text.strip_prefix(HEADER)?).ok()?;
        serde_json::from_value(written.get_mut("x-sitegate")?.take())
            .ok()
            .filter(|outline| self.render(outline) == text)
    }

    /// JSON is YAML too.
    fn render(&self, outline: &Outline) -> String {
        let mount = json!({
            "type": "bind", "source": self.pass(), "target": "/.sitegate-ticket", "read_only": true,
            "bind": { "create_host_path": false },
        });
        let services =
            BTreeMap::from_iter(outline.services.keys().map(|name| (name, json!({ "volumes": [mount] }))));
        format!("{HEADER}{:#}\n", json!({ "x-sitegate": outline, "services": services }))
    }

    /// The generated files that differ from what `outline` needs, each with its text or `None`. Without an outline
    /// the project has no ticket.
    pub(super) fn changes(&self, outline: Option<&Outline>) -> BTreeMap<PathBuf, Option<String>> {
        // The user's commands may name the second file, so it stays.
        let unused = [(usual_override(&self.file), None), (apart(&self.file), Some(EMPTY.to_owned()))];
        let mut changes =
            BTreeMap::from_iter(unused.into_iter().filter(|(file, _)| self.read(file).is_some()));
        if let Some(outline) = outline {
            changes.insert(self.generated.clone(), Some(self.render(outline)));
        }
        changes.retain(|file, text| fs::read_to_string(file).ok() != *text && !self.is_copy());
        changes
    }

    /// The command that deploys the project with the mounts.
    pub(super) fn deploy_command(&self) -> String {
        if self.is_found {
            return format!("`docker compose up -d` in {}", self.folder().display());
        }
        format!("`docker compose {} up -d`", self.options(true).join(" ".as_ref()).to_string_lossy())
    }

    pub(super) fn why_plain_deploy_is_unsafe(&self) -> Option<String> {
        let files =
            Vec::from_iter(self.users.iter().chain([&self.generated]).map(|file| file.display().to_string()));
        (!self.is_found).then(|| {
            format!(
                "a plain `docker compose up` does not read {}, so it starts containers without their ticket: write COMPOSE_FILE={} into {}",
                self.generated.display(),
                files.join(":"),
                self.file.with_file_name(".env").display()
            )
        })
    }
}

fn is_usual(file: &Path) -> bool {
    USUAL_FILES.iter().any(|name| file.ends_with(name))
}

fn usual_override(file: &Path) -> PathBuf {
    file.with_extension(format!("override.{}", file.extension().unwrap_or_default().to_string_lossy()))
}

/// The generated override, if the usual name is the user's or would not be read.
fn apart(file: &Path) -> PathBuf {
    file.with_extension("sitegate.yaml")
}

/// The files that `COMPOSE_FILE` lists in the text of a `.env`.
fn listed_in_env(text: &str) -> impl Iterator<Item = &str> {
    let lines =
        text.trim_start_matches('\u{feff}').lines().map(|line| line.trim().trim_start_matches("export "));
    let value =
        lines.rev().find_map(|line| line.strip_prefix("COMPOSE_FILE")?.trim_start().strip_prefix('='));
    let value =
        value.and_then(|value| value.split(" #").next()).unwrap_or_default().trim().trim_matches(['"', '\'']);
    value.split(':').filter(|name| !name.is_empty()).map(|name| name.trim_start_matches("./"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies the changes for a project with or without a ticket, and returns the names of the files in force.
    fn settle(file: &Path, has_ticket: bool) -> String {
        let outline = Outline { project: "shop".into(), services: [("web".into(), true)].into() };
        for (file, text) in Project::at(file).changes(has_ticket.then_some(&outline)) {
            text.map_or_else(|| fs::remove_file(&file), |text| fs::write(&file, text)).unwrap();
        }
        let project = Project::at(file);
        assert!(project.changes(has_ticket.then_some(&outline)).is_empty());
        assert_eq!(project.outline(), has_ticket.then_some(outline));
        let names = project
            .users
            .iter()
            .chain([&project.generated])
            .map(|it| it.file_name().unwrap().to_str().unwrap());
        Vec::from_iter(names).join(" ") + if project.is_found { "" } else { " (not found)" }
    }

    #[test]
    fn users_override_is_passed_and_never_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name| directory.path().join(name);
        let file = path("compose.yaml");
        fs::write(&file, "").unwrap();
        assert_eq!(settle(&file, true), "compose.yaml compose.override.yaml");
        settle(&file, false);
        assert!(!path("compose.override.yaml").exists());

        settle(&file, true);
        let edited = fs::read_to_string(path("compose.override.yaml")).unwrap() + "# mine\n";
        fs::write(path("compose.override.yaml"), &edited).unwrap();
        assert_eq!(
            settle(&file, true),
            "compose.yaml compose.override.yaml compose.sitegate.yaml (not found)"
        );
        fs::write(
            path(".env"),
            "A=1\r\nexport COMPOSE_FILE=\"./compose.yaml:b.yaml:compose.sitegate.yaml\" # all\r\n",
        )
        .unwrap();
        assert_eq!(settle(&file, true), "compose.yaml b.yaml compose.sitegate.yaml");
        settle(&file, false);
        assert_eq!(fs::read_to_string(path("compose.override.yaml")).unwrap(), edited);
        assert_eq!(fs::read_to_string(path("compose.sitegate.yaml")).unwrap(), EMPTY);
        assert_eq!(settle(&path("prod.yml"), true), "prod.yml prod.sitegate.yaml (not found)");
    }
}
