//! One configuration, committed by the quorum.

use sitegate_protocol::{CommandRefusal, Done, MemberChange, Note, Revision, StandingView};

use super::*;

fn versions(s: &Stage, i: usize) -> Vec<u64> {
    s.process(i).member().view().revisions.iter().map(|revision| revision.version).collect()
}

fn apply(s: &mut Stage, via: usize) -> Reply {
    let command = s.world.configure(via);
    s.finish(via, command)
}

#[test]
fn of_two_texts_that_are_applied_at_once_one_is_overruled() {
    let mut s = Stage::held();
    let commands = [PARIS, LYON].map(|via| (via, s.world.configure(via)));
    let ids = commands.map(|(via, command)| s.ask(via, command));
    s.run(3 * SECOND);
    let replies = ids.map(|id| s.answer(id).cloned());
    assert!(replies.contains(&Some(Reply::Done(Done::Configured(1)))), "{replies:?}");
    assert!(replies.contains(&Some(Reply::Refused(CommandRefusal::Overruled))), "{replies:?}");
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
    let mut s = Stage::born();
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
    let mut s = Stage::born();
    s.lose(|_, _, body| matches!(body, Body::Accepted { key: Key::Configuration(_), .. }));
    let command = s.world.configure(TIEBREAK);
    s.ask(TIEBREAK, command);
    s.run(30 * MS);
    s.finish(LYON, s.world.change(MemberChange::Remove(id_of(PARIS))));
    s.restart_member(PARIS);
    s.run(3 * SECOND);
    assert_eq!(s.standing(PARIS), StandingView::Retired);
}
