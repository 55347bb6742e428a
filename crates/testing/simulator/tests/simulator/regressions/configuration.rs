//! One configuration, committed by the quorum.

use sitegate_protocol::{CommandRefusal, Conditions, Done, MemberChange, Note, Revision, StandingView};

use super::*;

fn versions(s: &Stage, i: usize) -> Vec<u64> {
    s.process(i).member().view().revisions.iter().map(|revision| revision.version).collect()
}

fn apply(s: &mut Stage, via: usize) -> Reply {
    let command = s.world.configure(via);
    s.finish(via, command)
}

#[test]
fn one_of_two_concurrent_applies_is_overruled() {
    let mut s = Stage::held();
    let commands = [PARIS, LYON].map(|via| (via, s.world.configure(via)));
    let ids = commands.map(|(via, command)| s.ask(via, command));
    s.run(3 * SECOND);
    let replies = ids.map(|id| s.answer(id).cloned());
    assert!(replies.contains(&Some(Reply::Done(Done::Configured(1)))), "{replies:?}");
    assert!(replies.contains(&Some(Reply::Refused(CommandRefusal::Overruled))), "{replies:?}");
}

#[test]
fn a_text_is_reported_as_applied_while_its_rival_completes_it() {
    for later in 0..30 {
        let mut s = Stage::held();
        s.lose(|from, to, body| match body {
            Body::Accept { key: Key::Configuration(_), .. } => (from, to) == (LYON, PARIS),
            body => matches!(body, Body::Chosen { key: Key::Configuration(_), .. }),
        });
        let first = s.world.configure(LYON);
        let second = s.world.configure(PARIS);
        let first = s.ask(LYON, first);
        s.run(12 * MS);
        s.slow_disk(TIEBREAK, 30 * MS);
        s.run(later * MS);
        let second = s.ask(PARIS, second);
        s.run(3 * SECOND);
        assert_eq!(s.answer(first), Some(&Reply::Done(Done::Configured(1))), "{later} ms later");
        assert_eq!(s.answer(second), Some(&Reply::Refused(CommandRefusal::Overruled)), "{later} ms later");
    }
}

#[test]
fn a_member_that_was_down_gets_the_configuration_and_its_history() {
    let mut s = Stage::held();
    s.world.power_off(TIEBREAK);
    let newest = u64::from(Revision::KEPT) + 3;
    for version in 1..=newest {
        assert_eq!(apply(&mut s, LYON), Reply::Done(Done::Configured(version)));
    }
    s.world.boot(TIEBREAK);
    s.run(6 * SECOND);
    assert_eq!(versions(&s, TIEBREAK), (3..=newest).collect::<Vec<_>>());
    assert!(
        s.noted(TIEBREAK, |note| matches!(note, Note::Configured(revision) if revision.version == newest))
    );
}

#[test]
fn a_text_whose_proposer_has_died_is_completed() {
    let mut s = Stage::bootstrapped();
    s.lose(|_, _, body| matches!(body, Body::Accepted { key: Key::Configuration(_), .. }));
    let command = s.world.configure(TIEBREAK);
    s.ask(TIEBREAK, command);
    s.run(30 * MS);
    s.world.power_off(TIEBREAK);
    s.world.lost = None;
    s.run(3 * SECOND);
    assert_eq!((versions(&s, PARIS), versions(&s, LYON)), (vec![1], vec![1]));
}

#[test]
fn a_member_that_retires_with_an_unfinished_text_comes_to_rest() {
    let mut s = Stage::bootstrapped();
    s.lose(|_, _, body| matches!(body, Body::Accepted { key: Key::Configuration(_), .. }));
    let command = s.world.configure(TIEBREAK);
    s.ask(TIEBREAK, command);
    s.run(30 * MS);
    s.finish(LYON, s.world.change(MemberChange::Remove(id_of(PARIS))));
    s.restart_member(PARIS);
    s.run(3 * SECOND);
    assert_eq!(s.standing(PARIS), StandingView::Retired);
}

/// Lyon is cut off while `conditions` are committed, and returns after paris has died and its lease has
/// expired. Only Paxos rounds get through, so lyon cannot learn the configuration by comparing digests.
fn returns_after_a_change(conditions: Conditions) -> Stage {
    let mut s = Stage::held();
    s.isolate(LYON, 15 * SECOND);
    let mut edition = s.world.plan.settings.tickets.clone();
    let conditions = Arc::new(conditions);
    edition.values_mut().for_each(|ticket| Arc::make_mut(ticket).conditions = Some(Arc::clone(&conditions)));
    s.world.plan.editions = vec![edition];
    assert_eq!(apply(&mut s, PARIS), Reply::Done(Done::Configured(1)));
    s.run(SECOND);
    s.world.power_off(PARIS);
    s.lose(|_, to, body| to == LYON && matches!(body, Body::Chosen { key: Key::Configuration(_), .. }));
    s.run(20 * SECOND);
    s
}

#[test]
fn a_returning_site_obeys_a_never_that_was_committed_meanwhile() {
    let s = returns_after_a_change(Conditions { never: [id_of(LYON)].into(), ..Conditions::default() });
    assert!(!s.noted(LYON, |note| matches!(note, Note::Acquired(..))));
    assert_eq!(versions(&s, LYON), [1]);
}

#[test]
fn a_returning_site_takes_over_once_it_has_the_committed_configuration() {
    let s = returns_after_a_change(Conditions::default());
    assert_eq!((s.holder(), versions(&s, LYON)), (Some(LYON), vec![1]));
}
