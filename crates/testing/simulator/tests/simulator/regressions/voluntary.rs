//! The gate before a voluntary stop, and the way back (docs/dev/protocol.md, "Voluntary stops").

use sitegate_protocol::{
    Asked, Change, CommandRefusal, Comparison, Conditions, Date, Dependencies, GiveUp, Needs, NoReceipt,
    Note, OnlyIf, Prerequisite, Span, Takeover, TicketName,
};
use sitegate_sans_io::site::SiteFault;

use super::*;
use sitegate_simulator::fence_request::Message;

fn app() -> TicketName {
    TicketName::new("app").unwrap()
}

/// db, and app as its follower.
fn with_follower() -> Plan {
    let mut plan = plan(vec![app(), db()], 5 * MS, MS);
    let needs = Needs { with: Some(db()), ..Needs::default() };
    plan.settings.dependencies = Arc::new(Dependencies::new([(app(), needs)]).unwrap());
    plan
}

fn edit_db(plan: Plan, edit: impl Fn(&mut TicketSettings)) -> Plan {
    edit_ticket(plan, &db(), edit)
}

pub(super) fn edit_ticket(mut plan: Plan, ticket: &TicketName, edit: impl Fn(&mut TicketSettings)) -> Plan {
    edit(Arc::make_mut(plan.settings.tickets.get_mut(ticket).unwrap()));
    plan.editions = vec![plan.settings.tickets.clone()];
    plan
}

impl Stage {
    /// Paris holds db, which only lyon may take over. A check may take 10 s, so that waiting for one shows.
    fn with_replica() -> Self {
        let name = "replica".into();
        let value = "ok".into();
        let replica = Prerequisite {
            asked: Asked::Takeover,
            name,
            comparison: Comparison::Equal,
            value,
            max_age: None,
        };
        let conditions = Arc::new(Conditions { never: Vec::new(), prerequisites: vec![replica] });
        let mut plan =
            edit_db(plan(vec![db()], 5 * MS, MS), |db| db.conditions = Some(Arc::clone(&conditions)));
        plan.settings.local.values_mut().for_each(|local| local.check = Some(Span::from_secs(10)));
        plan.faults.stop_max = 4 * SECOND;
        let mut s = Self::starting_promptly(plan);
        s.grant();
        let change =
            Change { name: "replica".into(), value: Some("ok".into()), at: Date(0), only_if: OnlyIf::NONE };
        s.finish(PARIS, Command::Attribute(db(), id_of(LYON), change));
        s
    }

    fn find(&mut self, i: usize, findings: &[SiteFault]) {
        self.world.tell_site_pump(i, Message::Found(findings.to_vec()));
    }
}

#[test]
fn the_last_holder_resumes_if_the_target_of_a_move_drops_out() {
    for dies in [false, true] {
        let mut s = Stage::with_replica();
        let first = s.token(PARIS);
        s.ask(TIEBREAK, Command::Move(db(), id_of(LYON)));
        s.wait_for(SECOND, "paris stops", |s| s.state(PARIS) != LocalState::Held);
        if dies {
            s.world.power_off(LYON);
        } else {
            s.find(LYON, &[SiteFault::ResetDue]);
        }
        s.wait_for(10 * SECOND, "paris releases", |s| s.ownership(PARIS).held().is_none());
        // A silent site keeps its head start, and the time for its check.
        let limit = if dies { 16 * SECOND } else { SECOND };
        s.wait_for(limit, "paris resumes", |s| s.token(PARIS) > first && s.runs_at(PARIS));
    }
}

#[test]
fn a_move_whose_start_fails_is_undone_despite_an_auto_prerequisite() {
    let mut s = Stage::with_replica();
    let first = s.token(PARIS);
    s.world.nodes[LYON].fails_starts = true;
    s.ask(TIEBREAK, Command::Move(db(), id_of(LYON)));
    s.wait_for(15 * SECOND, "paris resumes", |s| s.token(PARIS) > first && s.runs_at(PARIS));
}

#[test]
fn a_move_is_not_undone_once_the_service_has_run_or_if_holders_keep_the_attribute() {
    for has_run in [true, false] {
        let mut s = Stage::with_replica();
        if !has_run {
            let only_if = OnlyIf { token: s.token(PARIS), version: None };
            let change = Change { name: "replica".into(), value: Some("ok".into()), at: Date(0), only_if };
            s.finish(PARIS, Command::Attribute(db(), id_of(LYON), change));
        }
        s.world.nodes[LYON].fails_starts = !has_run;
        s.finish(TIEBREAK, Command::Move(db(), id_of(LYON)));
        s.run(5 * SECOND);
        s.world.nodes[LYON].fails_starts = true;
        s.world.deliver(LYON, Event::Unhealthy(db(), s.ownership(LYON).token()));
        s.run(30 * SECOND);
        assert_eq!(s.holder(), Some(LYON));
        // The next lease at lyon finds the same desired state.
        s.isolate(LYON, 20 * SECOND);
        s.run(60 * SECOND);
        assert_eq!(s.token(PARIS), None);
    }
}

