//! Programs that the daemon runs for a back end: contained, limited in time, and with their output logged.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::pin::Pin;
use std::process::Stdio;
use std::time::Duration;
use std::{fmt, io};

use sitegate_fence_client::site::Predecessor;
use sitegate_fence_client::wire::{Deadline, Name, Reason, Token};
use sitegate_host::process::Stat;
use sitegate_host::spawn;
use tokio::sync::oneshot;

mod adopt;
mod exit;
mod role;

pub use adopt::AdoptError;
pub use exit::{Abort, Exited, ProgramError};
pub use role::{ANNOUNCE, CATCH_UP, CHECK_PREFIX, LEVEL_PREFIX, MONITOR, Role};

/// The path of the running program, which stays valid when an upgrade has replaced its file.
pub const OWN_PROGRAM: &str = "/proc/self/exe";

/// Work that borrows nothing, so that it can run in a task of its own.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Runs programs in the daemon's containment.
pub trait Runner: fmt::Debug + Send + Sync {
    /// Runs a program to its end or its limit, or until `cancel` is sent or dropped. Nothing of it is left
    /// afterwards, except what a successful `start` has started. The future must be run to its end, because
    /// it does the killing.
    fn run(&self, run: Run, cancel: oneshot::Receiver<()>) -> BoxFuture<Result<Exited, ProgramError>>;

    /// Takes the process that `pid_file` names into the containment of `resource`, with all its descendants,
    /// and returns their number. After a success, the fence that ends `token` kills them. After an error, a
    /// fence may kill some of them.
    fn adopt(&self, resource: Name, token: Token, pid_file: PathBuf) -> BoxFuture<Result<usize, AdoptError>>;

    /// The living processes that programs of `resource` have started, with their keepers.
    fn processes(&self, resource: &Name) -> BoxFuture<io::Result<Vec<Stat>>>;
}

/// One run of a program.
#[derive(Clone, Debug)]
pub struct Run {
    /// The resource that the program runs for.
    pub resource: Name,
    /// The token that the program runs under.
    pub token: Token,
    /// The program's role.
    pub role: Role,
    /// Program and arguments.
    pub command: Vec<String>,
    /// The name or id of the user that it runs as; `None` for the daemon's own.
    pub user: Option<String>,
    /// The program's standard input, and its own variables.
    pub input: Input,
    /// The program's name in the log.
    pub shown: String,
    /// The program's time limit.
    pub within: Duration,
    /// The variables that sitegate sets for it.
    pub environment: Environment,
}

/// A program's standard input, and extra variables for its environment. Both may hold secrets, and are never
/// shown.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Input {
    bytes: Vec<u8>,
    variables: BTreeMap<String, String>,
}

impl Input {
    /// An input with these bytes and variables. The variables cannot override those that sitegate sets for
    /// every program.
    #[must_use]
    pub fn new(bytes: Vec<u8>, variables: BTreeMap<String, String>) -> Self {
        Self { bytes, variables }
    }

    /// Whether the program reads anything on stdin.
    #[must_use]
    pub fn has_bytes(&self) -> bool {
        !self.bytes.is_empty()
    }

    /// The extra variables.
    #[must_use]
    pub fn variables(&self) -> &BTreeMap<String, String> {
        &self.variables
    }

    /// The program's standard input.
    pub fn stdin(&self) -> io::Result<Stdio> {
        if self.bytes.is_empty() { Ok(Stdio::null()) } else { spawn::input(&self.bytes) }
    }
}

impl fmt::Debug for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Input({} bytes)", self.bytes.len())
    }
}

/// The values in a program's environment, beside the resource and the token.
#[derive(Clone, Debug)]
pub struct Environment {
    /// The site, if it is known: `SITEGATE_SITE`.
    pub site: Option<Name>,
    /// Why the program is run: `SITEGATE_REASON`.
    pub reason: Reason,
    /// `SITEGATE_DEADLINE`: the lease's deadline for `start` and `stop`, and its own limit for a level.
    pub deadline: Deadline,
    /// For `start`: the previous holder, with empty fields if it is not known.
    pub predecessor: Option<Predecessor>,
}
