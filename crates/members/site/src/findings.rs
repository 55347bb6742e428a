//! The fence daemon's findings, as problems of this site.

use std::collections::BTreeMap;
use std::mem::take;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use sitegate_api::ProblemId;
use sitegate_fence_client::ClientError;
use sitegate_fence_client::findings::{self as fenced, Change, Kind, Subscription};
use sitegate_member::site::OwnProblem;
use sitegate_protocol::{Dependencies, NoReceipt, TicketName, Token};
use sitegate_sans_io::site::SiteFault;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{debug, info};

/// The shortest time between two updates of the site's facts. Thousands of services may fail within a second.
const UPDATE_GAP: Duration = Duration::from_millis(200);
/// The pause before a broken subscription is opened again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// A fence daemon that has missed three heartbeats hangs.
const SILENT_AFTER: Duration = fenced::HEARTBEAT.saturating_mul(4);
/// The findings about a service that should run, and does not.
pub(super) const DOWN: [Kind; 2] = [Kind::ServiceDown, Kind::StartFailed];

#[derive(Debug, Default)]
struct Current {
    found: BTreeMap<(Kind, Option<TicketName>), fenced::Finding>,
    /// The fence daemon is connected, but hangs.
    is_silent: bool,
}

impl Current {
    /// Takes a line of the fence daemon, and returns whether anything may have changed.
    fn apply(&mut self, changes: Vec<Change>, replaces: bool) -> bool {
        let has_changed = take(&mut self.is_silent) || replaces || !changes.is_empty();
        if replaces {
            self.found.clear();
        }
        for Change { kind, resource, finding, .. } in changes {
            match finding {
                Some(finding) => self.found.insert((kind, resource), finding),
                None => self.found.remove(&(kind, resource)),
            };
        }
        has_changed
    }
}

/// A copy of the fence daemon's findings.
#[derive(Debug)]
pub(super) struct FenceFindings {
    current: watch::Sender<Current>,
    changes: watch::Receiver<Current>,
    next_update: Instant,
    following: JoinSet<()>,
}

impl FenceFindings {
    pub(super) fn new() -> Self {
        let (current, changes) = watch::channel(Current::default());
        Self { current, changes, next_update: Instant::now(), following: JoinSet::new() }
    }

    /// Follows the fence daemon at `socket`.
    pub(super) fn follow(&mut self, socket: PathBuf) {
        let current = self.current.clone();
        self.following = JoinSet::new();
        self.following.spawn(async move {
            while let Err(error) = copy(&socket, &current).await {
                debug!(%error, "lost the subscription to the findings of sitegate-fenced");
                sleep(RETRY_PAUSE).await;
            }
            info!("this release of sitegate-fenced does not monitor services; upgrade it");
            current.send_replace(Current::default());
        });
    }

    /// The fence daemon is gone, and nothing monitors the services. The results of tests, and past resets,
    /// remain true.
    pub(super) fn unfollow(&mut self) {
        self.following = JoinSet::new();
        self.current.send_modify(|current| {
            current.is_silent = false;
            current.found.retain(|(kind, _), _| matches!(kind, Kind::TestFailed | Kind::ResetHost));
        });
    }

    /// Waits for a change. Safe to cancel.
    pub(super) async fn changed(&mut self) {
        if Instant::now() < self.next_update {
            sleep_until(self.next_update).await;
        }
        // `self` holds a sender, so the channel stays open.
        let _ = self.changes.changed().await;
        self.next_update = Instant::now() + UPDATE_GAP;
    }

    /// Whether the service of `ticket` has failed to start, or the `status` hook finds it down.
    pub(super) fn is_down(&self, ticket: &TicketName) -> bool {
        let found = &self.current.borrow().found;
        DOWN.into_iter().any(|kind| found.contains_key(&(kind, Some(ticket.clone()))))
    }

