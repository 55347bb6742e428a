//! Leases: holders that freeze, cannot receive or change their terms, and supporters that miss an update.

use sitegate_protocol::{Body, Command, Event, RequestId, Span, Takeover};

use super::*;

#[test]
fn support_that_a_site_counts_on_no_more_is_forgone() {
    let mut plan = plan(vec![db()], 5 * MS, MS);
    plan.fence.restart = 5200 * MS; // the deadline passes meanwhile
    plan.fence.levels = vec![60 * SECOND]; // and the fence at paris takes long
    let mut s = Stage::held_with(plan);
    let heard = s.world.time + 6 * SECOND;
    let forgoes = |body: &Body| matches!(body, Body::Forgo { .. });
    s.world.kill_fenced(PARIS);
    s.world.lost = Some(Box::new(move |from, _, frame| from == PARIS && frame.bodies.iter().any(forgoes)));
    s.run(heard - s.world.time);
    s.world.lost = None;
    // Paris sends heartbeats again once its fence daemon replies. They must not renew the lost lease.
    s.wait_for(10 * SECOND, "lyon takes over", |s| s.holder() == Some(LYON));
    assert_eq!(s.state(PARIS), LocalState::Fencing);
}

/// The site could send but not receive, and keeps sending heartbeats while it fences. A successor that waited
/// for its silence would wait until it had fenced.
#[test]
fn a_site_that_has_lost_its_ticket_and_beats_is_failed_over() {
    let mut plan = plan(vec![db()], 5 * MS, MS);
    plan.fence.levels = vec![60 * SECOND];
    let mut s = Stage::held_with(plan);
    s.run(10 * SECOND); // by now lyon has seen that heartbeats renew it
    [LYON, TIEBREAK].into_iter().for_each(|i| s.cut(i, PARIS, 6 * SECOND));
    s.run(6 * SECOND);
    assert_eq!((s.state(PARIS), s.round(LYON)), (LocalState::Fencing, None));
    s.wait_for(10 * SECOND, "lyon takes over", |s| s.holder() == Some(LYON));
    assert_eq!(s.state(PARIS), LocalState::Fencing);
}

#[test]
fn a_holder_that_was_stopped_past_its_deadline_holds_no_more() {
    let mut s = Stage::held();
    let token = s.token(PARIS);
    s.world.freeze(PARIS, 12 * SECOND);
    s.wait_for(8 * SECOND, "lyon takes over", |s| s.holder() == Some(LYON));
    assert!(!s.runs_at(PARIS), "fenced by its fence daemon");
    let later = s.token(LYON);
    assert!(later > token);
    s.run(10 * SECOND);
    assert_eq!((s.state(PARIS), s.token(LYON)), (LocalState::Idle, later));
}

#[test]
fn a_holder_that_was_suspended_past_its_deadline_holds_no_more() {
    let mut s = Stage::held();
    s.world.suspend(PARIS, 12 * SECOND);
    s.wait_for(8 * SECOND, "lyon takes over", |s| s.holder() == Some(LYON));
    let later = s.token(LYON);
    s.run(10 * SECOND);
    assert_eq!((s.state(PARIS), s.token(LYON)), (LocalState::Idle, later));
    assert!(!s.runs_at(PARIS));
    assert!(s.noted(PARIS, |note| matches!(note, sitegate_protocol::Note::Lost(..))));
}

#[test]
fn a_deaf_holder_is_failed_over_in_one_and_a_half_e_and_a() {
    let mut s = Stage::held();
    s.run(3 * SECOND);
    s.cut(LYON, PARIS, Time::MAX / 2);
    s.cut(TIEBREAK, PARIS, Time::MAX / 2);
    let took = s.wait_for(20 * SECOND, "lyon takes over", |s| s.holder() == Some(LYON));
    // The holder sends heartbeats until E/2 after its last ack. E + A follow, on clocks of one rate, and then
    // a round.
    let half = 2500 * MS;
    let lease = 7 * SECOND;
    let round = 200 * MS;
    assert!(took <= half + lease + round, "{took}");
    assert!(took > lease, "{took}");
}

