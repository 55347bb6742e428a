//! A group moves as one: for a critical follower, in a failover, and around a restart of its head.

use sitegate_assess::Facts;
use sitegate_protocol::{
    Asked, Change, Comparison, Conditions, Date, Dependencies, Needs, Note, OnlyIf, Prerequisite, Role, Span,
    StandbyMode, TicketName, WithoutQuorum,
};
use sitegate_sans_io::site::SiteFault;

use super::dependencies::{app, app_token, formation, running_with, runs};
use super::voluntary::edit_ticket;
use super::*;

/// app follows db, and may be down for 5 s.
fn group(is_critical: bool) -> Plan {
    let mut plan = formation(Needs { with: Some(db()), is_critical, ..Needs::default() });
    plan.settings.local.values_mut().for_each(|local| local.failover_after = Some(Span::from_secs(5)));
    plan
}

impl Stage {
    /// app crashes at `i`, and no start succeeds there.
    fn break_app(&mut self, i: usize) {
        self.world.nodes[i].broken = Some(app());
        let token = app_token(self, i).expect("it holds app");
        self.world.deliver(i, Event::Crashed(app(), token));
    }

    /// A group at paris whose follower is replicated, and in sync at both sites.
    fn with_replicated_follower() -> Self {
        let (name, value) = ("in-sync".into(), "yes".into());
        let in_sync = Prerequisite {
            asked: Asked::Takeover,
            name,
            comparison: Comparison::Equal,
            value,
            max_age: None,
        };
        let conditions = Arc::new(Conditions { never: Vec::new(), prerequisites: vec![in_sync] });
        let mut plan = edit_ticket(group(true), &app(), |app| app.conditions = Some(Arc::clone(&conditions)));
        plan.faults.stop_max = 4 * SECOND;
        let mut s = running_with(plan, PARIS);
        for site in [PARIS, LYON] {
            s.mark(site, "yes");
        }
        s
    }

    fn mark(&mut self, i: usize, value: &str) {
        let change =
            Change { name: "in-sync".into(), value: Some(value.into()), at: Date(0), only_if: OnlyIf::NONE };
        self.finish(TIEBREAK, Command::Attribute(app(), id_of(i), change));
    }

    fn acquisitions_of_db(&self) -> usize {
        let notes = self.world.noted.iter().flatten();
        notes.filter(|(.., note)| matches!(note, Note::Acquired(ticket, _) if *ticket == db())).count()
    }

    fn forecast_group_move(&self) -> Option<MemberId> {
        let (prospects, snapshot) = self.world.observe(TIEBREAK).expect("it runs");
        Facts::new(&prospects, &snapshot).moves_group_to(&app())
    }
}

#[test]
fn critical_follower_moves_its_group_after_failover_after() {
    let mut s = running_with(group(true), PARIS);
    assert_eq!(s.forecast_group_move(), Some(id_of(LYON)));
    s.break_app(PARIS);
    let took = s.wait_for(7 * SECOND, "app runs at lyon", |s| runs(s, LYON, &app()));
    assert!(took >= 5 * SECOND, "{took}");
    assert!(!s.noted(PARIS, |note| matches!(note, Note::Lost(..))), "the move is an orderly one");
}

#[test]
fn follower_that_waits_for_its_longer_lease_moves_no_group() {
    let mut plan = edit_ticket(group(true), &app(), |app| app.expire = Span::from_secs(30));
    plan.members[TIEBREAK].role = Role::Site;
    plan.settings.members.insert(id_of(TIEBREAK), Role::Site);
    let mut s = running_with(plan, PARIS);
    s.world.power_off(PARIS);
    s.wait_for(40 * SECOND, "app runs at lyon", |s| runs(s, LYON, &app()));
    assert_eq!(s.acquisitions_of_db(), 2);
}

#[test]
fn follower_that_has_been_down_for_failover_after_is_not_restarted_first() {
    let mut s = running_with(group(true), PARIS);
    let token = app_token(&s, PARIS).expect("it holds app");
    s.world.deliver(PARIS, Event::Unhealthy(app(), token));
    s.wait_for(SECOND, "app runs at lyon", |s| runs(s, LYON, &app()));
}

