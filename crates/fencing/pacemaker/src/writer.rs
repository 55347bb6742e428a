//! Batches changes into writes to the CIB, one process at a time as long as Pacemaker answers. A write that
//! hangs delays only its own batch.
//!
//! The process that writes a grant is killed when the lease ends, or when the caller gives up
//! (`while_armed.rs`).

use std::future::poll_fn;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use sitegate_backend::{Roster, leases, on_thread};
use sitegate_deadman::{Lease, Leases, may_exec};
use sitegate_fence_client::wire::{Name, Token};
use sitegate_host::clock::{boot_id, unix_ms};
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

use crate::change::{Change, What, write};
use crate::cib::Cib;
use crate::error::{ToolError, WriteError};
use crate::tools::Tools;
use crate::turns::Turns;
use crate::while_armed::Armed;

/// How long to wait for further changes after the first, so that tickets that are lost together are revoked
/// in one write.
const GATHER: Duration = Duration::from_millis(20);
/// How often that wait is repeated while further changes keep coming.
const GATHERS_MAX: u32 = 10;
/// About the most bytes in one write, before the gated resources are filled in. It allows a thousand revokes,
/// and stays below the 128 KiB that Pacemaker's daemons send uncompressed.
const BYTES_MAX: usize = 100 * 1024;
/// How often a write is tried again at once because another node's was faster.
const TRIES: u32 = 5;
/// How many writes may hang before further ones have to wait.
const WRITES_AT_ONCE: usize = 8;
/// How many changes may wait for their write.
const WAITING_MAX: usize = 4096;

/// When a change came into the CIB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Written {
    Now,
    /// The CIB had the change already.
    Before,
}

/// Why a change was not written.
#[derive(Clone, Debug)]
pub(crate) enum Unwritten {
    /// The change must no longer be written, because a later one has overtaken it.
    Overtaken(String),
    /// The write has failed, and may be retried.
    Failed(WriteError),
}

/// A change to write, and the channel for its result.
#[derive(Debug)]
struct Request {
    change: Change,
    /// The resource that has to be armed under the token when it is written.
    armed: Option<Name>,
    answer: oneshot::Sender<Result<Written, Unwritten>>,
}

/// Writes into the CIB.
#[derive(Clone, Debug)]
pub(crate) struct Writer {
    wanted: mpsc::Sender<Request>,
}

impl Writer {
    pub(crate) fn start(tools: Tools, leases: PathBuf, roster: Roster, cfg_name: Arc<str>) -> Self {
        let (wanted, mut waiting) = mpsc::channel::<Request>(WAITING_MAX);
        let batches = BatchWriter { tools, leases, roster, cfg_name, writes: Arc::default() };
        tokio::spawn(async move {
            let turns = Turns::new(WRITES_AT_ONCE);
            while let Some(first) = waiting.recv().await {
                gather(&waiting).await;
                let mut bytes = first.change.bytes();
                let mut batch = vec![first];
                while bytes < BYTES_MAX
                    && let Ok(next) = waiting.try_recv()
                {
                    bytes += next.change.bytes();
                    batch.push(next);
                }
                // Revokes do not depend on a lease, and are written first.
                let (rest, armed): (Vec<Request>, Vec<_>) =
                    batch.into_iter().partition(|one| one.armed.is_none());
                for batch in [rest, armed].into_iter().filter(|batch| !batch.is_empty()) {
                    let batches = batches.clone();
                    turns.take(async move { batches.write(batch).await }).await;
                }
            }
        });
        Self { wanted }
    }

    /// Writes `change` on its condition, and only while `armed`, if that is given, is armed under its token.
    /// A grant is read back.
    pub(crate) async fn write(&self, change: Change, armed: Option<&Name>) -> Result<Written, Unwritten> {
        let (answer, written) = oneshot::channel();
        let gone = || Unwritten::Failed(ToolError::Bug("the task that writes to Pacemaker has ended").into());
        let wanted = Request { change, armed: armed.cloned(), answer };
        self.wanted.send(wanted).await.map_err(|_| gone())?;
        written.await.unwrap_or_else(|_| Err(gone()))
    }
}

