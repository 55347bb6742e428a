//! Judges a drill by its times.

use std::time::Duration;

use sitegate_api::recovery::{DrillOutcome, DrillRecord, amount, objective};
use sitegate_host::clock::length;
use sitegate_host::diagnostic::Period;

/// The polling interval, which limits the precision of the measured times.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The times of a drill's events, in ms since its beginning.
#[derive(Debug, Default)]
pub(super) struct Times {
    pub(super) stopped: Option<u64>,
    pub(super) fenced: Option<u64>,
    pub(super) acquired: Option<(u64, String)>,
    pub(super) recovered: Option<u64>,
}

impl Times {
    /// The `record` with its result. `bound_ms` is the forecast of the takeover.
    pub(super) fn judge(
        &self,
        record: DrillRecord,
        mut faults: Vec<String>,
        bound_ms: Option<u64>,
        within: Option<Period>,
    ) -> DrillRecord {
        if faults.is_empty() {
            faults.extend(self.lateness(bound_ms, within));
            faults.extend(self.misses(&record));
        }
        let down_ms = self.recovered.zip(self.stopped).map(|(recovered, stopped)| recovered - stopped);
        let seconds = |ms| Duration::from_millis(ms).as_secs_f64();
        let down = down_ms.map(|ms| format!(", down for {:.1} s", seconds(ms))).unwrap_or_default();
        let measured = self.recovered.map(|ms| format!("recovered in {:.1} s{down}", seconds(ms)));
        let (outcome, word) = if faults.is_empty() {
            (DrillOutcome::Passed, "PASSED")
        } else {
            (DrillOutcome::Failed, "FAILED")
        };
        faults.extend(measured);
        let to = self.acquired.as_ref().map_or(&record.to, |(_, site)| site).clone();
        DrillRecord {
            down_ms,
            outcome,
            recovered_ms: self.recovered,
            text: format!("{word}: {}", faults.join("; ")),
            to,
            ..record
        }
    }

    fn lateness(&self, bound_ms: Option<u64>, within: Option<Period>) -> Option<String> {
        let exceeds = |ms: u64, limit: Duration| Duration::from_millis(ms) > limit;
        if let (Some((ms, _)), Some(bound_ms)) = (&self.acquired, bound_ms)
            && exceeds(*ms, Duration::from_millis(bound_ms) + 2 * LOOK_EVERY)
        {
            return Some(format!("the takeover took longer than the forecast of {}", length(bound_ms)));
        }
        let within = within?.get();
        exceeds(self.recovered?, within).then(|| format!("the recovery took longer than {within:?}"))
    }

    fn misses(
        &self,
        DrillRecord { objectives, loss, .. }: &DrillRecord,
    ) -> impl Iterator<Item = String> + use<> {
        let rto = objectives.rto_ms.filter(|_| self.recovered.is_some_and(|ms| objectives.is_late(ms)));
        let rpo = objectives.rpo_ms.filter(|_| objectives.may_lose_too_much(*loss));
        let late = rto.map(|ms| format!("the recovery took longer than the `rto` of {}", objective(ms)));
        late.into_iter().chain(rpo.map(|ms| {
            format!("it lost {}, which does not show the `rpo` of {}", amount(*loss), objective(ms))
        }))
    }
}

#[cfg(test)]
mod tests {
    use sitegate_api::recovery::{DataLoss, Objectives};

    use super::*;

    #[test]
    fn a_late_takeover_or_start_fails_and_so_does_a_missed_objective() {
        let times = Times {
            stopped: Some(19_000),
            fenced: None,
            acquired: Some((28_200, "lyon".into())),
            recovered: Some(29_400),
        };
        let text = |bound_ms, within: &str, rto_ms, rpo_ms| {
            let loss = DataLoss::AtMost { bytes: 0, ms: 46_000 };
            let record =
                DrillRecord { loss, objectives: Objectives { rpo_ms, rto_ms }, ..DrillRecord::default() };
            times.judge(record, Vec::new(), Some(bound_ms), within.parse().ok()).text
        };
        assert_eq!(
            text(30_000, "30s", Some(30_000), Some(46_000)),
            "PASSED: recovered in 29.4 s, down for 10.4 s"
        );
        assert!(text(27_000, "", None, None).contains("forecast"));
        assert!(
            text(30_000, "29s", None, None)
                .starts_with("FAILED: the recovery took longer than 29s; recovered in")
        );
        assert!(
            text(30_000, "", Some(29_000), None)
                .starts_with("FAILED: the recovery took longer than the `rto` of 29 s; ")
        );
        assert!(text(30_000, "", None, Some(45_000)).starts_with("FAILED: it lost at most 46 s of writes"));
    }
}
