//! An agent's description of itself: the XML document that `action=metadata` prints.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, PipeReader, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use roxmltree::Node;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::io::retry_on_intr;
use rustix::process::{Pid, PidfdFlags, Signal, kill_process_group, pidfd_open};
use sitegate_host::causes::with_causes;
use sitegate_host::spawn::{SpawnError, base_environment, input, why_not_started};
use sitegate_pacemaker::xml;

use super::action::Action;

/// How long an agent may take to print its metadata. Most are written in Python, which starts slowly on a
/// busy machine.
pub(super) const WITHIN: Duration = Duration::from_secs(10);
/// The largest metadata, in bytes. The largest in version 4.12 has 35 000.
const BYTES_MAX: usize = 1024 * 1024;
/// The most XML elements, attributes and texts in the metadata.
const NODES_MAX: u32 = 50_000;
/// How much of the agent's stderr is kept for the error, in bytes.
const STDERR_BYTES_MAX: usize = 300;

/// The parts of an agent's metadata that sitegate uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Metadata {
    pub(super) parameters: BTreeMap<String, Parameter>,
    pub(super) actions: BTreeSet<String>,
}

/// An option that an agent knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Parameter {
    /// Whether the option must be given: it is required, not deprecated, and has no default.
    pub(super) required: bool,
    /// The value if the option is not given.
    pub(super) default: Option<String>,
    /// The deprecated name of this option.
    pub(super) obsoletes: Option<String>,
}

/// Why an agent's metadata is not available. Each message is a clause that follows the agent's name.
#[derive(Debug, thiserror::Error)]
pub(super) enum MetadataError {
    #[error("{}", with_causes(.0))]
    NotStarted(SpawnError),
    #[error("cannot be queried: {0}")]
    Machine(io::Error),
    #[error("its output cannot be read: {0}")]
    Unreadable(io::Error),
    #[error("returned no metadata: it {0}")]
    Failed(String),
    #[error("returned more than {BYTES_MAX} bytes of metadata")]
    TooLarge,
    #[error("did not return its metadata in time")]
    TimedOut,
    #[error("has a time limit that is out of range")]
    LimitOutOfRange,
    #[error("returned metadata that is not UTF-8")]
    NotUtf8,
    #[error("returned invalid metadata: {0}")]
    Invalid(String),
    #[error("caused a panic while its metadata was read: this is a bug")]
    Panicked,
}

impl Metadata {
    /// Runs `program` for its metadata. Blocks for at most [`WITHIN`], plus the time to kill its processes.
    pub(super) fn ask(program: &Path, within: Duration) -> Result<Self, MetadataError> {
        let printed = output(program, within)?;
        let printed = String::from_utf8(printed).map_err(|_| MetadataError::NotUtf8)?;
        Self::parse(&printed).map_err(MetadataError::Invalid)
    }

    fn parse(text: &str) -> Result<Self, String> {
        let document = xml::document(text, NODES_MAX).map_err(|error| error.to_string())?;
        let root = document.root_element();
        if !root.has_tag_name("resource-agent") {
            return Err(format!("it begins with <{}>", root.tag_name().name()));
        }
        let named = |tag: &'static str| {
            root.descendants()
                .filter(move |node| node.has_tag_name(tag))
                .filter_map(|node| Some((node.attribute("name")?, node)))
        };
        let parameters = named("parameter").map(|(name, node)| (name.to_owned(), parameter(node))).collect();
        let actions = named("action").map(|(name, _)| name.to_owned()).collect();
        Ok(Self { parameters, actions })
    }

    /// All names of the option `name`: its own, the one that it replaces, and the ones that replace it.
    pub(super) fn names<'a>(&'a self, name: &'a str) -> BTreeSet<&'a str> {
        let older = self.parameters.get(name).and_then(|parameter| parameter.obsoletes.as_deref());
        let newer =
            self.parameters.iter().filter(|(_, parameter)| parameter.obsoletes.as_deref() == Some(name));
        [name].into_iter().chain(older).chain(newer.map(|(name, _)| name.as_str())).collect()
    }
}

fn parameter(node: Node<'_, '_>) -> Parameter {
    let is = |attribute: &str| node.attribute(attribute) == Some("1");
    let content = node.children().find(|child| child.has_tag_name("content"));
    let default = content.and_then(|content| content.attribute("default")).map(str::to_owned);
    Parameter {
        required: is("required") && !is("deprecated") && default.is_none(),
        default,
        obsoletes: node.attribute("obsoletes").map(str::to_owned),
    }
}

