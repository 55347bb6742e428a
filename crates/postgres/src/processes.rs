//! The processes of a data directory.
//!
//! The pid file names only the postmaster, and a backend outlives a postmaster that is killed. But every
//! process of a server has the data directory as its working directory.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::io::Errno;
use rustix::param::clock_ticks_per_second;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use sitegate_host::clock::boot_ns;
use sitegate_host::process::{self, Process};

use crate::error::{Error, Result};

const KILL_AGAIN_AFTER: Duration = Duration::from_millis(2);

/// Identifies a directory by its inode, which distinguishes it from the same path in a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DirectoryId {
    device: u64,
    inode: u64,
}

impl DirectoryId {
    /// The id of the directory at `path`; `None` if there is none.
    pub(crate) fn of(path: &Path) -> Result<Option<Self>> {
        match path.metadata() {
            Ok(found) => Ok(Some(Self { device: found.dev(), inode: found.ino() })),
            Err(error)
                if error.kind() == ErrorKind::NotFound
                    || Errno::from_io_error(&error) == Some(Errno::SRCH) =>
            {
                Ok(None)
            }
            Err(error) => Err(Error::file("look at", path)(error)),
        }
    }

    /// The processes that can still act. One that is exiting can acknowledge nothing, although the kernel may
    /// need seconds to unmap its buffers.
    pub(crate) fn processes(self) -> Result<Vec<Process>> {
        Ok(self.remains()?.into_iter().filter(|it| !process::is_exiting(it.pid)).collect())
    }

    /// The processes that keep a new server from starting, which includes those that are exiting.
    pub(crate) fn remains(self) -> Result<Vec<Process>> {
        let mut found = Vec::new();
        for stat in process::all().map_err(Error::file("read", "/proc".as_ref()))? {
            let pid = stat.process.pid;
            let is_server = stat.alive() && process::is_postgres(pid);
            if is_server && Self::of(format!("/proc/{pid}/cwd").as_ref())? == Some(self) {
                found.push(stat.process);
            }
        }
        Ok(found)
    }

    /// Kills until no process can act, which has no time limit. Returns whether there was one.
    pub(crate) async fn kill_all(self) -> Result<bool> {
        let mut was_running = false;
        let mut empty_scans = 0;
        // One scan can miss the child of a process that ends during it.
        while empty_scans < 2 {
            let found = self.processes()?;
            if found.is_empty() {
                empty_scans += 1;
                continue;
            }
            was_running = true;
            empty_scans = 0;
            found.into_iter().try_for_each(|process| signal(process, Signal::KILL))?;
            tokio::time::sleep(KILL_AGAIN_AFTER).await;
        }
        Ok(was_running)
    }
}

/// The server processes of `data_dir`.
pub(crate) fn of(data_dir: &Path) -> Result<Vec<Process>> {
    DirectoryId::of(data_dir)?.map_or(Ok(Vec::new()), DirectoryId::processes)
}

/// Whether a postmaster of `data_dir` runs, with or without its pid file. Its children replace their command line by
/// a title.
pub(crate) fn has_postmaster(data_dir: &Path) -> Result<bool> {
    Ok(of(data_dir)?
        .into_iter()
        .map(title)
        .any(|title| !title.is_empty() && !title.starts_with("postgres: ")))
}

/// The server's process of this kind, such as `startup`. A cluster's name may come before that word.
pub(crate) fn of_kind(data_dir: &Path, kind: &str) -> Result<Option<Process>> {
    let is_wanted = |it: &Process| title(*it).split([' ', '\0']).take(3).any(|word| word == kind);
    Ok(of(data_dir)?.into_iter().find(is_wanted))
}

/// The child of the server's process of this kind: a `restore_command` or an `archive_command`.
pub(crate) fn command_of(data_dir: &Path, kind: &str) -> Result<Option<Process>> {
    let Some(parent) = of_kind(data_dir, kind)? else { return Ok(None) };
    let all = process::all().map_err(Error::file("read", "/proc".as_ref()))?;
    Ok(all.iter().find(|stat| stat.parent == parent.pid).map(|stat| stat.process))
}

fn title(process: Process) -> String {
    String::from_utf8_lossy(&fs::read(format!("/proc/{}/cmdline", process.pid)).unwrap_or_default())
        .into_owned()
}

/// How long ago the process has started.
pub(crate) fn age(process: Process) -> Duration {
    let started = Duration::from_millis(process.started * 1000 / clock_ticks_per_second());
    Duration::from_nanos(boot_ns()).saturating_sub(started)
}

/// Whether the process has a TCP socket that listens or has a client. True also if that cannot be found out.
pub(crate) fn may_listen(process: Process) -> bool {
    let directory = format!("/proc/{}", process.pid);
    let tables = ["tcp", "tcp6"].map(|name| fs::read_to_string(format!("{directory}/net/{name}")).ok());
    let inodes = tables
        .iter()
        .flatten()
        .flat_map(|table| table.lines())
        .filter_map(|line| line.split_whitespace().nth(9));
    let sockets: BTreeSet<PathBuf> = inodes.map(|inode| format!("socket:[{inode}]").into()).collect();
    match (fs::read_dir(format!("{directory}/fd")), &tables[0]) {
        (Ok(open), Some(_)) => {
            open.flatten().any(|entry| fs::read_link(entry.path()).is_ok_and(|it| sockets.contains(&it)))
        }
        _ => is_alive(process),
    }
}

pub(crate) fn is_alive(process: Process) -> bool {
    process::stat(process.pid).is_some_and(|stat| stat.process == process && stat.alive())
}

/// Sends a signal. A process that has ended is no error.
pub(crate) fn signal(process: Process, signal: Signal) -> Result<()> {
    let sent =
        process::hold(process).and_then(|held| held.map_or(Ok(()), |held| process::signal(&held, signal)));
    sent.map_err(Error::file("signal", format!("/proc/{}", process.pid).as_ref()))
}
