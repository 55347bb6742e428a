//! Control groups (version 2) which a process cannot leave by forking, and whose processes can all be killed
//! at once.

use std::ffi::{CString, OsStr};
use std::fs;
use std::io;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, Mode, OFlags, open};
use rustix::io::retry_on_intr;
use rustix::thread::gettid;

use crate::harmless::is_harmless;
use crate::process::{self, Process, Stat};

/// A control group, which may not exist yet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cgroup {
    path: PathBuf,
}

impl Cgroup {
    /// The group in this directory, given as a full path in the cgroup file system.
    #[must_use]
    pub fn at(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into() }
    }

    /// The group with this path below the root of the hierarchy, as systemd and `/proc/PID/cgroup` give it;
    /// if a version 2 hierarchy is mounted.
    #[must_use]
    pub fn of(path: &Path) -> Option<Self> {
        let mount = mount_point(&fs::read("/proc/self/mountinfo").ok()?)?;
        Some(Self { path: mount.join(path.strip_prefix("/").unwrap_or(path)) })
    }

    /// The group this process is in, if a version 2 hierarchy is mounted.
    #[must_use]
    pub fn own() -> Option<Self> {
        Self::of(&own_path(&fs::read("/proc/self/cgroup").ok()?)?)
    }

    /// The group's directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// A group below this one.
    #[must_use]
    pub fn child(&self, name: &str) -> Self {
        Self { path: self.path.join(name) }
    }

    /// Checks that this process can create groups here, move its children into them and kill them, by
    /// creating one.
    ///
    /// # Errors
    /// The first requirement that is not met.
    pub fn probe(&self) -> Result<(), ProbeError> {
        // Two threads that probe at once must not pick the same name.
        let probe = self.child(&format!("sitegate-probe-{}", gettid().as_raw_nonzero())).path;
        let procs = self.path.join("cgroup.procs");
        rustix::fs::access(&procs, Access::WRITE_OK)
            .map_err(|errno| ProbeError::Write { path: procs, source: errno.into() })?;
        fs::create_dir(&probe).map_err(|source| ProbeError::Create { path: probe.clone(), source })?;
        let can_kill = probe.join("cgroup.kill").exists();
        fs::remove_dir(&probe).map_err(|source| ProbeError::Remove { path: probe, source })?;
        if can_kill { Ok(()) } else { Err(ProbeError::KillUnsupported) }
    }

    /// Creates the group and any missing parents.
    ///
    /// # Errors
    /// Those of `mkdir(2)`.
    pub fn create(&self) -> io::Result<()> {
        crate::modes::ensure_directory(&self.path, crate::modes::PUBLIC_DIRECTORY)
    }

    /// Moves the calling process into the group, so that its later children start there.
    ///
    /// # Errors
    /// Those of writing `cgroup.procs`.
    pub fn join(&self) -> io::Result<()> {
        fs::write(self.path.join("cgroup.procs"), "0")
    }

    /// Moves a process into the group, which may block on a lock in the kernel. Its earlier children stay
    /// where they are.
    ///
    /// # Errors
    /// Those of writing `cgroup.procs`.
    pub fn take_in(&self, pid: i32) -> io::Result<()> {
        fs::write(self.path.join("cgroup.procs"), pid.to_string())
    }

    /// Kills every process in the group and below it, including those being forked. A group that does not
    /// exist counts as empty.
    ///
    /// # Errors
    /// Those of writing `cgroup.kill`.
    pub fn kill(&self) -> io::Result<()> {
        absent_is((), fs::write(self.path.join("cgroup.kill"), "1"))
    }

    /// Kills the groups below it, except those whose name begins with `prefix`.
    ///
    /// # Errors
    /// Those of writing `cgroup.kill`.
    pub fn kill_except(&self, prefix: &str) -> io::Result<()> {
        let is_spared = |name: &OsStr| name.as_bytes().starts_with(prefix.as_bytes());
        self.below()
            .filter(|group| !group.path.file_name().is_some_and(is_spared))
            .try_for_each(|group| group.kill())
    }

    /// Prepares a kill of the group and those below it that needs no allocation later.
    ///
    /// # Errors
    /// If there is a zero byte in its path.
    pub fn killer(&self) -> io::Result<Killer> {
        let file = self.path.join("cgroup.kill").into_os_string().into_vec();
        Ok(Killer { file: CString::new(file)? })
    }

    /// Whether the group or one below it has a living process.
    ///
    /// # Errors
    /// Those of reading `cgroup.events`.
    pub fn populated(&self) -> io::Result<bool> {
        let events = fs::read_to_string(self.path.join("cgroup.events"));
        absent_is(false, events.map(|events| !events.lines().any(|line| line == "populated 0")))
    }

    /// The processes in it and below, as far as they can be read. Only [`populated`](Self::populated) proves
    /// that there are none.
    #[must_use]
    pub fn pids(&self) -> Vec<i32> {
        let own = fs::read_to_string(self.path.join("cgroup.procs")).unwrap_or_default();
        own.lines()
            .filter_map(|pid| pid.parse().ok())
            .chain(self.below().flat_map(|group| group.pids()))
            .collect()
    }

    /// The processes in it and below, if there are some and all of them are [harmless](is_harmless). It reads all of /proc.
    #[must_use]
    pub fn only_harmless(&self) -> Option<Vec<Process>> {
        if !self.pids().into_iter().all(is_harmless) {
            return None;
        }
        // Some kernels do not list a process that is exiting, although it still populates its group.
        let is_inside = |pid| {
            let own = fs::read(format!("/proc/{pid}/cgroup")).ok().and_then(|text| own_path(&text));
            own.and_then(|path| Self::of(&path)).is_some_and(|group| group.path.starts_with(&self.path))
        };
        let all = process::all().ok()?.into_iter().filter(Stat::alive).map(|stat| stat.process);
        let exiting = Vec::from_iter(all.filter(|it| process::is_exiting(it.pid) && is_inside(it.pid)));
        (!exiting.is_empty() && exiting.iter().all(|it| is_harmless(it.pid))).then_some(exiting)
    }

    fn below(&self) -> impl Iterator<Item = Self> {
        let entries = fs::read_dir(&self.path).into_iter().flatten().flatten();
        entries.filter(|e| e.file_type().is_ok_and(|t| t.is_dir())).map(|entry| Self::at(entry.path()))
    }

    /// Removes the group and those below it, as far as they are empty.
    pub fn remove(&self) {
        self.below().for_each(|group| group.remove());
        // A group that is in use stays, and is reported where its emptiness matters.
        let _ = fs::remove_dir(&self.path);
    }
}

