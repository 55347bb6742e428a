//! The daemons as supervised processes. A daemon that exits with an error is restarted, as with systemd's
//! `Restart=on-failure`. One that was killed stays down, as if its machine had failed.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::Signal;
use sitegate_host::process::{self, Process};
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::directory::{MEMBERS, RootDirectory, SITES};
use crate::processes::{MARK, mark_of, send};
use crate::timeline::Timeline;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// A daemon program of the playground.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Program {
    Sitegated,
    Fenced,
    Arbitrator,
    Replica,
}

impl Program {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Sitegated => "sitegated",
            Self::Fenced => "sitegate-fenced",
            Self::Arbitrator => "sitegate-arbitrator",
            Self::Replica => "sitegate-replica",
        }
    }

    fn configuration(self, directory: &Path) -> PathBuf {
        match self {
            Self::Sitegated | Self::Arbitrator | Self::Replica => directory.to_owned(),
            Self::Fenced => directory.join("fenced.toml"),
        }
    }
}

/// The delay before a failed daemon is restarted, like systemd's `RestartSec`.
const RESTART_AFTER: Duration = Duration::from_millis(100);
/// The most restarts of a daemon that keeps failing.
const RESTARTS_MAX: usize = 20;

/// The most attempts to kill a daemon, which take 5 s in all.
const KILLS_MAX: usize = 50;

/// One daemon, running or not.
#[derive(Debug)]
pub(crate) struct Daemon {
    pub(crate) member: &'static str,
    pub(crate) program: Program,
    command: CommandLine,
    timeline: Timeline,
    running: watch::Sender<Option<Process>>,
    supervisor: Option<JoinHandle<()>>,
}

/// A daemon's command line.
#[derive(Clone, Debug)]
struct CommandLine {
    /// The program, with any wrapper and arguments.
    words: Vec<OsString>,
    configuration: PathBuf,
    mark: PathBuf,
    log: PathBuf,
    /// The PID file, for users with a second terminal.
    pid_file: PathBuf,
}

/// The playground's daemons. The fence daemons come first, since the site daemons connect to them.
pub(crate) fn daemons_of(root: &RootDirectory, timeline: &Timeline) -> Result<Vec<Daemon>, Failure> {
    let fenced = SITES.iter().map(|site| (*site, Program::Fenced));
    let members = MEMBERS.iter().map(|member| {
        (*member, if SITES.contains(member) { Program::Sitegated } else { Program::Arbitrator })
    });
    let agents = SITES.iter().filter(|_| root.is_apart()).map(|site| (*site, Program::Replica));
    fenced
        .chain(members)
        .chain(agents)
        .map(|(member, program)| Daemon::new(root, member, program, timeline))
        .collect()
}

/// The path of `program`, beside this executable.
fn binary(root: &RootDirectory, program: Program) -> Result<PathBuf, Failure> {
    let binary = root.program().with_file_name(program.name());
    if binary.is_file() {
        return Ok(binary);
    }
    Err(Failure::new(Exit::Failed, format!("cannot find {}", binary.display()))
        .hint("run `cargo xtask playground`, or build all programs with `cargo build --release --workspace`"))
}

impl Daemon {
    fn new(
        root: &RootDirectory,
        member: &'static str,
        program: Program,
        timeline: &Timeline,
    ) -> Result<Self, Failure> {
        let directory = root.of(member);
        let mut words = Vec::from_iter(root.enter(member).into_iter().map(OsString::from));
        words.push(binary(root, program)?.into());
        words.extend((program == Program::Replica).then(|| "agent".into()));
        let command = CommandLine {
            words,
            configuration: program.configuration(&directory),
            mark: mark_of(root.path(), member),
            log: directory.join(format!("{}.log", program.name())),
            pid_file: directory.join(format!("{}.pid", program.name())),
        };
        let running = watch::Sender::new(None);
        Ok(Self { member, program, command, timeline: timeline.clone(), running, supervisor: None })
    }

    /// Starts the daemon under a supervisor.
    pub(crate) fn start(&mut self) -> io::Result<()> {
        let (child, process) = self.command.spawn()?;
        self.running.send_replace(Some(process));
        let supervision = Supervision {
            name: format!("{}: {}", self.member, self.program.name()),
            command: self.command.clone(),
            timeline: self.timeline.clone(),
            running: self.running.clone(),
        };
        self.supervisor = Some(tokio::spawn(supervision.run(child)));
        Ok(())
    }

