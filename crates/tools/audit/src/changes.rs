//! A group's drills and changes of holder, each with its downtime, loss and verdict.

use std::collections::BTreeMap;

use sitegate_api::recovery::{DrillOutcome, DrillRecord, Objectives};
use sitegate_api::{Event, EventKind};
use sitegate_member::events::time;
use sitegate_protocol::Author;

use crate::report::{Change, Kind, Verdict};
use crate::timeline::Timeline;

/// One record for each drill, oldest first. The person is the one who has begun it: over ssh, the later records name root.
pub(crate) fn drills<'r>(records: impl Iterator<Item = &'r DrillRecord>) -> Vec<DrillRecord> {
    let mut all: BTreeMap<u64, DrillRecord> = BTreeMap::new();
    let mut records = Vec::from_iter(records);
    records.sort_by_key(|it| (it.outcome, it.way_back.is_some()));
    for record in records {
        let by = all.get(&record.began_ms).map_or(&record.by, |first| &first.by).clone();
        all.insert(record.began_ms, DrillRecord { by, ..record.clone() });
    }
    all.into_values().collect()
}

/// The `drills`, and those of the head's `transfers` that are neither a grant nor part of a drill. `ended_by` has the
/// person who has ended a lease.
pub(crate) fn list(
    transfers: &[Event],
    drills: &[DrillRecord],
    states: &Timeline,
    ended_by: impl Fn(u64) -> Option<String>,
) -> Vec<Change> {
    let mut changes = Vec::from_iter(drills.iter().map(of_drill));
    let results: BTreeMap<u64, usize> = drills
        .iter()
        .enumerate()
        .filter(|(_, it)| it.outcome >= DrillOutcome::Failed)
        .map(|(at, it)| (it.token, at))
        .collect();
    let mut previous = (0, 0);
    for (event, transfer) in transfers.iter().filter_map(|it| Some((it, it.transfer.as_ref()?))) {
        let at_ms = time::parse(&event.at).unwrap_or_default();
        let (token, began_ms) = std::mem::replace(&mut previous, (transfer.token, at_ms));
        let kind = match event.kind {
            EventKind::FailedOver => Kind::Failover,
            EventKind::Moved => Kind::Move,
            EventKind::Reacquired => Kind::Restart,
            _ => continue,
        };
        let own = transfer.downtime;
        let (down_ms, at_least) = match &event.incident {
            Some(group) => (group.down_ms, group.at_least),
            None => (own.map(|it| it.ms), own.is_some_and(|it| it.at_least)),
        };
        let outage = own.map(|it| (at_ms.saturating_sub(it.before_ms), at_ms + it.ms - it.before_ms));
        if let Some(drill) = results.get(&token).map(|at| &mut changes[*at]) {
            drill.to.clone_from(&transfer.to);
            if drill.down_ms.is_none() {
                (drill.down_ms, drill.at_least) = (down_ms, at_least);
            }
            continue;
        }
        // During a move's stop, the standby is out of sync until it has the last write.
        let stopped_ms = outage.filter(|_| kind == Kind::Move).map_or(at_ms, |it| it.0);
        let state = states.last_up((began_ms, stopped_ms)).unwrap_or_default();
        let by = ended_by(token);
        // A replica whose failure has made sitegate move the group may not have sent its last write.
        let is_planned = kind == Kind::Move && by.as_deref() != Some(Author::AUTOMATIC);
        changes.push(Change {
            at: event.at.clone(),
            at_ms,
            kind,
            from: transfer.from.clone().unwrap_or_default(),
            to: transfer.to.clone(),
            cause: transfer.cause.clone(),
            by,
            down_ms,
            at_least,
            outage,
            loss: (kind != Kind::Restart).then_some(if is_planned {
                state.move_loss
            } else {
                state.failover_loss
            }),
            verdict: None,
            drill: None,
        });
    }
    changes.sort_by_key(|it| it.at_ms);
    changes
}

fn of_drill(record: &DrillRecord) -> Change {
    let known = |text: &String| Some(text.clone()).filter(|it| !it.is_empty());
    Change {
        at: time::format(record.began_ms),
        at_ms: record.began_ms,
        kind: Kind::Drill,
        from: record.from.clone(),
        to: known(&record.to),
        cause: known(&record.text).unwrap_or_else(|| "its command has recorded no result".to_owned()),
        by: known(&record.by),
        down_ms: record.down_ms,
        at_least: false,
        outage: None,
        loss: (record.outcome != DrillOutcome::Cancelled).then_some(record.loss),
        verdict: None,
        drill: Some(record.clone()),
    }
}

/// A drill is judged by what a real loss of the holder would have cost. One without a result has no verdict.
pub(crate) fn verdict(change: &Change, objectives: Objectives) -> Option<Verdict> {
    let outcome = change.drill.as_ref().map(|it| it.outcome);
    if objectives.is_empty() || outcome.is_some_and(|it| it < DrillOutcome::Failed) {
        return None;
    }
    let (waited_ms, is_part) =
        change.drill.as_ref().map_or((change.down_ms, change.at_least), |it| (it.recovered_ms, false));
    let is_unknown = outcome == Some(DrillOutcome::Failed)
        || (objectives.rto_ms.is_some() && (waited_ms.is_none() || is_part))
        || change.loss.is_some_and(|it| objectives.may_lose_too_much(it));
    Some(match () {
        () if waited_ms.is_some_and(|ms| objectives.is_late(ms)) => Verdict::Missed,
        () if is_unknown => Verdict::Unknown,
        () => Verdict::Met,
    })
}
