//! Cohorts: leases that are renewed together.

use sitegate_protocol::{Body, CohortId, Command, Deadline, TicketName};

use super::*;

fn web() -> TicketName {
    TicketName::new("web").expect("a name")
}

fn cohort(s: &Stage, ticket: &TicketName) -> Option<CohortId> {
    s.process(PARIS).member().ticket_view(ticket).local.and_then(|local| local.cohort)
}

fn until(s: &Stage, ticket: &TicketName) -> Option<Deadline> {
    s.process(PARIS).member().holds(ticket).map(|(_, deadline)| deadline)
}

fn grant_web(s: &mut Stage) {
    s.ask(PARIS, Command::Grant(web(), id_of(PARIS)));
    s.wait_for(9 * SECOND, "web is renewed with db", |s| {
        cohort(s, &web()).is_some_and(|id| cohort(s, &db()) == Some(id))
    });
}

/// By then the fence daemon has both leases in one cohort, whose renewal would also extend db.
#[test]
fn fencing_ticket_is_not_renewed_but_its_cohort_is() {
    let mut plan = plan(vec![db(), web()], 5 * MS, MS);
    plan.fence.levels = vec![60 * SECOND];
    plan.fence.worst_percent = 100;
    let mut s = Stage::held_with(plan);
    grant_web(&mut s);
    s.run(4 * SECOND);
    let before = until(&s, &db());
    fence(&mut s);
    s.run(2500 * MS);
    let after = until(&s, &db());
    assert!(after.is_none() || after == before, "{before:?}, {after:?}");
    s.run(10 * SECOND);
    assert!(until(&s, &web()).is_some());
}

/// The others accept web long after it was proposed. The heartbeats that they acknowledge meanwhile renew
/// only db.
#[test]
fn a_tenure_does_not_share_a_deadline_that_its_fence_daemon_has_not_taken_for_it() {
    let mut s = Stage::held_with(plan(vec![db(), web()], 5 * MS, MS));
    s.run(2900 * MS); // a heartbeat comes soon
    let with_db = cohort(&s, &db());
    assert!(with_db.is_some());
    let accepts = |more_than: u32| {
        move |body: &Body| match body {
            Body::Accept { key, attempt, .. } => *key == Key::Ownership(web()) && *attempt > more_than,
            _ => false,
        }
    };
    let proposed = overhear(&mut s, PARIS, accepts(0), accepts(2));
    s.ask(PARIS, Command::Grant(web(), id_of(PARIS)));
    s.wait_for(SECOND, "paris proposes to hold web", |_| !proposed.borrow().is_empty());
    [LYON, TIEBREAK].into_iter().for_each(|i| s.slow_disk(i, 200 * MS));
    s.wait_for(3 * SECOND, "paris holds web", |s| s.process(PARIS).member().holds(&web()).is_some());
    s.wait_for(3 * SECOND, "web is renewed with db", |s| cohort(s, &web()) == with_db);
}
