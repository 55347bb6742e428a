//! The parts of `main` that `sitegate-postgres` and `sitegate-replica` share.

use std::fmt::Display;
use std::path::Path;
use std::process::ExitCode;

use sitegate_backend::{CRASHED, ENDED, Facts, NOT_RUNNING};
use sitegate_config::directory_of;
use sitegate_host::log::{self, Log, LogFormat};
use sitegate_host::text::one_line;
use sitegate_host::{errln, outln};

use crate::error::Error;
use crate::service::{self, Tended};

/// The answer of a hook, with a line for the log.
#[derive(Debug)]
pub enum Answer {
    /// The hook has succeeded.
    Yes(String),
    /// The facts for the comparison of the sites.
    Facts(Facts),
    /// No primary runs.
    NotRunning(String),
    /// The primary has no process left.
    Ended(String),
    /// The primary has crashed, and a failover would lose commits that a restart keeps.
    Crashed(String),
}

/// Runs `work` as root, prints its answer, and returns the exit code for the back end.
pub fn answer<E: Display>(program: &str, work: impl Future<Output = Result<Answer, E>>) -> ExitCode {
    let answer = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(_) if !rustix::process::geteuid().is_root() => Err(format!("{program} must run as root")),
        Ok(runtime) => {
            let answer = runtime.block_on(work);
            // A program that has overrun may still be waited for.
            runtime.shutdown_background();
            answer.map_err(|error| error.to_string())
        }
        Err(error) => Err(format!("cannot start: {error}")),
    };
    let (text, code) = match answer {
        Ok(Answer::Yes(text)) => (text, 0),
        Ok(Answer::Facts(facts)) => {
            outln!("{}", serde_json::json!(facts));
            return ExitCode::SUCCESS;
        }
        Ok(Answer::NotRunning(text)) => (text, NOT_RUNNING),
        Ok(Answer::Ended(text)) => (text, ENDED),
        Ok(Answer::Crashed(text)) => (text, CRASHED),
        Err(why) => {
            errln!("{}", one_line(&why));
            return ExitCode::FAILURE;
        }
    };
    if !text.is_empty() {
        outln!("{}", one_line(&text));
    }
    code.into()
}

/// Runs the agent for the configuration at `path`, with a log.
pub async fn agent<T: Tended>(path: &Path) -> Result<Answer, T::Error> {
    let log = Log { format: LogFormat::default(), filter: "info".to_owned() };
    let logging =
        log::start(&log).map_err(|error| Error::Blocked(format!("cannot start logging: {error}")))?;
    let ended = service::run::<T>(directory_of(path)).await;
    logging.flush();
    ended.map(|()| Answer::Yes("the agent has stopped; its servers keep running".to_owned()))
}