#[test]
fn deaf_holder_raises_no_ballot_and_takes_its_ticket_back_once_it_hears() {
    let mut s = Stage::held();
    s.run(3 * SECOND);
    s.world.kill_member(LYON);
    s.cut(TIEBREAK, PARIS, 60 * SECOND);
    s.run(10 * SECOND);
    let promised =
        |s: &Stage| s.world.nodes[TIEBREAK].disk.durable.registers[&Key::Ownership(db())].promised();
    let first = promised(&s);
    s.run(49 * SECOND);
    assert_eq!((s.holder(), promised(&s)), (None, first));
    s.wait_for(3 * SECOND, "paris holds again", |s| s.holder() == Some(PARIS));
}

/// Every member reloads a configuration with a different E.
fn reload(s: &mut Stage, expire: Span) {
    for i in 0..s.world.nodes.len() {
        let mut settings = s.world.nodes[i].settings.clone();
        settings.tickets.values_mut().map(Arc::make_mut).for_each(|ticket| ticket.expire = expire);
        s.world.nodes[i].settings = settings.clone();
        s.world.deliver(i, Event::Reload(settings.into()));
    }
}

/// The observer detects any moment at which the holder, its deadman and the other members use different
/// terms.
fn changes_e_while_the_fence_daemon_is_slow(expire: Span) {
    for alone_after in (0..4000).step_by(250) {
        let mut s = Stage::held();
        s.world.nodes[PARIS].fence.slow_line = Slow { until: Time::MAX, takes: 600 * MS };
        s.run(2 * SECOND);
        reload(&mut s, expire);
        s.run(alone_after * MS);
        s.isolate(PARIS, 30 * SECOND);
        s.wait_for(25 * SECOND, "lyon takes over", |s| s.token(LYON).is_some());
        assert!(!s.runs_at(PARIS));
    }
}

#[test]
fn e_may_shrink_while_the_fence_daemon_is_slow() {
    changes_e_while_the_fence_daemon_is_slow(Span::from_secs(3));
}

#[test]
fn e_may_grow_while_the_fence_daemon_is_slow() {
    changes_e_while_the_fence_daemon_is_slow(Span::from_secs(15));
}

/// The round starts under a longer E, and picks its value after the configuration has a shorter one. It keeps
/// the old terms until the old deadline has run down, but the shorter E already applies.
#[test]
fn e_may_shrink_while_a_round_runs() {
    for takes in [MS / 33, 100 * MS, 250 * MS, 600 * MS] {
        let mut s = Stage::held();
        s.run(2 * SECOND);
        [LYON, TIEBREAK].into_iter().for_each(|i| s.cut(i, PARIS, 300 * MS));
        reload(&mut s, Span::from_secs(15));
        s.wait_for(SECOND, "paris asks for promises", |s| s.round(PARIS).is_some());
        s.world.nodes[PARIS].fence.slow_line = Slow { until: s.world.time + 5 * SECOND, takes };
        reload(&mut s, Span::from_secs(3));
        s.run(8 * SECOND);
        assert_eq!(s.ownership(LYON).held().map(|tenancy| tenancy.expire), Some(Span::from_secs(3)));
    }
}

/// A round that confirms a request chooses the old terms again, which must not restore the longer E.
#[test]
fn a_smaller_e_goes_on_counting_when_a_round_chooses_the_old_one() {
    let mut s = Stage::held();
    s.isolate(LYON, 60 * SECOND);
    s.run(2 * SECOND);
    reload(&mut s, Span::from_secs(3));
    let lease = |s: &Stage| s.process(PARIS).member().lease(&db()).expect("paris holds");
    let left = |s: &Stage| lease(s).ordered.remaining(s.world.nodes[PARIS].now(s.world.time));
    let before = lease(&s).ballot;
    let ask = Body::Settle { ticket: db(), id: RequestId(1) };
    s.world.arrive(PARIS, TIEBREAK, s.frame_of(TIEBREAK, PARIS, ask));
    s.wait_for(SECOND, "paris has confirmed its tenure", |s| lease(s).ballot != before);
    assert_eq!(lease(&s).expire, Span::from_secs(5));
    s.run(2500 * MS);
    assert!(left(&s) <= Span::from_secs(3), "{:?}", left(&s));
}

