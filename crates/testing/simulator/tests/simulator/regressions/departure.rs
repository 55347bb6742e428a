//! A site that shuts down cleanly.

use sitegate_protocol::{Event, Span};

use super::*;

#[test]
fn a_departing_site_hands_over_at_once_and_no_takeover_is_counted() {
    let mut s = Stage::held();
    s.world.deliver(PARIS, Event::Departing(true));
    s.wait_for(3 * SECOND, "lyon acquires", |s| s.token(LYON).is_some());
    assert!(!s.runs_at(PARIS));
    assert_eq!(s.ownership(LYON).takeovers().count, 0);
}

#[test]
fn a_site_takes_no_ticket_until_it_is_back() {
    for restarts in [false, true] {
        let mut s = Stage::held();
        [LYON, PARIS].into_iter().for_each(|i| s.world.deliver(i, Event::Departing(true)));
        s.run(20 * SECOND);
        assert_eq!(s.holder(), None);
        if restarts {
            s.restart_member(PARIS);
        } else {
            s.world.deliver(PARIS, Event::Departing(false));
        }
        s.wait_for(5 * SECOND, "paris acquires again", |s| s.token(PARIS).is_some());
        assert_eq!(s.ownership(PARIS).takeovers().count, 0);
    }
}

#[test]
fn a_departing_site_without_quorum_stops_before_its_deadline() {
    let mut s = Stage::held();
    s.isolate(PARIS, 30 * SECOND);
    s.world.deliver(PARIS, Event::Departing(true));
    s.wait_for(2 * SECOND, "paris stops", |s| !s.runs_at(PARIS));
    s.wait_for(15 * SECOND, "lyon takes over", |s| s.token(LYON).is_some());
}

#[test]
fn check_of_a_departed_site_is_not_awaited() {
    for departs in [false, true] {
        let mut plan = plan(vec![db()], 5 * MS, MS);
        plan.settings.local.values_mut().for_each(|local| local.check = Some(Span::from_secs(60)));
        let mut s = Stage::held_with(plan);
        let token = s.token(PARIS).unwrap();
        s.world.deliver(PARIS, if departs { Event::Departing(true) } else { Event::Unhealthy(db(), token) });
        s.wait_for(3 * SECOND, "lyon acquires", |s| s.token(LYON).is_some());
    }
}