    /// The findings as problems of `site`.
    pub(super) fn problems(&self, site: &str, dependencies: &Dependencies) -> Vec<OwnProblem> {
        let current = self.current.borrow();
        let silence = current.is_silent.then(|| {
            let text = format!("the fence daemon at {site} hangs: it is connected, but does not answer");
            OwnProblem::new(ProblemId::FenceDaemonDown, None, text)
        });
        let found = current.found.iter().filter_map(|((kind, ticket), found)| {
            let mut problem = problem(*kind, ticket.as_ref(), site, &found.why)?;
            if ticket.as_ref().is_some_and(|ticket| dependencies.leader(ticket).is_some()) {
                problem.text = problem.text.replace(fenced::Finding::HANDS_OVER, "restarts the service");
            }
            Some(OwnProblem { handover_after_ms: found.failover_after_ms, ..problem })
        });
        silence.into_iter().chain(found).collect()
    }

    /// The findings that the site acts on.
    pub(super) fn causes(&self, dependencies: &Dependencies) -> Vec<SiteFault> {
        // A service that has ended for good is due at once. That is too early to move a whole group.
        let is_crashed_follower = |ticket: &TicketName| {
            dependencies.leader(ticket).is_some()
                && self.get(Kind::ServiceDown, ticket).is_some_and(|down| down.failover_after_ms == Some(0))
        };
        let cause = |((kind, ticket), found): (&(Kind, Option<TicketName>), &fenced::Finding)| {
            Some(match kind {
                Kind::CannotPublish | Kind::WatchdogFails => SiteFault::CannotArm,
                Kind::ResetDue => SiteFault::ResetDue,
                Kind::NotReady => SiteFault::NotReady(ticket.clone()?),
                Kind::ResetHost => SiteFault::ResetHost(ticket.clone()?),
                Kind::StopFails => SiteFault::NoReceipt(ticket.clone()?, NoReceipt::StopFails),
                Kind::NoReceipt => SiteFault::NoReceipt(ticket.clone()?, NoReceipt::Nodes),
                Kind::Unmanaged => SiteFault::Maintenance(ticket.clone()?),
                Kind::LastStartFailed => SiteFault::StartFailed(ticket.clone()?),
                Kind::PlanBroken | Kind::PlanWouldFail => {
                    SiteFault::NoReceipt(ticket.clone()?, NoReceipt::BrokenPlan)
                }
                Kind::AwaitsNodes | Kind::ReceiptNotStored => {
                    SiteFault::AwaitsExpiry(ticket.clone()?, found.token?)
                }
                Kind::FailoverDue
                    if found.restarts_here || ticket.as_ref().is_some_and(is_crashed_follower) =>
                {
                    SiteFault::RestartDue(ticket.clone()?, found.token?)
                }
                Kind::FailoverDue => SiteFault::FailoverDue(ticket.clone()?, found.token?),
                _ => return None,
            })
        };
        self.current.borrow().found.iter().filter_map(cause).collect()
    }

    /// The tickets that have a finding of this kind.
    pub(super) fn tickets_with(&self, wanted: Kind) -> Vec<TicketName> {
        let current = self.current.borrow();
        current
            .found
            .keys()
            .filter(|(kind, _)| *kind == wanted)
            .filter_map(|(_, ticket)| ticket.clone())
            .collect()
    }

    /// The finding of this kind about `ticket`.
    pub(super) fn get(&self, kind: Kind, ticket: &TicketName) -> Option<fenced::Finding> {
        self.current.borrow().found.get(&(kind, Some(ticket.clone()))).cloned()
    }

    /// The token and the cause of a finding about `ticket`.
    pub(super) fn about(&self, kind: Kind, ticket: &TicketName) -> Option<(Token, String)> {
        self.get(kind, ticket).and_then(|found| Some((found.token?, found.why)))
    }

    /// Forgets a finding that has been acted on, until the fence daemon reports it again.
    pub(super) fn dismiss(&self, kind: Kind, ticket: &TicketName) {
        self.current.send_modify(|current| drop(current.found.remove(&(kind, Some(ticket.clone())))));
    }
}

/// Keeps `current` up to date. Returns `Ok` only if the daemon is too old to have findings.
async fn copy(socket: &Path, current: &watch::Sender<Current>) -> Result<(), ClientError> {
    let mut subscription = Subscription::open(socket).await?;
    let mut is_first = true;
    loop {
        let mut next = pin!(subscription.next());
        let received = if let Ok(received) = timeout(SILENT_AFTER, &mut next).await {
            received
        } else {
            current.send_modify(|current| current.is_silent = true);
            next.await
        };
        let Some(changes) = received? else { return Ok(()) };
        let replaces = take(&mut is_first);
        current.send_if_modified(|current| current.apply(changes, replaces));
    }
}

