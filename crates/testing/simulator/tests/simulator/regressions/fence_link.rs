//! The connection between a site's two daemons: merged orders, and replies that are late, lost or errors.

use sitegate_protocol::{Command, Note, Span, Suspension, TicketName};

use super::*;

/// Heartbeats are so frequent that several deadlines are ordered during one request.
fn frequent(tickets: Vec<TicketName>) -> Plan {
    let mut plan = plan(tickets, 5 * MS, MS);
    plan.settings.timing.heartbeat = Span::from_millis(200);
    plan
}

fn freeze_fenced(s: &mut Stage, span: Time) {
    s.world.nodes[PARIS].fence.frozen_until = s.world.time + span;
}

fn is_lost(s: &Stage) -> bool {
    s.noted(PARIS, |note| matches!(note, Note::Lost(..)))
}

fn is_suspended(s: &Stage) -> bool {
    s.noted(PARIS, |note| matches!(note, Note::RenewalsSuspended(Suspension::Fence)))
}

/// Five deadlines are ordered meanwhile, and one reply covers them all. The next lease must start with no
/// unanswered orders.
#[test]
fn a_fence_daemon_that_stood_still_owes_nothing_once_it_goes_on() {
    let mut s = Stage::held_with(frequent(vec![db()]));
    s.run(2 * SECOND);
    freeze_fenced(&mut s, 1100 * MS); // E/4 is 1250 ms
    s.run(3 * SECOND);
    s.ask(LYON, Command::Revoke(db()));
    s.wait_for(3 * SECOND, "it is free", |s| s.ownership(LYON).held().is_none());
    s.run(5 * SECOND);
    s.ask(LYON, Command::Grant(db(), id_of(PARIS)));
    s.wait_for(3 * SECOND, "paris holds it again", |s| s.holder() == Some(PARIS));
    let token = s.token(PARIS);
    s.run(30 * SECOND);
    assert_eq!(s.token(PARIS), token);
    assert!(!is_lost(&s) && !is_suspended(&s));
}

/// The freeze lasts until heartbeats stop. Only the replies to the pending orders can restart them.
#[test]
fn a_fence_daemon_that_stood_still_for_long_costs_no_ticket() {
    for stood in [1500, 2500, 3500, 4200] {
        let mut s = Stage::held_with(frequent(vec![db()]));
        s.run(2 * SECOND);
        let token = s.token(PARIS);
        freeze_fenced(&mut s, stood * MS);
        s.run(30 * SECOND);
        assert!(is_suspended(&s), "it stood still for longer than E/4");
        assert_eq!((s.token(PARIS), is_lost(&s)), (token, false), "{stood} ms");
    }
}

/// An arming during a publication waits for two publications, longer than E/4. But the fence daemon replies
/// after each.
#[test]
fn busy_fence_daemon_does_not_count_as_silent() {
    let names: Vec<_> = (0..20).map(|i| TicketName::new(&format!("t{i}")).expect("a name")).collect();
    let mut s = Stage::bootstrapped_with(frequent(names.clone()));
    s.world.nodes[PARIS].fence.slow_runtime = Slow { until: s.world.time + 20 * SECOND, takes: 750 * MS };
    for name in &names {
        s.ask(LYON, Command::Grant(name.clone(), id_of(PARIS)));
        s.run(200 * MS);
    }
    s.run(20 * SECOND);
    assert!(!is_suspended(&s) && !is_lost(&s));
    assert!(names.iter().all(|name| s.process(PARIS).member().holds(name).is_some()));
}

/// Requests with deadlines fail. Heartbeats stop, so no ack triggers a new deadline, and the failed one must
/// be retried.
#[test]
fn leases_that_could_not_be_published_for_a_while_cost_no_ticket() {
    for failed in [500, 1500, 3000, 4200] {
        let mut s = Stage::held_with(frequent(vec![db()]));
        s.run(2 * SECOND);
        let token = s.token(PARIS);
        s.world.nodes[PARIS].fence.unpublished_until = s.world.time + failed * MS;
        s.run(30 * SECOND);
        assert_eq!((s.token(PARIS), is_lost(&s)), (token, false), "{failed} ms");
    }
}

/// The reply is lost with the connection. The next connection starts with no unanswered orders.
#[test]
fn a_line_that_breaks_while_deadlines_are_under_way_costs_no_ticket() {
    let mut s = Stage::held_with(frequent(vec![db()]));
    let token = s.token(PARIS);
    for after in 0..50 {
        s.run(200 * MS + after * MS / 10);
        s.world.break_line(PARIS);
    }
    s.run(10 * SECOND);
    assert_eq!((s.token(PARIS), is_lost(&s)), (token, false));
}

