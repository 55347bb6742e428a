//! Members whose state may be stale, and their recovery from peers.

use std::cell::Cell;
use std::rc::Rc;

use sitegate_protocol::{
    Ballot, Body, Command, CommandRefusal, Identity, Incarnation, Key, Life, Nonce, Note, Ownership,
    Register, Reply, Span, TicketName, Value,
};

use super::*;
use sitegate_simulator::node::Disk;

#[test]
fn recovery_continues_after_a_crash() {
    let mut s = Stage::held();
    s.world.power_off(TIEBREAK);
    s.isolate(TIEBREAK, 4 * SECOND);
    s.world.boot(TIEBREAK);
    s.run(1500 * MS);
    assert!(s.noted(TIEBREAK, |note| *note == Note::Recovering));
    // The proof in /run is now from this boot, but covers the commits of a process that had not recovered.
    s.restart_member(TIEBREAK);
    s.run(SECOND);
    assert!(!s.votes(TIEBREAK));
    s.run(3 * SECOND);
    assert!(s.votes(TIEBREAK), "the others answer again");
}

#[test]
fn a_recovery_peer_that_has_restarted_is_asked_again() {
    let mut s = Stage::held();
    s.world.power_off(TIEBREAK);
    s.cut(LYON, TIEBREAK, 5 * SECOND);
    s.world.boot(TIEBREAK);
    s.run(1500 * MS); // paris has sent all its registers
    assert!(!s.votes(TIEBREAK));
    s.restart_member(PARIS);
    s.run(6 * SECOND);
    assert!(s.votes(TIEBREAK), "both have told, in the lives that they live now");
    assert!(!s.noted(TIEBREAK, |note| matches!(note, Note::TrustsDisk { .. })));
}

/// The promises that it made before noticing may contradict those that it has lost.
#[test]
fn member_goes_silent_when_it_detects_its_rollback() {
    let mut s = Stage::held();
    let promised = Rc::new(Cell::new(false));
    let seen = Rc::clone(&promised);
    s.world.lost = Some(Box::new(move |from, _, frame| {
        let promises = frame.bodies.iter().any(|body| matches!(body, Body::Promise { .. }));
        seen.set(seen.get() || (from == TIEBREAK && promises));
        false
    }));
    s.slow_disk(TIEBREAK, 300 * MS);
    s.ask(LYON, Command::Revoke(db()));
    let committing = |s: &Stage| s.process(TIEBREAK).committing.is_some();
    s.wait_for(SECOND, "it commits a promise", committing);
    let Life { incarnation, .. } = s.process(TIEBREAK).member().life();
    let newer = Life { incarnation: Incarnation(incarnation.0 + 1), nonce: Nonce(77) };
    let mut frame = s.frame_of(LYON, TIEBREAK, Body::Ping { seq: 1 });
    frame.header.known.push((id_of(TIEBREAK), newer));
    s.world.arrive(TIEBREAK, LYON, frame);
    s.wait_for(SECOND, "it has ended", |s| s.noted(TIEBREAK, |note| *note == Note::RolledBack));
    assert!(!promised.get());
}

/// The replacement disk, new or rolled back, has no pending wait, and no member has voted on it.
#[test]
fn a_disk_that_is_lost_while_its_member_waits_for_leases_is_no_early_vote() {
    for is_put_back in [false, true] {
        let mut s = Stage::held();
        s.world.power_off(TIEBREAK);
        s.world.nodes[TIEBREAK].disk = Disk::new(Identity(99));
        s.world.boot(TIEBREAK);
        s.run(3 * SECOND);
        let image = s.world.nodes[TIEBREAK].disk.clone();
        s.ask(PARIS, Command::Readmit(id_of(TIEBREAK)));
        s.wait_for(6 * SECOND, "tiebreak has recovered", |s| {
            s.noted(TIEBREAK, |note| *note == Note::Recovered)
        });
        s.run(100 * MS);
        s.world.power_off(TIEBREAK);
        s.world.nodes[TIEBREAK].disk = if is_put_back { image } else { Disk::new(Identity(100)) };
        s.world.kill_member(TIEBREAK); // nothing was running any more
        s.run(SECOND);
        assert!(!s.votes(TIEBREAK));
    }
}

/// Paris confirmed the member list before tiebreak had bootstrapped, and lyon, which tiebreak waits for, is
/// gone.
#[test]
fn bootstrapping_member_learns_the_bootstrap_from_confirming_peers() {
    let mut s = Stage::of(plan(vec![db()], 5 * MS, MS));
    s.world.noted = Some(Vec::new());
    s.world.lost = Some(Box::new(|from, to, frame| {
        let answers = frame.bodies.iter().any(|body| matches!(body, Body::Met { .. }));
        (from, to) == (LYON, TIEBREAK) && answers
    }));
    s.wait_for(2 * SECOND, "two are born", |s| s.votes(PARIS) && s.votes(LYON));
    s.world.power_off(LYON);
    s.run(15 * SECOND);
    assert!(s.votes(TIEBREAK), "it is a majority with paris");
}

