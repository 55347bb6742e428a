//! The report as one page of HTML, without scripts or other files.

use std::collections::BTreeSet;

use maud::{DOCTYPE, Html, html};
use sitegate_api::recovery::{Availability, DataLoss, DrillOutcome, DrillRecord, WayBack, amount};
use sitegate_member::events::time;
use sitegate_verify::Conclusion;

use crate::report::{Change, Direction, Gap, Group, Kind, Period, Proof, Report, Verdict};

/// The width of a period's picture. However short a span is, it gets one column.
const COLUMNS: u64 = 1000;
/// Each state with its class and its legend. Later ones are painted over earlier ones.
const STATES: [(Availability, &str, &str); 6] = [
    (Availability::Off, "off", "not granted"),
    (Availability::Protected, "protected", "up, could fail over"),
    (Availability::Manual, "manual", "up, under a manual ticket"),
    (Availability::Unknown, "unknown", "unknown"),
    (Availability::Unprotected, "unprotected", "up, could not fail over"),
    (Availability::Down, "down", "down"),
];
const KINDS: [(Kind, &str, &str); 4] = [
    (Kind::Drill, "◆", "Drill"),
    (Kind::Failover, "▼", "Failover"),
    (Kind::Move, "○", "Move"),
    (Kind::Restart, "□", "Restart"),
];

impl Report {
    /// The whole page.
    #[must_use]
    pub fn html(&self) -> String {
        let title = format!("Failover report for {}", self.formation);
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'";
                    title { (title) }
                    style { (Html::from_already_escaped_const(include_str!("page.css"))) }
                }
                body {
                    h1 { (title) }
                    p.quiet { "From " (date(&self.since)) " to " (date(&self.until)) ". All times are in UTC, and all figures come from the members' journals." }
                    @if self.groups.len() > 1 { (overview(&self.groups)) }
                    @for it in &self.groups { (group(it, self)) }
                    (evidence(&self.verify, &self.gaps))
                }
            }
        };
        page.into_string()
    }
}

fn date(at: &str) -> Html {
    html! { time datetime=(at) { (at.get(..19).unwrap_or(at).replace('T', " ")) } }
}

fn verdict(verdict: Option<Verdict>) -> Html {
    html! {
        @match verdict {
            Some(Verdict::Met) => { strong.met { "met" } }
            Some(Verdict::Missed) => { strong.missed { "missed" } }
            Some(Verdict::Unknown) => { strong.unknown { "unknown" } }
            None => { "–" }
        }
    }
}

fn overview(groups: &[Group]) -> Html {
    html! {
        table {
            thead { tr { th { "Service" } th { "Objectives" } th { "Why" } } }
            @for it in groups {
                tr {
                    td { a href={ "#group-" (it.ticket) } { (it.ticket) } }
                    td { (verdict(it.verdict)) }
                    td.text { @if it.verdict.is_none() { "none are set" } (it.reasons.join("; ")) }
                }
            }
        }
    }
}

fn group(group: &Group, report: &Report) -> Html {
    html! {
        h2 id={ "group-" (group.ticket) } {
            (group.ticket)
            @if !group.followers.is_empty() { small { " with " (group.followers.join(", ")) } }
            @if group.verdict.is_some() { small { " · objectives " (verdict(group.verdict)) } }
        }
        p { (group.summary) }
        (picture(group, report))
        @if !group.last_tests.is_empty() {
            h3 { "Last test in each direction" }
            table {
                thead { tr { th { "Direction" } th { "Date" } th { "Result" } th { "Fence plan since" } th { "Timers since" } } }
                @for it in &group.last_tests { (direction(it)) }
            }
        }
        @if !group.changes.is_empty() {
            h3 { "Drills, failovers and moves" }
            table {
                thead { tr { th { "Date" } th { "Event" } th { "Cause or result" } th { "Person" } th { "Downtime" } th { "Data lost" } th { "Objectives" } } }
                @for it in &group.changes { (change(it)) }
            }
        }
    }
}

fn column(at_ms: u64, (since_ms, until_ms): Period) -> u64 {
    (at_ms.saturating_sub(since_ms) * COLUMNS / (until_ms - since_ms).max(1)).min(COLUMNS - 1)
}

/// The runs of columns in which the group has had this availability.
fn runs(group: &Group, wanted: Availability, period: Period) -> Vec<(u64, u64)> {
    let mut runs: Vec<(u64, u64)> = Vec::new();
    for ((begin, end), _) in group.spans.iter().filter(|(_, it)| *it == wanted) {
        let (begin, end) = (column(*begin, period), column(*end, period) + 1);
        match runs.last_mut() {
            Some(last) if last.1 >= begin => last.1 = end,
            _ => runs.push((begin, end)),
        }
    }
    runs
}

