//! The root of an exploration: all members are started and bootstrapped, and the ticket is granted, without
//! faults.

use sitegate_protocol::{Command, Key, Register, StandbyMode, Takeover, WithoutQuorum};

use super::judge::Judge;
use super::machine::{Input, Machine};
use super::rules::Rules;
use super::scene::{At, Scene};
use super::shared::Shared;
use super::world::{Begin, Budget, Change, Planted, id};
use crate::script::db;

/// The most ticks for bootstrapping a formation and granting a ticket: many times more than it takes.
const TICKS_MAX: u16 = 100;

/// The root of the exploration, played from the bootstrap without faults.
pub fn root(rules: &mut Rules<'_>) -> Scene {
    let world = rules.world;
    let machines = (0..world.n()).map(|i| Shared::new(Machine::new(world, i))).collect();
    let scene = Scene {
        tick: 1,
        end: TICKS_MAX,
        at: At::Cut,
        machines,
        due: Vec::new(),
        next: Vec::new(),
        tomorrow: Vec::new(),
        stray: Vec::new(),
        awake: 0,
        paused: 0,
        cut: None,
        left: Budget::none(),
        commanded: true,
        judge: Shared::new(Judge::default()),
        broken: None,
    };
    let ready = |scene: &Scene| (0..world.n()).all(|i| scene.machines[i].is_voting() || !world.is_founder(i));
    let mut scene = play(rules, scene, ready);
    rules.act(&mut scene, 0, &Input::Command(1, Command::Grant(db(), id(0))), None, false);
    if world.begin == Begin::Held {
        let runs = |scene: &Scene| scene.machines[0].site.as_ref().is_some_and(|site| site.running.is_some());
        scene = play(rules, scene, runs);
    }
    if world.without_quorum != WithoutQuorum::Stop {
        rules.act(
            &mut scene,
            0,
            &Input::Command(100, Command::Standby(id(1), StandbyMode::Keep)),
            None,
            false,
        );
        scene = play(rules, scene, is_confirmed);
    }
    for (number, change) in (3..).zip(&world.changes) {
        rules.act(&mut scene, 1, &Input::Command(number, world.command_for(*change)), None, false);
        if let Change::Add(i) = *change {
            rules.act(&mut scene, i, &Input::Start, None, false);
        }
    }
    if world.planted == Some(Planted::OldDisk) {
        for machine in &mut scene.machines {
            let mut imaged = Machine::clone(machine);
            imaged.take_image();
            *machine = Shared::new(imaged);
        }
    }
    scene.end = scene.tick + world.ticks;
    scene.left = world.budget;
    scene.commanded = false;
    rules.forget();
    scene
}

/// Whether all members have voted for a lease that is `Confirmed`.
fn is_confirmed(scene: &Scene) -> bool {
    scene.machines.iter().all(|machine| {
        let accepted = machine.disk.durable.registers.get(&Key::Ownership(db())).and_then(Register::accepted);
        accepted
            .and_then(|it| it.value.ownership()?.held())
            .is_some_and(|it| it.takeover == Takeover::Confirmed)
    })
}

/// Plays on without faults, until `enough` holds at the beginning of a tick, or an invariant is violated.
fn play(rules: &mut Rules<'_>, mut scene: Scene, enough: impl Fn(&Scene) -> bool) -> Scene {
    while scene.broken.is_none() && (scene.at != At::Cut || !enough(&scene)) {
        if scene.at == At::End {
            scene.broken = Some(("L1", "without any fault, nobody comes to hold the ticket".into()));
            break;
        }
        let choice = rules.choices(&scene)[0];
        scene = rules.apply(&scene, choice);
    }
    scene
}