/// The stdout of `program` for the action `metadata`.
fn output(program: &Path, within: Duration) -> Result<Vec<u8>, MetadataError> {
    let until = Instant::now() + within;
    let machine = MetadataError::Machine;
    let (mut stdout, for_stdout) = io::pipe().map_err(machine)?;
    let (mut stderr, for_stderr) = io::pipe().map_err(machine)?;
    let mut command = Command::new(program);
    command.env_clear().envs(base_environment()).process_group(0);
    let asked = format!("action={}\n", Action::Metadata);
    command.stdin(input(asked.as_bytes()).map_err(machine)?).stdout(for_stdout).stderr(for_stderr);
    let mut child =
        command.spawn().map_err(|error| MetadataError::NotStarted(why_not_started(program, error)))?;
    // The command holds the pipes' write ends, which would keep reads from ever ending.
    drop(command);
    let printed = listen(&child, &mut stdout, &mut stderr, until);
    let status = end(&mut child).map_err(machine)?;
    let (printed, wrong) = printed?;
    if status.success() { Ok(printed) } else { Err(MetadataError::Failed(how(status, &wrong))) }
}

fn how(status: ExitStatus, wrong: &[u8]) -> String {
    let wrong = String::from_utf8_lossy(wrong).replace(char::is_control, " ");
    let end = status
        .code()
        .map_or_else(|| format!("ended with {status}"), |code| format!("exited with code {code}"));
    if wrong.trim().is_empty() { end } else { format!("{end}; output: {}", wrong.trim()) }
}

/// Reads until the agent has exited, even if another process still holds its pipes. Returns its stdout and
/// the end of its stderr.
fn listen(
    child: &Child,
    stdout: &mut PipeReader,
    stderr: &mut PipeReader,
    until: Instant,
) -> Result<(Vec<u8>, Vec<u8>), MetadataError> {
    let machine = MetadataError::Unreadable;
    let ended = pidfd(child).map_err(machine)?;
    for pipe in [stdout.as_fd(), stderr.as_fd()] {
        fcntl_setfl(pipe, OFlags::NONBLOCK).map_err(|error| machine(error.into()))?;
    }
    let mut printed = Vec::new();
    let mut wrong = Vec::new();
    let mut is_over = false;
    let mut open = [true; 2];
    loop {
        open[0] = open[0] && take(stdout, &mut printed).map_err(machine)?;
        open[1] = open[1] && take(stderr, &mut wrong).map_err(machine)?;
        wrong.drain(..wrong.len().saturating_sub(STDERR_BYTES_MAX));
        if printed.len() > BYTES_MAX {
            return Err(MetadataError::TooLarge);
        }
        if is_over {
            return Ok((printed, wrong));
        }
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(MetadataError::TimedOut);
        }
        let mut fds = vec![PollFd::new(&ended, PollFlags::IN)];
        fds.extend(open[0].then(|| PollFd::new(&*stdout, PollFlags::IN)));
        fds.extend(open[1].then(|| PollFd::new(&*stderr, PollFlags::IN)));
        let left = Timespec::try_from(left).map_err(|_| MetadataError::LimitOutOfRange)?;
        retry_on_intr(|| poll(&mut fds, Some(&left))).map_err(|error| machine(error.into()))?;
        // After the exit, one more round reads the remaining output.
        is_over = !fds[0].revents().is_empty();
    }
}

/// Reads a bounded piece of the available output. Returns false at the end of the pipe.
fn take(pipe: &mut PipeReader, to: &mut Vec<u8>) -> io::Result<bool> {
    let mut buffer = [0_u8; 8192];
    for _ in 0..16 {
        match pipe.read(&mut buffer) {
            Ok(0) => return Ok(false),
            Ok(count) => to.extend_from_slice(&buffer[..count]),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(true),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

fn pid(child: &Child) -> io::Result<Pid> {
    let raw = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
    raw.ok_or_else(|| io::Error::other("a process id out of range"))
}

fn pidfd(child: &Child) -> io::Result<OwnedFd> {
    Ok(pidfd_open(pid(child)?, PidfdFlags::empty())?)
}

/// Kills the agent and the rest of its process group, and reaps it.
fn end(child: &mut Child) -> io::Result<ExitStatus> {
    // The child is not reaped yet, so the group's id is still its own. An empty group is no error.
    let _ = kill_process_group(pid(child)?, Signal::KILL);
    child.wait()
}

#[cfg(test)]
mod tests;
