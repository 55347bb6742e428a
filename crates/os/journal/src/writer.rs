//! The thread that writes the journal, and its handle. Only that thread waits for the disk.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::{Duration, Instant};

use sitegate_host::durable::DurableError;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tracing::error;

use crate::content::{Content, Count};
use crate::entry::{Draft, Moment};
use crate::files::Files;

/// How many writes may be queued: fencing 10 000 tickets makes two for each. A disk that hangs must not stop
/// the member, so further entries are counted as lost.
const WAITING_MAX: usize = 32 * 1024;
/// How much higher the thread's nice(1) value is than its daemon's, so that a failover does not wait for its
/// own record.
const NICER_BY: i32 = 5;

/// This many entries at one moment count as a rush: a failover or restart of thousands of tickets.
const RUSH_MIN: usize = 1024;

/// How long the entries of a rush wait, with all later ones, unless the queue grows long. 10 000 tickets make
/// 20 MB, whose syncs would hold up the store's commits.
const RUSH: Duration = Duration::from_millis(500);

/// So many syncs are made in this time at most, so that a move of many tickets does not hold up the store's commits.
const SYNCS_MAX: (u32, Duration) = (16, Duration::from_secs(10));

/// The handle on the journal. Clones share it.
#[derive(Clone, Debug)]
pub struct Journal {
    directory: Arc<Path>,
    /// Unlike the standard library's, this queue allocates memory only for the waiting items.
    work: Sender<WriterJob>,
    /// Entries that found no room here, and are not reported yet.
    lost: Arc<AtomicU64>,
    /// Entries that could not be written to the disk, and are not reported yet.
    refused: Arc<AtomicU64>,
}

enum WriterJob {
    /// Entries to write, not before that instant.
    Write(Box<dyn Iterator<Item = Draft> + Send>, Moment, Instant),
    Sync(SyncSender<()>),
    /// A marker whose sender is dropped when its turn comes.
    Mark(SyncSender<()>),
}

impl Journal {
    /// Opens the journal in `directory`, which is created if needed, and continues it. The writing thread
    /// ends when the last clone is dropped.
    ///
    /// # Errors
    /// If the directory or its newest file cannot be used.
    pub fn open(directory: &Path) -> Result<Self, DurableError> {
        let files = Files::open(directory)?;
        let (work, queue) = channel(WAITING_MAX);
        let refused = Arc::default();
        let told = Arc::clone(&refused);
        let thread =
            std::thread::Builder::new().name("journal".into()).spawn(move || write_all(files, queue, &told));
        thread.map_err(DurableError::on("start the journal in", directory))?;
        Ok(Self { directory: directory.into(), work, lost: Arc::default(), refused })
    }

    /// Queues entries for events at `moment`. The journal's thread iterates over `drafts`. Returns how many
    /// entries were lost because the disk does not keep up.
    #[must_use]
    pub fn write(
        &self,
        drafts: impl IntoIterator<Item = Draft, IntoIter: Send + 'static>,
        moment: Moment,
    ) -> u64 {
        let drafts = drafts.into_iter();
        let due = match drafts.size_hint().1 {
            Some(0) => return 0,
            Some(RUSH_MIN..) => Instant::now() + RUSH,
            _ => Instant::now(),
        };
        let refused = self.refused.swap(0, Ordering::Relaxed);
        let lost = self.lost.swap(0, Ordering::Relaxed) + refused;
        let gap = (lost > 0).then(|| entries_lost(lost));
        let sent = self.work.try_send(WriterJob::Write(Box::new(gap.into_iter().chain(drafts)), moment, due));
        let Err(WriterJob::Write(unsent, ..)) = sent.map_err(TrySendError::into_inner) else {
            return refused;
        };
        let count = unsent.count() as u64 - u64::from(lost > 0);
        self.lost.fetch_add(lost + count, Ordering::Relaxed);
        refused + count
    }

    /// Waits until everything is written and on the disk, for at most `within`. For the end of a daemon.
    pub fn sync(&self, within: Duration) {
        let (done, wait) = sync_channel(1);
        if self.work.try_send(WriterJob::Sync(done)).is_ok() {
            // The daemon ends even if the sync does not.
            let _ = wait.recv_timeout(within);
        }
    }

    /// Waits up to a second until the queued entries can be read. Does not wait if the disk is far behind.
    pub fn catch_up(&self) {
        let (mark, wait) = sync_channel(1);
        if self.work.capacity() > WAITING_MAX / 2 && self.work.try_send(WriterJob::Mark(mark)).is_ok() {
            let _ = wait.recv_timeout(Duration::from_secs(1));
        }
    }

