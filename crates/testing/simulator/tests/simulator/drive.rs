//! Runs that a fuzzer's bytes drive.

use sitegate_simulator::drive::{HEAD, WITH_CALM, WITH_LOST_DISKS, WITHOUT_ARBITRATOR};
use sitegate_simulator::{Driven, drive};

/// A head with a seed under which no start hook hangs.
const PLAIN: [u8; HEAD] = {
    let mut head = [0; HEAD];
    head[1] = 1;
    head
};

fn driven(head: [u8; HEAD], steps: &[[u8; 2]]) -> Driven {
    let driven = drive(&[&head[..], &steps.concat()].concat(), false);
    assert!(driven.violation.is_none(), "{:?}", driven.violation);
    driven
}

#[test]
fn bytes_lead_to_tenures() {
    assert_eq!(driven(PLAIN, &[]).tenures, 0);
    assert!(driven(PLAIN, &[[7, 0], [1, 200]]).tenures > 0, "a grant");
    assert_eq!(driven(PLAIN, &[[2, 0x3f], [7, 0], [1, 100]]).tenures, 1, "held frames arrive in the end");
    // The steps hit whichever site has the ticket.
    let off = |i| [11, i];
    let on = |i| [12, i];
    let wait = [1, 255];
    let steps = [[7, 0], wait, off(0), wait, wait, on(0), wait, off(1), wait, wait];
    assert!(driven(PLAIN, &steps).tenures > 1, "a failover");
}

#[test]
fn formation_recovers_once_faults_stop() {
    for kind in [0, WITHOUT_ARBITRATOR, WITH_LOST_DISKS] {
        let mut head = PLAIN;
        head[0] = kind | WITH_CALM;
        let steps = [[7, 0], [1, 100], [14, 0], [2, 0x15], [1, 90], [4, 3], [4, 3], [14, 13], [1, 255]];
        assert!(driven(head, &steps).tenures > 1);
    }
}
