//! The API's own thread, so that the event loop never waits for a costly reply.

use std::future::pending;
use std::io;
use std::thread;

use rustix::process::setpriority_process;
use tokio::runtime::{Builder, EnterGuard, Handle};
use tokio::task::AbortHandle;
use tracing::warn;

/// The thread's nice(1) value, which lets the event loop go first.
const NICE: i32 = 5;

/// The handle on the API's thread. Clones share it.
#[derive(Clone, Debug)]
pub struct ApiThread(Handle);

impl ApiThread {
    /// Starts the thread, which ends with the process.
    ///
    /// # Errors
    /// If the thread or its timer cannot be created.
    pub fn start() -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        thread::Builder::new().name("api".into()).spawn(move || {
            // On Linux this affects only the calling thread, so the loop keeps its priority.
            if let Err(error) = setpriority_process(None, NICE) {
                warn!(%error, "cannot lower the priority of the API thread");
            }
            runtime.block_on(pending::<()>());
        })?;
        Ok(Self(handle))
    }

    /// Runs `task` on the API's thread.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        self.0.spawn(task).abort_handle()
    }

    /// Sockets made while the guard lives belong to that thread.
    pub fn enter(&self) -> EnterGuard<'_> {
        self.0.enter()
    }
}
