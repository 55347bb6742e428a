//! Keeps the WAL archive out of a promotion and a move, for which it may be slow or lost.
//!
//! A line is added to postgresql.auto.conf, where it overrides the operator's, and a reload undoes it. Recovery
//! waits for a `restore_command` without a limit, and fails if that is killed. So one that hangs needs a restart.

use std::time::Duration;

use tokio::time::sleep;

use crate::error::Result;
use crate::processes;
use crate::server::{AUTO_CONF, Server};

/// Every added line contains this text.
pub(crate) const COMMAND: &str = "exit 1 # sitegate bypasses an archive that hangs";
/// How long one run of `restore_command` may hold up a promotion or a start.
pub(crate) const HANGS_AFTER: Duration = Duration::from_secs(3);
/// How long recovery usually needs from the end of a request to the reload. If it is later, the promotion is slower.
const RELOADS_WITHIN: Duration = Duration::from_millis(50);
const SHUTDOWN_WITHIN: Duration = Duration::from_secs(10);

/// How long the `restore_command` that is running has taken.
pub(crate) fn restoring_for(server: &Server) -> Result<Option<Duration>> {
    Ok(processes::command_of(server.data_dir(), "startup")?.map(processes::age))
}

pub(crate) fn is_on(server: &Server) -> Result<bool> {
    Ok(server.read(AUTO_CONF)?.contains(COMMAND))
}

/// Makes a standby find nothing in the archive from its next request on. Call it with the lock.
pub(crate) fn skip_restores(server: &Server) -> Result<()> {
    if server.read(AUTO_CONF)?.contains(&restore_line()) {
        Ok(())
    } else {
        replace(server, Some(&restore_line()))
    }
}

/// Waits for a request that has begun before the bypass. Recovery takes a reload up only between two requests, and
/// no more once it has seen a promotion.
pub(crate) async fn await_effect(server: &Server) -> Result<()> {
    if is_on(server)? && restoring_for(server)?.is_some() {
        while restoring_for(server)?.is_some() {
            sleep(RELOADS_WITHIN).await;
        }
        sleep(RELOADS_WITHIN).await;
    }
    Ok(())
}

/// Makes a primary keep its next WAL files for the server that follows it. Call it with the lock.
pub(crate) fn skip_archiving(server: &Server) -> Result<()> {
    // The archiver would repeat a command that fails, with pauses.
    replace(server, Some(&format!("archive_command = '' # {COMMAND}")))
}

/// Restarts the standby without the archive, and without an upstream. Call it with the lock.
pub(crate) async fn restart(server: &Server) -> Result<()> {
    server.shut_down(SHUTDOWN_WITHIN).await?;
    replace(server, Some(&restore_line()))?;
    server.start_standby("", None, &server.inherited_limits().await?).await
}

/// Ends the bypass, if there is one. Call it with the lock.
pub(crate) fn end(server: &Server) -> Result<()> {
    if is_on(server)? { replace(server, None) } else { Ok(()) }
}

fn restore_line() -> String {
    format!("restore_command = '{COMMAND}'")
}

fn replace(server: &Server, line: Option<&str>) -> Result<()> {
    let text = server.read(AUTO_CONF)?;
    let lines = text.lines().filter(|line| !line.contains(COMMAND)).chain(line);
    server.write(AUTO_CONF, &String::from_iter(lines.flat_map(|line| [line, "\n"])))?;
    server.reload()
}
