//! A group's first paragraph, for a reader who does not know sitegate.

use sitegate_api::recovery::{DrillOutcome, Objectives, objective};
use sitegate_member::events::time;

use crate::report::{Group, Kind, Totals, Verdict};

pub(crate) fn counted(count: usize, noun: &str) -> String {
    match count {
        0 => format!("no {noun}"),
        1 => format!("1 {noun}"),
        _ => format!("{count} {noun}s"),
    }
}

pub(crate) fn summary(group: &Group) -> String {
    let Group { ticket, reasons, changes, .. } = group;
    let (goals, reasons) = (goals(group.objectives), reasons.join(", and "));
    let verdict = match group.verdict {
        None => format!("{ticket} has no recovery objectives."),
        Some(Verdict::Met) => format!("{ticket} has met its objectives: {goals}."),
        Some(Verdict::Missed) => {
            format!("{ticket} has missed its objectives, because {reasons}. They are: {goals}.")
        }
        Some(Verdict::Unknown) => format!(
            "It is unknown whether {ticket} has met its objectives, because {reasons}. They are: {goals}."
        ),
    };
    let count = |kind| changes.iter().filter(|it| it.kind == kind).count();
    let passed = changes
        .iter()
        .filter(|it| it.drill.as_ref().is_some_and(|it| it.outcome == DrillOutcome::Passed))
        .count();
    let passed = if count(Kind::Drill) > 0 { format!(" ({passed} passed)") } else { String::new() };
    let [drills, failovers, moves] =
        [(Kind::Drill, "drill"), (Kind::Failover, "failover"), (Kind::Move, "move")]
            .map(|(kind, noun)| counted(count(kind), noun));
    let longest = changes.iter().filter_map(|it| it.down_ms).chain(group.time.longest_down_ms).max();
    let longest = longest
        .map(|ms| format!(" The longest known outage lasted {}.", time::downtime(ms)))
        .unwrap_or_default();
    format!(
        "{verdict} {} The journals show {drills}{passed}, {failovers} and {moves}.{longest}",
        shares(&group.time)
    )
}

fn goals(Objectives { rpo_ms, rto_ms }: Objectives) -> String {
    let rto = rto_ms.map(|ms| format!("clients wait for at most {}", objective(ms)));
    let rpo = rpo_ms.map(|ms| match ms {
        0 => "no data is lost".to_owned(),
        _ => format!("at most {} of data is lost", objective(ms)),
    });
    Vec::from_iter(rto.into_iter().chain(rpo)).join(", and ")
}

fn shares(time: &Totals) -> String {
    let up_ms = time.protected_ms + time.unprotected_ms + time.manual_ms;
    let whole_ms = up_ms + time.down_ms + time.unknown_ms;
    if whole_ms == 0 {
        return "It was not granted to any site.".to_owned();
    }
    if whole_ms == time.unknown_ms {
        return "It is unknown for how long it was up.".to_owned();
    }
    // Both shares are rounded against us.
    let percent = |thousandths: u64| format!("{}.{:03} %", thousandths / 1000, thousandths % 1000);
    let least = |ms: u64| percent(ms * 100_000 / whole_ms);
    let up = format!(
        "It was up for {}{} of the time",
        if time.unknown_ms > 0 { "at least " } else { "" },
        least(up_ms)
    );
    let failover = match time.protected_ms + time.unprotected_ms {
        0 => "; it is unknown when it could have failed over".to_owned(),
        _ => format!(", and could have failed over for {}", least(time.protected_ms)),
    };
    let unknown = match time.unknown_ms {
        0 => String::new(),
        ms => format!(" Its state is unknown for {}.", percent((ms * 100_000).div_ceil(whole_ms))),
    };
    format!("{up}{failover}.{unknown}")
}
