//! After a crash, the holder of replicated data goes before the preferred site.

use sitegate_protocol::{
    Asked, Change, Command, Comparison, Conditions, Date, OnlyIf, Prerequisite, Takeover,
};

use super::*;

/// Lyon has taken db over from paris, which is still preferred. Then all hosts lose power, and boot together.
fn after_power_cut(takeover: Takeover) -> Stage {
    let in_sync = Prerequisite {
        asked: Asked::Takeover,
        name: "in-sync".into(),
        comparison: Comparison::Equal,
        value: "yes".into(),
        max_age: None,
    };
    let conditions = Arc::new(Conditions { never: Vec::new(), prerequisites: vec![in_sync] });
    let mut s = Stage::held_with(with_ticket(|db| {
        (db.conditions, db.takeover) = (Some(Arc::clone(&conditions)), takeover);
    }));
    for site in [PARIS, LYON] {
        let change =
            Change { name: "in-sync".into(), value: Some("yes".into()), at: Date(0), only_if: OnlyIf::NONE };
        s.finish(TIEBREAK, Command::Attribute(db(), id_of(site), change));
    }
    s.world.power_off(PARIS);
    s.run(30 * SECOND);
    if takeover == Takeover::Confirmed {
        s.ask(TIEBREAK, Command::AttestDead(id_of(PARIS), Some(db()), None));
    }
    s.wait_for(10 * SECOND, "lyon runs it", |s| s.runs_at(LYON));
    s.world.boot(PARIS);
    s.run(30 * SECOND);
    for member in [PARIS, LYON, TIEBREAK] {
        s.world.power_off(member);
        s.world.boot(member);
    }
    s
}

fn next_holder(takeover: Takeover, check_fails_s: u64) -> Option<usize> {
    let mut s = after_power_cut(takeover);
    s.world.nodes[LYON].unready_until = s.world.time + check_fails_s * SECOND;
    s.wait_for(60 * SECOND, "a site holds it", |s| s.holder().is_some());
    s.holder()
}

#[test]
fn crashed_holder_takes_its_data_back_even_if_its_check_fails_at_first() {
    assert_eq!(next_holder(Takeover::Timed, 0), Some(LYON));
    assert_eq!(next_holder(Takeover::Confirmed, 2), Some(LYON));
}

#[test]
fn crashed_holder_that_stays_unfit_makes_way() {
    for takeover in [Takeover::Timed, Takeover::Confirmed] {
        assert_eq!(next_holder(takeover, 600), Some(PARIS));
    }
}

#[test]
fn model_expects_the_crashed_holder_to_go_first() {
    let mut s = after_power_cut(Takeover::Confirmed);
    let predicted = |s: &Stage| {
        let (prospects, snapshot) = s.world.observe(TIEBREAK)?;
        sitegate_assess::Facts::new(&prospects, &snapshot).settle(&db()).site()
    };
    s.world.nodes[LYON].unready_until = s.world.time + 2 * SECOND;
    s.wait_for(60 * SECOND, "the model names a site", |s| predicted(s).is_some());
    assert_eq!((s.holder(), predicted(&s)), (None, Some(id_of(LYON))));
}

#[test]
fn site_that_takes_its_own_ticket_back_uses_up_no_takeover() {
    // The first site keeps its lease, and the second releases it first.
    for (mut s, site, count) in
        [(after_power_cut(Takeover::Confirmed), LYON, 1), (Stage::held_with(with_ticket(|_| {})), PARIS, 0)]
    {
        for _ in 0..4 {
            s.wait_for(60 * SECOND, "it runs the service", |s| s.runs_at(site));
            let member = s.world.nodes[site].process.as_ref().expect("it runs").member();
            assert!(member.tenancy(&db()).is_some_and(|it| it.takeovers.count <= count));
            s.run(SECOND);
            s.world.power_off(site);
            s.world.boot(site);
        }
    }
}
