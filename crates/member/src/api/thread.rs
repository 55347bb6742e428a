//! A thread for everybody who asks: whatever their answers cost, the loop does not wait for them.

use std::future::pending;
use std::io;
use std::thread;

use rustix::process::setpriority_process;
use tokio::runtime::{Builder, EnterGuard, Handle};
use tokio::task::AbortHandle;
use tracing::warn;

/// How far it gives way to the loop where both want a processor, as nice(1) counts.
const NICE: i32 = 5;

/// Where the API is served. Clones share it.
#[derive(Clone, Debug)]
pub struct ApiThread(Handle);

impl ApiThread {
    /// Starts it. It ends with the process.
    ///
    /// # Errors
    /// If the machine gives no thread or timer.
    pub fn start() -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        thread::Builder::new().name("api".into()).spawn(move || {
            // To Linux a thread is a process here: the loop keeps its priority.
            if let Err(error) = setpriority_process(None, NICE) {
                warn!(%error, "cannot lower the priority of the API thread");
            }
            runtime.block_on(pending::<()>());
        })?;
        Ok(Self(handle))
    }

    /// Runs `task` there.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        self.0.spawn(task).abort_handle()
    }

    /// Sockets made while the guard lives belong to that thread.
    pub fn enter(&self) -> EnterGuard<'_> {
        self.0.enter()
    }
}
