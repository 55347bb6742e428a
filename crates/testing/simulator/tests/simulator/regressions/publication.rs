//! Leases that are published late or not at all, and records that cannot be written.

use sitegate_deadman::RunId;
use sitegate_protocol::Note;

use super::*;

/// A start hook reaches its exec so late that a kill has already missed it.
fn exec_late(s: &mut Stage, token: Token) {
    let run = RunId(1_000_000);
    let name = db();
    let generation = s.world.nodes[PARIS].fence.generation;
    s.world.nodes[PARIS].fence.starting.push((run, name.clone(), token));
    s.world.exec_start(PARIS, generation, run, &name, token);
}

fn runs(s: &Stage) -> bool {
    s.world.nodes[PARIS].fence.running.contains_key(&db())
}

fn receipted(s: &Stage, token: Token) -> bool {
    let record = s.world.nodes[PARIS].fence.records.get(&db());
    record.and_then(|record| record.receipt.as_ref()).is_some_and(|receipt| receipt.token == token)
}

/// Until the lease is withdrawn, a hook that started earlier still finds it, and an earlier kill would miss
/// that hook.
#[test]
fn a_kill_waits_until_the_lease_is_withdrawn() {
    let mut s = Stage::held();
    s.run(SECOND);
    s.world.nodes[PARIS].fence.slow_runtime = Slow { until: s.world.time + SECOND, takes: 400 * MS };
    let token = fence(&mut s);
    s.run(390 * MS);
    exec_late(&mut s, token);
    s.wait_for(3 * SECOND, "it is fenced", |s| receipted(s, token));
    assert!(!runs(&s), "there is a receipt, and it runs");
}

/// The lease cannot be withdrawn, alone or with all others. The resource is still killed, but there is no
/// receipt.
#[test]
fn a_kill_proves_nothing_while_the_lease_cannot_be_withdrawn() {
    let mut s = Stage::held();
    s.run(SECOND);
    let until = s.world.time + SECOND;
    s.world.nodes[PARIS].fence.unpublished_until = until;
    s.world.nodes[PARIS].fence.unwithdrawn_until = until;
    let token = fence(&mut s);
    s.run(900 * MS);
    assert!(!runs(&s) && !receipted(&s, token));
    exec_late(&mut s, token);
    s.wait_for(6 * SECOND, "it is fenced", |s| receipted(s, token));
    assert!(!runs(&s), "there is a receipt, and it runs");
}

/// The lease cannot be withdrawn alone, but all leases can. That is enough, and the others are restored
/// quickly.
#[test]
fn a_kill_counts_once_all_leases_are_withdrawn() {
    let mut s = Stage::held();
    s.run(SECOND);
    s.world.nodes[PARIS].fence.unpublished_until = s.world.time + 2 * SECOND;
    let token = fence(&mut s);
    exec_late(&mut s, token);
    s.wait_for(2 * SECOND, "it is fenced", |s| receipted(s, token));
    assert!(!runs(&s));
}

/// A deadline that exists only in memory would be lost in a restart.
#[test]
fn a_deadline_that_could_not_be_published_is_not_in_force() {
    let mut s = Stage::held();
    s.run(SECOND);
    let held = |s: &Stage| s.process(PARIS).member().holds(&db()).map(|(_, deadline)| deadline);
    s.world.nodes[PARIS].fence.unpublished_until = s.world.time + 2 * SECOND;
    s.run(SECOND);
    let before = held(&s);
    s.run(900 * MS);
    assert_eq!(held(&s), before);
    s.run(3 * SECOND);
    assert_ne!(held(&s), before);
    assert!(!s.noted(PARIS, |note| matches!(note, Note::Lost(..))));
}

/// The leases are published only after the other site has taken over. Asserts that the resource was killed
/// before that.
fn is_killed_in_time(levels: Vec<Time>) {
    let mut plan = plan(vec![db()], 5 * MS, MS);
    plan.fence.levels = levels;
    let mut s = Stage::held_with(plan);
    s.run(SECOND);
    s.isolate(PARIS, 30 * SECOND);
    s.run(3 * SECOND);
    s.world.nodes[PARIS].fence.slow_runtime = Slow { until: s.world.time + 30 * SECOND, takes: 10 * SECOND };
    s.wait_for(20 * SECOND, "lyon takes over", |s| s.holder() == Some(LYON));
    assert!(!runs(&s));
}

#[test]
fn a_kill_that_is_all_there_is_does_not_wait_for_the_runtime_directory() {
    is_killed_in_time(Vec::new());
}

/// The fence daemon cannot write. It keeps its armed leases and still kills on time, but issues no receipt.
/// The site cannot release a ticket until that daemon can write again. Here it is restarted meanwhile.
#[test]
fn a_fence_daemon_with_a_full_disk_fences_and_proves_nothing() {
    let mut s = Stage::held();
    s.world.nodes[PARIS].fence.full = true;
    s.run(10 * SECOND);
    assert_eq!(s.holder(), Some(PARIS), "extending writes nothing");
    let token = s.token(PARIS).expect("it holds");
    s.world.command(LYON, Command::Revoke(db()));
    s.wait_for(3 * SECOND, "nothing runs", |s| !runs(s));
    s.run(20 * SECOND);
    assert!(!receipted(&s, token) && s.ownership(LYON).held().is_some(), "there is no proof");

    s.world.nodes[PARIS].fence.full = false;
    s.world.kill_fenced(PARIS);
    s.wait_for(10 * SECOND, "it is proven and released", |s| s.ownership(LYON).held().is_none());
    assert!(receipted(&s, token));
}
