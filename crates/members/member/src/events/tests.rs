//! Stories of journals that are written here entry by entry, and of those that the last release wrote.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use sitegate_api::{Event, EventKind, StoryQuery};

use super::{Merger, Reader, Selection, time};
use crate::journal::Entry;

const MEMBERS: [&str; 3] = ["paris", "lyon", "tiebreak"];
const PARIS: u8 = 1;
const LYON: u8 = 2;
const TIEBREAK: u8 = 3;
/// 21:30:00 UTC.
const START_MS: u64 = 1_800_048_600_000;

/// Journals, by member.
#[derive(Default)]
struct World(BTreeMap<u8, Vec<Entry>>);

impl World {
    /// paris has held `tickets` with token 257 since 21:30:01.
    fn with(tickets: &[&str]) -> Self {
        let mut world = Self::default();
        world.all(&[PARIS, LYON, TIEBREAK], 0, "", "started", &json!({ "clock": "boot-1/time" }));
        for ticket in tickets {
            let intent = json!({ "version": 1, "wanted": "managed", "preferred": "paris", "by": "ann", "reason": "launch" });
            // A member may learn of a grant before or after its lease.
            world.all(&[PARIS, TIEBREAK], 900, ticket, "intent", &intent);
            world.acquire(&[PARIS, LYON, TIEBREAK], 1000, ticket, 257);
            world.all(&[LYON], 1100, ticket, "intent", &intent);
        }
        world
    }

    fn all(&mut self, members: &[u8], ms: u64, ticket: &str, kind: &str, detail: &Value) {
        for member in members {
            let entries = self.0.entry(*member).or_default();
            entries.push(Entry {
                seq: entries.len() as u64 + 1,
                at: time::format(START_MS + ms),
                boot_ns: ms * 1_000_000,
                raw_ns: 0,
                kind: kind.into(),
                ticket: Some(ticket.to_owned()).filter(|ticket| !ticket.is_empty()),
                member: None,
                text: "sitegated 1.0: exit code 3".into(),
                detail: detail.clone(),
                hash: String::new(),
            });
        }
    }

    fn vote(&mut self, members: &[u8], ms: u64, ticket: &str, token: u64, value: &Value) {
        let ballot = format!("{}.{}", token / 256, token % 256);
        let vote = json!({ "register": format!("ownership/{ticket}"), "promised": ballot, "accepted": { "ballot": ballot, "value": value } });
        self.all(members, ms, ticket, "vote", &vote);
    }

    /// The first of `members` acquires the ticket.
    fn acquire(&mut self, members: &[u8], ms: u64, ticket: &str, token: u64) {
        self.vote(members, ms, ticket, token, &json!({ "holder": "", "token": token, "expire_ms": 60_000 }));
        self.all(&members[..1], ms, ticket, "acquired", &json!({ "token": token }));
        self.all(&members[..1], ms, ticket, "running", &json!({ "token": token }));
    }

    /// lyon takes over at 21:32:11.5 from paris, which renewed last at 21:30:41.
    fn take_over(&mut self, ticket: &str) {
        let renewed = json!({ "token": 257, "boot_ns": 41_000_000_000_u64, "raw_ns": 0 });
        let promise =
            json!({ "register": format!("ownership/{ticket}"), "promised": "2.2", "renewed": renewed });
        self.all(&[LYON, TIEBREAK], 131_400, ticket, "vote", &promise);
        self.acquire(&[LYON, TIEBREAK], 131_500, ticket, 514);
    }

    /// paris stops db from 21:30:10 and releases it 2 s later. lyon acquires it at `ms`.
    fn hand_over(&mut self, why: &str, ms: u64) {
        self.all(&[PARIS], 10_000, "db", "relinquishing", &json!({ "token": 257, "why": why }));
        self.vote(
            &[PARIS, LYON],
            12_000,
            "db",
            513,
            &json!({ "holder": null, "token": 257, "proof": "Receipt" }),
        );
        self.acquire(&[LYON, PARIS], ms, "db", 770);
    }

    fn story(&self, members: &[u8], query: &StoryQuery) -> Vec<Event> {
        let selection = Selection::of(query).unwrap();
        let mut merger = Merger::default();
        for member in members {
            let mut reader = Reader::new(name(*member), *member, selection.clone());
            self.0[member].iter().for_each(|entry| reader.take(entry));
            for part in reader.finish().into_parts() {
                merger.add(*member, serde_json::from_str(&serde_json::to_string(&part).unwrap()).unwrap());
            }
        }
        merger.tell(&selection, 1, &name)
    }