#[test]
fn a_cloned_arbitrator_costs_nothing() {
    let mut s = Stage::held();
    let token = s.token(PARIS);
    s.world.clone_machine(TIEBREAK, 3 * SECOND);
    s.run(20 * SECOND);
    assert_eq!(s.token(PARIS), token);
    assert!(s.votes(TIEBREAK));
}

/// According to the disk no member votes yet, and a restarted peer knows no better.
#[test]
fn a_disk_from_before_bootstrap_does_not_vote() {
    let mut s = Stage::of(plan(vec![db()], 5 * MS, MS));
    s.world.noted = Some(Vec::new());
    s.run(2 * MS);
    let image = s.world.nodes[TIEBREAK].disk.clone();
    assert!(image.durable.own.formation.is_none());
    s.run(2 * SECOND);
    // Lyon holds the ticket, and paris does not know it.
    s.isolate_from(PARIS, LYON, Time::MAX / 2);
    s.ask(TIEBREAK, Command::Grant(db(), id_of(LYON)));
    s.wait_for(2 * SECOND, "lyon holds", |s| s.holder() == Some(LYON));
    s.isolate(LYON, 5 * SECOND);
    s.world.power_off(TIEBREAK);
    s.world.nodes[TIEBREAK].disk = image;
    s.world.nodes[TIEBREAK].proof = None;
    s.world.boot(TIEBREAK);
    s.run(2 * SECOND);
    s.restart_member(PARIS);
    s.run(1500 * MS);
    assert!(!s.votes(TIEBREAK), "lyon has told nothing yet");
    assert_eq!(s.holder(), Some(LYON));
    s.run(10 * SECOND);
    assert!(s.votes(TIEBREAK), "paris and lyon have told");
}

#[test]
fn recovery_reads_all_pages_of_a_peer() {
    let mut plan = plan(vec![db()], 100 * MS, MS);
    plan.settings.timing.rtt_max = Span::from_millis(200);
    let mut s = Stage::bootstrapped_with(plan);
    s.world.checks.shown = None; // this check would visit every ticket after every event
    let ballot = Ballot::new(1, 1);
    for node in [PARIS, LYON] {
        s.world.kill_member(node);
        for i in 0..8000 {
            let name = TicketName::new(&format!("t{i}")).expect("a name");
            let mut register = Register::default();
            register.accept(ballot, &Value::Ownership(Ownership::NEVER)).expect("nothing was promised");
            s.world.nodes[node].disk.durable.registers.insert(Key::Ownership(name), register);
        }
        s.world.start_member(node);
    }
    s.world.power_off(TIEBREAK);
    s.world.boot(TIEBREAK);
    s.run(9 * SECOND); // shorter than the wait before a member trusts its own disk
    assert!(s.votes(TIEBREAK));
    assert!(s.world.nodes[TIEBREAK].disk.durable.registers.len() >= 8000);
}

#[test]
fn stray_frame_of_another_identity_does_not_replace_a_member() {
    let mut s = Stage::held();
    let mut frame = s.frame_of(TIEBREAK, PARIS, Body::Ping { seq: 1 });
    frame.header.identity = Identity(99);
    s.world.arrive(PARIS, TIEBREAK, frame);
    s.run(3 * SECOND);
    let alive = s.ask_unseen(PARIS, Command::Readmit(id_of(TIEBREAK)));
    s.run(SECOND);
    assert_eq!(s.answer(alive), Some(&Reply::Refused(CommandRefusal::Heard(id_of(TIEBREAK)))));
    s.run(10 * SECOND);
    let gone = s.ask(PARIS, Command::Readmit(id_of(TIEBREAK)));
    s.run(SECOND);
    assert_eq!(s.answer(gone), Some(&Reply::Refused(CommandRefusal::NotQuarantined(id_of(TIEBREAK)))));
}

/// Without this rule, the others would ignore the member until it had restarted as often as they remember.
#[test]
fn a_member_that_was_put_back_in_time_before_bootstrap_is_bootstrapped_all_the_same() {
    let mut s = Stage::of(plan(vec![db()], 5 * MS, MS));
    s.world.noted = Some(Vec::new());
    s.isolate(LYON, 10 * SECOND); // the formation cannot bootstrap without lyon
    s.run(2 * MS);
    let image = s.world.nodes[TIEBREAK].disk.clone();
    for _ in 0..5 {
        s.restart_member(TIEBREAK);
        s.run(500 * MS);
    }
    s.world.power_off(TIEBREAK);
    s.world.nodes[TIEBREAK].disk = image;
    s.world.nodes[TIEBREAK].proof = None;
    s.world.boot(TIEBREAK);
    s.run(15 * SECOND);
    assert!((PARIS..=TIEBREAK).all(|i| s.votes(i)));
}