/// Waits until no further requests arrive for the batch.
async fn gather(waiting: &mpsc::Receiver<Request>) {
    let mut come = 0;
    for _ in 0..GATHERS_MAX {
        sleep(GATHER).await;
        if waiting.len() == come {
            return;
        }
        come = waiting.len();
    }
}

#[derive(Clone, Debug)]
struct BatchWriter {
    tools: Tools,
    leases: PathBuf,
    roster: Roster,
    /// The value to write as `booth-cfg-name`.
    cfg_name: Arc<str>,
    /// The count of writes, which makes each mark unique.
    writes: Arc<AtomicU64>,
}

impl BatchWriter {
    async fn write(&self, mut batch: Vec<Request>) {
        for _ in 0..TRIES {
            batch = self.try_to_write(batch).await;
            if batch.is_empty() {
                return;
            }
        }
        refuse(batch, &Unwritten::Failed(WriteError::Conflict));
    }

    /// Writes a batch. Returns the requests to retry because another write came first.
    async fn try_to_write(&self, batch: Vec<Request>) -> Vec<Request> {
        // Requests whose callers have given up are dropped.
        let batch: Vec<Request> = batch.into_iter().filter(|wanted| !wanted.answer.is_closed()).collect();
        let cib = match self.tools.cib().await {
            Ok(cib) => cib,
            Err(why) => return refuse(batch, &Unwritten::Failed(why.into())),
        };
        let mut batch = self.still_wanted(batch, &cib).await;
        let changes: Vec<Change> = batch.iter().map(|wanted| wanted.change.clone()).collect();
        if changes.is_empty() {
            return batch;
        }
        let now = unix_ms();
        let writes = self.writes.fetch_add(1, Ordering::Relaxed);
        let mark = format!("{now}-{}-{writes}", std::process::id());
        let (xpath, xml) =
            write(&changes, cib.mark.as_deref(), cib.epoch.1, &mark, now / 1000, &self.cfg_name);
        let armed = armed(&batch).map(|all| Armed { leases: self.leases.clone(), all });
        let written = tokio::select! {
            written = self.tools.modify(&xpath, &xml, armed.as_ref()) => written.map_err(WriteError::Tool),
            // A fence has begun, so the pending grant must not reach Pacemaker after it.
            () = given_up(&mut batch) => Err(WriteError::BatchCancelled),
        };
        match written {
            Ok(true) => self.read_back(batch, cib.dc.as_deref()).await,
            Ok(false) => return batch,
            Err(why) => return refuse(batch, &Unwritten::Failed(why)),
        }
        Vec::new()
    }

    /// The requests that are neither done nor overtaken, with the gated resources filled into grants. The
    /// leases are read last.
    async fn still_wanted(&self, batch: Vec<Request>, cib: &Cib) -> Vec<Request> {
        let grants = batch.iter().any(|wanted| wanted.armed.is_some());
        let me = if grants { self.tools.node().await.unwrap_or_default() } else { String::new() };
        // Without leases nothing is granted.
        let leases = if grants { read_leases(&self.leases).await.unwrap_or_default() } else { Leases::new() };
        let mut wanted = Vec::new();
        for mut one in batch {
            let ticket = one.change.ticket.as_str();
            let state = cib.tickets.get(ticket);
            if one.change.is_done(state) {
                // The caller may have stopped waiting.
                let _ = one.answer.send(Ok(Written::Before));
                continue;
            }
            let overtaken = one.armed.as_ref().and_then(|resource| {
                let overtaken = may_exec(&leases, resource, one.change.token, leases::now()).err();
                overtaken.map(|overtaken| overtaken.to_string())
            });
            if let Some(why) = one.change.overtaken(state).or(overtaken) {
                refuse([one], &Unwritten::Overtaken(why));
                continue;
            }
            if let What::Grant { .. } = one.change.what
                && let Some(node) = self.unarmed(cib, &me, &one.change)
            {
                let why = WriteError::NodeUnarmed(node.clone());
                refuse([one], &Unwritten::Failed(why));
                continue;
            }
            if let What::Grant { gates, .. } | What::Renew { gates, .. } = &mut one.change.what {
                cib.gated.get(ticket).into_iter().for_each(|gated| gates.join(&gated.gates));
            }
            if let (What::Renew { gates, .. }, Some(state)) = (&mut one.change.what, state) {
                // Resources that ran under the ticket may still run after their constraint was removed.
                gates.join(&state.gates);
            }
            if let (What::Grant { node, expires, .. }, Some(resource)) = (&mut one.change.what, &one.armed) {
                node.clone_from(&me);
                *expires = leases.get(resource).map(expires_at).unwrap_or_default();
            }
            wanted.push(one);
        }
        wanted
    }

