//! Messages from a member's earlier incarnations.

use sitegate_protocol::{Body, CheckState, Command, Duty, Identity, Lsn, Note};

use super::*;
use sitegate_simulator::node::Disk;

#[test]
fn a_promise_of_an_earlier_life_is_asked_for_again() {
    let third = TIEBREAK;
    let fourth = 3;
    let fifth = 4;
    let mut s = Stage::bootstrapped_with(five());
    s.ask(third, Command::Grant(db(), id_of(LYON)));
    s.run(SECOND);
    s.ask(third, Command::Revoke(db()));
    s.run(SECOND);
    s.world.power_off(PARIS);
    s.world.power_off(fifth);
    s.ask(third, Command::Grant(db(), id_of(LYON)));
    s.wait_for(SECOND, "the wish is known", |s| {
        s.ticket(LYON).local.is_some_and(|l| l.check == CheckState::Running)
    });
    s.cut(LYON, fourth, 2 * SECOND);
    s.wait_for(SECOND, "one has promised", |s| {
        s.round(LYON).is_some_and(|round| round.agreed.contains(&id_of(third)))
    });
    s.restart_member(third);
    s.run(4 * SECOND);
    assert_eq!(s.holder(), Some(LYON), "three of five agree");
}

#[test]
fn a_readmitted_site_begins_above_the_lives_of_its_earlier_identity() {
    let mut s = Stage::held();
    s.restart_member(PARIS);
    s.run(SECOND);
    let before = s.world.nodes[PARIS].disk.durable.own.incarnation;
    s.world.power_off(PARIS);
    s.world.nodes[PARIS].disk = Disk::new(Identity(99));
    s.run(8 * SECOND);
    s.world.boot(PARIS);
    s.run(3 * SECOND);
    s.ask(TIEBREAK, Command::Readmit(id_of(PARIS)));
    s.run(12 * SECOND);
    assert!(s.votes(PARIS));
    assert!(s.world.nodes[PARIS].disk.durable.own.incarnation > before);
    s.ask(TIEBREAK, Command::Move(db(), id_of(PARIS)));
    s.run(15 * SECOND);
    let token = s.token(PARIS);
    assert!(token.is_some());
    s.world.power_off(TIEBREAK);
    s.run(20 * SECOND);
    assert_eq!(s.token(PARIS), token, "it counts its own answers too");
}

/// The formation tolerates only one missing member, and one that recovers needlessly may be the second.
#[test]
fn a_late_word_of_an_earlier_life_does_not_make_a_member_recover_again() {
    let mut s = Stage::held();
    let incarnation = s.process(TIEBREAK).member().life().incarnation;
    s.world.power_off(TIEBREAK);
    s.world.boot(TIEBREAK);
    s.wait_for(3 * SECOND, "it has recovered", |s| s.noted(TIEBREAK, |note| *note == Note::Recovered));
    let late = s.frame_of(LYON, TIEBREAK, Body::RolledBack { incarnation, lsn: Lsn(9) });
    s.world.arrive(TIEBREAK, LYON, late);
    s.run(SECOND);
    assert!(s.votes(TIEBREAK) && !s.noted(TIEBREAK, |note| *note == Note::RolledBack));
}

/// Lyon learns of the incarnation on the older disk from paris, which knows less about the previous one. If
/// lyon trusted that incarnation, it would later reject the next one, when another disk is lost and no peer
/// is left to recover from.
#[test]
fn life_reported_by_others_is_still_checked_for_rollback() {
    let mut s = Stage::bootstrapped();
    let image = s.world.nodes[TIEBREAK].disk.clone();
    s.grant();
    s.ask(LYON, Command::Revoke(db()));
    s.run(SECOND);
    s.world.power_off(TIEBREAK);
    s.restart_member(PARIS); // this process of paris has received nothing from tiebreak
    s.run(SECOND);
    s.world.nodes[TIEBREAK].disk = image;
    s.isolate_from(LYON, TIEBREAK, 2 * SECOND);
    s.world.boot(TIEBREAK);
    s.run(1900 * MS);
    assert!(!s.noted(TIEBREAK, |note| *note == Note::RolledBack));
    s.wait_for(SECOND, "lyon finds out", |s| s.noted(TIEBREAK, |note| *note == Note::RolledBack));
    s.wait_for(6 * SECOND, "tiebreak has recovered", |s| s.noted(TIEBREAK, |note| *note == Note::Recovered));
    s.wait_for(SECOND, "and votes", |s| s.votes(TIEBREAK));
    s.world.power_off(PARIS);
    s.world.nodes[PARIS].disk = Disk::new(Identity(99));
    s.restart_member(TIEBREAK);
    s.run(2 * SECOND);
    assert!(s.votes(TIEBREAK), "it has forgotten nothing since");
}