    /// The events of db after its grant.
    fn db(&self, members: &[u8]) -> Vec<String> {
        let query = StoryQuery { ticket: Some("db".into()), ..StoryQuery::default() };
        self.story(members, &query).into_iter().skip(1).map(|event| event.text).collect()
    }
}

fn name(id: u8) -> String {
    MEMBERS[usize::from(id) - 1].to_owned()
}

#[test]
fn failover_is_the_same_event_for_any_survivors() {
    let mut world = World::with(&["db"]);
    world.take_over("db");
    for members in [&[TIEBREAK][..], &[LYON], &[TIEBREAK, LYON], &[PARIS, LYON, TIEBREAK]] {
        // Only the new holder knows when the service has started.
        let down = if members.contains(&LYON) { "90.5 s" } else { "at least 90.5 s" };
        let line = format!("db failed over paris → lyon: paris silent since 21:30:41 UTC; down for {down}");
        assert_eq!(world.db(members), [line], "{members:?}");
    }
}

#[test]
fn a_takeover_is_no_grant_for_a_site_that_missed_the_first_lease() {
    let mut world = World::with(&["db"]);
    world.0.get_mut(&LYON).unwrap().retain(|entry| entry.kind != "vote");
    let taken = json!({ "holder": "", "token": 514, "expire_ms": 60_000, "takeovers": 1 });
    world.vote(&[LYON, TIEBREAK], 131_500, "db", 514, &taken);
    world.all(&[LYON], 131_500, "db", "acquired", &json!({ "token": 514 }));
    assert_eq!(
        world.db(&[LYON, TIEBREAK]),
        ["db failed over paris → lyon: paris stopped renewing its lease"]
    );
}

#[test]
fn a_holder_that_survived_names_the_cause_and_ran_until_its_lease_expired() {
    for (suspension, cause) in [
        ("Unheard", "paris lost quorum"),
        ("Fence", "paris lost its fence daemon"),
        ("Disk", "the disk of paris stalled"),
    ] {
        let mut world = World::with(&["db"]);
        world.all(&[PARIS], 71_000, "", "barred", &json!({ "bar": suspension }));
        world.all(&[PARIS], 101_000, "db", "lost", &json!({ "token": 257 }));
        world.take_over("db");
        assert_eq!(
            world.db(&[LYON, PARIS]),
            [format!("db failed over paris → lyon: {cause}; down for at least 30.5 s")]
        );
    }
}

/// Replaces the entry about lyon's start by one `after_ms` later, if there is a `detail`.
fn start_at_lyon(world: &mut World, after_ms: u64, detail: Option<Value>) {
    let last = world.0.get_mut(&LYON).unwrap().pop_if(|it| it.kind == "running").unwrap();
    if let Some(detail) = detail {
        world.all(&[LYON], last.boot_ns / 1_000_000 + after_ms, "db", "running", &detail);
    }
}

#[test]
fn a_synchronous_primary_is_down_from_its_cut_until_its_successor_serves() {
    let mut world = World::with(&["db"]);
    world.all(&[PARIS], 71_000, "", "barred", &json!({ "bar": "Unheard" }));
    world.all(&[PARIS], 101_000, "db", "lost", &json!({ "token": 257 }));
    world.take_over("db");
    start_at_lyon(&mut world, 7000, Some(json!({ "token": 514, "was_synchronous": true })));
    assert_eq!(world.db(&[LYON, PARIS]), ["db failed over paris → lyon: paris lost quorum; down for 97.5 s"]);
}

#[test]
fn a_failure_between_two_checks_counts_from_the_second() {
    let mut world = World::with(&["db"]);
    let failed =
        json!({ "why": "503", "running_at_ns": 2_000_000_000_u64, "failed_at_ns": 7_000_000_000_u64 });
    world.all(&[PARIS], 9000, "db", "check-failed-too-often", &failed);
    world.hand_over("Unhealthy", 12_300);
    assert!(world.db(&[LYON, PARIS])[0].ends_with("; down for at least 5.3 s"));
}

