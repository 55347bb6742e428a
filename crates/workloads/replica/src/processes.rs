//! Finds a server by its data directory, which is the working directory of all its processes, whoever has
//! started it. `is_server` tells the product's programs from others, such as an operator's shell.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use sitegate_host::process::{self, Process};

use crate::error::{Error, Result};

const KILL_AGAIN_AFTER: Duration = Duration::from_millis(2);

/// Identifies a directory by its inode, which distinguishes it from the same path in a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryId {
    device: u64,
    inode: u64,
}

impl DirectoryId {
    /// The id of the directory at `path`; `None` if there is none.
    pub fn of(path: &Path) -> Result<Option<Self>> {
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
    pub fn processes(self, is_server: impl Fn(i32) -> bool) -> Result<Vec<Process>> {
        Ok(self.remains(is_server)?.into_iter().filter(|it| !process::is_exiting(it.pid)).collect())
    }

    /// The processes that keep a new server from starting, which includes those that are exiting.
    pub fn remains(self, is_server: impl Fn(i32) -> bool) -> Result<Vec<Process>> {
        let mut found = Vec::new();
        for stat in process::all().map_err(Error::file("read", "/proc".as_ref()))? {
            let pid = stat.process.pid;
            if stat.alive() && is_server(pid) && Self::of(format!("/proc/{pid}/cwd").as_ref())? == Some(self)
            {
                found.push(stat.process);
            }
        }
        Ok(found)
    }

    /// Kills until no process can act, which has no time limit. Returns whether there was one.
    pub async fn kill_all(self, is_server: impl Fn(i32) -> bool) -> Result<bool> {
        let mut was_running = false;
        let mut empty_scans = 0;
        // One scan can miss the child of a process that ends during it.
        while empty_scans < 2 {
            let found = self.processes(&is_server)?;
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

/// Sends a signal. A process that has ended is no error.
pub fn signal(process: Process, signal: Signal) -> Result<()> {
    let sent =
        process::hold(process).and_then(|held| held.map_or(Ok(()), |held| process::signal(&held, signal)));
    sent.map_err(Error::file("signal", format!("/proc/{}", process.pid).as_ref()))
}
