//! A ticket that is handed back goes to no other site (I26).

use sitegate_protocol::HandBackStep::{Begin, End, Suspend};
use sitegate_protocol::{Command, CommandRefusal, Done, Reply};

use super::*;

const DONE: Reply = Reply::Done(Done::DesiredState);

fn handed_back() -> Stage {
    let mut s = Stage::held();
    assert_eq!(
        s.finish(LYON, Command::HandBack(db(), Begin)),
        Reply::Refused(CommandRefusal::HeldElsewhere(id_of(PARIS)))
    );
    assert_eq!(s.finish(PARIS, Command::HandBack(db(), Begin)), DONE);
    assert_eq!(s.holder(), None);
    s
}

#[test]
fn only_its_site_ends_a_hand_back() {
    let mut s = handed_back();
    s.isolate(PARIS, 60 * SECOND);
    s.run(50 * SECOND);
    s.finish(LYON, Command::Resume(db()));
    let others = [Command::Grant(db(), id_of(LYON)), Command::Move(db(), id_of(LYON)), Command::Revoke(db())];
    for command in others.into_iter().chain([Begin, Suspend, End].map(|step| Command::HandBack(db(), step))) {
        assert_eq!(s.finish(LYON, command), Reply::Refused(CommandRefusal::HandedBack(id_of(PARIS))));
    }
    s.run(15 * SECOND);
    assert_eq!(s.finish(PARIS, Command::HandBack(db(), End)), DONE);
    s.finish(PARIS, Command::Grant(db(), id_of(PARIS)));
    assert_eq!(s.holder(), Some(PARIS));
}

#[test]
fn hand_back_passes_on_after_a_stop_or_an_attestation() {
    let mut s = handed_back();
    assert_eq!(s.finish(PARIS, Command::HandBack(db(), Suspend)), DONE);
    assert_eq!(s.finish(LYON, Command::HandBack(db(), Begin)), DONE);
    s.world.power_off(LYON);
    s.run(SECOND);
    assert_eq!(s.finish(PARIS, Command::AttestDead(id_of(LYON), Some(db()), None)), DONE);
    assert_eq!(s.finish(PARIS, Command::HandBack(db(), Begin)), DONE);
}

#[test]
fn hand_back_holds_among_random_commands_and_faults() {
    let mut begun = 0;
    for seed in 0..100 {
        let mut s = Stage::held();
        (0..seed * 1000).for_each(|_| _ = s.world.rng.next());
        // A host waits for each of its steps.
        let mut steps = [None; 2];
        for _ in 0..60 {
            let (site, any) = (s.world.rng.index(2), s.world.rng.index(3));
            match s.world.rng.index(10) {
                0..4 if steps[site].is_none_or(|id| !s.world.workload.open.contains_key(&id)) => {
                    let step = *s.world.rng.pick(&[Begin, Begin, Suspend, End]);
                    steps[site] = s.world.command(site, Command::HandBack(db(), step));
                }
                4 | 5 => _ = s.world.command(any, Command::Grant(db(), id_of(site))),
                6 => _ = s.world.command(any, Command::Move(db(), id_of(site))),
                7 => s.isolate(any, 5 * SECOND),
                8 => {
                    s.world.power_off(any);
                    s.world.boot(any);
                }
                _ => _ = s.world.command(any, Command::Revoke(db())),
            }
            let pause = *s.world.rng.pick(&[MS, 10 * MS, 300 * MS, 4 * SECOND]);
            s.run(pause);
            begun += usize::from(s.world.nodes[site].votes() && s.intent(site).unleased_at().is_some());
        }
    }
    assert!(begun > 500, "{begun}");
}