    /// The journal's directory, for readers.
    #[must_use]
    pub fn directory(&self) -> PathBuf {
        self.directory.to_path_buf()
    }
}

/// The entry that marks lost entries, which the chain alone does not show.
fn entries_lost(count: u64) -> Draft {
    let text = format!("dropped {count} journal entries: the disk was too slow");
    Draft::new(text, Content::EntriesLost(Count { count }))
}

/// How many entries are lost with this one, which may itself stand for lost entries.
const fn weight(draft: &Draft) -> u64 {
    match &draft.content {
        Content::EntriesLost(Count { count }) => *count,
        _ => 1,
    }
}

/// Whether the entry ends a change of holder or a step of a drill. Without it, a power cut would turn a move into a failover.
const fn needs_sync(draft: &Draft) -> bool {
    matches!(draft.content, Content::Released(_) | Content::Running(_) | Content::Drill(_))
}

fn write_all(mut files: Files, mut queue: Receiver<WriterJob>, refused: &AtomicU64) {
    // On Linux this affects only the calling thread. If it fails, the journal is still written.
    let _ = rustix::process::getpriority_process(None)
        .and_then(|nice| rustix::process::setpriority_process(None, nice + NICER_BY));
    let (mut is_sync_due, mut syncs) = (false, (0, Instant::now()));
    while let Some(work) = queue.blocking_recv() {
        match work {
            WriterJob::Write(drafts, moment, due) => {
                while Instant::now() < due && queue.len() < RUSH_MIN {
                    std::thread::sleep(RUSH / 50);
                }
                let before = files.seq();
                let mut all = 0;
                let mut weights = 0;
                let mut drafts = drafts.inspect(|draft| {
                    (all, weights) = (all + 1, weights + weight(draft));
                    is_sync_due |= needs_sync(draft);
                });
                if let Err(error) = files.append(&mut drafts, moment) {
                    drafts.for_each(drop);
                    let written = files.seq() - before;
                    let lost = if written == 0 { weights } else { all - written };
                    refused.fetch_add(lost, Ordering::Relaxed);
                    error!(%error, source = %error.source, "cannot write the journal");
                }
            }
            WriterJob::Mark(mark) => drop(mark),
            WriterJob::Sync(done) => {
                if let Err(error) = files.sync() {
                    error!(%error, source = %error.source, "cannot sync the journal");
                }
                // The caller may have given up.
                let _ = done.send(());
            }
        }
        if syncs.1.elapsed() >= SYNCS_MAX.1 {
            syncs = (0, Instant::now());
        }
        if is_sync_due && queue.is_empty() && syncs.0 < SYNCS_MAX.0 {
            (is_sync_due, syncs.0) = (false, syncs.0 + 1);
            if let Err(error) = files.sync() {
                error!(%error, source = %error.source, "cannot sync the journal");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use sitegate_protocol::Now;

    use super::*;
    use crate::content::Nothing;

    #[test]
    fn lost_entries_are_recorded_once_there_is_room() {
        let (work, mut queue) = channel(1);
        let journal = Journal {
            directory: Path::new("/nowhere").into(),
            work,
            lost: Arc::default(),
            refused: Arc::default(),
        };
        let write = |count: usize| {
            let draft = Draft::new(String::new(), Content::Voting(Nothing {}));
            journal.write(vec![draft; count], Moment::new(Now::default()))
        };
        let mut kinds = || match queue.try_recv() {
            Ok(WriterJob::Write(drafts, ..)) => drafts.map(|draft| draft.content.kind()).collect::<Vec<_>>(),
            _ => Vec::new(),
        };
        assert_eq!((write(1), write(2), write(1)), (0, 2, 1));
        assert_eq!(kinds(), ["voting"]);
        assert_eq!(write(1), 0);
        assert_eq!(kinds(), ["entries-lost", "voting"]);
        assert_eq!(write(1), 0);
        assert_eq!(kinds(), ["voting"]);
    }

    #[test]
    fn entry_deferred_by_a_burst_keeps_its_order() {
        let directory = tempfile::tempdir().unwrap();
        let journal = Journal::open(directory.path()).unwrap();
        for (count, content) in
            [(RUSH_MIN, Content::Voting(Nothing {})), (1, Content::Stopped(crate::content::Stop::default()))]
        {
            let drafts = vec![Draft::new(String::new(), content); count];
            assert_eq!(journal.write(drafts, Moment::new(Now::default())), 0);
        }
        journal.sync(Duration::from_secs(60));
        let last = crate::files::read_newest(directory.path(), None, 1).unwrap().remove(0);
        assert_eq!((last.kind.as_str(), last.seq), ("stopped", RUSH_MIN as u64 + 1));
    }
}
