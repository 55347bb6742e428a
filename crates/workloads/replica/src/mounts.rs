//! Keeps the volumes of an agent's servers mounted until the hand-over at shutdown has ended.
//!
//! systemd unmounts most volumes after all services, but not one with `nofail`. So an idle transient unit is
//! ordered after the mounts and before sitegate's units. Unlike a drop-in, it needs no `daemon-reload`, follows the
//! server's directories as they change, and leaves no file behind.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{io, thread};

use sitegate_host::{instance, mounts};
use tracing::warn;

use crate::disk::Disks;

/// How often the directories are compared with the mounts.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// The units that use a replica's data during a shutdown.
const USERS: [&str; 3] = ["sitegate-handover", "sitegate-postgres", "sitegate-replica"];

/// Follows the directories of `servers` for ever, on a thread of its own because a disk may hang. `configuration`
/// is the agent's directory.
pub(crate) fn keep(servers: Vec<Disks>, configuration: &Path) -> io::Result<()> {
    let suffix = instance::unit_suffix(configuration);
    let users = USERS.map(|unit| format!("{unit}{suffix}.service")).join(" ");
    let prefix = prefix(configuration);
    let work = move || {
        let mut ordered = BTreeSet::new();
        let mut has_warned = false;
        loop {
            let written = Vec::from_iter(servers.iter().flat_map(Disks::directories));
            let resolved = written.iter().filter_map(|directory| directory.canonicalize().ok());
            let directories = Vec::from_iter(resolved.chain(written.iter().cloned()));
            let used = used(mounts::points().unwrap_or_default(), &directories);
            if !used.is_subset(&ordered) {
                match order(&used, &users, &prefix) {
                    Ok(()) => ordered.extend(used),
                    Err(error) if !std::mem::replace(&mut has_warned, true) => {
                        warn!("a shutdown may unmount the data before the hand-over: {error}");
                    }
                    Err(_) => {}
                }
            }
            thread::sleep(LOOK_EVERY);
        }
    };
    thread::Builder::new().spawn(work).map(drop)
}

/// The pattern of the idle units for the directory `configuration`. Stop them once it has no agent left.
#[must_use]
pub fn units(configuration: &Path) -> String {
    format!("{}*.service", prefix(configuration))
}

fn prefix(configuration: &Path) -> String {
    format!("sitegate-mounts{}.", instance::unit_suffix(configuration).replace('@', "-"))
}

/// The mount points above and below `directories`, except for the root.
fn used(points: Vec<PathBuf>, directories: &[PathBuf]) -> BTreeSet<PathBuf> {
    let is_used =
        |point: &PathBuf| directories.iter().any(|it| it.starts_with(point) || point.starts_with(it));
    points.into_iter().filter(|point| point.parent().is_some() && is_used(point)).collect()
}

/// Makes systemd stop the units `users` before it unmounts `points`.
fn order(points: &BTreeSet<PathBuf>, users: &str, prefix: &str) -> io::Result<()> {
    let mut hasher = DefaultHasher::new();
    (points, users).hash(&mut hasher);
    let unit = format!("{prefix}{:x}.service", hasher.finish());
    // An earlier run of the agent may have started it.
    if run("systemctl", ["is-active", &unit]).is_ok() {
        return Ok(());
    }
    let options = ["--path", "--suffix=mount"].map(Path::new);
    let mounts = run("systemd-escape", options.into_iter().chain(points.iter().map(PathBuf::as_path)))?;
    let arguments = [
        "--description=Sitegate: keeps the data mounted during the hand-over at shutdown",
        "--remain-after-exit",
        "--collect",
        &format!("--unit={unit}"),
        &format!("--property=After={}", mounts.trim()),
        &format!("--property=Before={users}"),
        "/bin/true",
    ];
    run("systemd-run", arguments).map(drop)
}

fn run(program: &str, arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> io::Result<String> {
    let output = Command::new(program).args(arguments).env_remove("NOTIFY_SOCKET").output()?;
    if !output.status.success() {
        return Err(io::Error::other(format!(
            "{program}: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        )));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_above_and_inside_the_data_are_used() {
        let paths = |text: &str| Vec::from_iter(text.split(' ').map(PathBuf::from));
        let mounted = paths("/ /srv /srv/app/uploads /srv/application /wal /home");
        let found = used(mounted, &paths("/srv/app /wal/15"));
        assert_eq!(Vec::from_iter(found), paths("/srv /srv/app/uploads /wal"));
    }
}