#[test]
fn group_stays_for_a_follower_that_is_not_critical_paused_or_unwelcome() {
    for case in ["not critical", "paused", "unready", "restarted"] {
        let mut s = running_with(group(case != "not critical"), PARIS);
        match case {
            "paused" => drop(s.finish(TIEBREAK, Command::Pause(app()))),
            "unready" => s.world.inject_findings(LYON, vec![SiteFault::NotReady(app())]),
            _ => {}
        }
        s.run(SECOND);
        assert_eq!(s.forecast_group_move().is_some(), case == "restarted", "{case}");
        s.break_app(PARIS);
        s.world.nodes[PARIS].broken.take_if(|_| case == "restarted");
        s.run(60 * SECOND);
        assert_eq!(s.acquisitions_of_db(), 1, "{case}");
    }
}

#[test]
fn follower_that_is_broken_everywhere_moves_its_group_once_for_each_command() {
    let mut s = running_with(group(true), PARIS);
    s.world.nodes[LYON].broken = Some(app());
    s.break_app(PARIS);
    s.run(60 * SECOND);
    s.restart_member(LYON);
    s.run(60 * SECOND);
    assert_eq!((s.holder(), s.acquisitions_of_db(), s.forecast_group_move()), (Some(LYON), 2, None));
    s.finish(TIEBREAK, Command::Resume(db()));
    s.run(60 * SECOND);
    assert_eq!((s.holder(), s.acquisitions_of_db()), (Some(PARIS), 3));
}

#[test]
fn group_leaves_a_broken_site_after_every_failover_to_it() {
    let mut s = running_with(group(true), PARIS);
    s.break_app(PARIS);
    for _ in 0..4 {
        s.wait_for(90 * SECOND, "app runs at lyon", |s| runs(s, LYON, &app()));
        s.world.power_off(LYON);
        s.wait_for(30 * SECOND, "paris holds db", |s| s.holder() == Some(PARIS));
        s.world.boot(LYON);
    }
}

#[test]
fn site_that_keeps_handing_the_group_back_gets_it_only_once_more() {
    let mut s = running_with(group(true), PARIS);
    s.world.nodes[LYON].broken = Some(db());
    s.break_app(PARIS);
    s.run(900 * SECOND);
    assert_eq!(s.holder(), Some(PARIS));
    assert!(s.acquisitions_of_db() <= 5, "{}", s.acquisitions_of_db());
}

#[test]
fn follower_that_waits_for_the_slow_start_of_another_does_not_move_the_group() {
    let job = TicketName::new("job").unwrap();
    let mut plan = plan(vec![app(), db(), job.clone()], 5 * MS, MS);
    let critical = |after| Needs { with: Some(db()), after, is_critical: true };
    plan.settings.dependencies = Arc::new(
        Dependencies::new([(app(), critical(vec![])), (job.clone(), critical(vec![app()]))]).unwrap(),
    );
    plan.settings.local.values_mut().for_each(|local| local.failover_after = Some(Span::from_secs(5)));
    let mut s = running_with(plan, PARIS);
    s.finish(TIEBREAK, Command::Grant(job.clone(), id_of(PARIS)));
    s.finish(TIEBREAK, Command::Move(db(), id_of(LYON)));
    let starts_app = |s: &Stage| s.world.nodes[LYON].fence.starting.iter().any(|(_, it, _)| *it == app());
    s.wait_for(10 * SECOND, "app is being started", starts_app);
    s.world.nodes[LYON].fence.starting.clear();
    s.run(20 * SECOND);
    assert_eq!((s.holder(), s.acquisitions_of_db()), (Some(LYON), 2));
}

#[test]
fn group_leaves_a_broken_site_although_a_ticket_of_after_cannot_be_held_there() {
    let [cache, job] = ["cache", "job"].map(|name| TicketName::new(name).unwrap());
    let mut plan = plan(vec![app(), cache.clone(), db(), job.clone()], 5 * MS, MS);
    let critical = |leader, after| Needs { with: Some(leader), after, is_critical: true };
    let needs = [
        (app(), critical(db(), vec![])),
        (cache.clone(), Needs { with: Some(app()), ..Needs::default() }),
        (job.clone(), critical(db(), vec![cache.clone()])),
    ];
    plan.settings.dependencies = Arc::new(Dependencies::new(needs).unwrap());
    let mut s = running_with(plan, PARIS);
    for ticket in [cache, job.clone()] {
        s.finish(TIEBREAK, Command::Grant(ticket, id_of(PARIS)));
    }
    s.world.nodes[LYON].broken = Some(app());
    s.world.power_off(PARIS);
    s.wait_for(30 * SECOND, "lyon holds db", |s| s.holder() == Some(LYON));
    s.world.boot(PARIS);
    s.wait_for(90 * SECOND, "job runs at paris", |s| runs(s, PARIS, &job));
}

