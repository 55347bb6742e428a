//! Runs the command of `[notify]`.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use sitegate_api::Event;
use sitegate_host::output::Collector;
use sitegate_host::program::Ended;
use sitegate_host::spawn::{Running, SpawnError, base_environment, input};
use sitegate_host::text::one_line;
use tokio::net::unix::pipe;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// How long output is read after the command has ended.
const OUTPUT_AFTER_END: Duration = Duration::from_millis(100);

/// The command did not exit with 0. Its output may hold secrets, so it goes only to this host's log.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct CommandError(Ended);

/// The environment of the command. Variables that do not apply to `event` are empty.
pub(super) fn variables(event: &Event, formation: &str, sender: &str) -> BTreeMap<String, String> {
    let transfer = event.transfer.as_ref();
    let problem = event.problem.as_ref();
    let own = [
        ("FORMATION", Some(formation)),
        ("SENDER", Some(sender)),
        ("EVENT_ID", Some(&event.id)),
        ("EVENT", Some(event.kind.as_str())),
        ("TEXT", Some(&event.text)),
        ("TICKET", event.ticket.as_deref()),
        ("MEMBER", event.member.as_deref()),
        ("FROM", transfer.and_then(|transfer| transfer.from.as_deref())),
        ("TO", transfer.and_then(|transfer| transfer.to.as_deref())),
        ("PROBLEM", problem.map(|problem| problem.id.as_str())),
        ("SEVERITY", problem.map(|problem| problem.severity.as_str())),
    ];
    let own = own
        .map(|(name, value)| (format!("SITEGATE_{name}"), one_line(value.unwrap_or_default()).into_owned()));
    base_environment().into_iter().chain(own).collect()
}

/// Runs `command` without a shell, with `json` on its standard input. Kills its process group after `within`.
pub(super) async fn run(
    command: &[String],
    variables: BTreeMap<String, String>,
    json: Vec<u8>,
    within: Duration,
) -> Result<(), CommandError> {
    let argv: Vec<OsString> = command.iter().map(Into::into).collect();
    // Starting a program from a hanging file system blocks.
    let started = spawn_blocking(move || start(&argv, variables, &json)).await;
    let started = started.map_err(|error| CommandError(Ended::Lost(io::Error::other(error))))?;
    let (running, mut reader) = started.map_err(|error| CommandError(error.into()))?;
    let mut output = Collector::new("-", &command[0]);
    let until_end = async {
        tokio::select! {
            ended = running.ended() => ended,
            ended = async { output.drain(&mut reader).await; running.ended().await } => ended,
        }
    };
    let ended = match timeout(within, until_end).await {
        // The command's remaining processes are not killed: one may be a mailer that is still delivering.
        Ok(Ok(())) => running.reap().map_or_else(Ended::Lost, Ended::from),
        other => {
            running.kill_group();
            tokio::spawn(running.reap_when_ended());
            other.ok().and_then(Result::err).map_or(Ended::TimedOut(within), Ended::Lost)
        }
    };
    let _ = timeout(OUTPUT_AFTER_END, output.drain(&mut reader)).await;
    drop(output.finish());
    if matches!(ended, Ended::Exited(0)) { Ok(()) } else { Err(CommandError(ended)) }
}

fn start(
    argv: &[OsString],
    variables: BTreeMap<String, String>,
    json: &[u8],
) -> Result<(Running, pipe::Receiver), SpawnError> {
    let program = PathBuf::from(&argv[0]);
    let machine = |source| SpawnError::Machine { program: program.clone(), source };
    let (reader, stdout) = io::pipe().map_err(machine)?;
    let stdin = input(json).map_err(machine)?;
    let stderr = stdout.try_clone().map_err(machine)?;
    let reader = pipe::Receiver::from_owned_fd(reader.into()).map_err(machine)?;
    Ok((Running::spawn(&program, argv, variables, stdin, stdout.into(), stderr.into())?, reader))
}
