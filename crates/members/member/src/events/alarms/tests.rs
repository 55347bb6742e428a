use std::ops::Range;

use super::*;
use crate::events::problems::example;

/// The texts that are sent while each list of problems lasts for so many seconds. The member restarts between two lists.
fn sent(story: &[(u64, &[&Problem])]) -> Vec<String> {
    let impact = Impact { next: Some("lyon takes over".into()), ..Impact::default() };
    let (mut alarms, mut now_ms, mut texts) = (Alarms::default(), 0, Vec::new());
    for (seconds, problems) in story.iter().chain([&(60, &[][..])]) {
        let problems = Vec::from_iter(problems.iter().copied().cloned());
        for _ in 0..*seconds {
            texts.extend(alarms.update(&problems, Some(&impact), now_ms).into_iter().map(|it| it.text));
            now_ms += 1000;
        }
        alarms = serde_json::from_value(serde_json::to_value(alarms).unwrap()).unwrap();
    }
    assert!(alarms.is_empty());
    texts
}

const DEAD: &str = "critical: holder-unreachable; next: lyon takes over";

#[test]
fn a_dead_holder_is_announced_once_and_resolved_once() {
    let holder = example("holder-unreachable", "paris", None);
    let member = example("member-unreachable", "paris", None);
    let degraded = |cause| example("replica-degraded", "lyon", cause);
    let texts = sent(&[
        (2, &[&degraded(None)]),
        (20, &[&holder, &degraded(Some(&holder))]),
        (10, &[&example("ticket-not-running", "paris", Some(&holder)), &holder]),
        (10, &[&member, &example("no-failover-target", "lyon", Some(&member))]),
        (2, &[]),
        (15, &[&example("member-restarted", "paris", None), &degraded(None)]),
    ]);
    assert_eq!(texts, [DEAD, "resolved after 58 s: holder-unreachable"]);
}

#[test]
fn a_second_fault_is_an_incident_of_its_own() {
    let member = example("member-unreachable", "paris", None);
    for kind in ["service-down", "fencing-fails"] {
        let texts =
            sent(&[(20, &[&member]), (5, &[&example(kind, "paris", None), &member]), (20, &[&member])]);
        let starts =
            ["warning: member-unreachable".to_owned(), format!("critical: {kind}; next: lyon takes over")];
        assert!(texts.starts_with(&starts) && texts.len() == 4, "{texts:?}");
    }
}

#[test]
fn a_warning_that_turns_into_an_outage_is_announced_again_each_time() {
    let disk = example("disk-fails", "paris", None);
    let down = example("service-down", "paris", Some(&disk));
    let texts = sent(&[
        (20, &[&disk]),
        (5, &[&down, &disk]),
        (5, &[&disk]),
        (5, &[&down, &disk]),
        (40, &[&disk]),
        (5, &[&down, &disk]),
    ]);
    let states = Vec::from_iter(texts.iter().map(|it| &it[..7]));
    assert_eq!(states, ["warning", "critica", "critica", "resolve"]);
}

#[test]
fn a_problem_that_outlasts_its_cause_is_not_hidden_for_good() {
    let holder = example("holder-unreachable", "paris", None);
    let texts = sent(&[(11, &[&holder]), (400, &[&example("replica-degraded", "paris", None)])]);
    assert_eq!(texts[..3], [DEAD, "resolved after 10 s: holder-unreachable", "warning: replica-degraded"]);
}

#[test]
fn a_short_warning_is_not_announced() {
    assert!(sent(&[(9, &[&example("no-failover-target", "lyon", None)])]).is_empty());
}

#[test]
fn a_warning_that_costs_the_failover_target_later_is_announced_again_with_a_new_id() {
    let degraded = example("replica-degraded", "lyon", None);
    let both = [degraded.clone(), example("no-failover-target", "paris", Some(&degraded))];
    let mut alarms = Alarms::default();
    let update = |second: u64| alarms.update(&both[..=usize::from(second > 60)], None, second * 1000);
    let [first, second] = &Vec::from_iter((0..200).flat_map(update))[..] else { panic!("not two messages") };
    assert_eq!(second.text, "warning: replica-degraded; no site could take db over");
    assert_ne!(first.id, second.id);
}

