//! The costs that docs/dev/protocol.md promises, counted in the simulator.

use sitegate_simulator::cost::{Cost, failover, grant, grant_elsewhere, mass_failover, pulse};

#[test]
fn a_grant_takes_two_round_trips_and_two_commits() {
    assert_eq!(grant(), Cost { one_way: 4, commits: 2 });
}

#[test]
fn a_grant_given_to_another_member_takes_three_and_a_half_round_trips_and_three_commits() {
    assert_eq!(grant_elsewhere(), Cost { one_way: 7, commits: 3 });
}

#[test]
fn a_failover_takes_one_and_a_half_round_trips_and_two_commits_after_the_guard() {
    assert_eq!(failover(), Cost { one_way: 3, commits: 2 });
}

#[test]
fn renewal_costs_the_same_with_many_tickets() {
    let one = pulse(1);
    let many = pulse(20);
    assert_eq!(one, many);
    // Each of two sites sends a heartbeat to two members, and gets two acks.
    assert_eq!(one.frames, 8);
}

#[test]
fn many_tickets_fail_over_together() {
    let mass = mass_failover(20);
    assert_eq!(mass.held, 20);
    assert_eq!((mass.commits, mass.spread_ms), (7, 0));
}
