//! How long a change of holder has kept clients waiting (docs/monitoring.md, "Causes and downtime").

use sitegate_api::Downtime;

use super::account::{Begin, Cause, Gap, Lease};
use super::time;

/// A moment that is known to within this many ms counts as known.
const PRECISION_MS: u64 = 2000;

/// The end of the previous holder's service, before the next lease began.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stop {
    /// The time since the service stopped, by the journals.
    pub(super) ms: u64,
    /// The time for which it has certainly not served.
    certain_ms: u64,
    /// Whether it may have stopped serving earlier.
    at_least: bool,
}

impl Stop {
    const fn exactly(ms: u64) -> Self {
        Self { ms, certain_ms: ms, at_least: false }
    }

    /// The stop of a holder that has released its ticket.
    pub(super) fn released(previous: &Lease, begin: &Begin) -> Option<Self> {
        let own = stopping_ms(previous, begin).zip(since(begin.free, previous)).map(|(stopping, free)| {
            let unchecked_ms = previous.end.unchecked_ms.filter(|ms| *ms > PRECISION_MS);
            let ms = stopping + free;
            Self {
                ms,
                certain_ms: ms.saturating_sub(unchecked_ms.unwrap_or(0)),
                at_least: unchecked_ms.is_some(),
            }
        });
        // A holder that comes back releases a lease that has long expired.
        let is_earlier =
            |(silent_ms, expire_ms): (u64, u64)| silent_ms > expire_ms + own.map_or(0, |it| it.ms);
        let has_expired = since(begin.silent, previous).zip(previous.end.expire_ms).is_some_and(is_earlier);
        if has_expired { Self::silent(previous, begin) } else { own }
    }

    /// The stop of a holder that has let its lease expire.
    pub(super) fn silent(previous: &Lease, begin: &Begin) -> Option<Self> {
        let silent_ms = since(begin.silent, previous)?;
        // A holder that survived has run its resources until the lease expired.
        let expired = || Some(Self::exactly(silent_ms.saturating_sub(previous.end.expire_ms?)));
        match previous.end.cause {
            Some(Cause::Drill) => expired(),
            Some(Cause::NoQuorum) if begin.was_synchronous => {
                Some(Self { certain_ms: silent_ms, ..expired()? })
            }
            // The same fault may have kept its clients away.
            Some(Cause::NoQuorum | Cause::DiskStalled | Cause::FenceDaemonLost) => {
                Some(Self { at_least: true, ..expired()? })
            }
            _ => Some(Self::exactly(silent_ms)),
        }
    }
}

/// The downtime that ends with the start after `begin`. The `earlier` one led up to the `previous` lease, and goes on if
/// the service has never served under that.
pub(super) fn downtime(
    (previous, earlier): (&Lease, Option<Downtime>),
    stop: Option<Stop>,
    begin: &Begin,
) -> Option<Downtime> {
    let has_failed = matches!(previous.end.cause, Some(Cause::StartFailed | Cause::Unhealthy));
    let in_vain = previous.begin.as_ref().filter(|it| has_failed && it.starting_ms.is_none());
    let (before_ms, at_least) = match in_vain {
        Some(tried) => (earlier.map_or(0, |it| it.before_ms) + begin.at_ms.saturating_sub(tried.at_ms), true),
        None => stop.map(|it| (it.certain_ms, it.at_least))?,
    };
    let at_least = at_least || begin.starting_ms.is_none();
    Some(Downtime { before_ms, ms: before_ms + begin.starting_ms.unwrap_or(0), at_least })
}

/// The end of a line about a change of holder.
pub(super) fn clause(downtime: Option<Downtime>) -> String {
    downtime.map(|it| format!("; down for {}", time::at_least(it.ms, it.at_least))).unwrap_or_default()
}

/// The length of `gap`, if it follows the `previous` lease.
pub(super) fn since(gap: Option<Gap>, previous: &Lease) -> Option<u64> {
    gap.filter(|gap| gap.after == previous.token).map(|gap| gap.ms)
}

/// How long the holder of `previous` took to stop. If the holder has no record of the stop's beginning, the time counts
/// from the request.
pub(super) fn stopping_ms(previous: &Lease, begin: &Begin) -> Option<u64> {
    let requested = since(begin.requested, previous).zip(since(begin.free, previous));
    let since_request = requested.map(|(all, free)| all.saturating_sub(free));
    let own = previous.end.stopping_ms?;
    Some(since_request.filter(|_| previous.end.is_stop_resumed).map_or(own, |ms| ms.max(own)))
}
