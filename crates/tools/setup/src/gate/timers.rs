//! The timers of new tickets, derived from the outage to ride out, from a requested failover time, or from a given lease.

use std::collections::BTreeMap;
use std::time::Duration;

use sitegate_check::Checked;
use sitegate_host::diagnostic::{ConfigError, Period};
use sitegate_protocol::TicketName;

use super::args::TimingArgs;
use crate::workload::{Pace, Workload};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// By default, a network outage of this length costs no ticket.
const RIDE_OUT: Duration = Duration::from_secs(10);
/// An outage may start just before one heartbeat and end just after another, and the connection may have to be reopened.
pub(super) const HEARTBEATS_LOST: u32 = 3;
/// The heartbeat beside a short lease.
pub(crate) const HEARTBEAT_QUICK: Duration = Duration::from_millis(500);
/// From this lease on, the default heartbeat rides out as much.
const EXPIRE_FOR_DEFAULT_HEARTBEAT: Period = Period::from_secs(13);
/// The lease of a site with several nodes.
const EXPIRE_RELAXED: Period = Period::from_secs(60);
const EXPIRE_MIN_S: u64 = 5;
const EXPIRE_MAX_S: u64 = 24 * 3600;
/// The limit of a reset by sysrq. A fifth of it is for the record on disk (docs/performance.md, "Resets").
pub(crate) const RESET_WITHIN: Period = Period::from_secs(1);
/// The `kill-within` for a few tickets. The default suffices for a thousand at once.
const KILL_QUICK: Period = Period::from_millis(200);
const KILL_QUICK_TICKETS_MAX: usize = 32;

/// The longest `acquire-after`. Every plan is measured against it.
pub(crate) const ACQUIRE_AFTER_MAX: Period = Period::from_secs(24 * 3600);

/// The timers from which a draft's files are written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timers {
    pub(crate) pace: Pace,
    pub(crate) expire: Period,
}

impl Timers {
    /// The default: the shortest lease that outlasts [`RIDE_OUT`] with this `heartbeat`.
    pub(crate) fn riding_out(heartbeat: Duration) -> Self {
        let expire_ms = (RIDE_OUT + heartbeat * HEARTBEATS_LOST).as_millis();
        let expire = Period::from_secs(u64::try_from(expire_ms.div_ceil(1000)).unwrap_or(EXPIRE_MAX_S));
        Self { pace: Pace::Quick, expire }
    }

    /// The heartbeat, if the default is too long for the lease.
    pub(crate) fn heartbeat(self) -> Option<Duration> {
        (self.pace == Pace::Quick && self.expire < EXPIRE_FOR_DEFAULT_HEARTBEAT).then_some(HEARTBEAT_QUICK)
    }

    /// The `acquire-after` for a plan that needs `least_ms`. If it is relaxed, a small change of the plan needs no new timers.
    pub(crate) fn acquire_after(self, least_ms: u64) -> Period {
        let (headroom_ms, step_ms) = if self.pace == Pace::Relaxed { (2000, 5000) } else { (0, 100) };
        Period::from_millis((least_ms + headroom_ms).next_multiple_of(step_ms))
    }
}

/// The `kill-within` of a quick site with this many tickets, unless that is the default.
pub(crate) fn kill_within(tickets: usize) -> Option<Period> {
    (tickets <= KILL_QUICK_TICKETS_MAX).then_some(KILL_QUICK)
}

/// The draft with the default timers for the `new` tickets beside this `heartbeat`, or with the longest lease that meets a target.
///
/// # Errors
/// `draft` fails, or the target that `args` name cannot be met.
pub(crate) fn fitted<D>(
    args: &TimingArgs,
    new: &BTreeMap<&TicketName, &Workload>,
    heartbeat: Duration,
    draft: impl Fn(Timers) -> Result<(D, Checked), ConfigError>,
) -> Result<(D, Checked), Failure> {
    let subjects = new.iter().map(|(name, it)| (name.as_str(), &*it.subject)).collect();
    let spans_nodes = new.values().any(|workload| workload.kind.spans_nodes);
    let timers = match args.expire.or(spans_nodes.then_some(EXPIRE_RELAXED)) {
        Some(expire) => Timers { pace: Pace::Relaxed, expire },
        None => Timers::riding_out(heartbeat),
    };
    fitted_for(args.failover_within, &subjects, timers, draft)
}

/// The draft that meets the `target` for tickets that each have the name of what they gate. Without one, it has the `usual`
/// timers.
pub(crate) fn fitted_for<D>(
    target: Option<Period>,
    subjects: &BTreeMap<&str, &str>,
    usual: Timers,
    draft: impl Fn(Timers) -> Result<(D, Checked), ConfigError>,
) -> Result<(D, Checked), Failure> {
    let drafted = |timers| draft(timers).map_err(|error| invalid(&error));
    let Some(target) = target else { return drafted(usual) };
    let with_lease = |seconds| drafted(Timers { pace: Pace::Quick, expire: Period::from_secs(seconds) });
    let (_, shortest) = with_lease(EXPIRE_MIN_S)?;
    let timed = shortest.tickets.iter().filter(|ticket| subjects.contains_key(&*ticket.name));
    let timed = timed.filter_map(|ticket| Some((ticket, ticket.failover_last_ms?)));
    let Some((slowest, least_ms)) = timed.max_by_key(|(_, ms)| *ms) else { return drafted(usual) };
    if let Some(spare) = target.get().checked_sub(Duration::from_millis(least_ms)) {
        // Each second of lease adds slightly more than a second to the failover, because of clock drift.
        return with_lease((EXPIRE_MIN_S + spare.div_f64(1.0021).as_secs()).min(EXPIRE_MAX_S));
    }
    let (subject, fencing_s) = (subjects[&*slowest.name], slowest.acquire_after_ms.div_ceil(1000));
    let text = format!("fencing {subject} needs {fencing_s} s, and the lease at least {EXPIRE_MIN_S} s");
    let hint = format!("allow {}s or more, or shorten the plan with --fence-within", least_ms.div_ceil(1000));
    Err(Failure::new(Exit::Usage, text).hint(hint))
}

/// The failure for an invalid draft. Drafts are made from the arguments, so a line number in them would not
/// help.
pub(crate) fn invalid(error: &ConfigError) -> Failure {
    let first = &error.diagnostics()[0];
    Failure::new(Exit::Usage, first.cause()).maybe_hint(first.advice().map(str::to_owned))
}
