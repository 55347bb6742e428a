//! A program that is restarted whenever it ends.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use sitegate_fence_client::Client;
use tokio::process::{Child, Command};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tracing::error;

/// The pause before a restart. Kubelet's would be seconds, and then minutes.
const RESTART_AFTER: Duration = Duration::from_millis(50);
/// The pause of a program that keeps ending at once.
const RESTART_FAILING_AFTER: Duration = Duration::from_secs(1);
/// How long a program may take to stop before it is killed.
const STOP_WITHIN: Duration = Duration::from_secs(2);
/// A fence daemon that has not answered for this long is killed.
const SILENCE_MAX: Duration = Duration::from_secs(5);
const ASK_EVERY: Duration = Duration::from_secs(1);

pub(super) struct Daemon {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

/// One of the image's programs.
pub(super) fn command(program: &str, arguments: &[&OsStr]) -> Command {
    let own = std::env::current_exe().unwrap_or_default();
    let mut command = Command::new(own.with_file_name(program));
    command.args(arguments).kill_on_drop(true);
    command
}

impl Daemon {
    /// Starts a program. For the fence daemon, `fence_socket` is where it has to answer.
    pub(super) fn start(mut command: Command, fence_socket: Option<PathBuf>) -> Self {
        let (stop, mut stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            let name = command.as_std().get_program().display().to_string();
            let mut quick_ends = 0_u32;
            loop {
                let began = Instant::now();
                match command.spawn() {
                    Ok(mut child) => tokio::select! {
                        ended = child.wait() => error!(?ended, "{name} has ended; restarting it"),
                        () = silence(fence_socket.clone()) => {
                            error!("{name} does not answer; restarting it");
                            let _ = child.kill().await;
                        }
                        _ = &mut stopped => return terminate(child).await,
                    },
                    Err(error) => error!("cannot start {name}: {error}"),
                }
                quick_ends =
                    if began.elapsed() < RESTART_FAILING_AFTER { quick_ends.saturating_add(1) } else { 0 };
                let pause = if quick_ends > 5 { RESTART_FAILING_AFTER } else { RESTART_AFTER };
                if timeout(pause, &mut stopped).await.is_ok() {
                    return;
                }
            }
        });
        Self { stop, task }
    }

    /// Stops the program, and returns when it has ended.
    pub(super) async fn stop(self) {
        drop(self.stop);
        // A task that has panicked has killed its program.
        let _ = self.task.await;
    }
}

async fn terminate(mut child: Child) {
    if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
        // The child is not reaped yet, so its pid is still valid.
        let _ = kill_process(pid, Signal::TERM);
    }
    if timeout(STOP_WITHIN, child.wait()).await.is_err() {
        let _ = child.kill().await;
    }
}

/// Whether a fence daemon's loop answers.
pub(super) async fn answers(socket: &std::path::Path) -> bool {
    let asked = timeout(ASK_EVERY, async { Client::open(socket).await?.deadlines().await }).await;
    asked.is_ok_and(|answer| answer.is_ok())
}

/// Returns once the fence daemon has been silent for too long. It counts unanswered requests and not time,
/// because this process may be paused too.
async fn silence(socket: Option<PathBuf>) {
    let Some(socket) = socket else { return std::future::pending().await };
    let mut unanswered = 0;
    while ASK_EVERY * unanswered < SILENCE_MAX {
        let (has_answered, ()) = tokio::join!(answers(&socket), sleep(ASK_EVERY));
        unanswered = if has_answered { 0 } else { unanswered + 1 };
    }
}
