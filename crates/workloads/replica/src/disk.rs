//! Finds out whether the disks under a primary's directories are full or hung, whatever the product is.
//!
//! A thread of the agent writes a nameless file in each directory. A hook could not do that, because a process that
//! waits for a disk cannot end. The thread holds a lock while it waits.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use rustix::fs::{Mode, OFlags, major, minor};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use sitegate_api::postgres::WRITES_FAIL;
use sitegate_api::postgres::size;
use sitegate_host::clock::boot_ns;

use crate::error::{Error, Result};
use crate::files;

const LOCK: &str = "probe.lock";
/// The file with the [`Probe`] that is running.
const PROBE: &str = "probe";
/// The file that lists the server's directories.
const DIRECTORIES: &str = "directories";
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// File systems refuse writes a little before their last byte.
const FULL_BELOW_BYTES: u64 = 1 << 20;
/// The room that a standby needs to take over. On a small volume, a tenth of its size is enough.
const ROOM_BYTES: u64 = 64 << 20;

/// Why a server cannot write to a directory.
#[derive(Debug, PartialEq, Eq)]
pub enum Trouble {
    /// Its disk hangs, or returns errors.
    Stuck(PathBuf),
    /// Its disk has no space or no inodes left.
    Full(PathBuf),
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stuck(path) => write!(f, "the disk of {} does not complete writes", path.display()),
            Self::Full(path) => write!(f, "the disk of {} is full; free some space", path.display()),
        }
    }
}

/// A write that has not succeeded yet. Times are nanoseconds of the boot clock.
#[derive(Serialize, Deserialize)]
struct Probe {
    directory: PathBuf,
    began: u64,
    /// When the device last completed any write, which tells a slow disk from a hung one.
    progressed: u64,
}

/// The disks of one server. The agent and the hooks share their findings in the server's directory in `/run`.
#[derive(Clone, Debug)]
pub struct Disks {
    runtime: PathBuf,
    stuck_after: Duration,
}

impl Disks {
    /// A disk counts as hung once it has completed no write for `stuck_after`.
    #[must_use]
    pub fn new(runtime: PathBuf, stuck_after: Duration) -> Self {
        Self { runtime, stuck_after }
    }

    /// Sets the directories in which the server writes.
    pub fn watch(&self, directories: &[PathBuf]) -> Result<()> {
        if self.directories() == directories {
            Ok(())
        } else {
            files::write(&self.runtime.join(DIRECTORIES), &directories)
        }
    }

    pub(crate) fn directories(&self) -> Vec<PathBuf> {
        files::read(&self.runtime.join(DIRECTORIES)).ok().flatten().unwrap_or_default()
    }

    /// Begins a probe, unless one is running.
    pub async fn probe(&self) -> Result<()> {
        let Ok(lock) = files::lock(&self.runtime.join(LOCK), Duration::ZERO).await else { return Ok(()) };
        let (note, directories) = (self.runtime.join(PROBE), self.directories());
        files::remove(&note)?;
        let work = move || {
            let mut probed = Vec::new();
            for directory in directories {
                // If the note cannot be written, the hooks merely miss this probe.
                let _ = probe(directory, &note, &mut probed);
            }
            let _ = files::remove(&note);
            drop(lock);
        };
        thread::Builder::new().spawn(work).map(drop).map_err(Error::file("probe", &self.runtime))
    }

    async fn running(&self) -> Option<Probe> {
        let probe = files::read(&self.runtime.join(PROBE)).ok()??;
        // An agent that was killed has left the note behind, and no lock.
        matches!(files::lock(&self.runtime.join(LOCK), Duration::ZERO).await, Err(Error::Blocked(_)))
            .then_some(probe)
    }

    /// How long the running probe has waited for its disk.
    pub(crate) async fn waited(&self) -> Duration {
        self.running().await.map(|probe| since(probe.began)).unwrap_or_default()
    }

    async fn stuck(&self) -> Option<Probe> {
        self.running().await.filter(|probe| since(probe.progressed) > self.stuck_after)
    }

    /// For how long a disk that counts as hung has completed no write; zero if none does.
    pub(crate) async fn stuck_for(&self) -> Duration {
        self.stuck().await.map(|probe| since(probe.progressed)).unwrap_or_default()
    }

    /// Why the primary cannot write.
    pub async fn trouble(&self) -> Option<Trouble> {
        self.stuck().await.map(|probe| Trouble::Stuck(probe.directory)).or_else(|| {
            let is_full = |path: &PathBuf| space(path).is_some_and(|(free, _)| free < FULL_BELOW_BYTES);
            self.directories().into_iter().find(is_full).map(Trouble::Full)
        })
    }

