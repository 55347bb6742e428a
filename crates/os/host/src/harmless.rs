//! Killed processes that count as stopped before they are gone (docs/fencing.md, "Processes that are exiting").
//!
//! The order of `do_exit` in Linux's kernel/exit.c decides what is safe. A thread sets `PF_EXITING`, and never returns to user
//! space. It then waits for its asynchronous I/O and unmaps its memory, which takes up to a second per gigabyte. Only then does it
//! close its files, and that is when NFS and FUSE write back. So until it is gone, a process can still write only through the
//! files that it has open, and those are still listed.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

use rustix::fs::{AtFlags, CWD, FileType, StatxFlags, statx};

use crate::process::{self, threads};

/// File systems that no other host writes to while they are mounted here. Their page cache outlives a process anyway.
const LOCAL: &str =
    "bcachefs btrfs cgroup2 ext2 ext3 ext4 f2fs hugetlbfs mqueue overlay proc ramfs sysfs tmpfs xfs zfs";
/// The beginnings of the names of descriptors that lead to no storage. An `io_uring` may have files of its own.
const WITHOUT_STORAGE: [&str; 9] = [
    "socket:",
    "pipe:",
    "/memfd:",
    "anon_inode:[eventfd]",
    "anon_inode:[eventpoll]",
    "anon_inode:[pidfd]",
    "anon_inode:[signalfd]",
    "anon_inode:[timerfd]",
    "anon_inode:inotify",
];

/// Whether the process runs no more code, and has no pending write that could matter at another site.
///
/// PostgreSQL writes only synchronously. Any other process needs a look at its files, which only root can take.
#[must_use]
pub fn is_harmless(pid: i32) -> bool {
    process::is_exiting(pid)
        && (process::is_postgres(pid) || has_only_local_files(pid) || awaits_its_container(pid))
}

/// Whether the process is the init of a container, has closed its files, and sleeps until the container's other processes are
/// gone (`zap_pid_ns_processes`). A thread leaves its namespaces after its files, and a wait for a disk has another state.
fn awaits_its_container(pid: i32) -> bool {
    let status = |tid| fs::read_to_string(format!("/proc/{pid}/task/{tid}/status")).unwrap_or_default();
    let is_init = status(pid).lines().any(|line| line.starts_with("NSpid:") && line.ends_with("\t1"));
    let is_done = |tid| {
        let namespace = fs::read_link(format!("/proc/{pid}/task/{tid}/ns/mnt"));
        namespace.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
            && status(tid)
                .lines()
                .any(|line| line.strip_prefix("State:\t").is_some_and(|it| it.starts_with(['S', 'I', 'Z'])))
    };
    is_init && threads(pid).all(is_done)
}

/// False if in doubt. A process without any open file may be closing them.
fn has_only_local_files(pid: i32) -> bool {
    // The threads share one table, and the last one keeps it while it unmaps the memory.
    threads(pid).any(|tid| {
        let task = format!("/proc/{pid}/task/{tid}");
        let Ok(files) = fs::read_dir(format!("{task}/fd")).and_then(Iterator::collect::<Result<Vec<_>, _>>)
        else {
            return false;
        };
        // A process may have inherited files from outside its mount namespace.
        let local = [format!("{task}/mountinfo").as_str(), "/proc/self/mountinfo"]
            .map(|file| local_mounts(&String::from_utf8_lossy(&fs::read(file).unwrap_or_default())));
        let is_local = |mount| local.iter().any(|ids| ids.contains(&mount));
        // If the table has gone meanwhile, the list may be incomplete, and no link can be read.
        !files.is_empty() && files.iter().all(|file| is_local_file(&file.path(), is_local) == Some(true))
    })
}

/// Asks no server, so that a dead one blocks nothing.
fn is_local_file(link: &Path, is_local: impl Fn(u64) -> bool) -> Option<bool> {
    let name = fs::read_link(link).ok()?.into_os_string();
    if WITHOUT_STORAGE.iter().any(|it| name.as_encoded_bytes().starts_with(it.as_bytes())) {
        return Some(true);
    }
    let file = statx(CWD, link, AtFlags::STATX_DONT_SYNC, StatxFlags::TYPE | StatxFlags::MNT_ID).ok()?;
    Some(match FileType::from_raw_mode(file.stx_mode.into()) {
        _ if name.as_encoded_bytes().starts_with(b"anon_inode:") => false,
        FileType::Fifo | FileType::Socket | FileType::Directory => true,
        // /dev/null and its like, and terminals (Linux, Documentation/admin-guide/devices.txt).
        FileType::CharacterDevice => matches!(file.stx_rdev_major, 1 | 4 | 5 | 136..=143),
        // The link's mode shows how the file was opened.
        FileType::RegularFile => {
            is_local(file.stx_mnt_id) || link.symlink_metadata().ok()?.mode() & 0o200 == 0
        }
        _ => false,
    })
}

/// The ids of the local mounts in a `mountinfo` file, see proc(5).
fn local_mounts(mountinfo: &str) -> BTreeSet<u64> {
    let local = |line: &str| {
        let kind = line.split_once(" - ")?.1.split(' ').next()?;
        line.split(' ').next()?.parse().ok().filter(|_| LOCAL.split(' ').any(|it| it == kind))
    };
    mountinfo.lines().filter_map(local).collect()
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::os::fd::{AsFd, AsRawFd};
    use std::process::{Command, Stdio};

    use super::*;

    fn is_local(file: &impl AsFd, on_local_mount: bool) -> bool {
        let link = format!("/proc/self/fd/{}", file.as_fd().as_raw_fd());
        is_local_file(Path::new(&link), |_| on_local_mount).unwrap()
    }

    #[test]
    fn only_files_that_cannot_reach_shared_storage_are_local() {
        let written = tempfile::NamedTempFile::new().unwrap();
        assert!(is_local(&written, true) && !is_local(&written, false));
        assert!(is_local(&File::open(written.path()).unwrap(), false), "it is only read");
        assert!(is_local(&File::create("/dev/null").unwrap(), false));
        assert!(is_local(&std::io::pipe().unwrap().1, false));
        assert!(is_local(&std::os::unix::net::UnixStream::pair().unwrap().0, false));
        assert_eq!(is_local_file(Path::new("/proc/self/fd/999999"), |_| true), None);
    }

    #[test]
    fn network_and_cluster_file_systems_are_not_local() {
        let line = |id, kind| format!("{id} 1 0:9 / /a\\040- rw shared:1 - {kind} /dev/x rw\n");
        let kinds = ["ext4", "nfs4", "gfs2", "fuse.sshfs", "ceph", "tmpfs", "unheard-of"];
        let text = String::from_iter((1..).zip(kinds).map(|(id, kind)| line(id, kind)));
        assert_eq!(local_mounts(&text), [1, 6].into());
    }

    #[test]
    fn a_process_that_runs_or_may_be_closing_its_files_is_not_harmless() {
        let mut sleep = Command::new("/bin/sleep");
        sleep.arg("600").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut child = sleep.spawn().unwrap();
        let pid = rustix::process::Pid::from_child(&child);
        assert!(!is_harmless(pid.as_raw_pid()));
        child.kill().unwrap();
        let options = rustix::process::WaitIdOptions::EXITED | rustix::process::WaitIdOptions::NOWAIT;
        rustix::process::waitid(rustix::process::WaitId::Pid(pid), options).unwrap();
        assert!(process::is_exiting(pid.as_raw_pid()) && !is_harmless(pid.as_raw_pid()));
        child.wait().unwrap();
    }
}