#[test]
fn a_finding_is_not_resolved_by_an_outage_or_by_the_loss_of_its_site() {
    let differs = example("sites-differ", "lyon", None);
    for fault in [example("service-down", "lyon", None), example("member-unreachable", "lyon", None)] {
        let found_again = Problem { occurrence: "new".into(), ..differs.clone() };
        let is_absence = fault.id.is_absence();
        let again = if is_absence { &found_again } else { &differs };
        let texts = sent(&[
            (20, &[&differs]),
            (400, &[&fault]),
            (if is_absence { 240 } else { 0 }, &[]),
            (30, &[again]),
        ]);
        assert_eq!(texts.len(), 4, "{texts:?}");
        assert!(texts[2].ends_with(&fault.text) && texts[3].ends_with("sites-differ"), "{texts:?}");
    }
}

#[test]
fn kept_data_does_not_keep_the_incident_of_a_crash_open() {
    let holder = example("holder-unreachable", "paris", None);
    let text = sitegate_api::postgres::KEPT_ADVICE.to_owned();
    let texts =
        sent(&[(20, &[&holder]), (60, &[&Problem { text, ..example("replica-degraded", "paris", None) }])]);
    assert_eq!(texts[1..3], ["resolved after 19 s: holder-unreachable", "warning: you need, and delete it"]);
}

#[test]
fn a_member_leaves_its_own_restart_to_the_others_unless_an_outage_follows() {
    let restarted = example("member-restarted", "paris", None);
    for (next, expected) in [("replica-degraded", 0), ("ticket-not-running", 2)] {
        let mut alarms = Alarms::default();
        let update = |second: u64| {
            let problems = match second {
                0..15 => vec![restarted.clone()],
                15..40 => vec![example(next, "paris", None)],
                _ => Vec::new(),
            };
            alarms.note_own_restart(&problems, "paris", second * 1000);
            alarms.update(&problems, None, second * 1000)
        };
        assert_eq!((0..60).flat_map(update).count(), expected);
    }
}

#[test]
fn a_second_crash_is_not_announced_under_the_id_of_the_first() {
    let first = example("member-restarted", "paris", None);
    let second = [Problem { occurrence: "second".into(), severity: Severity::Critical, ..first.clone() }];
    let mut saved = Alarms::default();
    saved.note_own_restart(&[first], "paris", 0);
    let mut alarms: Alarms = serde_json::from_value(serde_json::to_value(saved).unwrap()).unwrap();
    let events = (60..65).flat_map(|at| {
        alarms.note_own_restart(&second, "paris", at * 1000);
        alarms.update(&second, None, at * 1000)
    });
    assert_eq!(Vec::from_iter(events.map(|it| it.id)), [format!("critical:incident:{}", key(&second[0]))]);
}

#[test]
fn a_blackout_ends_only_when_the_tickets_run_again() {
    let (lost, mut alarms) = ([example("quorum-lost", "paris", None)], Alarms::default());
    // The member is off for an hour, recovers its state, and then waits for the services.
    let seconds = (0..5).chain(3600..3700).filter(|second| {
        let problems = if *second < 5 { &lost[..] } else { &[] };
        if *second < 3640 {
            alarms.note_recovery(problems, *second >= 3620, second * 1000);
        }
        !alarms.update(problems, None, second * 1000).is_empty()
    });
    assert_eq!(Vec::from_iter(seconds), [1, 3649]);
}

