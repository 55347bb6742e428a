//! Running a program as another user.

use std::io;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::thread;

use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{
    CapabilitySet, capabilities, set_capabilities, set_thread_groups, set_thread_res_gid, set_thread_res_uid,
};
use serde::{Deserialize, Serialize};
use uzers::os::unix::UserExt;

/// Variables that describe the daemon's own session, which another user cannot use.
const SESSION_VARIABLES: [&str; 2] = ["XDG_RUNTIME_DIR", "DBUS_SESSION_BUS_ADDRESS"];

/// An account of this host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// The login name.
    pub name: String,
    /// The user id.
    pub uid: u32,
    /// The primary group.
    pub gid: u32,
    /// All groups that the user is a member of.
    pub groups: Vec<u32>,
    /// The home directory.
    pub home: PathBuf,
}

/// Why no program can run as a user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UserError {
    /// The host has no such account.
    #[error("user {0:?} does not exist: create the user, or correct `user`")]
    Unknown(String),
    /// The name service gave no list of groups.
    #[error("cannot read the groups of user {0:?}")]
    Groups(String),
    /// This process may not change its user.
    #[error("cannot run programs as user {0:?}: the daemon must run as root for that")]
    NotRoot(String),
}

/// Whether this host knows a group of that name. Blocks as long as the name service does.
#[must_use]
pub fn has_group(name: &str) -> bool {
    uzers::get_group_by_name(name).is_some()
}

impl User {
    /// Looks up a name or a user id. Blocks as long as the name service does.
    ///
    /// # Errors
    /// [`UserError::Unknown`] or [`UserError::Groups`].
    pub fn find(written: &str) -> Result<Self, UserError> {
        let found =
            uzers::get_user_by_name(written).or_else(|| uzers::get_user_by_uid(written.parse().ok()?));
        let found = found.ok_or_else(|| UserError::Unknown(written.to_owned()))?;
        let groups = found.groups().ok_or_else(|| UserError::Groups(written.to_owned()))?;
        Ok(Self {
            name: found.name().to_string_lossy().into_owned(),
            uid: found.uid(),
            gid: found.primary_group_id(),
            groups: groups.iter().map(uzers::Group::gid).collect(),
            home: found.home_dir().to_path_buf(),
        })
    }

    /// Like [`find`](Self::find), and fails unless this process can start programs as that user.
    ///
    /// # Errors
    /// [`UserError`].
    pub fn find_usable(written: &str) -> Result<Self, UserError> {
        Self::find(written)?.usable()
    }

    /// The same user, if this process can start programs as that user.
    ///
    /// # Errors
    /// [`UserError::NotRoot`].
    pub fn usable(self) -> Result<Self, UserError> {
        if self.is_own() || geteuid().is_root() { Ok(self) } else { Err(UserError::NotRoot(self.name)) }
    }

    /// Gives the user a pipe, so that a script can open it again as `/dev/stderr`. Writing to it works either
    /// way.
    pub fn share(&self, pipe: impl AsFd) {
        let _ = std::os::unix::fs::fchown(pipe, Some(self.uid), None);
    }

    /// Starts `command` with the user's ids, groups, `HOME`, `USER` and `LOGNAME`.
    ///
    /// # Errors
    /// The errors of [`Command::spawn`], and of changing the ids.
    pub fn spawn(&self, command: &mut Command) -> io::Result<Child> {
        self.set_variables(command);
        if self.is_own() {
            return command.spawn();
        }
        // `Command` cannot set supplementary groups. Linux keeps credentials per thread, so the child
        // inherits them from a thread that is made for it. That thread keeps its user id, or the user could
        // signal this process through it.
        thread::scope(|scope| {
            let spawning = thread::Builder::new().name("spawn".to_owned()).spawn_scoped(scope, || {
                self.take_groups()?;
                command.uid(self.uid).spawn()
            })?;
            spawning.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    /// Becomes the user for good, and gives `command` the user's variables. For a process without other
    /// threads that is about to exec.
    ///
    /// # Errors
    /// The ids cannot be changed.
    pub fn assume(&self, command: &mut Command) -> io::Result<()> {
        self.set_variables(command);
        if self.is_own() {
            return Ok(());
        }
        self.take_groups()?;
        let uid = Uid::from_raw(self.uid);
        Ok(set_thread_res_uid(uid, uid, uid)?)
    }

    fn set_variables(&self, command: &mut Command) {
        command.env("HOME", &self.home).env("USER", &self.name).env("LOGNAME", &self.name);
        for name in SESSION_VARIABLES.iter().filter(|_| !self.is_own()) {
            command.env_remove(name);
        }
    }

    fn is_own(&self) -> bool {
        self.uid == geteuid().as_raw()
    }

    /// Gives the calling thread the user's groups for good.
    fn take_groups(&self) -> io::Result<()> {
        let gid = Gid::from_raw(self.gid);
        set_thread_groups(&self.groups.iter().copied().map(Gid::from_raw).collect::<Vec<_>>())?;
        set_thread_res_gid(gid, gid, gid)?;
        // With this capability, `Command::uid` would clear the groups again.
        let mut sets = capabilities(None)?;
        sets.effective.remove(CapabilitySet::SETGID);
        Ok(set_capabilities(None, sets)?)
    }
}

#[cfg(test)]
mod tests {
    use std::process::Stdio;

    use super::*;

    #[test]
    fn a_user_is_found_by_name_or_number() {
        let root = User::find("root").unwrap();
        assert_eq!((root.uid, root.gid), (0, 0));
        assert_eq!(User::find("0").unwrap(), root);
        for unknown in ["", "no such user", "ro\0ot", "-1"] {
            assert_eq!(User::find(unknown), Err(UserError::Unknown(unknown.to_owned())));
        }
    }

    #[test]
    fn a_program_gets_the_ids_and_groups_of_its_user_and_the_caller_keeps_its_own() {
        let user = User {
            name: "db".into(),
            uid: 4001,
            gid: 4002,
            groups: vec![4002, 4003],
            home: "/srv/db".into(),
        };
        let script = "echo $(grep -E '^(Uid|Gid|Groups|CapEff):' /proc/self/status) $HOME $USER $LOGNAME";
        let own = || (rustix::process::getgid(), rustix::process::getgroups().unwrap());
        let before = own();
        let spawned = user.spawn(Command::new("/bin/sh").args(["-c", script]).stdout(Stdio::piped()));
        assert_eq!(own(), before);
        if !geteuid().is_root() {
            assert_eq!(User::find_usable("root"), Err(UserError::NotRoot("root".into())));
            return assert_eq!(spawned.unwrap_err().kind(), io::ErrorKind::PermissionDenied);
        }
        assert_eq!(
            String::from_utf8(spawned.unwrap().wait_with_output().unwrap().stdout).unwrap(),
            "Uid: 4001 4001 4001 4001 Gid: 4002 4002 4002 4002 Groups: 4002 4003 CapEff: 0000000000000000 /srv/db db db\n"
        );
    }
}
