//! The start and the exit that both programs share.

use std::error::Error;
use std::process::ExitCode;

use clap::Parser;
use sitegate_host::causes::with_causes;
use sitegate_host::errln;
use sitegate_host::log::{self, Log, LogFormat};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Why a program ends. It is only ever printed.
pub(crate) type Fatal = Box<dyn Error + Send + Sync>;

/// Ends a `status` hook with the code for a service that does not run.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct NotRunning(pub(crate) &'static str);

/// Parses the command line, and runs `work` with a log and a runtime.
pub(crate) fn main<A: Parser>(
    version: &'static str,
    work: impl AsyncFnOnce(A) -> Result<(), Fatal>,
) -> ExitCode {
    let matches = A::command().version(version).get_matches();
    let arguments = A::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let run = || {
        let logging = log::start(&Log { format: LogFormat::default(), filter: "info,kube=warn".to_owned() })?;
        let ended =
            tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work(arguments));
        logging.flush();
        ended
    };
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            errln!("error: {}", with_causes(&*error));
            if error.is::<NotRunning>() { ExitCode::from(3) } else { ExitCode::FAILURE }
        }
    }
}

/// Listens for SIGTERM, which the first process of a container otherwise ignores.
pub(crate) fn termination() -> Result<Signal, Fatal> {
    Ok(signal(SignalKind::terminate())?)
}
