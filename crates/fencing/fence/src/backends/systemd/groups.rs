//! Control groups of units, as systemd names them.

use std::iter;
use std::path::Path;

use rustix::process::Signal;
use sitegate_host::cgroup::Cgroup;
use sitegate_host::process::{self, Stat};

use super::error::SystemdError;

pub(super) fn at(group: &str) -> Option<Cgroup> {
    Cgroup::of(Path::new(group))
}

pub(super) fn populated(group: &str) -> Result<bool, SystemdError> {
    let cgroup = at(group).ok_or(SystemdError::NoCgroups)?;
    cgroup
        .populated()
        .map_err(|error| SystemdError::Cgroup { path: cgroup.path().into(), error: error.into() })
}

/// The processes in a group and below it, as far as they can be read.
pub(super) fn processes(group: &str) -> Vec<Stat> {
    at(group).iter().flat_map(Cgroup::pids).filter_map(process::stat).collect()
}

/// Kills the groups in which Podman runs containers below `group`. A failure leaves `group` populated.
pub(super) fn kill_containers(group: &str) {
    let below = at(group).into_iter().flat_map(|group| std::fs::read_dir(group.path())).flatten().flatten();
    for entry in below.filter(|entry| entry.file_name().to_string_lossy().starts_with("libpod-payload-")) {
        let _ = Cgroup::at(entry.path()).kill();
    }
}

/// Kills `processes`, except for `spared` and its descendants among them.
pub(super) fn kill_except(processes: &[Stat], spared: Option<i32>) {
    let parent = |pid: &i32| processes.iter().find(|stat| stat.process.pid == *pid).map(|stat| stat.parent);
    for stat in processes {
        let mut ancestry = iter::successors(Some(stat.process.pid), parent).take(processes.len() + 1);
        if !spared.is_some_and(|spared| ancestry.any(|pid| pid == spared))
            && let Ok(Some(held)) = process::hold(stat.process)
        {
            // A process that survives keeps its group populated.
            let _ = process::signal(&held, Signal::KILL);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn a_stop_command_is_spared_with_its_children() {
        let mut main = Command::new("/bin/sleep").arg("600").spawn().unwrap();
        let mut shell = Command::new("/bin/sh");
        shell
            .args(["-c", "sh -c 'echo $$; read line; true' || exit 1"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut stop = shell.spawn().unwrap();
        let child = BufReader::new(stop.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        let pids = [main.id(), stop.id(), child.parse().unwrap()].map(|pid| i32::try_from(pid).unwrap());
        kill_except(&pids.map(|pid| process::stat(pid).unwrap()), Some(pids[1]));
        assert_eq!(main.wait().unwrap().signal(), Some(9));
        assert!(stop.wait().unwrap().success());
    }
}
