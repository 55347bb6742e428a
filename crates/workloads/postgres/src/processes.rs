//! The processes of a data directory.
//!
//! The pid file names only the postmaster, and a backend outlives a postmaster that is killed. But every
//! process of a server has the data directory as its working directory.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::param::clock_ticks_per_second;
use rustix::process::Signal;
use sitegate_host::clock::boot_ns;
use sitegate_host::process::{self, Process};
pub(crate) use sitegate_replica::processes::DirectoryId;

use crate::error::{Error, Result};

/// The server processes of `data_dir`.
pub(crate) fn of(data_dir: &Path) -> Result<Vec<Process>> {
    Ok(DirectoryId::of(data_dir)?.map_or(Ok(Vec::new()), |it| it.processes(process::is_postgres))?)
}

/// The same, with those that are exiting. They keep a new server from starting.
pub(crate) fn remains(data_dir: &Path) -> Result<Vec<Process>> {
    Ok(DirectoryId::of(data_dir)?.map_or(Ok(Vec::new()), |it| it.remains(process::is_postgres))?)
}

/// Kills the server in `directory`. Returns whether there was one.
pub(crate) async fn kill_all(directory: DirectoryId) -> Result<bool> {
    Ok(directory.kill_all(process::is_postgres).await?)
}

/// Sends a signal. A process that has ended is no error.
pub(crate) fn signal(process: Process, signal: Signal) -> Result<()> {
    Ok(sitegate_replica::processes::signal(process, signal)?)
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
