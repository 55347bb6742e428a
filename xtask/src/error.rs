//! Why a routine failed.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("cannot {verb} {}: {source}", path.display())]
    Io { verb: &'static str, path: PathBuf, source: io::Error },
    #[error("{step} failed: {status}")]
    Failed { step: &'static str, status: ExitStatus },
    #[error("{} is not in a target directory", .0.display())]
    NoTargetDirectory(PathBuf),
    /// Each package with the dependencies that it must not have.
    #[error("{}", forbidden(.0))]
    ForbiddenDependencies(Vec<(&'static str, Vec<String>)>),
    #[error("there is no target `{name}`; there are {}", known.join(", "))]
    UnknownTarget { name: String, known: Vec<String> },
    #[error("fuzzing found failures in {}", .0.join(", "))]
    FuzzFailures(Vec<String>),
    #[error("there is no planted bug `{0}`; without a name all are planted")]
    UnknownMutant(String),
    #[error("an invariant is violated although no bug is planted:\n{0}")]
    ViolationWithoutMutant(String),
    #[error("the test {0} fails although no bug is planted")]
    FailureWithoutMutant(String),
    #[error("not killed: {}", .0.join(", "))]
    Survivors(Vec<String>),
}

impl Error {
    /// An adapter for `map_err` after a failed file operation.
    pub(crate) fn io(verb: &'static str, path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Io { verb, path: path.to_owned(), source }
    }

    pub(crate) fn cannot_run(command: &Command, source: io::Error) -> Self {
        Self::Io { verb: "run", path: command.get_program().into(), source }
    }
}

fn forbidden(found: &[(&str, Vec<String>)]) -> String {
    let sentence =
        |(package, names): &(&str, Vec<String>)| format!("{package} must not depend on {}", names.join(", "));
    found.iter().map(sentence).collect::<Vec<_>>().join("; ")
}