/// A new incarnation's first frame reaches lyon late, and counts fewer commits than an earlier one did. A
/// recovering member already knows that. If it restarted its recovery and a peer died meanwhile, too few
/// peers would be left.
#[test]
fn recovering_member_is_not_restarted() {
    let mut s = Stage::held();
    s.world.power_off(TIEBREAK);
    s.world.nodes[TIEBREAK].disk.durable.own.duty = Duty::Recover;
    s.cut(TIEBREAK, LYON, 3 * SECOND);
    s.world.boot(TIEBREAK);
    s.run(2 * SECOND); // paris has reported the new life to lyon
    let mut first = s.frame_of(TIEBREAK, LYON, Body::RecoverAsk { after: None });
    first.header.lsn = Lsn(1);
    s.world.arrive(LYON, TIEBREAK, first);
    s.wait_for(4 * SECOND, "tiebreak has recovered", |s| s.noted(TIEBREAK, |note| *note == Note::Recovered));
    assert!(!s.noted(TIEBREAK, |note| *note == Note::RolledBack));
}

/// Without this rule, a healthy member would restart its recovery, and never finish if two others were gone
/// by then.
#[test]
fn readmitted_member_is_not_compared_with_its_old_identity() {
    let fourth = 3;
    let fifth = 4;
    let mut s = Stage::bootstrapped_with(five());
    for _ in 0..5 {
        s.ask(PARIS, Command::Pause(db()));
        s.run(200 * MS);
        s.ask(PARIS, Command::Resume(db()));
        s.run(200 * MS);
    }
    let told = s.world.nodes[TIEBREAK].disk.lsn;
    s.world.power_off(TIEBREAK);
    s.isolate(LYON, Time::MAX / 2);
    // No other member has seen that many commits in the current incarnation.
    [PARIS, fourth, fifth].into_iter().for_each(|i| s.restart_member(i));
    s.world.nodes[TIEBREAK].disk = Disk::new(Identity(99));
    s.world.boot(TIEBREAK);
    s.run(3 * SECOND);
    s.ask(PARIS, Command::Readmit(id_of(TIEBREAK)));
    s.wait_for(20 * SECOND, "tiebreak votes", |s| s.votes(TIEBREAK));
    s.run(SECOND); // long enough for the commit
    s.restart_member(TIEBREAK); // this process has not asked any peers
    s.wait_for(2 * SECOND, "tiebreak votes again", |s| s.votes(TIEBREAK));
    assert!(s.world.nodes[TIEBREAK].disk.lsn < told);
    s.world.power_off(fourth);
    s.world.power_off(fifth);
    s.world.network.heal();
    s.run(5 * SECOND);
    s.ask(PARIS, Command::Grant(db(), id_of(PARIS)));
    s.wait_for(5 * SECOND, "three of five agree", |s| s.holder().is_some());
    assert!(!s.noted(TIEBREAK, |note| *note == Note::RolledBack));
}

/// The commits of an earlier member with the same name do not count against the new one.
#[test]
fn member_recreated_before_bootstrap_is_not_stale() {
    let mut s = Stage::of(plan(vec![db()], 5 * MS, MS));
    s.world.noted = Some(Vec::new());
    s.world.lost = Some(Box::new(|from, to, _| (from, to) == (LYON, TIEBREAK)));
    for _ in 0..4 {
        s.run(SECOND);
        s.restart_member(TIEBREAK); // each life commits something
    }
    s.run(SECOND);
    s.world.power_off(TIEBREAK);
    s.world.nodes[TIEBREAK].disk = Disk::new(Identity(99));
    s.world.lost = None;
    s.world.boot(TIEBREAK);
    s.run(3 * SECOND);
    assert!((PARIS..=TIEBREAK).all(|i| s.votes(i)));
    assert!(!s.noted(TIEBREAK, |note| *note == Note::RolledBack));
}