/// job follows db, and comes after cache, which is no follower. With `waits_for_app`, cache comes after app.
fn group_with_outside_ticket(waits_for_app: bool) -> (Stage, [TicketName; 2]) {
    let [cache, job] = ["cache", "job"].map(|name| TicketName::new(name).unwrap());
    let mut plan = plan(vec![app(), cache.clone(), db(), job.clone()], 5 * MS, MS);
    let critical = |after| Needs { with: Some(db()), after, is_critical: true };
    let needs = [
        (app(), critical(vec![])),
        (cache.clone(), Needs { after: Vec::from_iter(waits_for_app.then(app)), ..Needs::default() }),
        (job.clone(), critical(vec![cache.clone()])),
    ];
    plan.settings.dependencies = Arc::new(Dependencies::new(needs).unwrap());
    let mut s = running_with(plan, PARIS);
    for ticket in [&cache, &job] {
        s.finish(TIEBREAK, Command::Grant(ticket.clone(), id_of(PARIS)));
    }
    (s, [cache, job])
}

#[test]
fn group_leaves_a_broken_site_although_an_outside_ticket_of_after_waits_for_it() {
    let (mut s, [_, job]) = group_with_outside_ticket(true);
    s.world.nodes[LYON].broken = Some(app());
    s.world.power_off(PARIS);
    s.wait_for(30 * SECOND, "lyon holds db", |s| s.holder() == Some(LYON));
    s.world.boot(PARIS);
    s.run(15 * SECOND);
    assert_eq!((s.holder(), s.forecast_group_move()), (Some(LYON), Some(id_of(PARIS))));
    s.wait_for(90 * SECOND, "job runs at paris", |s| runs(s, PARIS, &job));
}

#[test]
fn group_stays_if_its_move_would_not_bring_an_outside_ticket_of_after_back() {
    for waits_for_app in [false, true] {
        let (mut s, [cache, job]) = group_with_outside_ticket(waits_for_app);
        s.wait_for(10 * SECOND, "job runs", |s| runs(s, PARIS, &job));
        s.finish(TIEBREAK, Command::Revoke(cache.clone()));
        if !waits_for_app {
            // It is wanted again, but no site can take it.
            for site in [PARIS, LYON] {
                s.world.inject_findings(site, vec![SiteFault::ResetHost(cache.clone())]);
            }
            s.world.command(TIEBREAK, Command::Grant(cache, id_of(PARIS)));
        }
        s.break_app(PARIS);
        s.run(90 * SECOND);
        assert!(runs(&s, PARIS, &job) && s.forecast_group_move().is_none(), "{waits_for_app}");
    }
}

#[test]
fn group_may_move_again_after_ten_whole_minutes() {
    let mut s = running_with(group(true), PARIS);
    s.break_app(PARIS);
    s.run(590 * SECOND);
    assert_eq!((s.holder(), s.forecast_group_move()), (Some(LYON), None));
    s.world.nodes[PARIS].broken = None;
    s.run(30 * SECOND);
    s.break_app(LYON);
    s.wait_for(7 * SECOND, "app runs at paris", |s| runs(s, PARIS, &app()));
}

#[test]
fn group_goes_back_at_once_if_a_critical_follower_fails_to_start_after_a_move() {
    let mut s = running_with(group(true), PARIS);
    s.world.nodes[LYON].broken = Some(app());
    s.finish(TIEBREAK, Command::Move(db(), id_of(LYON)));
    s.wait_for(2 * SECOND, "app runs at paris again", |s| runs(s, PARIS, &app()));
}

#[test]
fn failover_without_the_follower_is_reunited_when_a_site_can_run_both() {
    let mut s = running_with(group(true), PARIS);
    s.world.inject_findings(LYON, vec![SiteFault::ResetHost(app())]);
    s.isolate(PARIS, 30 * SECOND);
    s.run(25 * SECOND);
    assert!(runs(&s, LYON, &db()) && !runs(&s, LYON, &app()));
    s.wait_for(20 * SECOND, "app runs at paris again", |s| runs(s, PARIS, &app()));
}

#[test]
fn site_that_can_run_the_whole_group_ranks_first_in_a_failover() {
    const ROME: usize = 3;
    for (is_critical, expected) in [(true, ROME), (false, LYON)] {
        let mut plan = group(is_critical);
        let clocks = plan.members[LYON].clocks;
        plan.members.push(MemberPlan { id: id_of(ROME), role: Role::Site, clocks });
        plan.settings.members.insert(id_of(ROME), Role::Site);
        let mut s = running_with(plan, PARIS);
        s.world.inject_findings(LYON, vec![SiteFault::NotReady(app())]);
        s.run(SECOND);
        s.world.power_off(PARIS);
        s.run(15 * SECOND);
        assert!(runs(&s, expected, &db()) && s.acquisitions_of_db() == 2, "{is_critical}");
    }
}

