//! `prepare`: gives an arbitrator that runs as its own user access to the files that root has written.
//!
//! Root installs keys, runs `init` and `recover`, and ran the arbitrator itself in earlier releases. The unit
//! therefore runs this as root before each start and reload. The configuration stays root's, so the daemon
//! cannot choose what it is given.

use std::ffi::CStr;
use std::fs::{self, Permissions};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::{env, io};

use rustix::fs::{AtFlags, Dir, FileType, Gid, Mode, OFlags, Uid, chownat, fstat, openat};
use sitegate_config::{DIRECTORY_DEFAULT, FORMATION_FILE, Local, MEMBER_FILE, Target};
use sitegate_host::diagnostic::Source;
use sitegate_host::durable::DurableError;
use sitegate_host::modes::PRIVATE_DIRECTORY;

/// The deepest level to descend to: the state directory has subdirectories, and they have none.
const DEPTH_MAX: usize = 2;
const GROUP_BITS: u32 = 0o070;
/// A right of other users, as a mode. The group's right is three bits to the left.
const READ: u32 = 0o4;
const SEARCH: u32 = 0o1;

/// The user that a unit runs its daemon as.
#[derive(Clone, Copy, Debug)]
pub struct ServiceUser {
    uid: u32,
    /// The user's own group. The unit's `Group=` may be a wider one, for the socket, which must not read the
    /// key.
    gid: u32,
}

impl ServiceUser {
    /// The user of the unit that runs this process: systemd makes that user the owner of the unit's runtime
    /// directory. Outside a unit, it is [`Self::of_daemon`].
    pub(crate) fn of_unit(directory: &Path) -> Option<Self> {
        match env::var_os("RUNTIME_DIRECTORY") {
            Some(list) => Self::owner_of(&env::split_paths(&list).next()?),
            None => Self::of_daemon(directory),
        }
    }

    /// The user who has run the daemon for the configuration in `directory` since the boot. `None` if there
    /// is none or it is root, or if this process is not root and so cannot grant anything.
    #[must_use]
    pub fn of_daemon(directory: &Path) -> Option<Self> {
        Self::owner_of(&local_of(directory)?.runtime_dir)
    }

    fn owner_of(runtime: &Path) -> Option<Self> {
        let owner = fs::metadata(runtime).ok()?;
        let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
        let user = Self { uid: owner.uid(), gid: group_of(owner.uid(), &users).unwrap_or(owner.gid()) };
        (user.uid != 0 && rustix::process::geteuid().is_root()).then_some(user)
    }

    /// Lets the user read the configuration in `directory` and the files that it names. Returns the failures.
    /// Missing files and mistakes in the configuration are left for the daemon to report.
    #[must_use]
    pub fn share_configuration(self, directory: &Path) -> Vec<DurableError> {
        let mut files = vec![directory.join(FORMATION_FILE), directory.join(MEMBER_FILE)];
        files.extend(local_of(directory).into_iter().flat_map(named_files));
        // Other directories, such as /etc/ssl/private, protect files that are not sitegate's.
        let ours = [directory, Path::new(DIRECTORY_DEFAULT)].map(|path| path.canonicalize().ok());
        let is_ours = |path: &&Path| ours.iter().flatten().any(|top| path.starts_with(top));
        let mut failures = Vec::new();
        for named in &files {
            let Some(file) = named.canonicalize().ok().filter(|file| file.is_file()) else { continue };
            // A symbolic link may be in another directory than its target.
            let parent = named.parent().and_then(|parent| parent.canonicalize().ok()).unwrap_or_default();
            let above = file.ancestors().skip(1).chain(parent.ancestors()).filter(is_ours);
            for (path, right) in above.map(|path| (path, SEARCH)).chain([(file.as_path(), READ)]) {
                failures.extend(
                    self.allow(path, right).map_err(DurableError::on("change the group of", path)).err(),
                );
            }
        }
        failures
    }

