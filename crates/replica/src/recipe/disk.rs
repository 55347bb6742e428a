//! Finds out whether the primary's disk completes writes, whatever the product is.
//!
//! A thread of the agent writes the identifier of the data set over itself. A hook could not do that, because a
//! process that waits for a disk cannot end. The thread holds a lock while it waits.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

use rustix::fs::OFlags;
use rustix::io::Errno;
use sitegate_host::clock::boot_ns;

use super::server::{IDENTIFIER, Server};
use crate::error::{Error, Result};
use crate::files;

const LOCK: &str = "probe.lock";
/// The file with the time at which the running probe has begun, in nanoseconds of the boot clock.
const BEGAN: &str = "probe";
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// More than the length of an identifier.
const IDENTIFIER_BYTES_MAX: u64 = 64;

/// Begins a probe, unless one is running.
pub(super) async fn probe(server: &Server) -> Result<()> {
    let Ok(lock) = files::lock(&server.runtime.join(LOCK), Duration::ZERO).await else { return Ok(()) };
    let began = server.runtime.join(BEGAN);
    let identifier = server.directory.join(IDENTIFIER);
    files::write(&began, &boot_ns())?;
    let work = move || {
        // Any other error, such as a missing file, says nothing about the disk.
        let is_broken = |error| matches!(Errno::from_io_error(&error), Some(Errno::IO | Errno::ROFS));
        while rewrite(&identifier).is_err_and(is_broken) {
            std::thread::sleep(RETRY_AFTER);
        }
        let _ = files::remove(&began);
        drop(lock);
    };
    std::thread::Builder::new().spawn(work).map(drop).map_err(Error::file("probe", &server.directory))
}

/// How long the running probe has waited for the disk.
pub(super) async fn waited(server: &Server) -> Duration {
    let Ok(Some(began)) = files::read::<u64>(&server.runtime.join(BEGAN)) else { return Duration::ZERO };
    // An agent that was killed has left the time behind, and no lock.
    match files::lock(&server.runtime.join(LOCK), Duration::ZERO).await {
        Err(Error::Blocked(_)) => Duration::from_nanos(boot_ns().saturating_sub(began)),
        _ => Duration::ZERO,
    }
}

/// Whether the disk has completed no write for `standby-timeout`.
pub(super) async fn is_stuck(server: &Server) -> bool {
    waited(server).await > server.options.standby_timeout
}

fn rewrite(path: &Path) -> io::Result<()> {
    // The directory may belong to the product's user, who could put a link there.
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    let file = File::options().read(true).write(true).custom_flags(flags).open(path)?;
    let mut bytes = Vec::new();
    (&file).take(IDENTIFIER_BYTES_MAX).read_to_end(&mut bytes)?;
    file.write_all_at(&bytes, 0)?;
    file.sync_data()
}