#[test]
fn follower_that_could_get_no_new_lease_restarts_with_its_leader() {
    for case in ["alone", "paused", "standby"] {
        let mut plan = group(false);
        for tickets in
            plan.editions.iter_mut().chain([&mut plan.settings.tickets]).filter(|_| case == "alone")
        {
            tickets.values_mut().for_each(|it| Arc::make_mut(it).without_quorum = WithoutQuorum::RunIfAlone);
        }
        let mut s = running_with(plan, PARIS);
        s.world.power_off(LYON);
        match case {
            "paused" => drop(s.finish(TIEBREAK, Command::Pause(app()))),
            "standby" => drop(s.finish(TIEBREAK, Command::Standby(id_of(PARIS), StandbyMode::Keep))),
            _ => {
                s.run(20 * SECOND);
                s.world.power_off(TIEBREAK);
            }
        }
        s.run(10 * SECOND);
        let token = s.token(PARIS).expect("it holds db");
        s.world.deliver(PARIS, Event::Crashed(db(), token));
        s.wait_for(SECOND, "db stops", |s| !runs(s, PARIS, &db()));
        s.wait_for(SECOND, case, |s| runs(s, PARIS, &app()));
    }
}

#[test]
fn one_of_many_critical_followers_moves_them_all() {
    let follower = |number| TicketName::new(&format!("app{number}")).unwrap();
    let followers = Vec::from_iter((0..100).map(follower).chain([app()]));
    let mut plan = plan(followers.iter().cloned().chain([db()]).collect(), 5 * MS, MS);
    let needs = Needs { with: Some(db()), is_critical: true, ..Needs::default() };
    plan.settings.dependencies =
        Arc::new(Dependencies::new(followers.iter().map(|it| (it.clone(), needs.clone()))).unwrap());
    let mut s = running_with(plan, PARIS);
    followers.iter().for_each(|name| drop(s.finish(PARIS, Command::Grant(name.clone(), id_of(PARIS)))));
    s.break_app(PARIS);
    s.run(45 * SECOND);
    assert!(followers.iter().all(|name| runs(&s, LYON, name)));
}

#[test]
fn leader_stays_if_the_target_loses_a_followers_mark_during_the_stop() {
    let mut s = Stage::with_replicated_follower();
    s.break_app(PARIS);
    s.wait_for(7 * SECOND, "paris stops", |s| s.state(PARIS) != LocalState::Held);
    s.mark(LYON, "no");
    s.run(60 * SECOND);
    assert!(!s.noted(LYON, |note| matches!(note, Note::Acquired(..))));
    assert_eq!(s.holder(), Some(PARIS));
    s.mark(LYON, "yes");
    s.wait_for(60 * SECOND, "the group has kept its one move", |s| runs(s, LYON, &app()));
}

#[test]
fn split_group_goes_to_the_site_that_can_run_it_although_it_has_moved_once() {
    let mut s = Stage::with_replicated_follower();
    s.break_app(PARIS);
    s.wait_for(20 * SECOND, "paris stops db", |s| {
        s.state(PARIS) != LocalState::Held && !runs(s, PARIS, &app())
    });
    s.wait_for(20 * SECOND, "app is released", |s| app_token(s, PARIS).is_none());
    s.run(100 * MS);
    s.mark(LYON, "no");
    s.world.nodes[PARIS].broken = None;
    s.wait_for(20 * SECOND, "lyon holds db", |s| s.holder() == Some(LYON));
    s.wait_for(60 * SECOND, "app runs at paris", |s| runs(s, PARIS, &app()));
}

#[test]
fn shutdown_is_not_held_up_by_a_followers_mark_and_the_group_reunites() {
    let mut s = Stage::with_replicated_follower();
    s.ask(TIEBREAK, Command::Standby(id_of(PARIS), StandbyMode::Vacate));
    s.wait_for(SECOND, "paris stops", |s| s.state(PARIS) != LocalState::Held);
    s.mark(LYON, "no");
    s.wait_for(20 * SECOND, "lyon holds db", |s| s.holder() == Some(LYON));
    s.finish(TIEBREAK, Command::Standby(id_of(PARIS), StandbyMode::Online));
    s.wait_for(60 * SECOND, "app runs at paris", |s| runs(s, PARIS, &app()));
}