    /// Makes the user the owner of root's files in the state and runtime directories. Returns the failures.
    #[must_use]
    pub fn hand_over_state(self, directory: &Path) -> Vec<DurableError> {
        let Some(local) = local_of(directory) else { return Vec::new() };
        let configuration = directory.canonicalize().unwrap_or_default();
        let hand_over = |path: &Path| {
            let Ok(found) = fs::metadata(path) else { return Ok(()) };
            let is_dedicated = found.uid() == self.uid || found.mode() & 0o7777 == PRIVATE_DIRECTORY;
            if !is_dedicated || configuration.starts_with(path.canonicalize()?) {
                return Err(io::Error::other(
                    "it may hold other files; give the daemon a directory of its own",
                ));
            }
            self.take(fs::File::open(path)?.as_fd(), DEPTH_MAX)
        };
        let failure =
            |path: PathBuf| hand_over(&path).map_err(DurableError::on("change the owner of", &path)).err();
        [local.state_dir, local.runtime_dir].into_iter().filter_map(failure).collect()
    }

    /// Grants `right` to the user's group. Files of another user or shared with another group are left alone,
    /// because other services may depend on them.
    fn allow(self, path: &Path, right: u32) -> io::Result<()> {
        let found = fs::metadata(path)?;
        let is_shared = found.gid() != 0 && found.mode() & (right << 3) != 0;
        if found.uid() != 0 || found.mode() & right != 0 || is_shared {
            return Ok(());
        }
        fs::set_permissions(path, Permissions::from_mode(found.mode() & !GROUP_BITS))?;
        chown(path, None, Some(self.gid))?;
        fs::set_permissions(path, Permissions::from_mode(found.mode() & !GROUP_BITS | right << 3))
    }

    /// Gives `file` and its contents to the user. The user can write to these directories, so this works on
    /// descriptors, and follows neither symbolic nor hard links.
    fn take(self, file: BorrowedFd<'_>, depth: usize) -> io::Result<()> {
        let found = fstat(file)?;
        let is_directory = FileType::from_raw_mode(found.st_mode) == FileType::Directory;
        if found.st_uid == 0 && (is_directory || found.st_nlink == 1) {
            let uid = Uid::from_raw(self.uid);
            let gid = Gid::from_raw(self.gid);
            chownat(file, "", Some(uid), Some(gid), AtFlags::EMPTY_PATH)?;
        }
        if !is_directory || depth == 0 {
            return Ok(());
        }
        let open = |name: &CStr, flags| openat(file, name, flags | OFlags::CLOEXEC, Mode::empty());
        for entry in Dir::new(open(c".", OFlags::DIRECTORY)?)? {
            let entry = entry?;
            if [c".", c".."].contains(&entry.file_name()) {
                continue;
            }
            match open(entry.file_name(), OFlags::PATH | OFlags::NOFOLLOW) {
                // A running daemon has renamed it.
                Err(rustix::io::Errno::NOENT) => {}
                opened => self.take(opened?.as_fd(), depth - 1)?,
            }
        }
        Ok(())
    }
}

fn local_of(directory: &Path) -> Option<Local> {
    Local::parse(&Source::read(&directory.join(MEMBER_FILE)).ok()?, None).ok()
}

fn named_files(local: Local) -> Vec<PathBuf> {
    let mut files = vec![local.tls.ca, local.tls.cert, local.tls.key];
    files.extend(local.tls.crl);
    if let Some(webhook) = local.notify.webhook {
        files.extend([webhook.ca, webhook.token_file, webhook.headers_file].into_iter().flatten());
        if let Target::File(file) = webhook.target {
            files.push(file);
        }
    }
    files
}

/// The primary group of `uid` in `users`, which is in the format of passwd(5).
fn group_of(uid: u32, users: &str) -> Option<u32> {
    users.lines().find_map(|line| {
        let mut ids = line.split(':').skip(2).map(|id| id.parse::<u32>().ok());
        if ids.next()? == Some(uid) { ids.next()? } else { None }
    })
}