#[test]
fn a_move_delays_the_end_of_an_incident_of_any_severity_but_not_for_good() {
    for first in ["holder-unreachable", "member-unreachable"] {
        let (first, later) =
            ([example(first, "paris", None)], [example("member-unreachable", "paris", None)]);
        // The last problem is seen in second 89.
        for (moving, expected) in [(0..0, 99), (95..105, 114), (95..1000, 389)] {
            let mut alarms = Alarms::default();
            let end = (0..1000).find(|second| {
                let problems = match second {
                    0..20 => &first[..],
                    20..90 => &later,
                    _ => &[],
                };
                if moving.contains(second) {
                    alarms.note_recovery(problems, true, second * 1000);
                }
                alarms
                    .update(problems, None, second * 1000)
                    .iter()
                    .any(|it| it.kind == EventKind::IncidentEnded)
            });
            assert_eq!(end, Some(expected));
        }
    }
}

#[test]
fn a_member_that_was_down_ends_its_warning_together_with_the_others() {
    let departed = [example("site-departed", "paris", None)];
    let unreachable = [example("member-unreachable", "paris", None)];
    let behind = [example("no-failover-target", "paris", None)];
    for back in [35, 3600] {
        let [own, others] = ["paris", "lyon"].map(|me| {
            let mut alarms = Alarms::default();
            (0..back + 100).filter(|second| me == "lyon" || !(20..back).contains(second)).find(|&second| {
                let problems = match second {
                    0..20 => &departed[..],
                    _ if second < back => &unreachable,
                    _ if (back + 2..back + 5).contains(&second) => &behind,
                    _ => &[],
                };
                if second == back {
                    alarms.note_own_absence(me, second * 1000);
                }
                let events = alarms.update(problems, None, second * 1000);
                events.iter().any(|it| it.kind == EventKind::IncidentEnded)
            })
        });
        assert_eq!([own, others], [Some(back + 14); 2]);
    }
}

#[test]
fn an_incident_does_not_end_as_its_member_becomes_unreachable() {
    // The first problem is last seen in second 19, so its incident would end in second 29.
    let ends = |first: &str, member: &str, unreachable: Range<u64>| {
        let (first, mut alarms) = ([example(first, "paris", None)], Alarms::default());
        let absence = [Problem { occurrence: "again".into(), ..example("member-unreachable", member, None) }];
        let absent = unreachable.start + 2..unreachable.end;
        Vec::from_iter((0..200).filter(|second| {
            let problems = match second {
                0..20 => &first[..],
                _ if absent.contains(second) => &absence,
                _ => &[],
            };
            if unreachable.contains(second) {
                alarms.note_unreachable(problems, member, second * 1000);
            }
            let events = alarms.update(problems, None, second * 1000);
            events.iter().any(|it| it.kind == EventKind::IncidentEnded)
        }))
    };
    for first in ["member-unreachable", "holder-unreachable", "disk-fails", "service-down"] {
        assert_eq!(ends(first, "paris", 28..60), [69], "{first}");
        assert_eq!(ends(first, "paris", 28..30), [39], "{first}, and then late heartbeats");
        assert_eq!(ends(first, "lyon", 28..60), [29, 69], "{first}, and then another member");
    }
}

#[test]
fn a_restart_is_critical_if_the_services_do_not_follow_soon() {
    let restart = [Problem { started_at: time::format(1000), ..example("member-restarted", "paris", None) }];
    let severities = [5000, 10_000].map(|now_ms| during_recovery(&restart, now_ms).remove(0).severity);
    assert_eq!(severities, [Severity::Warning, Severity::Critical]);
}

#[test]
fn a_problem_that_is_back_after_a_failed_repair_has_not_ended() {
    for (id, text) in [("handed-back", "it does not answer"), ("replica-degraded", "")] {
        let (first, mut alarms) = (example(id, "paris", None), Alarms::default());
        let again =
            Problem { occurrence: "again".into(), text: format!("{}{text}", first.text), ..first.clone() };
        let seconds = (0..90).filter(|second| {
            let problems = [(0..30, &first), (35..60, &again)]
                .map(|(span, it)| span.contains(second).then(|| it.clone()));
            !alarms.update(&Vec::from_iter(problems.into_iter().flatten()), None, second * 1000).is_empty()
        });
        assert_eq!(seconds.skip(1).collect::<Vec<_>>(), [69], "{id}");
    }
}