    /// Why a disk is too full for a promotion. It needs more room than a primary, so that the ticket does not bounce.
    #[must_use]
    pub fn lack_of_room(&self) -> Option<String> {
        self.directories().into_iter().find_map(|path| {
            let (free, total) = space(&path)?;
            let needed = (total / 10).clamp(FULL_BELOW_BYTES, ROOM_BYTES);
            (free < needed).then(|| match rustix::fs::statvfs(&path) {
                Ok(disk) if lacks_inodes(&disk) => {
                    format!(
                        "the disk of {} has no inodes left, {WRITES_FAIL}; delete some files",
                        path.display()
                    )
                }
                _ if free < FULL_BELOW_BYTES => {
                    format!("the disk of {} is full, {WRITES_FAIL}; free some space", path.display())
                }
                _ => format!(
                    "the disk of {} has less than {} left; free some space",
                    path.display(),
                    size(needed)
                ),
            })
        })
    }
}

fn since(ns: u64) -> Duration {
    Duration::from_nanos(boot_ns().saturating_sub(ns))
}

/// The bytes that an ordinary user can still write, and the size; `None` if the file system does not tell.
fn space(path: &Path) -> Option<(u64, u64)> {
    let disk = rustix::fs::statvfs(path).ok().filter(|disk| disk.f_blocks > 0)?;
    let free = if lacks_inodes(&disk) { 0 } else { disk.f_bavail };
    Some((free.saturating_mul(disk.f_frsize), disk.f_blocks.saturating_mul(disk.f_frsize)))
}

/// A file system without a fixed number of inodes reports none at all.
const fn lacks_inodes(disk: &rustix::fs::StatVfs) -> bool {
    disk.f_files > 0 && disk.f_favail == 0
}

/// Returns once a write to `directory` has ended, unless its device is among the `probed` ones.
fn probe(directory: PathBuf, note: &Path, probed: &mut Vec<u64>) -> Result<()> {
    let mut probe = Probe { directory: directory.clone(), began: boot_ns(), progressed: boot_ns() };
    files::write(note, &probe)?;
    let device = directory.metadata().map(|it| it.dev()).ok();
    if device.is_some_and(|device| probed.contains(&device)) {
        return Ok(());
    }
    probed.extend(device);
    let mut completed = device.and_then(completed_writes);
    let (done, result) = mpsc::channel();
    thread::Builder::new()
        .spawn(move || done.send(is_broken(&directory)))
        .map_err(Error::file("probe", &probe.directory))?;
    loop {
        match result.recv_timeout(LOOK_EVERY) {
            Ok(true) => break,
            Ok(false) | Err(RecvTimeoutError::Disconnected) => return Ok(()),
            Err(RecvTimeoutError::Timeout) => {}
        }
        let before = std::mem::replace(&mut completed, device.and_then(completed_writes));
        if before != completed {
            probe.progressed = boot_ns();
            files::write(note, &probe)?;
        }
    }
    // The device counts failed writes too, so they are no progress.
    while is_broken(&probe.directory) {
        thread::sleep(LOOK_EVERY);
    }
    Ok(())
}

/// `None` for a file system without a block device of its own, such as NFS or Btrfs.
fn completed_writes(device: u64) -> Option<u64> {
    let counters =
        fs::read_to_string(format!("/sys/dev/block/{}:{}/stat", major(device), minor(device))).ok()?;
    counters.split_whitespace().nth(4)?.parse().ok()
}

/// Any other error, such as a missing directory, says nothing about the disk.
fn is_broken(directory: &Path) -> bool {
    write_and_sync(directory)
        .is_err_and(|error| matches!(Errno::from_io_error(&error), Some(Errno::IO | Errno::ROFS)))
}

fn write_and_sync(directory: &Path) -> io::Result<()> {
    let write = |mut file: File| file.write_all(b"\n").and_then(|()| file.sync_data());
    match rustix::fs::open(directory, OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty()) {
        Err(Errno::OPNOTSUPP) => {
            // The directory may belong to the product's user, who could put a link there.
            let path = directory.join(".sitegate-probe");
            let written = File::create_new(&path).and_then(write);
            let _ = fs::remove_file(path);
            written
        }
        opened => write(opened?.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_running_probe_without_progress_means_a_hung_disk() {
        let runtime = tempfile::tempdir().unwrap();
        let disks = Disks::new(runtime.path().into(), Duration::ZERO);
        let note = |progressed| {
            files::write(
                &runtime.path().join(PROBE),
                &Probe { directory: "/wal".into(), began: 0, progressed },
            )
            .unwrap();
        };
        note(0);
        assert_eq!(disks.trouble().await, None);
        let _running = files::lock(&runtime.path().join(LOCK), Duration::ZERO).await.unwrap();
        assert_eq!(disks.trouble().await, Some(Trouble::Stuck("/wal".into())));
        note(u64::MAX);
        assert_eq!(disks.trouble().await, None);
    }

    #[test]
    fn probe_leaves_no_file_and_writes_once_to_each_device() {
        let [runtime, data] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let mut probed = Vec::new();
        for name in ["", ".", "missing"] {
            probe(data.path().join(name), &runtime.path().join(PROBE), &mut probed).unwrap();
        }
        assert_eq!((probed.len(), data.path().read_dir().unwrap().count()), (1, 0));
    }
}