#[test]
fn a_start_that_fails_does_not_end_the_downtime() {
    let mut world = World::with(&["db"]);
    world.hand_over("Vacate", 12_300);
    start_at_lyon(&mut world, 0, None);
    world.all(&[LYON], 20_000, "db", "relinquishing", &json!({ "token": 770, "why": "Unhealthy" }));
    world.vote(
        &[LYON, PARIS],
        21_000,
        "db",
        1026,
        &json!({ "holder": null, "token": 770, "proof": "Receipt" }),
    );
    world.acquire(&[PARIS, LYON], 22_000, "db", 1281);
    let lines = world.db(&[LYON, PARIS]);
    assert!(lines[0].ends_with("at least 2.3 s") && lines[1].ends_with("at least 12.0 s"), "{lines:?}");
}

#[test]
fn a_holder_that_was_frozen_or_rebooted_is_not_believed_to_have_run_meanwhile() {
    for (kind, detail) in
        [("barred", json!({ "bar": "Unheard" })), ("started", json!({ "clock": "boot-2/time" }))]
    {
        let mut world = World::with(&["db"]);
        world.take_over("db");
        world.all(&[PARIS], 200_000, "", kind, &detail);
        world.all(&[PARIS], 200_001, "db", "lost", &json!({ "token": 257 }));
        assert!(
            world.db(&[PARIS, LYON])[0].ends_with("silent since 21:30:41 UTC; down for 90.5 s"),
            "{kind}"
        );
    }
}

#[test]
fn a_handover_has_its_cause_and_a_downtime_that_no_wrong_clock_changes() {
    for (why, line) in [
        ("Standby", "db moved paris → lyon: paris was shut down"),
        ("Unhealthy", "db failed over paris → lyon: the service failed its check at paris (exit code 3)"),
        ("Unmet", "db failed over paris → lyon: paris no longer met a prerequisite"),
    ] {
        let mut world = World::with(&["db"]);
        world.all(&[PARIS], 9000, "db", "check-failed-too-often", &json!({}));
        world.hand_over(why, 12_300);
        for entry in world.0.get_mut(&LYON).unwrap() {
            entry.at = time::format(time::parse(&entry.at).unwrap() - 3_600_000);
        }
        assert_eq!(world.db(&[LYON, PARIS]), [format!("{line}; down for 2.3 s")]);
        assert_eq!(world.db(&[LYON]), ["db moved paris → lyon: paris handed it over"]);
    }
}

#[test]
fn a_stop_that_another_process_has_finished_counts_from_its_beginning() {
    let moved = json!({ "version": 2, "wanted": "managed", "preferred": "lyon", "vacate": 257, "by": "ann", "reason": "" });
    for (is_same_node, downtime) in [(true, "down for 8.3 s"), (false, "down for 9.3 s")] {
        let mut world = World::with(&["db"]);
        world.all(&[LYON], 3000, "db", "intent", &moved);
        if is_same_node {
            world.all(&[PARIS], 4000, "db", "relinquishing", &json!({ "token": 257, "why": "Vacate" }));
        }
        world.all(&[PARIS], 9900, "db", "resumed", &json!({ "token": 257 }));
        world.hand_over("Vacate", 12_300);
        let lines = world.db(&[LYON, PARIS]);
        assert!(lines.last().unwrap().ends_with(downtime), "{lines:?}");
    }
}

/// A release needs only a majority, and a vote has no entry if it shares a commit with the next round.
#[test]
fn a_move_has_its_downtime_whichever_member_missed_the_vote_on_the_release() {
    let all = [PARIS, LYON, TIEBREAK];
    let free = json!({ "holder": null, "token": 770, "proof": "Receipt" });
    let learnt = json!({ "register": "ownership/db", "promised": "4.2", "learnt": { "ballot": "4.2", "value": free } });
    let promise = json!({ "register": "ownership/db", "promised": "5.1", "freed": 770 });
    for (late, entry) in all.into_iter().flat_map(|late| [(late, &learnt), (late, &promise)]) {
        let mut world = World::with(&["db"]);
        world.hand_over("Vacate", 12_300);
        world.all(&[LYON], 20_000, "db", "relinquishing", &json!({ "token": 770, "why": "Vacate" }));
        world.vote(&Vec::from_iter(all.into_iter().filter(|it| *it != late)), 23_000, "db", 1026, &free);
        world.all(&[late], 23_000, "db", "vote", entry);
        world.acquire(&all, 23_400, "db", 1281);
        assert_eq!(world.db(&all)[1], "db moved lyon → paris: requested; down for 3.4 s", "{late}: {entry}");
    }
}