    /// The daemon's process, if it is running.
    pub(crate) fn process(&self) -> Option<Process> {
        *self.running.borrow()
    }

    /// Sends a signal to the daemon, if it is running.
    pub(crate) fn signal(&self, signal: Signal) -> io::Result<()> {
        self.process().map_or(Ok(()), |process| send(process, signal))
    }

    /// Kills the daemon until its supervisor gives up, since a restart may be in progress.
    pub(crate) async fn abandon(&mut self) -> io::Result<()> {
        let Some(mut supervisor) = self.supervisor.take() else { return Ok(()) };
        for _ in 0..KILLS_MAX {
            self.signal(Signal::KILL)?;
            if timeout(RESTART_AFTER, &mut supervisor).await.is_ok() {
                return Ok(());
            }
        }
        Err(io::Error::other(format!("{}: {} cannot be killed", self.member, self.program.name())))
    }

    /// Waits until the daemon has exited and will not be restarted.
    pub(crate) async fn ended(&mut self) {
        if let Some(supervisor) = self.supervisor.take() {
            // An aborted or panicked supervisor has ended too.
            let _ = supervisor.await;
        }
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        if let Some(supervisor) = self.supervisor.take() {
            // Aborting the supervisor kills the child.
            supervisor.abort();
        }
    }
}

impl CommandLine {
    fn spawn(&self) -> io::Result<(Child, Process)> {
        let log = self.open_log()?;
        let mut command = Command::new(&self.words[0]);
        command.args(&self.words[1..]).arg("--config").arg(&self.configuration).env(MARK, &self.mark);
        // The daemons must not inherit the playground's own variables about services and members.
        for variable in ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID", "LISTEN_FDS", "LISTEN_PID"] {
            command.env_remove(variable);
        }
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        // A separate process group keeps the terminal's Ctrl-C from the daemons.
        command.process_group(0).kill_on_drop(true);
        let child = command.spawn()?;
        let pid = child.id().and_then(|pid| i32::try_from(pid).ok());
        let process = pid.and_then(process::stat).map(|stat| stat.process);
        let process = process.ok_or_else(|| io::Error::other("the daemon exited immediately"))?;
        std::fs::write(&self.pid_file, format!("{}\n", process.pid))?;
        Ok((child, process))
    }

    fn open_log(&self) -> io::Result<File> {
        OpenOptions::new().append(true).create(true).open(&self.log)
    }
}

struct Supervision {
    name: String,
    command: CommandLine,
    timeline: Timeline,
    running: watch::Sender<Option<Process>>,
}

impl Supervision {
    async fn run(self, mut child: Child) {
        for _ in 0..RESTARTS_MAX {
            let status = child.wait().await;
            self.running.send_replace(None);
            let failed = match status {
                Ok(status) => {
                    self.timeline.note(&format!("{} {}", self.name, how(status)));
                    status.code().is_some_and(|code| code != 0)
                }
                Err(error) => {
                    self.timeline.note(&format!("{}: cannot wait for the process: {error}", self.name));
                    false
                }
            };
            if !failed {
                return;
            }
            tokio::time::sleep(RESTART_AFTER).await;
            match self.command.spawn() {
                Ok((next, process)) => {
                    self.timeline.note(&format!("{} was restarted by its supervisor", self.name));
                    self.running.send_replace(Some(process));
                    child = next;
                }
                Err(error) => {
                    self.timeline.note(&format!("{} cannot be restarted: {error}", self.name));
                    return;
                }
            }
        }
        self.timeline.note(&format!("{} was restarted {RESTARTS_MAX} times; giving up", self.name));
    }
}

fn how(status: ExitStatus) -> String {
    use std::os::unix::process::ExitStatusExt;
    match (status.code(), status.signal()) {
        (Some(0), _) => "exited".to_owned(),
        (Some(code), _) => format!("failed with exit code {code}"),
        (None, Some(signal)) => format!("was killed by signal {signal}"),
        (None, None) => status.to_string(),
    }
}
