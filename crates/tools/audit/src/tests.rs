//! Reports from journals that are written here.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;
use sitegate_api::recovery::{Availability, DataLoss, DrillOutcome, DrillRecord, GroupState, WayBack};
use sitegate_config::Formation;
use sitegate_host::diagnostic::Source;
use sitegate_journal::content::{Groups, Plans};
use sitegate_journal::{Content, Draft, Journal, Moment, read_all};
use sitegate_protocol::Now;

use crate::report::{Group, Verdict};
use crate::{Lines, Report, Scope};

const BEGAN_MS: u64 = 1_800_000_000_000;
const MINUTE: u64 = 60_000;
const ALL: [&str; 3] = ["paris", "lyon", "tiebreak"];

/// Entries by member, each with its minute.
#[derive(Default)]
struct World(BTreeMap<&'static str, Vec<(u64, Content)>>);

impl World {
    fn new() -> Self {
        let mut world = Self::default();
        world.add(&ALL, 0, &Content::read("started", &json!({})).unwrap());
        world.plan(0, 1);
        world.state(&ALL, 0, Availability::Protected);
        world
    }

    fn add(&mut self, members: &[&'static str], minute: u64, content: &Content) {
        members.iter().for_each(|it| self.0.entry(it).or_default().push((minute, content.clone())));
    }

    fn plan(&mut self, minute: u64, checksum: u32) {
        self.add(&ALL[..2], minute, &Content::Plans(Plans { checksums: [("db".into(), checksum)].into() }));
    }

    fn state(&mut self, members: &[&'static str], minute: u64, availability: Availability) {
        let state =
            GroupState { availability, failover_loss: DataLoss::NOTHING, move_loss: DataLoss::NOTHING };
        self.add(members, minute, &Content::Groups(Groups::of(&[("db".into(), state)].into(), true)));
    }

    /// A drill over ssh.
    fn drill(&mut self, minute: u64, outcome: DrillOutcome, recovered_ms: Option<u64>) {
        let begun = DrillRecord {
            began_ms: BEGAN_MS + minute * MINUTE,
            by: "<b>ann</b>".into(),
            ticket: "db".into(),
            from: "paris".into(),
            to: "lyon".into(),
            expire_ms: 60_000,
            acquire_after_ms: 30_000,
            loss: DataLoss::NOTHING,
            ..DrillRecord::default()
        };
        let ended = DrillRecord {
            by: "root".into(),
            outcome,
            recovered_ms,
            way_back: Some(WayBack::Returned),
            ..begun.clone()
        };
        [begun, ended].into_iter().for_each(|it| self.add(&ALL, minute, &Content::Drill(it.into())));
    }

    fn report(&self, members: &[&str], minutes: u64) -> Report {
        let member = |(id, name): (u8, &str)| {
            let role = if id == 3 { "arbitrator" } else { "site" };
            format!(
                "[[member]]\nid = {id}\nname = '{name}'\nrole = '{role}'\naddress = ['{name}.example.net']\n"
            )
        };
        let tables = String::from_iter((1..).zip(ALL).map(member));
        let text = format!(
            "formation = 'acme'\n{tables}[ticket.db]\nacquire-after = '30s'\nrto = '2m'\nrpo = '0s'\n"
        );
        let formation = Formation::parse_candidate(&Source::new("formation.toml", text)).unwrap();
        let scope = Scope {
            formation: &formation,
            ticket: None,
            since_ms: BEGAN_MS,
            now_ms: BEGAN_MS + minutes * MINUTE,
        };
        Report::of(scope, members.iter().map(|it| self.lines(it)).collect())
    }

    fn lines(&self, member: &str) -> Lines {
        let directory = tempfile::tempdir().unwrap();
        let written = Journal::open(directory.path()).unwrap();
        for (minute, content) in &self.0[member] {
            let moment = Moment::at(Now::default(), BEGAN_MS + minute * MINUTE);
            assert_eq!(written.write([Draft::new(String::new(), content.clone())], moment), 0);
        }
        written.sync(Duration::from_secs(60));
        let mut journal = Vec::new();
        read_all(directory.path(), |line| {
            journal.push(line);
            true
        })
        .unwrap();
        Lines { member: member.to_owned(), journal, archive: Vec::new() }
    }

    fn db(&self, minutes: u64) -> Group {
        self.report(&ALL, minutes).groups.remove(0)
    }
}

#[test]
fn objectives_are_met_only_once_a_drill_has_shown_it() {
    let mut world = World::new();
    assert_eq!(world.db(10).reasons, ["no drill or failover has shown it"]);
    world.drill(1, DrillOutcome::Cancelled, None);
    assert_eq!(world.db(10).verdict, Some(Verdict::Unknown));
    world.drill(2, DrillOutcome::Passed, Some(91_000));
    assert_eq!(world.db(10).verdict, Some(Verdict::Met));
    world.drill(3, DrillOutcome::Failed, None);
    assert_eq!(world.db(10).reasons, ["the last drill from paris to lyon has failed"]);
    world.drill(4, DrillOutcome::Passed, Some(121_000));
    let db = world.db(10);
    assert_eq!((db.verdict, db.reasons), (Some(Verdict::Missed), vec!["1 drill took too long".to_owned()]));
}

#[test]
fn time_that_no_member_knows_is_unknown() {
    let mut world = World::new();
    world.drill(1, DrillOutcome::Passed, Some(91_000));
    world.state(&ALL, 10, Availability::Unprotected);
    world.state(&["lyon"], 20, Availability::Protected);
    // All hosts have crashed some time after their last entries.
    world.add(&ALL, 40, &Content::read("started", &json!({})).unwrap());
    world.state(&ALL, 40, Availability::Down);
    world.state(&ALL, 41, Availability::Protected);
    let report = world.report(&ALL, 50);
    let time = &report.groups[0].time;
    let minutes =
        [time.protected_ms, time.unprotected_ms, time.unknown_ms, time.down_ms].map(|ms| ms / MINUTE);
    assert_eq!((minutes, report.gaps.len()), ([19, 10, 20, 1], 3));
    assert_eq!(report.groups[0].reasons, ["the journals have a gap of 20 min"]);
    assert!(
        report.groups[0]
            .summary
            .contains("up for at least 58.000 % of the time, and could have failed over for 38.000 %")
    );
    // A member that runs writes an entry every hour.
    assert_eq!(world.db(200).time.unknown_ms / MINUTE, 20 + 159);
}

#[test]
fn a_drill_outlives_its_site_and_tells_what_has_changed_since() {
    let mut world = World::new();
    world.drill(1, DrillOutcome::Passed, Some(91_000));
    let changed = |report: Report| {
        Vec::from_iter(
            report.groups[0].last_tests.iter().map(|it| (it.passed, it.plan_changed, it.timers_changed)),
        )
    };
    assert_eq!(changed(world.report(&ALL, 10)), [(Some(true), Some(false), Some(false)), (None, None, None)]);
    assert_eq!(changed(world.report(&ALL[1..], 10))[0], (Some(true), None, Some(false)));
    world.plan(2, 2);
    assert_eq!(changed(world.report(&ALL[1..], 10))[0].1, Some(true));
    let page = world.report(&ALL[1..], 10).html();
    assert!(
        page.contains("&lt;b&gt;ann") && !page.contains("<b>") && page.contains("the member did not answer"),
        "{page}"
    );
}
