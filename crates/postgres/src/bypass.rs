//! Gets a standby past a `restore_command` that hangs, as it does when the archive's host is lost.
//!
//! Recovery waits for that command without a limit, and fails if it is killed. So the server is restarted
//! with a command that finds nothing. The line is added to postgresql.auto.conf, where it overrides the
//! operator's and a reload undoes it.

use std::fs;
use std::time::Duration;

use rustix::param::clock_ticks_per_second;
use sitegate_host::clock::boot_ns;
use sitegate_host::process;

use crate::error::{Error, Result};
use crate::processes;
use crate::server::{AUTO_CONF, Server};

pub(crate) const COMMAND: &str = "exit 1 # sitegate bypasses an archive that hangs";
/// How long one run of `restore_command` may hold up a promotion or a start.
pub(crate) const HANGS_AFTER: Duration = Duration::from_secs(3);
const SHUTDOWN_WITHIN: Duration = Duration::from_secs(10);

/// How long the `restore_command` that is running has taken.
pub(crate) fn restoring_for(server: &Server) -> Result<Option<Duration>> {
    let is_startup = |pid: &i32| {
        let title = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        title.split(|byte| matches!(byte, b' ' | 0)).take(3).any(|word| word == b"startup")
    };
    let Some(startup) = processes::of(server.data_dir())?.iter().map(|it| it.pid).find(is_startup) else {
        return Ok(None);
    };
    let all = process::all().map_err(Error::file("read", "/proc".as_ref()))?;
    let started = all.iter().find(|stat| stat.parent == startup).map(|stat| stat.process.started);
    let age = |ticks| {
        Duration::from_nanos(boot_ns())
            .saturating_sub(Duration::from_millis(ticks * 1000 / clock_ticks_per_second()))
    };
    Ok(started.map(age))
}

pub(crate) fn is_on(server: &Server) -> Result<bool> {
    Ok(server.read(AUTO_CONF)?.contains(COMMAND))
}

/// Restarts the standby without the archive, and without an upstream. Call it with the lock.
pub(crate) async fn begin(server: &Server) -> Result<()> {
    server.shut_down(SHUTDOWN_WITHIN).await?;
    let text = without(&server.read(AUTO_CONF)?);
    server.write(AUTO_CONF, &format!("{text}restore_command = '{COMMAND}'\n"))?;
    server.start_standby("", None, &server.inherited_limits().await?).await
}

/// Ends the bypass, if there is one. Call it with the lock.
pub(crate) fn end(server: &Server) -> Result<()> {
    if is_on(server)? {
        server.write(AUTO_CONF, &without(&server.read(AUTO_CONF)?))?;
        server.reload()?;
    }
    Ok(())
}

fn without(text: &str) -> String {
    text.lines().filter(|line| !line.contains(COMMAND)).flat_map(|line| [line, "\n"]).collect()
}
