//! Objectives and losses in words.

pub use sitegate_types::recovery::*;

use crate::forecast::at_most;
use crate::postgres::size;

/// `POST` a [`DrillRecord`] here.
pub const DRILL_RECORD_PATH: &str = "/v1/drill/record";

/// An objective as it was configured.
#[must_use]
pub fn objective(ms: u64) -> String {
    let unit = [(3_600_000, "h"), (60_000, "min"), (1000, "s")]
        .into_iter()
        .find(|(unit, _)| ms.is_multiple_of(*unit));
    match unit {
        _ if ms == 0 => "0 s".to_owned(),
        Some((unit, name)) => format!("{} {name}", ms / unit),
        None => format!("{ms} ms"),
    }
}

/// How much is lost, such as `nothing` or `at most 46 s of writes`.
#[must_use]
pub fn amount(loss: DataLoss) -> String {
    match loss {
        DataLoss::NoData => "no data that sitegate watches".to_owned(),
        DataLoss::Unknown => "an unknown amount of data".to_owned(),
        DataLoss::AtMost { bytes: 0, ms: 0 } => "nothing".to_owned(),
        DataLoss::AtMost { bytes: 0, ms } => format!("at most {} of writes", at_most(ms)),
        DataLoss::AtMost { bytes, ms: 0 } => format!("at most about {} of WAL", size(bytes)),
        DataLoss::AtMost { bytes, ms } => {
            format!("at most {} of writes and about {} of WAL", at_most(ms), size(bytes))
        }
    }
}

/// Why a failover of `ticket` may miss its `objectives`, if it takes up to `within_ms` and loses up to `loss`. What is not
/// given is not judged.
#[must_use]
pub fn shortfall(
    ticket: &str,
    objectives: Objectives,
    within_ms: Option<u64>,
    loss: Option<DataLoss>,
) -> Option<String> {
    let late = within_ms.filter(|ms| objectives.is_late(*ms)).zip(objectives.rto_ms).map(|(ms, rto)| {
        format!("a failover of {ticket} may take {}, but its `rto` is {}", at_most(ms), objective(rto))
    });
    let lossy =
        loss.filter(|it| objectives.may_lose_too_much(*it)).zip(objectives.rpo_ms).map(|(loss, rpo)| {
            match loss {
                DataLoss::NoData => {
                    format!("sitegate watches no data of {ticket}, but its `rpo` is {}", objective(rpo))
                }
                _ => format!(
                    "a failover of {ticket} loses {}, but its `rpo` is {}",
                    amount(loss),
                    objective(rpo)
                ),
            }
        });
    late.into_iter().chain(lossy).reduce(|one, other| format!("{one}; {other}"))
}