/// A lease that is being fenced is not extended, however long its plan takes. The fence daemon's refusal
/// counts as a reply.
#[test]
fn a_long_fence_of_one_ticket_does_not_cost_another() {
    let other = TicketName::new("web").expect("a name");
    let mut plan = frequent(vec![db(), other.clone()]);
    plan.fence.levels = vec![60 * SECOND];
    plan.fence.worst_percent = 100;
    let mut s = Stage::held_with(plan);
    s.ask(LYON, Command::Grant(other.clone(), id_of(PARIS)));
    let held = |s: &Stage| s.process(PARIS).member().holds(&other).map(|(token, _)| token);
    s.wait_for(3 * SECOND, "paris holds both", |s| held(s).is_some());
    let token = held(&s);
    let until = s.process(PARIS).member().holds(&db()).map(|(_, deadline)| deadline);
    fence(&mut s);
    s.run(3 * SECOND);
    let still = s.process(PARIS).member().holds(&db()).map(|(_, deadline)| deadline);
    assert!(still.is_none() || still == until, "what is refused is not in force");
    s.run(7 * SECOND);
    assert!(!is_suspended(&s));
    assert_eq!(held(&s), token);
}

/// The refused lease need not expire first.
#[test]
fn a_site_whose_fence_daemon_does_not_arm_tries_again_at_once() {
    let mut s = Stage::bootstrapped_with(frequent(vec![db()]));
    s.world.nodes[PARIS].fence.unpublished_until = s.world.time + 500 * MS;
    s.ask(LYON, Command::Grant(db(), id_of(PARIS)));
    s.wait_for(4 * SECOND, "it holds, in less than E", |s| s.holder() == Some(PARIS));
}

#[test]
fn a_site_whose_fence_daemon_keeps_refusing_leaves_the_ticket_to_another() {
    let mut s = Stage::bootstrapped_with(frequent(vec![db()]));
    s.world.nodes[PARIS].fence.unpublished_until = s.world.time + 60 * SECOND;
    s.ask(LYON, Command::Grant(db(), id_of(PARIS)));
    s.wait_for(10 * SECOND, "lyon holds", |s| s.holder() == Some(LYON));
}

/// Without a fence daemon, nothing could fence the site's resources.
#[test]
fn a_site_whose_fence_daemon_is_gone_acquires_nothing() {
    let mut plan = frequent(vec![db()]);
    plan.fence.restart = 60 * SECOND;
    let mut s = Stage::bootstrapped_with(plan);
    s.world.kill_fenced(PARIS);
    s.run(SECOND);
    s.ask(LYON, Command::Grant(db(), id_of(PARIS)));
    s.run(3 * SECOND);
    assert!(!s.noted(PARIS, |note| matches!(note, Note::Acquired(..))));
}

/// Without this rule, a new member would wait forever for the support that the holder has stopped seeking.
#[test]
fn a_holder_that_was_suspended_still_wins_a_member_that_does_not_support_it() {
    let mut s = Stage::bootstrapped_with(frequent(vec![db()]));
    s.lose(|_, to, body| to == TIEBREAK && matches!(body, Body::Accept { .. } | Body::Chosen { .. }));
    s.finish(PARIS, Command::Grant(db(), id_of(PARIS)));
    s.run(2 * SECOND);
    freeze_fenced(&mut s, 3 * SECOND);
    s.run(3 * SECOND);
    assert!(is_suspended(&s) && s.ownership(TIEBREAK).held().is_none());
    s.lose(|_, to, body| to == TIEBREAK && matches!(body, Body::Chosen { .. }));
    s.wait_for(8 * SECOND, "tiebreak accepts the lease", |s| s.ownership(TIEBREAK).held().is_some());
    assert!(!is_lost(&s));
}

/// An ack extends the lease during the commit that the start waits for, past the deadline of the arming.
#[test]
fn a_holder_with_a_slow_disk_starts_its_service() {
    let commit = |s: &mut Stage, site, takes| {
        s.slow_disk(PARIS, takes);
        s.ask(PARIS, Command::Standby(id_of(site), sitegate_protocol::StandbyMode::Online));
    };
    // With some of these offsets, the arming's confirmation shares its turn with the last command.
    for offset in 0..15 {
        let mut s = Stage::bootstrapped();
        s.ask(TIEBREAK, Command::Grant(db(), id_of(PARIS)));
        s.wait_for(SECOND, "paris proposes its lease", |s| s.round(PARIS).is_some_and(|it| it.accepting));
        commit(&mut s, LYON, 1500 * MS);
        s.wait_for(2 * SECOND, "paris arms", |s| s.state(PARIS) == LocalState::Arming);
        s.run(MS + MS / 5);
        s.slow_disk(PARIS, 2 * MS);
        s.ask(PARIS, Command::Resume(db()));
        s.run(offset * MS / 5);
        commit(&mut s, PARIS, 4 * SECOND);
        s.run(20 * SECOND);
        assert!(s.holder().is_some_and(|i| s.runs_at(i)), "offset {offset}");
    }
}