#[test]
fn a_rest_that_is_over_on_one_clock_only_is_waited_for() {
    let mut s = Stage::held_with(without_check(plan(vec![db()], 5 * MS, MS)));
    s.world.change_clocks(PARIS, |clocks, time| clocks.raw.run_at(time, -500_000));
    let token = s.token(PARIS).expect("it holds");
    s.world.deliver(PARIS, Event::Unhealthy(db(), token));
    s.wait_for(3 * SECOND, "lyon takes it", |s| s.holder() == Some(LYON));
    let rests = |s: &Stage| s.ticket(PARIS).local.is_some_and(|local| local.resting);
    let events = s.world.events;
    s.run(12 * SECOND);
    assert!(rests(&s), "8 s are over on the boot clock, and not on the other");
    assert!(s.world.events < events + 2000, "{} events", s.world.events - events);
    s.run(5 * SECOND);
    assert!(!rests(&s));
}

/// Only the holder and the arbitrator have accepted the release, and neither knows that it was chosen.
#[test]
fn confirmed_lease_released_at_a_minority_is_found_to_be_over() {
    let plan = with_ticket(|ticket| ticket.takeover = Takeover::Confirmed);
    let mut s = Stage::held_with(plan);
    s.world.lost = Some(Box::new(|from, to, frame| {
        let releases = |body: &Body| match body {
            Body::Accept { key, value, .. } => {
                *key == Key::Ownership(db()) && value.ownership().is_some_and(|o| o.held().is_none())
            }
            _ => false,
        };
        (from, to) == (PARIS, LYON) && frame.bodies.iter().any(releases)
    }));
    s.ask(TIEBREAK, Command::Move(db(), id_of(LYON)));
    s.wait_for(5 * SECOND, "tiebreak has voted", |s| s.ownership(TIEBREAK).held().is_none());
    s.world.power_off(PARIS);
    assert!(s.ownership(LYON).held().is_some());
    s.wait_for(20 * SECOND, "lyon holds", |s| s.holder() == Some(LYON));
}

/// Lyon receives nothing from paris, and has promised itself a ballot that the others have not. It stops
/// supporting paris, and keeps trying.
#[test]
fn unanswered_candidate_is_won_over() {
    let mut s = Stage::held_with(with_arbitrators(1));
    let token = s.token(PARIS);
    s.cut(PARIS, LYON, 60 * SECOND);
    s.run(65 * SECOND);
    // Four members, three of which are needed.
    s.isolate(TIEBREAK, 20 * SECOND);
    s.run(15 * SECOND);
    assert_eq!(s.token(PARIS), token);
}

#[test]
fn confirmed_ticket_is_not_taken_over_without_an_attestation() {
    let plan = with_ticket(|ticket| ticket.takeover = Takeover::Confirmed);
    let mut s = Stage::held_with(plan);
    s.world.power_off(PARIS);
    s.run(30 * SECOND);
    assert_eq!(s.holder(), None);
    s.ask(TIEBREAK, Command::AttestDead(id_of(PARIS), Some(db()), None));
    s.wait_for(5 * SECOND, "lyon holds", |s| s.holder() == Some(LYON));
}

/// Paris needs two other members. Lyon's acks are lost for a while. Tiebreak's arrive, but it restarts, and
/// paris learns of the new process only from lyon.
#[test]
fn acks_of_a_process_that_has_gone_renew_nothing() {
    let fourth = 3;
    let mut s = Stage::held_with(with_arbitrators(1));
    s.isolate_from(PARIS, fourth, 20 * SECOND);
    s.cut(LYON, PARIS, 1500 * MS);
    s.run(1300 * MS);
    s.isolate_from(PARIS, TIEBREAK, 20 * SECOND);
    s.restart_member(TIEBREAK);
    // At every step, the observer compares the deadline with the acks that justify it.
    s.wait_for(5 * SECOND, "paris holds it no more", |s| s.holder() != Some(PARIS));
}