#[test]
fn a_crash_that_a_failover_would_lose_data_in_is_restarted_in_place_first() {
    for fails_starts in [false, true] {
        let mut s = Stage::with_replica();
        s.world.nodes[PARIS].fails_starts = fails_starts;
        s.world.deliver(PARIS, Event::Crashed(db(), s.ownership(PARIS).token()));
        s.run(15 * SECOND);
        assert!(s.runs_at(if fails_starts { LYON } else { PARIS }), "{fails_starts}");
    }
}

#[test]
fn a_move_needs_no_link_between_the_sites() {
    let mut s = Stage::with_replica();
    s.isolate_from(PARIS, LYON, 100 * SECOND);
    s.run(10 * SECOND);
    s.finish(TIEBREAK, Command::Move(db(), id_of(LYON)));
    assert_eq!(s.holder(), Some(LYON));
}

#[test]
fn only_a_forced_move_goes_to_a_site_that_is_not_ready() {
    for overrides_unready in [false, true] {
        let mut s = Stage::with_replica();
        s.find(LYON, &[SiteFault::NotReady(db())]);
        s.run(SECOND);
        let caller = Caller { request: 77, overrides_unready, ..Caller::default() };
        s.world.deliver(
            TIEBREAK,
            Event::Command(CommandId(1_000_000), Command::Move(db(), id_of(LYON)), caller),
        );
        s.run(20 * SECOND);
        assert_eq!(s.holder(), Some(if overrides_unready { LYON } else { PARIS }));
    }
}

#[test]
fn the_target_of_a_move_does_not_back_off_from_the_release() {
    let mut s = Stage::with_replica();
    for (from, to) in [(PARIS, LYON), (LYON, PARIS)].repeat(4) {
        s.run(5 * SECOND);
        s.ask(TIEBREAK, Command::Move(db(), id_of(to)));
        s.wait_for(20 * SECOND, "the release", |s| {
            s.ownership(from).held().is_none_or(|it| it.site != id_of(from))
        });
        s.wait_for(100 * MS, "the target acquires", |s| s.state(to) == LocalState::Held);
    }
}

#[test]
fn a_drill_is_cancelled_until_its_deadline_and_taken_back_after_it() {
    for is_fenced in [false, true] {
        let mut s = Stage::with_replica();
        let first = s.token(PARIS);
        s.world.deliver(PARIS, Event::Drill(db(), s.ownership(PARIS).token(), true));
        if is_fenced {
            s.wait_for(10 * SECOND, "paris fences", |s| !s.runs_at(PARIS));
            s.world.power_off(LYON);
        } else {
            s.run(SECOND / 2);
            s.world.nodes[LYON].unready_until = Time::MAX;
        }
        s.run(15 * SECOND);
        assert!(s.runs_at(PARIS) && (s.token(PARIS) > first) == is_fenced);
    }
}

#[test]
fn no_failback_begins_without_a_receipt_or_without_a_site_for_a_follower() {
    let obstacles = [
        (PARIS, SiteFault::NoReceipt(db(), NoReceipt::Nodes)),
        (PARIS, SiteFault::NoReceipt(app(), NoReceipt::BrokenPlan)),
        (LYON, SiteFault::NotReady(app())),
    ];
    for (site, finding) in obstacles {
        let mut s = Stage::starting_promptly(edit_db(with_follower(), |db| db.failback = true));
        s.finish(PARIS, Command::Grant(db(), id_of(LYON)));
        s.finish(PARIS, Command::Grant(app(), id_of(LYON)));
        s.world.power_off(LYON);
        s.wait_for(20 * SECOND, "paris takes over", |s| s.world.nodes[PARIS].fence.running.len() == 2);
        let token = s.token(PARIS);
        s.world.boot(LYON);
        s.run(SECOND);
        s.find(site, std::slice::from_ref(&finding));
        s.run(30 * SECOND);
        assert_eq!(s.token(PARIS), token, "{finding:?}");
        s.find(site, &[]);
        s.wait_for(10 * SECOND, "the failback", |s| s.world.nodes[LYON].fence.running.len() == 2);
    }
}

