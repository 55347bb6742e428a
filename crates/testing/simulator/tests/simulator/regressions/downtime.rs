//! No stop or wait that protects nothing.

use sitegate_protocol::{Command, CommandRefusal, Note, Reply, Span, StandbyMode, Takeover};

use sitegate_simulator::clock::{MS, SECOND, Time};
use sitegate_simulator::plan::Plan;
use sitegate_simulator::script::{LYON, PARIS, TIEBREAK, db, member};

use super::Stage;

use super::with_ticket;

/// `plan`, with a check before acquiring that has a 10 s limit but passes at once.
fn with_long_check(mut plan: Plan) -> Plan {
    plan.settings.local.values_mut().for_each(|local| local.check = Some(Span::from_secs(10)));
    plan
}

impl Stage {
    pub(super) fn running_at(site: usize, plan: Plan) -> Self {
        let mut stage = Self::starting_promptly(plan);
        stage.finish(TIEBREAK, Command::Grant(db(), super::id_of(site)));
        stage.run(SECOND);
        assert!(stage.runs_at(site));
        stage
    }

    /// Cuts every link for `span`.
    pub(super) fn black_out(&mut self, span: Time) {
        (0..self.world.nodes.len()).for_each(|i| self.isolate(i, span));
        self.run(span);
    }
}

#[test]
fn a_site_that_has_only_lacked_quorum_does_not_wait_for_a_dead_better_one() {
    let mut s = Stage::running_at(PARIS, with_long_check(with_ticket(|_| ())));
    s.world.power_off(PARIS);
    s.wait_for(9 * SECOND, "lyon takes over", |s| s.runs_at(LYON));
    s.run(SECOND);
    s.black_out(6 * SECOND);
    assert!(!s.runs_at(LYON));
    s.wait_for(1500 * MS, "lyon runs it again", |s| s.runs_at(LYON));
}

/// Checks L7. The holder is the last to reconnect.
#[test]
fn after_an_outage_of_all_links_the_last_holder_has_the_ticket() {
    for holder in [PARIS, LYON] {
        let mut s = Stage::running_at(holder, with_ticket(|_| ()));
        s.isolate(holder, 22 * SECOND);
        s.black_out(20 * SECOND);
        s.wait_for(4 * SECOND, "it runs again", |s| s.runs_at(PARIS) || s.runs_at(LYON));
        assert!(s.runs_at(holder));
    }
}

#[test]
fn a_holder_that_does_not_return_from_an_outage_is_replaced() {
    let mut s = Stage::running_at(PARIS, with_ticket(|_| ()));
    s.world.power_off(PARIS);
    s.black_out(20 * SECOND);
    s.wait_for(7 * SECOND, "lyon takes over", |s| s.runs_at(LYON));
}

/// Checks L8.
#[test]
fn blips_of_the_network_are_no_takeovers() {
    let mut s = Stage::running_at(PARIS, with_ticket(|_| ()));
    for _ in 0..5 {
        s.black_out(6 * SECOND);
        s.wait_for(2 * SECOND, "paris runs it again", |s| s.runs_at(PARIS));
        s.run(SECOND);
    }
    assert_eq!(s.ownership(TIEBREAK).takeovers().count, 0);
}

/// If one cause takes the sites down in turn, more failovers do not help.
#[test]
fn at_the_limit_only_the_last_holder_acquires_and_ever_later() {
    let mut s = Stage::running_at(PARIS, with_ticket(|ticket| ticket.takeover_limit = 1));
    s.world.power_off(PARIS);
    s.wait_for(12 * SECOND, "lyon takes over", |s| s.runs_at(LYON));
    s.world.boot(PARIS);
    for delay in [10 * SECOND, 20 * SECOND] {
        s.run(3 * SECOND);
        s.world.power_off(LYON);
        s.run(30 * SECOND);
        assert_eq!(s.holder(), None);
        s.world.boot(LYON);
        let took = s.wait_for(delay + 3 * SECOND, "lyon runs it again", |s| s.runs_at(LYON));
        assert!(took >= delay && s.noted(LYON, |note| *note == Note::Flapping(db())));
    }
    s.world.power_off(LYON);
    s.run(10 * SECOND);
    s.finish(TIEBREAK, Command::Resume(db()));
    s.wait_for(2 * SECOND, "a command lets paris take over", |s| s.runs_at(PARIS));
}

#[test]
fn at_the_limit_a_last_holder_that_may_not_acquire_lets_another() {
    let mut s = Stage::running_at(PARIS, with_ticket(|ticket| ticket.takeover_limit = 1));
    s.world.power_off(PARIS);
    s.wait_for(12 * SECOND, "lyon takes over", |s| s.runs_at(LYON));
    s.world.boot(PARIS);
    s.run(3 * SECOND);
    s.finish(TIEBREAK, Command::Standby(member(2), StandbyMode::Keep));
    s.world.power_off(LYON);
    s.world.boot(LYON);
    s.wait_for(20 * SECOND, "paris takes over", |s| s.runs_at(PARIS));
}

#[test]
fn a_member_that_trusts_its_disk_does_not_wait_for_the_lease_again() {
    let mut s = Stage::running_at(PARIS, with_ticket(|_| ()));
    s.world.power_off(PARIS);
    s.world.power_off(LYON);
    s.world.boot(LYON);
    s.wait_for(11 * SECOND, "lyon takes over after recovery-wait", |s| s.runs_at(LYON));
}

#[test]
fn lease_missing_from_the_disk_is_guarded_in_full() {
    let mut s = Stage::running_at(LYON, with_ticket(|_| ()));
    s.world.power_off(LYON);
    s.wait_for(9 * SECOND, "paris takes over", |s| s.runs_at(PARIS));
    s.world.power_off(PARIS);
    s.world.boot(LYON);
    s.wait_for(11 * SECOND, "lyon votes", |s| s.votes(LYON));
    assert!(s.world.guard_over(LYON, &db()) >= s.world.time + 7 * SECOND - MS);
}

#[test]
fn a_grant_or_move_to_the_holder_does_not_delay_its_successor() {
    for command in [Command::Grant(db(), member(1)), Command::Move(db(), member(1))] {
        let mut s = Stage::running_at(PARIS, with_long_check(with_ticket(|_| ())));
        s.finish(TIEBREAK, command);
        s.ask(TIEBREAK, Command::Standby(member(1), StandbyMode::Vacate));
        s.wait_for(2 * SECOND, "lyon takes over", |s| s.runs_at(LYON));
    }
}

#[test]
fn an_attestation_of_one_token_does_not_cover_the_next() {
    let mut s = Stage::running_at(PARIS, with_ticket(|ticket| ticket.takeover = Takeover::Confirmed));
    let first = s.token(PARIS);
    s.black_out(8 * SECOND);
    s.wait_for(2 * SECOND, "paris runs it again", |s| s.runs_at(PARIS));
    s.run(SECOND);
    let second = s.token(PARIS);
    s.world.power_off(PARIS);
    let attest = |token| Command::AttestDead(member(1), Some(db()), token);
    assert_eq!(s.finish(LYON, attest(first)), Reply::Refused(CommandRefusal::StaleToken(second.unwrap())));
    s.finish(LYON, attest(second));
    s.wait_for(2 * SECOND, "lyon takes over", |s| s.runs_at(LYON));
}
