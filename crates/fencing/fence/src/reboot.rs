//! Restarting this machine, which ends everything on it, this daemon included.

use std::fs::File;
use std::io::{self, Write};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::thread;

use rustix::system::{RebootCommand, reboot};
use sitegate_backend::RebootMethod;
use sitegate_backend::drivers::reboot::{SYSRQ_TRIGGER, is_host, may_reboot};
use tokio::sync::oneshot;

/// The thread that reboots the machine. It is started in advance, because the host may be unable to create a
/// thread when a reboot is needed.
#[derive(Clone, Debug)]
pub struct Restarter {
    attempts: SyncSender<Attempt>,
}

#[derive(Debug)]
struct Attempt {
    method: RebootMethod,
    failed: oneshot::Sender<String>,
}

impl Restarter {
    /// Starts the thread. `restart` is [`restart_machine`], except in tests.
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn start(restart: impl Fn(RebootMethod) -> String + Send + 'static) -> io::Result<Self> {
        // One attempt runs and one waits. If the kernel hangs in the first, more would change nothing.
        let (attempts, queue) = sync_channel(1);
        thread::Builder::new().name("restarter".to_owned()).spawn(move || serve(&queue, restart))?;
        Ok(Self { attempts })
    }

    /// Reboots the machine. Returns only on failure, with the cause. If the future is dropped before its
    /// turn, the reboot is not attempted.
    pub async fn restart(&self, method: RebootMethod) -> String {
        let (failed, why) = oneshot::channel();
        let gone = || "the thread that restarts the machine has ended".to_owned();
        match self.attempts.try_send(Attempt { method, failed }) {
            Ok(()) => why.await.unwrap_or_else(|_| gone()),
            Err(TrySendError::Full(_)) => "earlier attempts to restart the machine still hang".to_owned(),
            Err(TrySendError::Disconnected(_)) => gone(),
        }
    }
}

fn serve(queue: &Receiver<Attempt>, restart: impl Fn(RebootMethod) -> String) {
    for Attempt { method, failed } in queue {
        if !failed.is_closed() {
            // The caller may have given up meanwhile.
            let _ = failed.send(restart(method));
        }
    }
}

/// Restarts the machine at once: no sync, no stopping of services.
/// Returns only if it failed.
#[must_use]
pub fn restart_machine(method: RebootMethod) -> String {
    match method {
        // The trigger ignores namespaces and capabilities, so use it only where reboot(2) would restart the
        // same machine.
        RebootMethod::Auto if is_host() && may_reboot() => {
            let sysrq = restart_machine(RebootMethod::Sysrq);
            format!("{sysrq}; {}", restart_machine(RebootMethod::Syscall))
        }
        RebootMethod::Auto | RebootMethod::Syscall => match reboot(RebootCommand::Restart) {
            Ok(()) => "reboot(2) returned".to_owned(),
            Err(error) => format!("reboot(2) failed: {error}; sitegate-fenced needs CAP_SYS_BOOT"),
        },
        RebootMethod::Sysrq => {
            match File::options().write(true).open(SYSRQ_TRIGGER).and_then(|mut file| file.write_all(b"b")) {
                Ok(()) => {
                    "/proc/sysrq-trigger accepted the request, but the machine is still running".to_owned()
                }
                Err(error) => {
                    format!("cannot write /proc/sysrq-trigger: {error}; sitegate-fenced needs to be root")
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::time::{Duration, Instant};

    use super::*;

    #[tokio::test]
    async fn an_attempt_that_hangs_collects_no_others() {
        let (begun, begins) = channel();
        let (let_go, held) = channel::<()>();
        let restarter = Restarter::start(move |_| {
            begun.send(()).unwrap();
            held.recv().unwrap();
            "it failed".to_owned()
        })
        .unwrap();
        let attempt = || {
            let restarter = restarter.clone();
            tokio::spawn(async move { restarter.restart(RebootMethod::Syscall).await })
        };
        let first = attempt();
        tokio::task::yield_now().await;
        begins.recv().unwrap();
        let second = attempt();
        tokio::task::yield_now().await;
        assert!(attempt().await.unwrap().contains("still hang"));
        second.abort();
        assert!(second.await.unwrap_err().is_cancelled());
        let_go.send(()).unwrap();
        assert_eq!(first.await.unwrap(), "it failed");
        let_go.send(()).unwrap();
        // The queue has room again once the thread has discarded the cancelled attempt.
        let until = Instant::now() + Duration::from_secs(30);
        while attempt().await.unwrap() != "it failed" {
            assert!(Instant::now() < until, "there is still no room");
        }
        assert_eq!(begins.try_iter().count(), 1, "what was cancelled before it began was not tried");
    }
}
