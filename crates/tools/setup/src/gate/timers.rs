//! The timers of new tickets, derived from the requested failover time or from a given lease.

use std::collections::BTreeMap;
use std::time::Duration;

use sitegate_check::Checked;
use sitegate_host::diagnostic::{ConfigError, Period};
use sitegate_protocol::TicketName;

use super::args::TimingArgs;
use crate::workload::{Pace, Workload};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

const FAILOVER_DEFAULT: Period = Period::from_secs(30);
/// The lease if no failover time is requested.
const EXPIRE_RELAXED: Period = Period::from_secs(60);
const EXPIRE_MIN_S: u64 = 5;
const EXPIRE_MAX_S: u64 = 24 * 3600;
/// A failover time below this needs the tight plan.
const TIGHT_BELOW: Duration = Duration::from_secs(15);

/// The longest lease beside a tight plan. A plan gets time to spare only once the lease is this long, so a longer
/// failover time never has a shorter lease.
const TIGHT_EXPIRE_MAX_S: u64 = 9;

/// The longest `acquire-after`. Every plan is measured against it.
pub(crate) const ACQUIRE_AFTER_MAX: Period = Period::from_secs(24 * 3600);

/// The timers from which a draft's files are written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timers {
    pub(crate) pace: Pace,
    pub(crate) expire: Period,
}

impl Timers {
    /// The heartbeat period in milliseconds, if the default is too long for the lease.
    pub(crate) fn heartbeat_ms(self) -> Option<u64> {
        Some(self.expire.get().as_secs() * 100).filter(|ms| self.pace != Pace::Relaxed && *ms < 1000)
    }

    /// The `acquire-after` for a plan that needs `least_ms`. Without a target it has some slack, so that a
    /// small change of the plan needs no new timers.
    pub(crate) fn acquire_after(self, least_ms: u64) -> Period {
        let (headroom_ms, step_ms) = if self.pace == Pace::Relaxed { (2000, 5000) } else { (0, 1000) };
        Period::from_millis((least_ms + headroom_ms).next_multiple_of(step_ms))
    }
}

/// The draft with the longest lease that meets the target for the `new` tickets.
///
/// # Errors
/// `draft` fails, or the target that `args` name cannot be met.
pub(crate) fn fitted<D>(
    args: &TimingArgs,
    new: &BTreeMap<&TicketName, &Workload>,
    draft: impl Fn(Timers) -> Result<(D, Checked), ConfigError>,
) -> Result<(D, Checked), Failure> {
    let subjects = new.iter().map(|(name, it)| (name.as_str(), &*it.subject)).collect();
    fitted_for(args, &subjects, new.values().any(|workload| workload.kind.spans_nodes), draft)
}

/// Like [`fitted`], for tickets that each have the name of what they gate.
pub(crate) fn fitted_for<D>(
    args: &TimingArgs,
    subjects: &BTreeMap<&str, &str>,
    spans_nodes: bool,
    draft: impl Fn(Timers) -> Result<(D, Checked), ConfigError>,
) -> Result<(D, Checked), Failure> {
    let drafted = |timers| draft(timers).map_err(|error| invalid(&error));
    let relaxed = || drafted(Timers { pace: Pace::Relaxed, expire: args.expire.unwrap_or(EXPIRE_RELAXED) });
    let is_usual = args.expire.is_none() && !spans_nodes;
    let Some(target) = args.failover_within.or(is_usual.then_some(FAILOVER_DEFAULT)).map(Period::get) else {
        return relaxed();
    };
    // A tight plan leaves fencing no time to spare, so it is used only for a target that was asked for and
    // needs it.
    let paces = [(Pace::Quick, target >= TIGHT_BELOW), (Pace::Tight, args.failover_within.is_some())];
    let mut refusal = None;
    for (pace, _) in paces.into_iter().filter(|(_, is_allowed)| *is_allowed) {
        let with_lease = |seconds| drafted(Timers { pace, expire: Period::from_secs(seconds) });
        let (_, shortest) = with_lease(EXPIRE_MIN_S)?;
        let timed = shortest
            .tickets
            .iter()
            .filter(|ticket| subjects.contains_key(&*ticket.name))
            .filter_map(|ticket| Some((ticket, ticket.failover_last_ms?)));
        let Some((slowest, least_ms)) = timed.max_by_key(|(_, ms)| *ms) else { return relaxed() };
        if let Some(spare) = target.checked_sub(Duration::from_millis(least_ms)) {
            // Each second of lease adds slightly more than a second to the failover, because of clock drift.
            let seconds = EXPIRE_MIN_S + spare.div_f64(1.0021).as_secs();
            match pace {
                Pace::Tight => return with_lease(seconds.min(TIGHT_EXPIRE_MAX_S)),
                _ if seconds < TIGHT_EXPIRE_MAX_S && args.failover_within.is_some() => continue,
                _ => return with_lease(seconds.min(EXPIRE_MAX_S)),
            }
        }
        let subject = subjects[&*slowest.name];
        let fencing_s = slowest.acquire_after_ms / 1000;
        let text = format!("fencing {subject} needs {fencing_s} s, and the lease at least {EXPIRE_MIN_S} s");
        let hint =
            format!("allow {}s or more, or shorten the plan with --fence-within", least_ms.div_ceil(1000));
        refusal = Some(Failure::new(Exit::Usage, text).hint(hint));
    }
    refusal.filter(|_| args.failover_within.is_some()).map_or_else(relaxed, Err)
}

/// The failure for an invalid draft. Drafts are made from the arguments, so a line number in them would not
/// help.
pub(crate) fn invalid(error: &ConfigError) -> Failure {
    let first = &error.diagnostics()[0];
    Failure::new(Exit::Usage, first.cause()).maybe_hint(first.advice().map(str::to_owned))
}