#[test]
fn only_a_timed_holder_stops_renewing_for_a_silent_node() {
    for (takeover, silent) in [(Takeover::Timed, db()), (Takeover::Timed, app()), (Takeover::Confirmed, db())]
    {
        let mut plan = edit_db(with_follower(), |db| db.takeover = takeover);
        plan.fence.levels = vec![60 * SECOND];
        let mut s = Stage::starting_promptly(plan);
        s.grant();
        if silent == app() {
            s.finish(PARIS, Command::Grant(app(), id_of(PARIS)));
        }
        s.run(SECOND);
        let token = s.process(PARIS).member().ticket_view(&silent).ownership.token();
        s.world.deliver(PARIS, Event::Departing(true));
        s.run(20 * SECOND);
        assert!(
            s.token(PARIS).is_some() && s.token(LYON).is_none(),
            "a plan that is still running is waited for"
        );
        s.world.nodes[PARIS].fence.running.clear();
        let own = SiteFault::AwaitsExpiry(db(), s.ownership(PARIS).token());
        s.find(PARIS, &[SiteFault::AwaitsExpiry(silent.clone(), token)]);
        s.run(SECOND);
        assert_ne!(s.state(PARIS), LocalState::Stopping, "the leader goes on to its own fence");
        s.find(PARIS, &[SiteFault::AwaitsExpiry(silent.clone(), token), own]);
        s.run(12 * SECOND);
        assert_eq!(s.token(LYON).is_some(), takeover == Takeover::Timed, "{silent}");
    }
}

#[test]
fn a_dead_service_is_handed_over_after_its_time() {
    let mut s = Stage::starting_promptly(plan(vec![db()], 5 * MS, MS));
    s.grant();
    assert!(s.world.kill_service(PARIS));
    let took = s.wait_for(6 * SECOND, "paris gives it up", |s| s.state(PARIS) != LocalState::Held);
    assert!(took >= sitegate_simulator::fenced::supervision::TERMS.failover_after.unwrap().as_nanos());
    s.wait_for(3 * SECOND, "lyon runs it", |s| s.runs_at(LYON));
}

#[test]
fn the_other_tickets_are_handed_over_before_a_failed_stop_resets_the_host() {
    let mut plan = plan(vec![app(), db()], 5 * MS, MS);
    plan.fence.levels = vec![20 * SECOND, SECOND];
    plan.fence.worst_percent = 0;
    let mut s = Stage::starting_promptly(plan);
    s.grant();
    s.finish(PARIS, Command::Grant(app(), id_of(PARIS)));
    s.world.nodes[PARIS].fence.unstoppable = Some(db());
    s.world.calm = true;
    s.ask(PARIS, Command::Revoke(db()));
    s.wait_for(10 * SECOND, "app is released", |s| {
        s.noted(PARIS, |it| matches!(it, Note::Released(name, _) if *name == app()))
    });
    assert!(s.noted(PARIS, |note| matches!(note, Note::Relinquishing(_, _, GiveUp::Reset))));
}

#[test]
fn a_revoke_without_stop_does_not_wait_for_the_stop_of_a_follower() {
    let mut plan = with_follower();
    plan.faults.stop_max = 100_000 * SECOND;
    let mut s = Stage::starting_promptly(plan);
    s.grant();
    s.finish(PARIS, Command::Grant(app(), id_of(PARIS)));
    s.ask(PARIS, Command::Revoke(db()));
    s.run(5 * SECOND);
    assert!(s.token(PARIS).is_some());
    s.ask(
        PARIS,
        Command::RevokeWith(db(), sitegate_protocol::Revocation { skips_stop: true, ..Default::default() }),
    );
    s.wait_for(3 * SECOND, "db is released", |s| s.ownership(PARIS).held().is_none());
}

#[test]
fn a_move_does_not_stop_a_lease_that_another_command_has_begun_since_it_was_given() {
    let mut s = Stage::held();
    s.lose(|from, _, body| from == TIEBREAK && matches!(body, Body::Prepare { .. }));
    let late = s.ask(TIEBREAK, Command::Move(db(), id_of(PARIS)));
    s.finish(PARIS, Command::Move(db(), id_of(LYON)));
    let token = s.token(LYON);
    s.lose(|_, _, _| false);
    s.wait_for(30 * SECOND, "the late move ends", |s| s.answer(late).is_some());
    assert_eq!(s.answer(late), Some(&Reply::Refused(CommandRefusal::Overruled)));
    assert!(token.is_some() && s.token(LYON) == token);
}