#[test]
fn a_ticket_that_stays_free_has_a_line_for_its_stop() {
    let mut world = World::with(&["db"]);
    world.hand_over("Unmet", 60_000);
    let cause = "paris no longer met a prerequisite";
    let lines = [
        format!("db stopped at paris: {cause}"),
        format!("db failed over paris → lyon: {cause}; down for 50.0 s"),
    ];
    assert_eq!(world.db(&[PARIS, LYON]), lines);
}

#[test]
fn a_move_is_no_failover_to_a_member_that_missed_the_release() {
    let mut world = World::with(&["db"]);
    let intent =
        json!({ "version": 2, "wanted": "managed", "preferred": "lyon", "vacate": 257, "by": "bob" });
    world.all(&[TIEBREAK], 5000, "db", "intent", &intent);
    let renewed = json!({ "token": 257, "boot_ns": 4_900_000_000_u64, "raw_ns": 0 });
    world.all(
        &[TIEBREAK],
        5100,
        "db",
        "vote",
        &json!({ "register": "ownership/db", "promised": "2.1", "renewed": renewed }),
    );
    world.acquire(&[LYON, TIEBREAK], 5200, "db", 770);
    assert_eq!(world.db(&[TIEBREAK]), ["db moved paris → lyon: requested by bob"]);
}

#[test]
fn a_vote_that_found_no_quorum_is_no_failover() {
    let mut world = World::with(&["db"]);
    world.vote(&[LYON], 5000, "db", 514, &json!({ "holder": "lyon", "token": 514 }));
    assert_eq!(world.db(&[LYON, TIEBREAK]), [""; 0]);
}

#[test]
fn a_failover_of_many_tickets_is_one_line_and_each_ticket_has_its_own() {
    let names: Vec<String> = (0..1200).map(|number| format!("t{number:04}")).collect();
    let mut world = World::with(&names.iter().map(String::as_str).collect::<Vec<_>>());
    names.iter().for_each(|ticket| world.take_over(ticket));
    let story = world.story(&[LYON, TIEBREAK], &StoryQuery { limit: Some(2), ..StoryQuery::default() });
    let subject = "1200 tickets (t0000, t0001, t0002 and 1197 more)";
    assert_eq!(story[0].text, format!("{subject} granted to paris by ann (launch)"));
    assert!(story[1].text.starts_with(&format!("{subject} failed over paris → lyon: paris silent since")));
    assert_eq!(
        story[1].folded.as_ref().map(|folded| (folded.count, folded.tickets.len())),
        Some((1200, 100))
    );
    assert_eq!(world.story(&[TIEBREAK], &StoryQuery::default()).last().unwrap().id, story[1].id);

    let since = Some(time::format(START_MS + 2000));
    let page = world
        .story(&[LYON], &StoryQuery { ticket: Some("t0007,t11?0".into()), since, ..StoryQuery::default() });
    assert_eq!(page.len(), 11);
    assert!(page.iter().all(|event| event.kind == EventKind::FailedOver && event.ticket.is_some()));
}

#[test]
fn journals_of_the_last_release_yield_their_history() {
    let selection = Selection::of(&StoryQuery::default()).unwrap();
    let mut merger = Merger::default();
    for (id, name) in (1..).zip(MEMBERS) {
        let directory =
            format!("{}/../../../tests/stored/3b42b4c/{name}/state/journal", env!("CARGO_MANIFEST_DIR"));
        let mut reader = Reader::new(name.to_owned(), id, selection.clone());
        let take = |line: String| {
            reader.take_line(&line);
            true
        };
        crate::journal::read_all(directory.as_ref(), take).unwrap();
        merger.add(id, reader.finish());
    }
    let story: Vec<String> = merger.tell(&selection, 1, &name).into_iter().map(|event| event.text).collect();
    for line in [
        "the formation was bootstrapped",
        "4 tickets (db, paused, revoked and 1 more) granted to lyon by root (première)",
        "4 tickets (db, paused, revoked and 1 more) moved lyon → paris: requested by root; down for ",
        "revoked revoked at paris by root",
        "paused paused by root",
        "by-hand granted to paris",
        "lyon put on standby by root; it keeps its tickets",
        "tiebreak stopped",
        "paris reloaded its configuration: certificates",
    ] {
        assert_eq!(story.iter().filter(|told| told.starts_with(line)).count(), 1, "{line}: {story:#?}");
    }
}
