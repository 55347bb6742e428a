//! Watches the shared file continuously, and the process table whenever a new lease starts writing.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use sitegate_host::clock::boot_ns;

use crate::timeline::Timeline;
use crate::writer::WRITES_FILE;
use crate::writers::{start_hooks, writers};
use crate::writes::Writes;

/// Interval between reads of the file: a tenth of the time between two writes.
const LOOK_AGAIN: Duration = Duration::from_millis(5);

/// How long after its last write a writer counts as ended, in ns: ten periods.
const SILENT_AFTER_NS: u64 = 500_000_000;

/// The observer's thread, which stops when this is dropped.
#[derive(Debug)]
pub(crate) struct Observer {
    seen: Arc<Mutex<Seen>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

/// The observations so far.
#[derive(Debug)]
pub(crate) struct Seen {
    /// The contents of the shared file.
    pub(crate) writes: Writes,
    /// Processes that ran at another site, or under another token, when a lease started writing.
    pub(crate) beside: Vec<String>,
    /// Why the file cannot be read.
    pub(crate) blind: Option<String>,
    tenures: usize,
    /// Whether the end of all writing has been noted.
    silent: bool,
}

impl Observer {
    /// Starts the observer.
    pub(crate) fn start(root: &Path, timeline: Timeline) -> io::Result<Self> {
        let writes = Writes::of(root.join(WRITES_FILE));
        let seen =
            Arc::new(Mutex::new(Seen { writes, beside: Vec::new(), blind: None, tenures: 0, silent: false }));
        let stop = Arc::new(AtomicBool::new(false));
        let shared = Arc::clone(&seen);
        let stopped = Arc::clone(&stop);
        let root = root.to_owned();
        let thread = std::thread::Builder::new().name("observer".to_owned()).spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                lock(&shared).look(&root, &timeline);
                std::thread::sleep(LOOK_AGAIN);
            }
        })?;
        Ok(Self { seen, stop, thread: Some(thread) })
    }

    /// The observations so far.
    pub(crate) fn seen(&self) -> MutexGuard<'_, Seen> {
        lock(&self.seen)
    }
}

impl Drop for Observer {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // If the thread has panicked, its observations still count.
            let _ = thread.join();
        }
    }
}

fn lock(seen: &Mutex<Seen>) -> MutexGuard<'_, Seen> {
    seen.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Seen {
    fn look(&mut self, root: &Path, timeline: &Timeline) {
        match self.writes.read_on() {
            Ok(0) => return self.look_for_an_end(timeline),
            Ok(_) => self.silent = false,
            Err(error) => {
                self.blind = Some(error.to_string());
                return;
            }
        }
        let tenures = self.writes.tenures();
        let new = tenures.get(self.tenures..).unwrap_or_default();
        self.tenures = tenures.len();
        let Some(newest) = new.last() else { return };
        // Read the process table at once, while an old writer might still be there.
        let beside = writers(root).into_iter().map(|writer| (writer, "writes"));
        let beside = beside.chain(start_hooks(root).into_iter().map(|hook| (hook, "starts")));
        for (other, does) in beside {
            if other.site != newest.site {
                self.beside.push(format!(
                    "{} still {does} (process {}) after {} began to write",
                    other.site, other.process.pid, newest.site
                ));
            }
        }
        for tenure in new {
            timeline.note_at(tenure.first_ns, &format!("{} writes, token {}", tenure.site, tenure.token));
        }
    }

    fn look_for_an_end(&mut self, timeline: &Timeline) {
        let Some(last) = self.writes.lines().last() else { return };
        if !self.silent && boot_ns().saturating_sub(last.boot_ns) > SILENT_AFTER_NS {
            self.silent = true;
            timeline.note_at(last.boot_ns, &format!("{} stopped writing, token {}", last.site, last.token));
        }
    }
}
