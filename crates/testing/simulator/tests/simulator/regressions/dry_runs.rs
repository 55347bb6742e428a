//! A dry run says what its command then does (P3).

use sitegate_protocol::{Needs, NoReceipt, Span};
use sitegate_sans_io::site::SiteFault;

use super::dependencies::{app, formation};
use super::*;
use sitegate_simulator::predictions::Trial;

#[test]
fn dry_runs_know_that_a_site_cannot_finish_its_fence() {
    for command in [Command::Move, Command::Grant] {
        let mut plan = plan(vec![db()], 5 * MS, MS);
        plan.fence.levels = vec![SECOND];
        let mut s = Stage::held_with(plan);
        s.world.inject_findings(PARIS, vec![SiteFault::NoReceipt(db(), NoReceipt::Nodes)]);
        s.finish(LYON, Command::Revoke(db()));
        s.run(SECOND);
        assert_eq!(s.state(PARIS), LocalState::Fencing);
        s.world.compare_with_prediction(&Trial::Command(command(db(), id_of(PARIS))));
        assert!(!s.world.checks.is_violated());
    }
}

#[test]
fn a_dry_run_names_a_dependency_before_a_failed_check() {
    let mut plan = formation(Needs { after: vec![db()], ..Needs::default() });
    plan.settings.local.values_mut().for_each(|local| local.check = Some(Span::from_millis(100)));
    let mut s = Stage::bootstrapped_with(plan);
    s.world.nodes[LYON].unready_until = Time::MAX;
    s.world.compare_with_prediction(&Trial::Command(Command::Move(app(), id_of(LYON))));
    assert!(!s.world.checks.is_violated());
}
