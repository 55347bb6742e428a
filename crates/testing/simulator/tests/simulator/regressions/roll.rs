//! A seat and its nodes under random faults (docs/dev/protocol.md, "The roll"): the real roll, deputies and
//! deadmen.
//!
//! Set `ROLL_SEEDS=100000` for more runs.

use std::collections::BTreeMap;

use sitegate_sans_io::roll::{Roll, Unproven};
use sitegate_types::roll::{Node, Report, Standing, StoredRoll, Tenure};
use sitegate_types::{Name, Now, Span, Token};

use sitegate_simulator::script::db;

mod machine;
mod world;

use world::World;

#[test]
fn no_node_runs_after_the_sites_receipt_or_its_time() {
    let seeds = std::env::var("ROLL_SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(1500);
    let mut receipts = 0;
    let mut armed_again = 0;
    // In seed 15035, a report from before the loss of the roll arrives just before an attestation.
    for seed in [15_035].into_iter().chain(0..seeds) {
        let world = World::run(seed);
        receipts += world.receipts;
        armed_again += world.armed_again;
    }
    assert!(receipts > seeds && armed_again > seeds / 2, "{receipts} receipts, {armed_again} armed again");
}

/// The random runs cannot show this: their nodes always manage to fence.
#[test]
fn time_does_not_replace_a_missing_roll() {
    let opened = Now::default();
    let day = Span::from_secs(86_400);
    let later = Now { boot: opened.boot.plus(day), raw: opened.raw.plus(day) };
    let mut roll = Roll::open(opened, None, None);
    assert_eq!(roll.unproven(later, &db()), Some(Unproven::Lost));
    roll.attest(later, |_| true, true);
    assert_eq!(roll.unproven(later, &db()), None);
}

/// I21, for a manual ticket, whose nodes never stop by themselves.
#[test]
fn time_does_not_make_up_for_a_tenure_that_the_roll_has_missed() {
    let opened = Now::default();
    let day = Span::from_secs(86_400);
    let later = Now { boot: opened.boot.plus(day), raw: opened.raw.plus(day) };
    let mut roll = Roll::open(opened, Some(StoredRoll::default()), None);
    roll.note_lease(&db(), Token(1), false);
    let backup = roll.stored().clone();
    roll.note_lease(&db(), Token(2), false);
    let of_last_release = StoredRoll { newest: None, ..backup.clone() };
    for (stored, unproven) in
        [(backup, Some(Unproven::Lost)), (roll.stored().clone(), None), (of_last_release, None)]
    {
        let mut rebooted = Roll::open(opened, Some(stored), None);
        rebooted.note_lease(&db(), Token(2), true);
        assert_eq!(rebooted.unproven(later, &db()), unproven);
    }
}

#[test]
fn one_report_enrols_a_node_for_ten_thousand_tickets_and_one_frees_it() {
    let tenure =
        Tenure { token: Token(1), is_open: true, left: Span::from_secs(5), fence_within: Span::ZERO };
    let now = Now::default();
    let node = Node { name: "a".into(), identity: 1 };
    for count in [1, 100, 10_000] {
        let names = (0..count).map(|number| Name::new(&format!("t{number}")).unwrap());
        let tenures: BTreeMap<Name, Tenure> = names.map(|name| (name, tenure)).collect();
        let mut roll = Roll::open(now, Some(StoredRoll::default()), Some(0));
        let mut hear = |standing, seen| {
            let tickets = tenures.keys().map(|name| (name.clone(), standing)).collect();
            let report = Report { node: node.clone(), seen, leaves: false, tickets };
            roll.hear(now, &report, tenures.clone(), |_| true).unwrap()
        };
        let answer = hear(Standing::Enrol(Token(1)), 0);
        assert_eq!(answer.enrolled.len(), count);
        assert!(hear(Standing::Fenced, answer.version).enrolled.is_empty());
    }
}
