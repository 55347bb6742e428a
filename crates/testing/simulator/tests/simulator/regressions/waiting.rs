//! A check before acquiring that may take longer than a lease, so that the other site always waits at the
//! acceptors.

use sitegate_protocol::{CommandRefusal, Span, TicketRefusal};

use super::*;

fn waiting() -> Stage {
    let mut plan = plan(vec![db()], 5 * MS, MS);
    plan.settings.local.values_mut().for_each(|local| local.check = Some(Span::from_secs(10)));
    let mut s = Stage::starting_promptly(plan);
    s.grant();
    s.run(3 * SECOND);
    s
}

#[test]
fn a_waiting_candidate_takes_a_released_ticket_at_once() {
    for delay_ms in (0..1000).step_by(125) {
        let mut s = waiting();
        for site in [LYON, PARIS, LYON] {
            s.run(SECOND + delay_ms * MS);
            s.ask(TIEBREAK, Command::Move(db(), id_of(site)));
            s.wait_for(SECOND, "the ticket moves", |s| s.runs_at(site));
        }
    }
}

#[test]
fn a_move_asks_the_check_again() {
    let mut s = waiting();
    s.world.nodes[LYON].unready_until = s.world.time + 100 * SECOND;
    let refusal = CommandRefusal::Unwilling(id_of(LYON), TicketRefusal::CheckFailed);
    assert_eq!(s.finish(TIEBREAK, Command::Move(db(), id_of(LYON))), Reply::Refused(refusal));
    assert!(s.runs_at(PARIS));
}
