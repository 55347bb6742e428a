//! Work as the server's system user.
//!
//! That user can put anything into the data directory, such as a link to a file of root's, so root does not
//! open files there.

use std::io;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Gid, Pid, Signal, Uid, geteuid, kill_process_group};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};
use sitegate_host::spawn::base_environment;
use sitegate_host::user::User;
use std::os::unix::process::CommandExt;

use crate::error::{Error, Result};

#[derive(Clone, Debug)]
pub(crate) struct Owner(pub(crate) User);

impl Owner {
    pub(crate) fn find(name: &str) -> Result<Self> {
        User::find(name).map(Self).map_err(|error| Error::Blocked(error.to_string()))
    }

    /// Runs `work` on a thread that has only the owner's rights. A Unix socket that it connects passes peer
    /// authentication.
    pub(crate) fn act<T: Send>(&self, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        let uid = Uid::from_raw(self.0.uid);
        let gid = Gid::from_raw(self.0.gid);
        if geteuid() == uid {
            return work();
        }
        let as_owner = || {
            set_thread_groups(&self.0.groups.iter().map(|gid| Gid::from_raw(*gid)).collect::<Vec<_>>())?;
            set_thread_res_gid(gid, gid, gid)?;
            // With the owner's real id, the owner could signal this process through the thread.
            set_thread_res_uid(None::<Uid>, uid, None::<Uid>)?;
            work()
        };
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().spawn_scoped(scope, as_owner)?;
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    /// A command in a process group of its own, without any variable that would redirect a PostgreSQL
    /// program.
    pub(crate) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.env_clear().envs(base_environment());
        command.current_dir("/").stdin(Stdio::null()).process_group(0);
        command
    }

    fn spawn(&self, command: &mut Command) -> Result<Child> {
        let spawned = self.0.spawn(command);
        spawned.map_err(Error::file("run", command.get_program().as_ref()))
    }

    /// Starts a program that may outlive this process. A postmaster that is not reaped blocks the next one.
    pub(crate) fn detach(&self, command: &mut Command) -> Result<()> {
        let mut child = self.spawn(command)?;
        let reaper = std::thread::Builder::new().spawn(move || child.wait());
        reaper.map(drop).map_err(Error::file("wait for", command.get_program().as_ref()))
    }

    /// Runs `command` to its end, in the C locale, and returns its standard output. Errors call it `program`.
    pub(crate) async fn output(
        &self,
        program: &'static str,
        mut command: Command,
        within: Duration,
    ) -> Result<String> {
        command.env("LC_ALL", "C").stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = self.spawn(&mut command)?;
        let group = Pid::from_child(&child);
        let waiting = tokio::task::spawn_blocking(|| child.wait_with_output());
        let Ok(ended) = tokio::time::timeout(within, waiting).await else {
            // This fails only if the process has just ended.
            let _ = kill_process_group(group, Signal::KILL);
            return Err(Error::Silent(program));
        };
        let output =
            ended.map_err(io::Error::other).flatten().map_err(Error::file("wait for", program.as_ref()))?;
        if !output.status.success() {
            let text = String::from_utf8_lossy(&output.stderr);
            let output = if text.trim().is_empty() { output.status.to_string() } else { text.into_owned() };
            return Err(Error::Program { program, output });
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}
