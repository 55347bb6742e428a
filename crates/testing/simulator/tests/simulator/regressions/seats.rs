//! Sites of several nodes, one of which runs the member.

use sitegate_protocol::{Command, Duty};

use super::*;
use sitegate_simulator::node::Found;

/// The seat dies. A node whose disk predates the bootstrap takes over.
fn move_seat(s: &mut Stage, i: usize, found: Found) {
    s.world.move_seat(i, 500 * MS, found);
    s.run(500 * MS);
    s.world.start_member(i);
}

#[test]
fn a_tenure_goes_on_when_the_seat_moves() {
    for found in [Found::Older, Found::Marked] {
        let mut s = Stage::held();
        let token = s.token(PARIS);
        move_seat(&mut s, PARIS, found);
        if found == Found::Older {
            s.wait_for(SECOND, "it is told that its disk is an older one", |s| {
                s.world.nodes[PARIS].process.is_none()
            });
            s.world.start_member(PARIS);
        }
        s.wait_for(SECOND, "the others have told what it forgot", |s| s.votes(PARIS));
        s.run(20 * SECOND);
        assert_eq!((s.holder(), s.token(PARIS)), (Some(PARIS), token), "{found:?}");
    }
}

/// Only paris and lyon know of the lease, and both their disks are gone.
#[test]
fn two_seats_that_move_in_one_night_do_not_forget_a_tenure() {
    let mut s = Stage::bootstrapped();
    s.isolate(TIEBREAK, 3 * SECOND);
    s.grant();
    assert_eq!(s.holder(), Some(PARIS));
    s.world.move_seat(PARIS, 500 * MS, Found::Older);
    s.world.move_seat(LYON, 500 * MS, Found::Older);
    s.run(3 * SECOND);
    s.world.start_member(PARIS);
    s.world.start_member(LYON);
    s.run(30 * SECOND);
    assert!(!s.votes(PARIS) && !s.votes(LYON), "nobody can tell them what they have forgotten");

    // Paris returns to its first node. The others treat that disk as stale until an operator vouches for it.
    s.world.move_seat(PARIS, 0, Found::Older);
    s.world.start_member(PARIS);
    s.wait_for(SECOND, "it is told of a later life", |s| s.world.nodes[PARIS].process.is_none());
    s.world.nodes[PARIS].disk.durable.own.duty = Duty::Look;
    s.world.start_member(PARIS);
    s.wait_for(5 * SECOND, "both vote", |s| s.votes(PARIS) && s.votes(LYON));
}

/// The other site is cut off, so no other member knows of the lease.
#[test]
fn a_seat_that_takes_its_store_along_needs_no_recovery_peers() {
    let mut s = Stage::bootstrapped();
    s.isolate(TIEBREAK, 3 * SECOND);
    s.grant();
    let token = s.token(PARIS);
    s.run(3 * SECOND);
    s.world.power_off(LYON);
    move_seat(&mut s, PARIS, Found::Given);
    s.wait_for(SECOND, "it votes", |s| s.votes(PARIS));
    s.run(20 * SECOND);
    assert_eq!((s.holder(), s.token(PARIS)), (Some(PARIS), token));

    // Paris returns to its first node without the store. The store there is still marked as stale.
    move_seat(&mut s, PARIS, Found::Older);
    s.run(10 * SECOND);
    assert!(!s.votes(PARIS), "lyon has not told what it knows");
    s.world.boot(LYON);
    s.wait_for(5 * SECOND, "both have told", |s| s.votes(PARIS));
}

/// The third member has recovered, and lyon holds the ticket with its vote. Then its old disk starts
/// elsewhere with a valid proof, and reaches paris first.
#[test]
fn abandoned_disk_does_not_vote_beside_the_recovered_one() {
    let third = TIEBREAK;
    let fourth = 3;
    let fifth = 4;
    for starts in 0..6 {
        let mut s = Stage::bootstrapped_with(five());
        (0..starts).for_each(|_| s.restart_member(fourth)); // so that the lives to come have other nonces
        s.run(SECOND);
        s.isolate(PARIS, 10 * SECOND);
        s.world.kill_member(third);
        let left = (s.world.nodes[third].disk.clone(), s.world.nodes[third].proof);
        s.world.nodes[third].disk.durable.own.duty = Duty::Recover;
        s.world.start_member(third);
        s.wait_for(5 * SECOND, "three have told", |s| s.votes(third));
        s.run(SECOND); // all of them know the new life
        s.isolate(fifth, 3 * SECOND);
        s.ask(LYON, Command::Grant(db(), id_of(LYON)));
        s.wait_for(2 * SECOND, "three of five agree", |s| s.holder() == Some(LYON));
        s.world.kill_member(third);
        (s.world.nodes[third].disk, s.world.nodes[third].proof) = left;
        s.world.network.heal();
        for here in [PARIS, third, fifth] {
            [LYON, fourth].into_iter().for_each(|there| s.isolate_from(here, there, 3 * SECOND));
        }
        s.isolate_from(PARIS, fifth, 500 * MS);
        s.isolate_from(third, fifth, 3 * SECOND);
        s.run(100 * MS); // the frames in flight to it are gone
        s.world.checks.haunted = true; // a disk that was left behind must not count
        s.world.start_member(third);
        s.run(400 * MS);
        s.ask(PARIS, Command::Grant(db(), id_of(PARIS)));
        s.run(2 * SECOND);
        assert_eq!(s.token(PARIS), None, "{starts} starts");
    }
}
