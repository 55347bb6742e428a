//! `max-lag` of a ticket whose replication sitegate watches (docs/drbd.md).

use sitegate_host::diagnostic::{Period, Rejected};
use sitegate_protocol::{Asked, Comparison, Prerequisite};

/// The limit that a new ticket gets.
pub const MAX_LAG_DEFAULT: Period = Period::from_secs(30);
/// A holder looks at most once a second, and an agent's standby qualifies at half of the limit.
const MAX_LAG_MIN: Period = Period::from_secs(5);
/// A greater value is probably a wrong unit.
const MAX_LAG_MAX: Period = Period::from_secs(30 * 24 * 3600);

/// Checks a lag limit.
///
/// # Errors
/// The limit is too short or too long.
pub fn checked_max_lag(limit: Period) -> Result<Period, Rejected> {
    if limit < MAX_LAG_MIN {
        return Err(Rejected::new(
            "no standby could keep up with this",
            format!("use {MAX_LAG_MIN} or more"),
        ));
    }
    if limit > MAX_LAG_MAX {
        return Err(Rejected::new("this limits nothing", format!("use {MAX_LAG_MAX} or less")));
    }
    Ok(limit)
}

fn on_mark(asked: Asked, comparison: Comparison, value: &str) -> Prerequisite {
    Prerequisite { asked, name: "in-sync".into(), comparison, value: value.into(), max_age: None }
}

/// The prerequisite that keeps a grant or move from a copy that is known to be old. An unset mark passes, because the
/// first holder sets it.
#[must_use]
pub fn not_out_of_sync() -> Prerequisite {
    on_mark(Asked::Granted, Comparison::NotEqual, "no")
}

/// The prerequisites that `max-lag` adds. They end with the key, as the writing of the marks does.
pub(super) fn prerequisites() -> [Prerequisite; 2] {
    [on_mark(Asked::Takeover, Comparison::Equal, "yes"), not_out_of_sync()]
}