/// Why a control group cannot contain the programs of this process.
#[derive(Debug, thiserror::Error)]
pub enum ProbeError {
    /// Processes cannot be moved.
    #[error("cannot write {}: {source}", path.display())]
    Write {
        /// The group's `cgroup.procs`.
        path: PathBuf,
        /// The kernel's error.
        source: io::Error,
    },
    /// Groups cannot be created.
    #[error("cannot create {}: {source}", path.display())]
    Create {
        /// The trial group.
        path: PathBuf,
        /// The kernel's error.
        source: io::Error,
    },
    /// Groups cannot be removed.
    #[error("cannot remove {}: {source}", path.display())]
    Remove {
        /// The trial group.
        path: PathBuf,
        /// The kernel's error.
        source: io::Error,
    },
    /// The kernel cannot kill a whole group.
    #[error("cgroup.kill is missing: Linux 5.14 or later is required")]
    KillUnsupported,
}

/// A prepared kill of a group; see [`Cgroup::killer`].
#[derive(Clone, Debug)]
pub struct Killer {
    file: CString,
}

impl Killer {
    /// A killer that runs the same code, and kills nothing.
    #[must_use]
    pub fn of_nothing() -> Self {
        Self { file: c"/dev/null".to_owned() }
    }

    /// As [`Cgroup::kill`].
    ///
    /// # Errors
    /// Those of opening and writing `cgroup.kill`.
    pub fn kill(&self) -> io::Result<()> {
        let flags = OFlags::WRONLY | OFlags::CLOEXEC;
        let written = open(self.file.as_c_str(), flags, Mode::empty())
            .and_then(|file| retry_on_intr(|| rustix::io::write(&file, b"1")));
        absent_is((), written.map(|_| ()).map_err(io::Error::from))
    }
}

/// A group that is gone, or is removed during the access (ENODEV), has no processes.
fn absent_is<T>(value: T, result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error)
            if error.kind() == io::ErrorKind::NotFound
                || error.raw_os_error() == Some(rustix::io::Errno::NODEV.raw_os_error()) =>
        {
            Ok(value)
        }
        other => other,
    }
}

/// The mount point of the version 2 hierarchy in a `mountinfo` file, see proc(5).
fn mount_point(mountinfo: &[u8]) -> Option<PathBuf> {
    mountinfo.split(|b| *b == b'\n').find_map(|line| {
        let fields: Vec<&[u8]> = line.split(|b| *b == b' ').collect();
        let dash = fields.iter().position(|f| *f == b"-")?;
        (*fields.get(dash + 1)? == b"cgroup2").then(|| PathBuf::from(OsStr::from_bytes(fields[4])))
    })
}

/// This process's path in the version 2 hierarchy: the line of hierarchy 0 in `/proc/self/cgroup`.
fn own_path(cgroup: &[u8]) -> Option<PathBuf> {
    let line = cgroup.split(|b| *b == b'\n').find_map(|line| line.strip_prefix(b"0::"))?;
    Some(PathBuf::from(OsStr::from_bytes(line)))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn finds_the_hierarchy() {
        let mixed = b"29 23 0:26 / /sys/fs/cgroup ro - tmpfs tmpfs ro,mode=755\n\
            30 29 0:27 / /sys/fs/cgroup/unified rw,nosuid shared:10 - cgroup2 cgroup2 rw\n";
        assert_eq!(mount_point(mixed).unwrap(), Path::new("/sys/fs/cgroup/unified"));
        assert!(mount_point(b"29 23 0:26 / /sys rw - sysfs sysfs rw\n").is_none());
        let own = b"9:name=systemd:/x\n0::/user.slice/a.scope\n";
        assert_eq!(own_path(own).unwrap(), Path::new("/user.slice/a.scope"));
        assert!(own_path(b"9:name=systemd:/x\n").is_none());
    }

    #[test]
    fn group_is_empty_only_if_the_kernel_confirms_it() {
        let dir = tempfile::tempdir().unwrap();
        for (events, populated) in [("populated 0\nfrozen 0\n", false), ("populated 1\n", true), ("", true)] {
            fs::write(dir.path().join("cgroup.events"), events).unwrap();
            assert_eq!(Cgroup::at(dir.path()).populated().unwrap(), populated, "{events:?}");
        }
    }

    #[test]
    fn a_group_that_is_not_there_is_empty() {
        let dir = tempfile::tempdir().unwrap();
        let group = Cgroup::at(dir.path()).child("gone");
        assert!(!group.populated().unwrap());
        group.kill().unwrap();
        group.killer().unwrap().kill().unwrap();
        Killer::of_nothing().kill().unwrap();
        group.remove();
        let probed = Cgroup::at(dir.path()).probe();
        assert_matches!(probed, Err(ProbeError::Write { .. }), "an ordinary directory is no control group");
    }
}
