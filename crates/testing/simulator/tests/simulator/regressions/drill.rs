//! A drill is a real failover, and never leaves the service down.

use std::sync::Arc;

use sitegate_protocol::{Body, Event, FenceEvent, LocalState, Note, Span};

use sitegate_simulator::clock::{MS, SECOND};
use sitegate_simulator::script::{LYON, PARIS, TIEBREAK, db, plan};

use super::Stage;

impl Stage {
    /// Paris has just stopped renewing db.
    fn in_drill() -> Self {
        let mut s = Self::held();
        s.drill(true);
        s
    }

    fn drill(&mut self, on: bool) {
        self.world.deliver(PARIS, Event::Drill(db(), self.ownership(PARIS).token(), on));
    }
}

#[test]
fn a_drill_takes_as_long_as_the_death_of_the_holder() {
    let mut real = Stage::held();
    real.world.power_off(PARIS);
    let [real, drill] = [real, Stage::in_drill()]
        .map(|mut s| s.wait_for(60 * SECOND, "lyon takes over", |s| s.runs_at(LYON)));
    assert!(real.abs_diff(drill) < SECOND / 2, "{real} and {drill}");
}

/// Heartbeats have their own connection, and can overtake a `Forgo` that leaves with them.
#[test]
fn the_heartbeat_after_a_drill_has_begun_does_not_delay_the_takeover() {
    let mut s = Stage::held();
    s.run(50 * MS);
    s.drill(true);
    s.run(20 * MS);
    let due = s.world.guard_over(TIEBREAK, &db());
    s.lose(|_, _, body| matches!(body, Body::Forgo { .. }));
    s.run(2 * SECOND);
    assert!(s.world.guard_over(TIEBREAK, &db()).abs_diff(due) < 50 * MS);
}

#[test]
fn a_cancelled_drill_or_a_lost_member_stops_nothing() {
    for lost in [None, Some(LYON), Some(TIEBREAK)] {
        let mut s = Stage::in_drill();
        let token = s.token(PARIS);
        s.run(SECOND);
        match lost {
            Some(member) => s.world.power_off(member),
            None => s.drill(false),
        }
        s.run(60 * SECOND);
        assert!(token.is_some() && s.token(PARIS) == token, "{lost:?}");
        assert!(s.noted(PARIS, |note| matches!(note, Note::DrillCancelled(..))));
    }
}

/// Checks L8.
#[test]
fn holder_takes_the_ticket_back_without_a_successor() {
    for dies in [true, false] {
        let mut s = Stage::in_drill();
        s.lose(|from, _, body| from == LYON && matches!(body, Body::Prepare { .. } | Body::Accept { .. }));
        s.wait_for(30 * SECOND, "paris fences", |s| !s.runs_at(PARIS));
        if dies {
            s.world.power_off(LYON);
        }
        s.wait_for(if dies { 5 } else { 30 } * SECOND, "paris takes it back", |s| s.runs_at(PARIS));
        assert_eq!(s.ownership(PARIS).takeovers().count, 0);
    }
}

#[test]
fn a_drill_whose_plan_fails_is_cancelled_before_another_site_takes_over() {
    let mut plan = plan(vec![db()], 5 * MS, MS);
    plan.fence.levels = vec![30 * SECOND];
    let mut s = Stage::held_with(plan);
    let token = s.ownership(PARIS).token();
    s.drill(true);
    s.wait_for(30 * SECOND, "paris fences", |s| s.state(PARIS) == LocalState::Fencing);
    s.world.deliver(PARIS, Event::Fence(FenceEvent::Failing(db(), token)));
    s.run(25 * SECOND);
    assert_eq!((s.ownership(LYON).token(), s.state(PARIS)), (token, LocalState::Fencing));
    s.wait_for(15 * SECOND, "paris takes it back", |s| s.token(PARIS) > Some(token) && s.runs_at(PARIS));
}

#[test]
fn a_service_that_runs_after_its_receipt_is_neither_released_nor_taken_over() {
    let mut s = Stage::in_drill();
    let token = s.ownership(PARIS).token();
    s.wait_for(30 * SECOND, "paris has its receipt", |s| s.state(PARIS) == LocalState::Stopped);
    s.world.deliver(PARIS, Event::Fence(FenceEvent::Stray(db(), true)));
    s.run(60 * SECOND);
    assert!(s.ownership(LYON).held().is_some_and(|tenancy| tenancy.token == token));
    s.world.deliver(PARIS, Event::Fence(FenceEvent::Stray(db(), false)));
    s.wait_for(5 * SECOND, "paris takes it back", |s| s.runs_at(PARIS));
}

/// Checks I7. The round chooses a new ballot, whose support the drill then gives up.
#[test]
fn a_drill_that_begins_during_a_renewal_stops_the_holder() {
    let mut s = Stage::held();
    let mut settings = s.world.nodes[PARIS].settings.clone();
    settings.tickets.values_mut().for_each(|it| Arc::make_mut(it).acquire_after = Span::from_secs(3));
    s.world.reload_with(PARIS, settings);
    s.wait_for(SECOND, "paris proposes the new terms", |s| s.round(PARIS).is_some_and(|it| it.accepting));
    s.drill(true);
    s.wait_for(15 * SECOND, "lyon takes over", |s| s.runs_at(LYON));
    assert!(!s.runs_at(PARIS));
}
