//! The position for which a primary waits, as an attribute. Each new value starts the standby's next pass.
//!
//! Safety does not depend on it. Without a quorum, or beside an older release, the standby's regular passes do the work.

use crate::marks::Marks;
use crate::store::{View, value};

const ATTRIBUTE: &str = "replica-awaited";
/// Follows the position of a demoted primary. Clients are waiting by then.
const LAST: &str = " last";
/// A pass that has fetched more is not cancelled, because a partly fetched file would start again.
const WASTED_BYTES_MAX: u64 = 1 << 20;

/// Returns whether a quorum has stored it.
pub(super) async fn announce(marks: &Marks, position: u64, is_last: bool) -> bool {
    let suffix = if is_last { LAST } else { "" };
    marks.store.report(ATTRIBUTE, Some(format!("{position}{suffix}"))).await.is_ok()
}

/// The announcement of `site`.
pub(super) fn of<'v>(view: &'v View, site: &str) -> Option<&'v str> {
    value(&view.ticket, site, ATTRIBUTE)
}

/// Whether the primary has been demoted since a pass began under the announcement `before`. That pass cannot
/// confirm the last write, and only delays the one that can.
pub(super) fn is_outdated(before: Option<&str>, now: Option<&str>) -> bool {
    now != before && now.is_some_and(|now| now.ends_with(LAST))
}

pub(super) fn is_cheap_to_cancel(fetched_bytes: Option<u64>) -> bool {
    fetched_bytes.is_some_and(|bytes| bytes <= WASTED_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_demotion_outdates_a_pass_and_only_once() {
        for (before, now, expected) in [
            (None, Some("9 last"), true),
            (Some("7"), Some("9 last"), true),
            (Some("9 last"), Some("9 last"), false),
            (Some("9 last"), Some("3"), false),
            (Some("7"), Some("8"), false),
            (Some("7"), None, false),
        ] {
            assert_eq!(is_outdated(before, now), expected, "{before:?}, then {now:?}");
        }
    }

    #[test]
    fn a_large_or_unknown_transfer_is_not_cancelled() {
        assert_eq!([Some(4096), Some(300 << 20), None].map(is_cheap_to_cancel), [true, false, false]);
    }
}