fn problem(kind: Kind, ticket: Option<&TicketName>, site: &str, why: &str) -> Option<OwnProblem> {
    let name = ticket.map_or("", TicketName::as_str);
    let (id, text) = match kind {
        Kind::StartFailed => (ProblemId::ServiceDown, format!("{name} failed to start at {site}: {why}")),
        Kind::ServiceDown => {
            (ProblemId::ServiceDown, format!("{site} holds {name}, but its service is down: {why}"))
        }
        Kind::StatusFails => (
            ProblemId::ServiceUnknown,
            format!("{site} cannot tell whether {name} is running, because its status check fails: {why}"),
        ),
        Kind::RunsWithoutTicket => (
            ProblemId::RunsWithoutTicket,
            format!("{name} was found running at {site} without its ticket: {why}"),
        ),
        Kind::LastStartFailed => (
            ProblemId::StartFailed,
            format!(
                "the last start of {name} at {site} has failed; repair it, then run `sitegate fence test {name}` there: {why}"
            ),
        ),
        Kind::TestFailed | Kind::PlanWouldFail => (
            ProblemId::FenceTestFailed,
            format!("the fence plan of {name} at {site} failed its last test: {why}"),
        ),
        Kind::Unproven => {
            (ProblemId::FenceUnproven, format!("{name} could run at {site} without its ticket: {why}"))
        }
        Kind::Fragile => (ProblemId::CrashMayReset, format!("a crash of {name} could reset {site}: {why}")),
        Kind::Unmanaged => {
            (ProblemId::ServiceUnmanaged, format!("{site} neither monitors nor moves {name}, because {why}"))
        }
        Kind::Outdated => (
            ProblemId::PlanOutdated,
            format!("the fence plan of {name} no longer fits the cluster of {site}: {why}"),
        ),
        Kind::Disabled => (
            ProblemId::ServiceDisabled,
            format!("{name} may serve no clients, and stays at {site}, because {why}"),
        ),
        Kind::WatchdogFails => (
            ProblemId::WatchdogFails,
            format!("{site} cannot use its watchdog, and so cannot acquire tickets: {why}"),
        ),
        Kind::LogBlocked => {
            (ProblemId::LogBlocked, format!("the fence daemon at {site} cannot write its log: {why}"))
        }
        Kind::AnnouncementFails => (
            ProblemId::DnsUpdateFails,
            format!("{site} holds {name}, but clients may not find it there: {why}"),
        ),
        Kind::CannotPublish => (
            ProblemId::CannotAcquire,
            format!(
                "{site} can neither acquire nor keep tickets: its fence daemon cannot publish leases: {why}"
            ),
        ),
        Kind::NotReady => (ProblemId::CannotAcquire, format!("{site} could not start {name}: {why}")),
        Kind::ResetHost => (
            ProblemId::CannotAcquire,
            format!(
                "{site} does not take {name} until `sitegate fence test {name}` passes there: sitegate reset the host, because {why}"
            ),
        ),
        Kind::ResetDue => (
            ProblemId::CannotAcquire,
            format!(
                "{site} is handing its other tickets over, and then resets its host, because {name} did not stop: {why}"
            ),
        ),
        Kind::StopFails => (
            ProblemId::StopFails,
            format!(
                "{site} cannot stop {name}, and keeps the ticket rather than reset its host, because {why}"
            ),
        ),
        Kind::ConfigError => (
            ProblemId::ConfigError,
            format!("the fence daemon at {site} runs with an error in fenced.toml: {why}"),
        ),
        Kind::PlanBroken => (
            ProblemId::PlanBroken,
            format!(
                "{site} holds {name} under an old fence plan that can no longer run: {why}; restore it, or see --replace-plan in `sitegate reload --help`"
            ),
        ),
        Kind::NodeSilent | Kind::RollLost => (
            ProblemId::RollIncomplete,
            format!("{site} cannot prove that its nodes have stopped a ticket: {why}"),
        ),
        _ => return None,
    };
    Some(OwnProblem::new(id, ticket.cloned(), text))
}
