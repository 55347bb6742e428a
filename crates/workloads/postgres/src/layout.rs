//! Where the programs and the configuration of a data directory are.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sitegate_backend::drivers::postgres::Options;

use crate::error::{Error, Result};
use crate::owner::Owner;

/// How long a program may take that only reads a few files.
pub(crate) const QUICK_PROGRAM_WITHIN: Duration = Duration::from_secs(20);
/// The major versions that are searched for, newest first.
const VERSIONS: std::ops::RangeInclusive<u32> = 15..=40;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Layout {
    pub(crate) data_dir: PathBuf,
    pub(crate) bin_dir: PathBuf,
    pub(crate) config_file: PathBuf,
}

impl Layout {
    /// Searches where the packages of Debian, SUSE and the PostgreSQL project put things.
    pub(crate) fn find(data_dir: &Path, options: &Options, owner: &Owner) -> Result<Self> {
        let debian = debian_cluster(data_dir);
        let written = owner.act(|| fs::read_to_string(data_dir.join("PG_VERSION"))).ok();
        let known = written
            .as_deref()
            .or(debian.as_ref().map(|(version, _)| version.as_str()))
            .or_else(|| Some(data_dir.to_str()?.strip_prefix("/var/lib/pgsql/")?.split_once('/')?.0))
            .and_then(|text| text.trim().parse::<u32>().ok());
        let versions: Vec<u32> = known.map_or_else(|| VERSIONS.rev().collect(), |version| vec![version]);
        let packaged = versions.iter().flat_map(|v| {
            [
                format!("/usr/lib/postgresql/{v}/bin"),
                format!("/usr/pgsql-{v}/bin"),
                format!("/usr/lib/postgresql{v}/bin"),
            ]
        });
        let candidates: Vec<PathBuf> = match &options.bin_dir {
            Some(bin_dir) => vec![bin_dir.clone()],
            None => packaged
                .chain(["/usr/local/pgsql/bin", "/usr/bin"].map(str::to_owned))
                .map(PathBuf::from)
                .collect(),
        };
        let bin_dir = candidates.into_iter().find(|directory| directory.join("postgres").is_file());
        let bin_dir = bin_dir.ok_or_else(|| {
            Error::Blocked(
                "PostgreSQL's programs were not found: install the server, or set `bin-dir` in fenced.toml"
                    .to_owned(),
            )
        })?;
        let debians = debian.map(|(version, name)| {
            PathBuf::from(format!("/etc/postgresql/{version}/{name}/postgresql.conf"))
        });
        let config_file = options.config_file.clone().or(debians.filter(|file| file.exists()));
        let config_file = config_file.unwrap_or_else(|| data_dir.join("postgresql.conf"));
        Ok(Self { data_dir: data_dir.to_owned(), bin_dir, config_file })
    }

    /// The server's command line, to which options can be added.
    pub(crate) fn postgres(&self, owner: &Owner) -> Command {
        let mut command = owner.command(&self.bin_dir.join("postgres"));
        // `-D` only has to exist: the two settings override it.
        command.arg("-D").arg(if self.data_dir.exists() { self.data_dir.as_path() } else { Path::new("/") });
        command.arg(format!("--config-file={}", self.config_file.display()));
        command.arg(format!("--data-directory={}", self.data_dir.display()));
        command
    }

    /// The variables that Debian's `pg_ctlcluster` would give the server. Archive commands often get their
    /// credentials from them.
    pub(crate) fn environment(&self, owner: &Owner) -> Vec<(String, String)> {
        let file = self.config_file.with_file_name("environment");
        variables(&owner.act(|| fs::read_to_string(file)).unwrap_or_default())
    }

    /// The value that the configuration files give a setting.
    pub(crate) async fn setting(&self, owner: &Owner, name: &str) -> Result<String> {
        let mut command = self.postgres(owner);
        command.args(["-C", name]);
        Ok(owner.output("postgres", command, QUICK_PROGRAM_WITHIN).await?.trim().to_owned())
    }
}

/// The version and the name of the cluster, if Debian's tools manage it.
#[must_use]
pub fn debian_cluster(data_dir: &Path) -> Option<(String, String)> {
    let split = |path: &Path, parent| {
        let (version, name) = path.to_str()?.strip_prefix(parent)?.split_once('/')?;
        (!name.contains('/')).then(|| (version.to_owned(), name.to_owned()))
    };
    let names_it = |cluster: &PathBuf| {
        written(cluster, "data_directory").is_some_and(|path| Path::new(&path) == data_dir)
            && !data_dir.join("postgresql.conf").exists()
    };
    split(data_dir, "/var/lib/postgresql/")
        .or_else(|| split(&debian_clusters().find(names_it)?, "/etc/postgresql/"))
}

/// The data directories of Debian's clusters that are configured with `port`.
pub(crate) fn debian_directories(port: &str) -> impl Iterator<Item = PathBuf> {
    let selected = debian_clusters().filter(move |it| written(it, "port").as_deref() == Some(port));
    selected.filter_map(|it| written(&it, "data_directory")).map(PathBuf::from)
}

/// The directories of their configuration.
fn debian_clusters() -> impl Iterator<Item = PathBuf> {
    let entries =
        |path: PathBuf| fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    entries("/etc/postgresql".into()).flat_map(entries)
}

/// A setting in the main file of such a `cluster`.
fn written(cluster: &Path, setting: &str) -> Option<String> {
    let text = fs::read(cluster.join("postgresql.conf")).unwrap_or_default();
    Some(variables(&String::from_utf8_lossy(&text)).into_iter().rfind(|(name, _)| name == setting)?.1)
}

/// The lines `NAME = value` and `NAME = 'value'`.
fn variables(text: &str) -> Vec<(String, String)> {
    let variable = |line: &str| {
        let (name, value) = line.split_once('=').map(|(name, value)| (name.trim(), value.trim()))?;
        let value = match value.strip_prefix('\'') {
            Some(quoted) => {
                let escaped = quoted.replace("\\'", "\0").replace("''", "\0");
                escaped.split_once('\'')?.0.replace('\0', "'")
            }
            None => value.split('#').next()?.trim().to_owned(),
        };
        let is_name = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        is_name.then(|| (name.to_owned(), value))
    };
    text.lines().filter_map(variable).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debians_environment_has_the_syntax_of_postgresql_conf() {
        let found = variables("# A = 1\nB = 2 # two\r\n C='it''s #3' # 'three'\nnonsense\nD = 'open\n");
        assert_eq!(
            found,
            [("B", "2"), ("C", "it's #3")].map(|(name, value)| (name.to_owned(), value.to_owned()))
        );
    }
}
