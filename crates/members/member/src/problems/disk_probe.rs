//! The file `running` in the state directory. A daemon removes it when it stops cleanly, so the next one
//! knows whether it did.
//!
//! An idle member commits nothing, and would find a broken disk only when a failover needs its vote. So it
//! rewrites the file every few seconds, on a thread that may hang with the disk.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use sitegate_host::modes::{self, PRIVATE_FILE};
use tokio::sync::oneshot;
use tokio::time::timeout;

const FILE: &str = "running";
/// The pause between two probes.
const PROBE_EVERY: Duration = Duration::from_secs(3);
/// How long a probe may take.
const PROBE_WITHIN: Duration = Duration::from_secs(4);
/// How long the end of a daemon waits for the file to be removed.
const REMOVE_WITHIN: Duration = Duration::from_secs(2);
/// With less free space, in bytes, the next commits are likely to fail.
const FREE_BYTES_MIN: u64 = 1024 * 1024;

/// Probes the disk until it is stopped or dropped.
#[derive(Debug)]
pub struct DiskProbe {
    /// Whether the previous process crashed, was killed or lost its power.
    pub(super) follows_crash: bool,
    state: Arc<Mutex<State>>,
    stop: SyncSender<oneshot::Sender<()>>,
}

#[derive(Debug, Default)]
struct State {
    running_since: Option<Instant>,
    failure: Option<String>,
}

impl DiskProbe {
    /// Starts probing `state_dir`. No probe is made while the count of `commits` grows: they test the disk,
    /// and must not wait for it.
    ///
    /// # Errors
    /// If the machine gives no thread.
    pub fn start(state_dir: &Path, commits: impl Fn() -> u64 + Send + 'static) -> io::Result<Self> {
        let path = state_dir.join(FILE);
        let state = Arc::default();
        let follows_crash = path.exists();
        modes::correct(&path, PRIVATE_FILE);
        // A failure is repeated and reported by the first probe.
        let _ = open(&path);
        let (stop, stopped) = sync_channel(1);
        let prober = Prober { path, state: Arc::clone(&state) };
        thread::Builder::new().name("disk-probe".into()).spawn(move || prober.run(&stopped, commits))?;
        Ok(Self { follows_crash, state, stop })
    }

    /// Records that the daemon has stopped cleanly.
    pub async fn stop(&self) {
        let (done, is_done) = oneshot::channel();
        if self.stop.try_send(done).is_ok() {
            // If the disk hangs, the next start reports a crash.
            let _ = timeout(REMOVE_WITHIN, is_done).await;
        }
    }

    /// The disk's fault, if the last probe has failed or the current one hangs.
    pub(super) fn failure(&self) -> Option<String> {
        let state = lock(&self.state);
        let hangs = state.running_since.is_some_and(|since| since.elapsed() > PROBE_WITHIN);
        if hangs { Some("writes hang".into()) } else { state.failure.clone() }
    }
}

struct Prober {
    path: PathBuf,
    state: Arc<Mutex<State>>,
}

impl Prober {
    fn run(&self, stopped: &Receiver<oneshot::Sender<()>>, commits: impl Fn() -> u64) {
        let mut committed = commits();
        loop {
            match stopped.recv_timeout(PROBE_EVERY) {
                Ok(_done_when_dropped) => return drop(fs::remove_file(&self.path)),
                Err(RecvTimeoutError::Disconnected) => return,
                Err(RecvTimeoutError::Timeout) => {}
            }
            let before = std::mem::replace(&mut committed, commits());
            lock(&self.state).running_since = Some(Instant::now());
            let failure = self.probe(before == committed).err().map(|error| error.to_string());
            *lock(&self.state) = State { running_since: None, failure };
        }
    }

    fn probe(&self, is_idle: bool) -> io::Result<()> {
        let file = open(&self.path)?;
        let space = rustix::fs::fstatvfs(&file)?;
        // Some file systems report no size at all.
        if space.f_blocks > 0 && space.f_bavail.saturating_mul(space.f_frsize) < FREE_BYTES_MIN {
            return Err(io::Error::other("less than 1 MiB is free"));
        }
        if is_idle {
            file.write_all_at(b"\n", 0)?;
            file.sync_data()?;
        }
        Ok(())
    }
}

fn open(path: &Path) -> io::Result<File> {
    File::options().write(true).create(true).truncate(false).mode(PRIVATE_FILE).open(path)
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
