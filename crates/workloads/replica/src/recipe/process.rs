//! A verb's processes, and their output.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};

use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::Child;

/// How much of the end of a verb's output is read, in bytes.
const OUTPUT_BYTES_MAX: u64 = 4 << 20;

/// A verb's exit code, unless it was killed, and its standard output and error.
pub(super) type Exit = (Option<i32>, String, String);

/// A file for a verb's output. Unlike a pipe, it holds nothing up if a server inherits it.
pub(super) fn in_memory() -> io::Result<File> {
    Ok(memfd_create("output", MemfdFlags::CLOEXEC)?.into())
}

/// The end of what a verb has written to `file`.
pub(super) fn tail(mut file: &File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(OUTPUT_BYTES_MAX)))?;
    file.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// A verb's process group, which is killed if it is dropped before the verb has ended.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) child: Child,
}

impl Group {
    pub(super) const fn of(child: Child) -> Self {
        Self { child }
    }

    pub(super) async fn wait(mut self) -> io::Result<Option<i32>> {
        Ok(self.child.wait().await?.code())
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        let leader = self.child.id().and_then(|pid| Pid::from_raw(pid.cast_signed()));
        // This fails only if the group has just ended.
        let _ = leader.map(|group| kill_process_group(group, Signal::KILL));
    }
}
