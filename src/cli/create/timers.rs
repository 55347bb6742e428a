//! The timers of a new formation: from the failover time that is asked for, or from a given lease.

use std::time::Duration;

use sitegate_check::Checked;
use sitegate_host::diagnostic::{ConfigError, Period};

use super::args::CreateArgs;
use super::draft::{Draft, Timers};
use crate::terminal::exit::Exit;
use crate::terminal::failure::Failure;
use crate::workload::Pace;

const FAILOVER_DEFAULT: Period = Period::from_secs(30);
/// The lease where there is no target.
const EXPIRE_RELAXED: Period = Period::from_secs(60);
const EXPIRE_MIN_S: u64 = 5;
const EXPIRE_MAX_S: u64 = 24 * 3600;
/// A shorter failover needs a shorter plan.
const TIGHT_BELOW: Duration = Duration::from_secs(15);

/// The draft with the longest lease that meets the target, and its formation.toml.
///
/// # Errors
/// The arguments make no valid formation, or the target that they name cannot be met.
pub(super) fn fitted(args: &CreateArgs) -> Result<(Draft<'_>, String, Checked), Failure> {
    let drafted = |timers| {
        let draft = Draft::new(args, timers);
        let (text, checked) = draft.formation().map_err(|error| invalid(&error))?;
        Ok::<_, Failure>((draft, text, checked))
    };
    let relaxed = || drafted(Timers { pace: Pace::Relaxed, expire: args.expire.unwrap_or(EXPIRE_RELAXED) });
    let is_usual =
        args.expire.is_none() && args.workloads.0.iter().all(|workload| !workload.kind.spans_nodes);
    let Some(target) = args.failover_within.or(is_usual.then_some(FAILOVER_DEFAULT)).map(Period::get) else {
        return relaxed();
    };
    let pace = if target < TIGHT_BELOW { Pace::Tight } else { Pace::Quick };
    let with_lease = |seconds| drafted(Timers { pace, expire: Period::from_secs(seconds) });
    let (draft, _, shortest) = with_lease(EXPIRE_MIN_S)?;
    let timed = shortest.tickets.iter().filter_map(|ticket| Some((ticket, ticket.failover_last_ms?)));
    let Some((slowest, least_ms)) = timed.max_by_key(|(_, ms)| *ms) else { return relaxed() };
    match target.checked_sub(Duration::from_millis(least_ms)) {
        // Each second of the lease costs a little more, for the drift of the clocks.
        Some(spare) => with_lease((EXPIRE_MIN_S + spare.div_f64(1.0021).as_secs()).min(EXPIRE_MAX_S)),
        None if args.failover_within.is_none() => relaxed(),
        None => {
            let subject = draft
                .gates
                .iter()
                .find(|(_, gate)| gate.ticket == slowest.name)
                .map_or("", |(_, gate)| gate.subject);
            let fencing_s = slowest.acquire_after_ms / 1000;
            Err(Failure::new(
                Exit::Usage,
                format!("fencing {subject} needs {fencing_s} s, and the lease at least {EXPIRE_MIN_S} s"),
            )
            .hint("allow more time, or shorten the plan with --fence-within"))
        }
    }
}

/// The drafts are made from the arguments, so a line number in them would not help.
fn invalid(error: &ConfigError) -> Failure {
    let first = &error.diagnostics()[0];
    Failure::new(Exit::Usage, first.cause()).maybe_hint(first.advice().map(str::to_owned))
}