fn picture(group: &Group, report: &Report) -> Html {
    let marks = |kind| {
        BTreeSet::from_iter(
            group.changes.iter().filter(|it| it.kind == kind).map(|it| column(it.at_ms, report.period)),
        )
    };
    let states =
        STATES.into_iter().map(|(state, class, legend)| (runs(group, state, report.period), class, legend));
    let states = Vec::from_iter(states.filter(|(runs, ..)| !runs.is_empty()));
    let minute = |at: &str| at.get(..16).unwrap_or(at).replace('T', " ");
    html! {
        figure {
            svg viewBox="-8 0 1016 66" role="img" aria-label={ "The state of " (group.ticket) " during the period" } {
                @for (runs, class, _) in &states {
                    @for (begin, end) in runs { rect class=(class) x=(begin) y="18" width=(end - begin) height="28" {} }
                }
                @for (kind, sign, _) in KINDS {
                    @for x in marks(kind) { text x=(x) y="13" text-anchor="middle" { (sign) } }
                }
                text x="0" y="62" { (minute(&report.since)) }
                text x=(COLUMNS) y="62" text-anchor="end" { (minute(&report.until)) }
            }
            figcaption {
                @for (_, class, legend) in &states {
                    span { svg viewBox="0 0 10 10" { rect class=(class) width="10" height="10" {} } (legend) }
                }
                @for (kind, sign, name) in KINDS {
                    @if !marks(kind).is_empty() { span { (sign) " " (name.to_lowercase()) } }
                }
            }
        }
    }
}

fn direction(it: &Direction) -> Html {
    let since = |changed| {
        html! {
            @match changed {
                Some(true) => { strong.unknown { "changed" } }
                Some(false) => { "unchanged" }
                None => { "unknown" }
            }
        }
    };
    html! {
        tr {
            td { (it.from) " → " (it.to) }
            @if let Some(at) = &it.at {
                td { (date(at)) }
                td { @if it.passed == Some(true) { strong.met { "passed" } } @else { strong.missed { "failed" } } }
                td { (since(it.plan_changed)) }
                td { (since(it.timers_changed)) }
            } @else {
                td colspan="4" { "The journals show no drill with a result." }
            }
        }
    }
}

fn change(it: &Change) -> Html {
    let name = KINDS.iter().find(|(kind, ..)| *kind == it.kind).map_or("", |(.., name)| name);
    let loss = match it.loss {
        None => "–".to_owned(),
        Some(DataLoss::Unknown) => "unknown".to_owned(),
        Some(DataLoss::NoData) => "not watched".to_owned(),
        Some(loss) => amount(loss).replace(" s ", "\u{a0}s "),
    };
    html! {
        tr {
            td { (date(&it.at)) }
            td { (name) br; small { (it.from) "\u{a0}→\u{a0}" (it.to.as_deref().unwrap_or("unknown")) } }
            td.text { (it.cause) @if let Some(drill) = &it.drill { br; small { (details(drill)) } } }
            td { (it.by.as_deref().unwrap_or(if it.kind == Kind::Drill || it.kind == Kind::Move { "unknown" } else { "–" })) }
            td { (it.down_ms.map_or("unknown".to_owned(), |ms| time::at_least(ms, it.at_least).replace(" s", "\u{a0}s"))) }
            td { (loss) }
            td { (verdict(it.verdict)) }
        }
    }
}

fn details(drill: &DrillRecord) -> String {
    let way_back = match drill.way_back {
        Some(WayBack::Returned) => "It moved back.",
        Some(WayBack::Stayed) => "It stayed at the other site.",
        Some(WayBack::Failed) => "The last move failed.",
        Some(WayBack::NeverLeft) => "It never left its site.",
        None if drill.outcome == DrillOutcome::Cancelled => "",
        None => "The way back is unknown.",
    };
    let how = if drill.is_switchover { "An orderly switchover, without the wait for a person. " } else { "" };
    let version = if drill.expire_ms > 0 {
        format!("Configuration version {}. ", drill.config_version)
    } else {
        String::new()
    };
    format!("{how}{version}{way_back}")
}

fn evidence(proof: &Proof, gaps: &[Gap]) -> Html {
    html! {
        h2 { "Evidence" }
        p {
            @match proof.verdict {
                Conclusion::Proven => { strong.met { "Proven:" } " no two sites held a ticket at the same time." }
                Conclusion::Consistent => { strong.unknown { "Not proven:" } " no two sites are known to have held a ticket at the same time, but the evidence is incomplete." }
                Conclusion::Violated => { strong.missed { "Violated:" } " two sites may have run a service at the same time." }
            }
            " " code { "sitegate verify" } " has checked " (proof.leases) " leases"
            @if let Some(since) = &proof.since { ", in journals that go back to " (date(since)) }
            "."
        }
        @if !proof.notes.is_empty() { ul { @for note in &proof.notes { li { (note) } } } }
        h3 { "Gaps in the journals" }
        @if gaps.is_empty() {
            p { "There are none." }
        } @else {
            p { "A group's state is unknown only while no member could tell it." }
            table {
                thead { tr { th { "Member" } th { "From" } th { "To" } th { "Cause" } } }
                @for it in gaps { tr { td { (it.member) } td { (date(&it.since)) } td { (date(&it.until)) } td { (it.cause) } } }
            }
        }
    }
}
