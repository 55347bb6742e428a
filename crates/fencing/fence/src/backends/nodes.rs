//! The back end `nodes`, at the seat. The deputies do the work, so each hook and the level only wait for the
//! roll to show it.

use std::sync::Arc;
use std::time::Duration;

use sitegate_backend::drivers::nodes::Nodes;
use sitegate_backend::{
    Attempt, Backend, BackendError, BoxFuture, Health, Machine, Outcome, Presence, found, leases, report_by,
};
use sitegate_fence_client::roll::Node;
use sitegate_fence_client::status::Found;
use sitegate_fence_client::wire::{Name, Now, Token};
use sitegate_host::few::few;
use sitegate_sans_io::roll::{Roll, Unproven};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

pub mod file;

/// The polling interval for conditions that can change without a report.
const LOOK_EVERY: Duration = Duration::from_millis(250);
const NO_NODE: &str = "no node is in contact with the seat";
pub(crate) const LOST: &str = "the roll of enrolled nodes is missing or older than it was; once every node is either in contact or \
                               known to be off, run `sitegate fence attest-nodes --all`";

/// Shares the roll with the daemon's loop, which changes it. Until the daemon has opened it, it counts as
/// lost.
#[derive(Debug)]
pub struct NodesBackend(pub(crate) Arc<watch::Sender<Roll>>);

impl Default for NodesBackend {
    fn default() -> Self {
        Self(Arc::new(watch::Sender::new(Roll::open(leases::now(), None, None))))
    }
}

impl NodesBackend {
    /// Waits until `obstacle` finds none, and fails with the last one when the time is over.
    fn wait(
        &self,
        mut attempt: Attempt,
        obstacle: impl Fn(&Roll, Now, &Name, Token) -> Option<String> + Send + 'static,
    ) -> Outcome<()> {
        let mut roll = self.0.subscribe();
        let until = report_by(attempt.within);
        Box::pin(async move {
            loop {
                let found =
                    obstacle(&roll.borrow_and_update(), leases::now(), &attempt.resource, attempt.token);
                let Some(why) = found else { return Ok(()) };
                let left = until.saturating_duration_since(Instant::now());
                if left.is_zero() {
                    return Err(BackendError::other(why));
                }
                tokio::select! {
                    _ = timeout(left.min(LOOK_EVERY), roll.changed()) => {}
                    _ = &mut attempt.cancel => return Err(BackendError::Cancelled),
                }
            }
        })
    }
}

impl Backend for NodesBackend {
    type Settings = Nodes;

    fn start(&self, hook: &Nodes, attempt: Attempt) -> Outcome<()> {
        let at_least = hook.at_least;
        self.wait(attempt, move |roll, now, ticket, token| not_running(roll, now, ticket, token, at_least))
    }

    fn why_unready(&self, hook: &Nodes) -> Option<String> {
        let roll = self.0.borrow();
        let now = leases::now();
        match roll.in_contact(now).count() {
            _ if !roll.knows_contacts(now) => None,
            0 => Some(NO_NODE.to_owned()),
            nodes => (nodes < hook.at_least).then(|| {
                format!("it needs {} nodes, and the seat is in contact with {nodes}", hook.at_least)
            }),
        }
    }

    /// Stops the resource on the nodes. A silent node is left to the fence.
    fn stop(&self, _hook: &Nodes, attempt: Attempt) -> Outcome<()> {
        self.wait(attempt, |roll, now, ticket, _| {
            roll.is_stopping(now, ticket).then(|| "not every node has stopped it".to_owned())
        })
    }

    /// Reports the seat's status, where nothing runs. A node's own `status` finds a resource that runs there
    /// without being armed.
    fn status(&self, _hook: &Nodes, _attempt: Attempt) -> Outcome<Presence> {
        Box::pin(async { Ok(Presence::Stopped) })
    }

    fn monitor(&self, hook: &Nodes, attempt: Attempt) -> Outcome<Health> {
        let roll = self.0.borrow();
        let now = leases::now();
        let health = match not_running(&roll, now, &attempt.resource, attempt.token, hook.at_least) {
            None => Health::Up,
            Some(why) if roll.knows_contacts(now) => Health::Down(why),
            Some(why) => Health::Changing(why),
        };
        Box::pin(async { Ok(health) })
    }

    fn fence(&self, _level: &Nodes, attempt: Attempt, _machine: &mut dyn Machine) -> Outcome<String> {
        let waiting = self.wait(attempt, |roll, now, ticket, _| {
            Some(match roll.unproven(now, ticket)? {
                Unproven::Lost => LOST.to_owned(),
                Unproven::Nodes(nodes) => format!("no receipt from {}", names(&nodes)),
                Unproven::Doubt(left) => format!(
                    "the seat has rebooted or moved, and trusts its roll again in {} s; if every node is either in contact \
                     or known to be off, `sitegate fence attest-nodes --all` ends the wait",
                    left.as_millis().div_ceil(1000)
                ),
            })
        });
        Box::pin(async { waiting.await.map(|()| "every enrolled node has handed in its receipt".to_owned()) })
    }

    fn test(&self, _level: &Nodes, _attempt: Attempt) -> BoxFuture<Found> {
        let roll = self.0.borrow();
        let now = leases::now();
        let tested = match (roll.stored().is_lost, silence(&roll, now)) {
            (true, _) => Err(LOST.to_owned()),
            (false, Some(why)) => Err(why),
            (false, None) => Ok(format!("nodes in contact: {}", roll.in_contact(now).count())),
        };
        Box::pin(async { found(tested) })
    }
}

fn not_running(roll: &Roll, now: Now, ticket: &Name, token: Token, at_least: usize) -> Option<String> {
    let started = roll.started(now, ticket, token);
    if roll.in_contact(now).next().is_none() {
        return Some(NO_NODE.to_owned());
    }
    (started < at_least).then(|| format!("it runs on {started} nodes, and needs {at_least}"))
}

/// The problem's text if any enrolled node is silent.
pub(crate) fn silence(roll: &Roll, now: Now) -> Option<String> {
    let silent = roll.silent(now);
    (!silent.is_empty())
        .then(|| format!("{} may still run a ticket, and no longer contacts the seat", names(&silent)))
}

fn names(nodes: &[Node]) -> String {
    few(nodes.iter().map(|node| &node.name))
}