    /// A node that could run the granted resources, and would not fence them at the deadline.
    fn unarmed(&self, cib: &Cib, me: &str, grant: &Change) -> Option<&String> {
        let armed = cib.tickets.get(grant.ticket.as_str()).map(|state| &state.armed);
        let is_armed = |node: &String| armed.and_then(|armed| armed.get(node)) == Some(&grant.token.0);
        self.roster.nodes.iter().find(|node| *node != me && cib.is_online(node) && !is_armed(node))
    }

    /// Reads the grants back, because `cibadmin` also reports success with a frozen DC and without quorum.
    async fn read_back(&self, batch: Vec<Request>, dc: Option<&str>) {
        let grants = batch.iter().any(|wanted| matches!(wanted.change.what, What::Grant { .. }));
        let cib = match dc {
            Some(dc) if grants => self.tools.cib_of(dc).await.map(Some),
            None if grants => Err(ToolError::NoController),
            _ => Ok(None),
        };
        for Request { change, answer, .. } in batch {
            let result = match (&change.what, &cib) {
                (What::Grant { .. }, Err(why)) => Err(Unwritten::Failed(why.clone().into())),
                (What::Grant { .. }, Ok(Some(cib))) => is_granted(cib, &change).map_err(Unwritten::Failed),
                _ => Ok(()),
            };
            let result = result.map(|()| Written::Now);
            // The caller may have stopped waiting.
            let _ = answer.send(result);
        }
    }
}

/// The leases that must be valid while `batch` is being written, if there are any.
fn armed(batch: &[Request]) -> Option<Vec<(Name, Token)>> {
    let all = batch.iter().filter_map(|one| Some((one.armed.clone()?, one.change.token)));
    Some(all.collect::<Vec<_>>()).filter(|all| !all.is_empty())
}

/// Returns when the caller of a request that needs a lease has given up.
async fn given_up(batch: &mut [Request]) {
    poll_fn(|context| {
        // All senders are polled, so that each can wake this task.
        let gone = batch.iter_mut().filter(|one| one.armed.is_some());
        let gone = gone.filter_map(|one| one.answer.poll_closed(context).is_ready().then_some(())).count();
        if gone > 0 { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

/// The leases of this boot, read on a thread of their own.
pub(crate) async fn read_leases(path: &Path) -> Result<Leases, ToolError> {
    let path = path.to_path_buf();
    let read = on_thread("pacemaker", move || {
        let boot = boot_id().map_err(|error| ToolError::host("cannot read the boot id", error))?;
        leases::read(&path, &boot).map_err(|error| ToolError::host("cannot read the leases", error))
    });
    let read = read.map_err(ToolError::thread)?;
    read.await.unwrap_or(Err(ToolError::Bug("the leases were not read")))
}

/// The lease's current end, in Unix seconds.
pub(crate) fn expires_at(lease: &Lease) -> u64 {
    (unix_ms() + lease.deadline.remaining(leases::now()).as_nanos() / 1_000_000) / 1000
}

fn is_granted(cib: &Cib, change: &Change) -> Result<(), WriteError> {
    let state = cib.tickets.get(change.ticket.as_str());
    if !cib.has_quorum {
        Err(WriteError::NoQuorum)
    } else if state.is_some_and(|state| state.granted && state.token == Some(change.token.0)) {
        Ok(())
    } else {
        Err(WriteError::Lost)
    }
}

/// Fails all requests of `batch`, and returns an empty list of retries.
fn refuse(batch: impl IntoIterator<Item = Request>, why: &Unwritten) -> Vec<Request> {
    for wanted in batch {
        // The caller may have stopped waiting.
        let _ = wanted.answer.send(Err(why.clone()));
    }
    Vec::new()
}
