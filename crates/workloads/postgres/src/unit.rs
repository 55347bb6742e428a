//! The distribution's own unit for a data directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::layout::debian_cluster;

/// SUSE's unit reads its data directory from this file.
const SYSCONFIG: &str = "/etc/sysconfig/postgresql";

/// A unit that can start a server.
#[derive(Clone, Debug)]
pub struct Unit {
    /// Its name.
    pub name: String,
    /// On Debian, the file that decides whether it starts.
    pub start_conf: Option<PathBuf>,
}

impl Unit {
    pub(crate) fn of(data_dir: &Path) -> Option<Self> {
        if let Some((version, name)) = debian_cluster(data_dir) {
            let directory = PathBuf::from(format!("/etc/postgresql/{version}/{name}"));
            if directory.join("postgresql.conf").exists() {
                let name = format!("postgresql@{version}-{name}.service");
                return Some(Self { name, start_conf: Some(directory.join("start.conf")) });
            }
        }
        let sysconfig =
            fs::read_to_string(SYSCONFIG).unwrap_or_default().replace("~postgres", "/var/lib/pgsql");
        let of_suse = sysconfig.lines().find_map(|line| line.strip_prefix("POSTGRES_DATADIR="));
        // Red Hat's and the PostgreSQL project's units name their directory in PGDATA.
        let has_directory = |unit: &&str| {
            let variables = systemctl(&["show", "--value", "--property=Environment", unit]);
            let named = variables.split_whitespace().filter_map(|variable| variable.strip_prefix("PGDATA="));
            named
                .chain(of_suse.filter(|_| *unit == "postgresql.service"))
                .any(|path| Path::new(path.trim_matches('"')) == data_dir)
        };
        let all = systemctl(&["list-unit-files", "--no-legend", "postgresql*.service"]);
        let mut units = Vec::from_iter(
            all.lines().filter_map(|line| line.split_whitespace().next()).filter(has_directory),
        );
        units.sort_by_key(|unit| state(unit) != "enabled");
        units.first().map(|name| Self { name: (*name).to_owned(), start_conf: None })
    }

    /// Why the unit would start the server. After a crash, that would be a second primary.
    #[must_use]
    pub fn why_competing(&self) -> Option<String> {
        const WHY: &str = "would start the server without its ticket";
        let (unit, state) = (&self.name, state(&self.name));
        if state == "enabled" {
            return Some(format!("{unit} is enabled, and {WHY}: run `systemctl disable --now {unit}`"));
        }
        let file = self.start_conf.as_ref().filter(|_| state != "masked")?;
        let has_auto = |text: String| {
            text.lines().any(|line| line.split('#').next().unwrap_or_default().trim() == "auto")
        };
        fs::read_to_string(file)
            .ok()
            .is_none_or(has_auto)
            .then(|| format!("{unit} {WHY}: write `disabled` into {}", file.display()))
    }
}

fn state(unit: &str) -> String {
    systemctl(&["is-enabled", unit]).trim().to_owned()
}

/// The output of `systemctl`; empty on a host without systemd.
fn systemctl(arguments: &[&str]) -> String {
    let output = Command::new("systemctl").args(arguments).output();
    output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default()
}
